//! The directory shard (shard 0): users, their sessions, and the nodes that the sessions are attached to.
//!
//! - Input: `action.rs`, its stored forms in `stored_commands.rs`, and the dispatch in `apply.rs`.
//! - Presence: `users.rs`, `sessions.rs`, `away.rs`, `nodes.rs`, and the limits on detached sessions in
//!   `detached_sessions.rs`.
//! - Accounts: `accounts.rs`, `account_numbers.rs`, `managed_accounts.rs`, `read_markers.rs`,
//!   `preferences.rs`, `profiles.rs`.
//! - Sign-in methods: `certificates.rs`, `devices.rs`, `account_links.rs`, and for identity providers
//!   `attestations.rs`.
//! - Who may connect: `admission.rs`, `suspensions.rs`, `shared_password.rs`, `access_sources.rs`.
//! - Offline accounts: `absent_users.rs`, `mailboxes.rs`.
//! - Moderation: `server_operators.rs`, `server_bans.rs`, `hidden_hosts.rs`.
//! - The ID of the room's data: `data_id.rs`.
//! - Nodes that are short of memory or storage: `shortages.rs`.
//! - Uploaded files: `files.rs`.
//! - Push notifications: `push.rs`.

mod absent_users;
mod access_sources;
mod account_links;
mod account_numbers;
mod accounts;
mod action;
mod admission;
mod apply;
mod attestations;
mod away;
mod certificates;
mod data_id;
mod detached_sessions;
mod devices;
mod files;
mod former_users;
mod hidden_hosts;
mod mailboxes;
mod managed_accounts;
mod nodes;
mod preferences;
mod profiles;
mod push;
mod quit_causes;
mod read_markers;
mod server_bans;
mod server_operators;
mod sessions;
mod shared_password;
mod shortages;
mod snapshot;
mod stored_commands;
mod suspensions;
mod tolerance;
mod users;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

use chat_features::{Feature, FeatureLevel};
use serde::{Deserialize, Serialize};

use self::{
    access_sources::AccessSources,
    away::AwaySessions,
    detached_sessions::DetachedSessions,
    preferences::Preferences,
    profiles::Profiles,
    shortages::{MemoryShortages, StorageShortages},
};
pub use self::{
    accounts::{Account, AccountKind, Accounts},
    action::{DirectoryAction, Proof, SignIn, UserAction},
    admission::ProviderToken,
    attestations::AttestedAccount,
    away::BACKGROUND_AWAY_MESSAGE,
    data_id::DataId,
    files::{FileList, FileTotals, ListedFile, MAX_FILES},
    hidden_hosts::HiddenHosts,
    mailboxes::is_mailbox_prefix,
    managed_accounts::PendingAccountDeletion,
    push::{MAX_PUSH_SUBSCRIPTIONS, PushSubscription},
    read_markers::MAX_MARKERS_PER_OWNER,
    server_bans::{ServerBan, ServerBans},
    snapshot::Snapshot,
    stored_commands::CommandEncoder,
    tolerance::Tolerance,
};
use crate::{
    channels::MAX_FORGOTTEN_USERS,
    command::{QuitCause, TokenHash, UserModes},
    common::CommonState,
    ids::{Generation, Incarnation, Lineage, MemberId, Position, SessionId, ShardId, UserId},
    provenance::Restores,
    replay_buffer::ReplayBuffer,
    shared_map::SharedMap,
    visits,
};

/// The state machine of the directory shard (shard 0), which tracks users, sessions, accounts and nodes.
///
/// Each nick belongs to at most one user at a time. Ownership starts with an `Opened` or `NickChanged` event,
/// and ends with the user's next `NickChanged` or `NickReleased` event. A user that is being removed from the
/// room therefore still owns its nick.
#[derive(Clone, Debug)]
pub struct Directory {
    pub(crate) state: State,
    /// How many node failures the room tolerates, or `None` until it is first set. Stored only once the
    /// feature level supports [`Feature::ChangeableTolerance`].
    tolerance: Option<Tolerance>,
    data_id: Option<DataId>,
    /// Stored only once the feature level supports [`Feature::Provenance`].
    restores: Restores,
    /// The accounts and their sign-in state. Stored only once the feature level supports
    /// [`Feature::Accounts`].
    accounts: Accounts,
    server_bans: ServerBans,
    hidden_hosts: HiddenHosts,
    /// The away status of each session. Stored only once the feature level supports [`Feature::AwayStatus`].
    away: AwaySessions,
    preferences: Preferences,
    profiles: Profiles,
    files: FileList,
    memory_shortages: MemoryShortages,
    storage_shortages: StorageShortages,
    access_sources: AccessSources,
    pub(crate) replay_buffer: ReplayBuffer,
    /// Maps each case-folded nick to its owner, including users that are being removed from the room. Rebuilt
    /// when a snapshot is loaded.
    nicks: SharedMap<Arc<str>, UserId>,
    /// Maps the hash of each valid resume token to its session. Rebuilt when a snapshot is loaded.
    tokens: BTreeMap<TokenHash, SessionId>,
    /// Index of the sessions that have no connection. Rebuilt when a snapshot is loaded.
    detached: DetachedSessions,
    /// Index of all users except mailboxes. There can be one mailbox per account, so listing users must not
    /// scan the mailboxes. Rebuilt when a snapshot is loaded.
    regular_users: BTreeSet<UserId>,
    /// An upper bound on the [`User::last_evicted_change`] of all users. Rebuilt when a snapshot is loaded.
    pub(crate) last_evicted_change: Position,
}

/// The core state of the directory shard: its nodes, users and sessions. All versions of the snapshot format
/// include it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) common: CommonState,
    nodes: BTreeMap<Incarnation, Node>,
    /// The member ID and nonce of the node registrations that ended most recently. Used to ignore a delayed
    /// duplicate of a registration, which would otherwise register the node again.
    ended_incarnations: Vec<(MemberId, u64)>,
    users: SharedMap<UserId, Arc<User>>,
    sessions: SharedMap<SessionId, Arc<Session>>,
    closing: SharedMap<UserId, Arc<ClosingUser>>,
    /// The users whose nicks were most recently released, keyed by the log position of the release.
    released_nicks: BTreeMap<Position, UserId>,
}

/// Maximum number of entries in the list of recently released nicks. It equals the number of departed users'
/// records that a channel shard always keeps.
const MAX_RELEASED_NICKS: usize = MAX_FORGOTTEN_USERS;

/// An IRC user, with its profile and sessions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct User {
    pub nick: String,
    pub username: String,
    pub host: String,
    pub real_name: String,
    pub away: Option<String>,
    pub modes: UserModes,
    /// The user's IRC prefix, `nick!user@host`.
    pub prefix: Arc<str>,
    pub sessions: BTreeSet<SessionId>,
    /// The channel shards that may hold state for this user.
    pub shards: BTreeSet<ShardId>,
    pub opened_at_ms: u64,
    /// Log position of the user's latest profile change that is no longer in the replay buffer (the recent
    /// events kept for resuming clients), or 0 if there is none.
    ///
    /// A profile change is a change of nick, away status, real name or account.
    pub last_evicted_change: Position,
}

impl User {
    /// Returns the away message to show for this user. A user who is offline (has no session) and has set no
    /// away message gets a default one.
    pub fn away_message(&self) -> Option<&str> {
        let is_absent = self.sessions.is_empty();
        self.away.as_deref().or_else(|| is_absent.then_some("Not connected, and will see this later"))
    }

    fn update_prefix(&mut self) {
        self.prefix = format!("{}!{}@{}", self.nick, self.username, self.host).into();
    }
}

/// A client's session as a particular user. The session can outlive its connection, and be resumed on a new
/// one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Session {
    pub user: UserId,
    pub generation: Generation,
    /// The node process that holds the session's connection, or `None` while the session has no connection.
    pub incarnation: Option<Incarnation>,
    /// Why the last connection was closed. It becomes the QUIT reason if the client does not resume.
    pub disconnect_reason: String,
    /// The cause that belongs to `disconnect_reason`. Snapshots encode it separately.
    #[serde(skip)]
    pub disconnect_cause: QuitCause,
    /// Whether the session's current or most recent connection uses TLS.
    pub secure: bool,
    /// The latest resume token, or `None` if the client cannot resume.
    pub token: Option<Token>,
    /// The previous resume token. It stays valid until the client is known to have received the new one.
    pub previous_token: Option<Token>,
    pub opened_at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub hash: TokenHash,
    /// Whether the token was issued over TLS. If so, it is only accepted over TLS.
    pub secure: bool,
}

impl Session {
    /// Returns whether the session can be resumed after losing its connection.
    pub fn is_resumable(&self) -> bool {
        self.token.is_some()
    }

    pub fn is_detached(&self) -> bool {
        self.incarnation.is_none()
    }

    fn tokens(&self) -> impl Iterator<Item = Token> {
        self.token.into_iter().chain(self.previous_token)
    }
}

/// A user whose last session has closed, but whose nick stays reserved until all channel shards have removed
/// the user.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClosingUser {
    pub user: User,
    /// The log position at which the user's removal started (its `Closing` event). The `Forget` commands
    /// that remove the user from the channel shards include this position.
    pub at: Position,
    pub reason: String,
    /// The cause that belongs to `reason`. Snapshots encode it separately.
    #[serde(skip)]
    pub cause: QuitCause,
}

/// A chat node that has registered with the directory shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub member: MemberId,
    pub nonce: u64,
    pub level: FeatureLevel,
    pub registered_at_ms: u64,
}

impl Directory {
    pub fn new(lineage: Lineage) -> Self {
        Self {
            state: State {
                common: CommonState::new(ShardId::DIRECTORY, lineage),
                nodes: BTreeMap::new(),
                ended_incarnations: Vec::new(),
                users: SharedMap::default(),
                sessions: SharedMap::default(),
                closing: SharedMap::default(),
                released_nicks: BTreeMap::new(),
            },
            tolerance: None,
            data_id: None,
            restores: Restores::default(),
            accounts: Accounts::default(),
            server_bans: ServerBans::new(),
            hidden_hosts: HiddenHosts::default(),
            away: AwaySessions::default(),
            preferences: Preferences::default(),
            profiles: Profiles::default(),
            files: FileList::default(),
            memory_shortages: MemoryShortages::new(),
            storage_shortages: StorageShortages::new(),
            access_sources: AccessSources::default(),
            replay_buffer: ReplayBuffer::starting_at(Position(1)),
            nicks: SharedMap::default(),
            tokens: BTreeMap::new(),
            detached: DetachedSessions::default(),
            regular_users: BTreeSet::new(),
            last_evicted_change: Position(0),
        }
    }

    /// Returns the encoder for commands to this shard at its current feature level.
    pub fn encoder(&self) -> CommandEncoder {
        CommandEncoder { level: self.level() }
    }

    pub fn restores(&self) -> &Restores {
        &self.restores
    }

    /// Replaces the record of restores in a state that is being restored. Does nothing without
    /// [`Feature::Provenance`].
    pub fn set_restores(&mut self, restores: Restores) {
        if self.level().supports(Feature::Provenance) {
            self.restores = restores;
        }
    }

    /// Returns the user with this ID, or `None` if the user has left the room or is being removed from it.
    pub fn user(&self, user: UserId) -> Option<&User> {
        self.state.users.get(&user).map(|user| &**user)
    }

    /// Returns the user that receives messages sent to `folded_nick`. Returns `None` if the nick is unused or
    /// its owner is being removed from the room.
    pub fn message_recipient(&self, folded_nick: &str) -> Option<UserId> {
        self.nick_owner(folded_nick).filter(|user| self.state.users.contains_key(user))
    }

    /// Returns the user with this case-folded nick.
    ///
    /// Returns `None` if the user is being removed from the room, or is only a mailbox (a placeholder for an
    /// offline account).
    pub fn user_by_nick(&self, folded_nick: &str) -> Option<UserId> {
        self.nick_owner(folded_nick).filter(|user| self.regular_users.contains(user))
    }

    /// Returns the owner of this case-folded nick, even if that user is being removed from the room.
    pub fn nick_owner(&self, folded_nick: &str) -> Option<UserId> {
        self.nicks.get(folded_nick).copied()
    }

    /// Returns the user's IRC prefix, `nick!user@host`.
    ///
    /// This also works while the user is being removed from the room, because channel shards may still
    /// produce events that need the prefix.
    pub fn prefix(&self, user: UserId) -> Option<&Arc<str>> {
        self.user(user)
            .or_else(|| self.state.closing.get(&user).map(|closing| &closing.user))
            .map(|user| &user.prefix)
    }

    /// Returns how many node failures the room tolerates, or `None` if that has not been set yet.
    pub fn tolerance(&self) -> Option<Tolerance> {
        self.tolerance
    }

    /// Returns all users, except mailboxes (placeholder users that receive direct messages for offline
    /// accounts).
    pub fn users(&self) -> impl Iterator<Item = (UserId, &User)> {
        self.regular_users.iter().inspect(|_| visits::record(1)).filter_map(|id| Some((*id, self.user(*id)?)))
    }

    /// Returns the owners of the nicks that start with `folded_prefix`, in the order of their case-folded nicks.
    /// Includes mailboxes, and users who are being removed from the room.
    pub fn nick_owners_with_prefix(&self, folded_prefix: &str) -> impl Iterator<Item = UserId> {
        self.nicks.values_with_prefix(folded_prefix).copied()
    }

    pub fn files(&self) -> &FileList {
        &self.files
    }

    pub fn user_count(&self) -> usize {
        self.regular_users.len()
    }

    pub fn session_count(&self) -> usize {
        self.state.sessions.len()
    }

    pub fn detached_count(&self) -> usize {
        self.detached.len()
    }

    pub fn session(&self, session: SessionId) -> Option<&Session> {
        self.state.sessions.get(&session).map(|session| &**session)
    }

    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.state.sessions.iter().map(|(id, session)| (*id, &**session))
    }

    pub fn session_by_token(&self, token: &TokenHash) -> Option<SessionId> {
        self.tokens.get(token).copied()
    }

    pub fn detached(&self) -> impl Iterator<Item = (SessionId, &Session)> {
        self.detached.iter().filter_map(|id| Some((id, self.session(id)?)))
    }

    pub fn closing(&self) -> impl Iterator<Item = (UserId, &ClosingUser)> {
        self.state.closing.iter().map(|(id, closing)| (*id, &**closing))
    }

    pub fn closing_user(&self, user: UserId) -> Option<&ClosingUser> {
        self.state.closing.get(&user).map(|closing| &**closing)
    }

    /// Returns the users who quit after position `seen`, but whose quit (the `NickReleased` event) is too old
    /// to be replayed to a resuming client.
    ///
    /// Only the last [`MAX_RELEASED_NICKS`] quits are considered.
    pub(crate) fn users_with_evicted_quit(&self, seen: Position) -> impl Iterator<Item = UserId> + '_ {
        let oldest = self.replay_buffer.oldest();
        let after = self.state.released_nicks.range((Bound::Excluded(seen), Bound::Unbounded));
        after.take_while(move |(at, _)| **at < oldest).map(|(_, user)| *user)
    }

    /// Returns the currently registered nodes, in order of registration.
    pub fn nodes(&self) -> impl Iterator<Item = (Incarnation, &Node)> {
        self.state.nodes.iter().map(|(incarnation, node)| (*incarnation, node))
    }

    pub fn node(&self, incarnation: Incarnation) -> Option<&Node> {
        self.state.nodes.get(&incarnation)
    }

    /// Returns the incarnation (the ID of one run of a node's process) that was assigned to the registration
    /// with `member` and `nonce`. Returns `None` if that node is not registered.
    ///
    /// A node calls this after registering to learn its own ID.
    pub fn incarnation_of(&self, member: MemberId, nonce: u64) -> Option<Incarnation> {
        self.nodes()
            .find(|(_, node)| node.member == member && node.nonce == nonce)
            .map(|(incarnation, _)| incarnation)
    }
}
