//! Snapshot and restore of the directory.

use std::{io, sync::Arc};

use chat_features::{Feature, FeatureLevel};

use crate::{
    directory::{
        Accounts, DataId, Directory, FileList, HiddenHosts, ServerBans, State, Tolerance,
        access_sources::AccessSources,
        away::AwaySessions,
        detached_sessions::DetachedSessions,
        preferences::Preferences,
        profiles::Profiles,
        shortages::{MemoryShortages, StorageShortages},
    },
    event::Event,
    ids::{Index, Lineage, Position},
    names::folded,
    provenance::{Restores, VersionVector},
    replay_buffer::ReplayBuffer,
    shared_map::SharedMap,
    snapshot::{ContentType, Encoder, RestoreError, decode_extension, decode_state, encode_extension},
};

/// A point-in-time copy of the directory's state, to be encoded on another thread.
///
/// It is cheap to create, because it shares unchanged data with the live state.
#[derive(Clone, Debug)]
pub struct Snapshot {
    state: State,
    tolerance: Option<Tolerance>,
    data_id: Option<DataId>,
    restores: Restores,
    accounts: Accounts,
    server_bans: ServerBans,
    hidden_hosts: HiddenHosts,
    away: AwaySessions,
    preferences: Preferences,
    profiles: Profiles,
    files: FileList,
    memory_shortages: MemoryShortages,
    storage_shortages: StorageShortages,
    access_sources: AccessSources,
    replay_buffer: ReplayBuffer,
}

impl Snapshot {
    pub fn position(&self) -> Position {
        self.state.common.position
    }

    pub fn index(&self) -> Index {
        self.state.common.index
    }

    pub fn lineage(&self) -> Lineage {
        self.state.common.lineage()
    }

    pub fn level(&self) -> FeatureLevel {
        self.state.common.level
    }

    /// See [`Directory::expiry_time_ms`].
    pub fn expiry_time_ms(&self) -> u64 {
        self.state.common.expiry_time_ms()
    }

    /// Returns whether the shard has a self-registered account or a server ban.
    pub fn has_user_data(&self) -> bool {
        self.accounts.has_self_registered() || !self.server_bans.is_empty()
    }

    pub fn version_vector(&self) -> VersionVector {
        self.state.common.version_vector()
    }

    pub fn data_id(&self) -> Option<DataId> {
        self.data_id
    }

    pub fn restores(&self) -> &Restores {
        &self.restores
    }

    pub fn files(&self) -> &FileList {
        &self.files
    }

    pub fn encode_state(&self) -> Vec<u8> {
        self.encode_state_with_capacity(0)
    }

    /// Encodes the state into a buffer that is allocated with room for at least `capacity` bytes.
    pub fn encode_state_with_capacity(&self, capacity: usize) -> Vec<u8> {
        self.encode(Encoder::in_memory(capacity.max(self.replay_buffer.estimated_bytes()))).into_bytes()
    }

    /// Writes the result of [`Self::encode_state`] to `out`, without holding it in memory.
    pub fn write_state(&self, out: &mut dyn io::Write) -> io::Result<()> {
        self.encode(Encoder::streaming(out)).finish()
    }

    /// Returns the length of the result of [`Self::encode_state`]. Takes as long as encoding, but no memory.
    pub fn state_len(&self) -> usize {
        self.encode(Encoder::streaming(&mut io::sink())).encoded_len()
    }

    fn encode<'a>(&self, mut bytes: Encoder<'a>) -> Encoder<'a> {
        let events: Vec<&Arc<Event>> = self.replay_buffer.after(Position(0)).collect();
        let stored = (&self.state, self.replay_buffer.oldest(), events);
        bytes.start(ContentType::Directory, &stored);
        // This extension also holds the state of the other features of its level.
        if self.level().supports(Feature::ChangeableTolerance) {
            encode_extension(
                &mut bytes,
                &(self.tolerance, &self.accounts, &self.server_bans, &self.hidden_hosts),
            );
        }
        if self.level().supports(Feature::ClockJumpProtection) {
            encode_extension(&mut bytes, &self.state.common.unconfirmed_jump);
        }
        if self.level().supports(Feature::DeviceTokens) {
            encode_extension(&mut bytes, &self.accounts.devices);
        }
        if self.level().supports(Feature::SignInRules) {
            encode_extension(&mut bytes, &self.accounts.attestations);
        }
        if self.level().supports(Feature::GracePeriod) {
            encode_extension(&mut bytes, &(self.state.common.grace, &self.accounts.pending_deletions));
        }
        if self.level().supports(Feature::DataId) {
            encode_extension(&mut bytes, &self.data_id);
        }
        if self.level().supports(Feature::ReplayBudget) {
            encode_extension(&mut bytes, &self.state.common.replay_budget);
        }
        if self.level().supports(Feature::AccountOwnership) {
            encode_extension(&mut bytes, &(&self.accounts.numbers, &self.away));
        }
        if self.level().supports(Feature::Preferences) {
            encode_extension(&mut bytes, &self.preferences);
        }
        if self.level().supports(Feature::Files) {
            encode_extension(&mut bytes, &self.files);
        }
        if self.level().supports(Feature::Push) {
            encode_extension(&mut bytes, &self.accounts.push);
        }
        if self.level().supports(Feature::FileClaims) {
            encode_extension(&mut bytes, &self.files.deleted);
        }
        if self.level().supports(Feature::Provenance) {
            encode_extension(&mut bytes, &(&self.state.common.user_changes, &self.restores));
        }
        if self.level().supports(Feature::QuitCauses) {
            encode_extension(&mut bytes, &self.state.quit_causes());
        }
        if self.level().supports(Feature::MemoryShortages) {
            encode_extension(&mut bytes, &self.memory_shortages);
        }
        if self.level().supports(Feature::Profiles) {
            encode_extension(&mut bytes, &self.profiles);
        }
        if self.level().supports(Feature::AccessRevocation) {
            let Accounts { suspensions, token_cutoffs, shared_password_guests, .. } = &self.accounts;
            encode_extension(&mut bytes, &(suspensions, token_cutoffs, shared_password_guests));
        }
        if self.level().supports(Feature::ReplicatedAccess) {
            encode_extension(&mut bytes, &self.access_sources);
        }
        if self.level().supports(Feature::StorageShortages) {
            encode_extension(&mut bytes, &self.storage_shortages);
        }
        bytes
    }
}

impl Directory {
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            state: self.state.clone(),
            tolerance: self.tolerance,
            data_id: self.data_id,
            restores: self.restores.clone(),
            accounts: self.accounts.clone(),
            server_bans: self.server_bans.clone(),
            hidden_hosts: self.hidden_hosts.clone(),
            away: self.away.clone(),
            preferences: self.preferences.clone(),
            profiles: self.profiles.clone(),
            files: self.files.clone(),
            memory_shortages: self.memory_shortages.clone(),
            storage_shortages: self.storage_shortages.clone(),
            access_sources: self.access_sources.clone(),
            replay_buffer: self.replay_buffer.clone(),
        }
    }

    /// Encodes the current state as a snapshot. To encode on another thread than the one that applies
    /// entries, use [`Self::snapshot`].
    pub fn encode_state(&self) -> Vec<u8> {
        self.snapshot().encode_state()
    }

    pub fn restore(bytes: &[u8]) -> Result<Self, RestoreError> {
        let ((mut state, oldest, events), mut added): ((State, Position, Vec<Arc<Event>>), _) =
            decode_state(ContentType::Directory, bytes)?;
        let level = state.common.level;
        let (tolerance, mut accounts, server_bans, hidden_hosts): (_, Accounts, _, HiddenHosts) =
            decode_extension(level.supports(Feature::ChangeableTolerance), &mut added)?;
        state.common.unconfirmed_jump =
            decode_extension(level.supports(Feature::ClockJumpProtection), &mut added)?;
        accounts.devices = decode_extension(level.supports(Feature::DeviceTokens), &mut added)?;
        accounts.attestations = decode_extension(level.supports(Feature::SignInRules), &mut added)?;
        (state.common.grace, accounts.pending_deletions) =
            decode_extension(level.supports(Feature::GracePeriod), &mut added)?;
        let data_id = decode_extension(level.supports(Feature::DataId), &mut added)?;
        state.common.replay_budget = decode_extension(level.supports(Feature::ReplayBudget), &mut added)?;
        let away;
        (accounts.numbers, away) = decode_extension(level.supports(Feature::AccountOwnership), &mut added)?;
        let preferences = decode_extension(level.supports(Feature::Preferences), &mut added)?;
        let mut files: FileList = decode_extension(level.supports(Feature::Files), &mut added)?;
        accounts.push = decode_extension(level.supports(Feature::Push), &mut added)?;
        files.deleted = decode_extension(level.supports(Feature::FileClaims), &mut added)?;
        let restores;
        (state.common.user_changes, restores) =
            decode_extension(level.supports(Feature::Provenance), &mut added)?;
        state.restore_quit_causes(&decode_extension(level.supports(Feature::QuitCauses), &mut added)?);
        let memory_shortages = decode_extension(level.supports(Feature::MemoryShortages), &mut added)?;
        let profiles = decode_extension(level.supports(Feature::Profiles), &mut added)?;
        (accounts.suspensions, accounts.token_cutoffs, accounts.shared_password_guests) =
            decode_extension(level.supports(Feature::AccessRevocation), &mut added)?;
        let access_sources = decode_extension(level.supports(Feature::ReplicatedAccess), &mut added)?;
        let storage_shortages = decode_extension(level.supports(Feature::StorageShortages), &mut added)?;
        accounts.rebuild_indexes();
        let replay_buffer = ReplayBuffer::restore(oldest, events, state.common.position)?;
        let open = state.users.iter().map(|(id, user)| (accounts.shared_name(&folded(&user.nick)), *id));
        let closing = state.closing.iter().map(|(id, closing)| (folded(&closing.user.nick).into(), *id));
        let nicks: SharedMap<_, _> = open.chain(closing).collect();
        if nicks.len() != state.users.len() + state.closing.len() {
            return Err(RestoreError::Inconsistent("two users have the same nick"));
        }
        let tokens = state
            .sessions
            .iter()
            .flat_map(|(id, session)| session.tokens().map(|token| (token.hash, *id)))
            .collect();
        let detached = DetachedSessions::from_state(&state, &hidden_hosts);
        let regular_users =
            state.users.iter().filter(|(_, user)| !user.is_mailbox()).map(|(id, _)| *id).collect();
        let users = state.users.values().map(|user| &**user);
        let users = users.chain(state.closing.values().map(|closing| &closing.user));
        let last_evicted_change = users.map(|user| user.last_evicted_change).max().unwrap_or_default();
        Ok(Self {
            state,
            tolerance,
            data_id,
            restores,
            accounts,
            server_bans,
            hidden_hosts,
            away,
            preferences,
            profiles,
            files,
            memory_shortages,
            storage_shortages,
            access_sources,
            replay_buffer,
            nicks,
            tokens,
            detached,
            regular_users,
            last_evicted_change,
        })
    }
}
