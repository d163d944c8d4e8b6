//! The state machine of a channel shard (shards 1 and above).
//!
//! A shard holds the channels whose names hash to the shard. It also holds the direct messages to the users
//! whose IDs map to the shard, which is called their *home shard*.
//!
//! - Input: `action/mod.rs` defines the actions, and `apply.rs` dispatches them.
//! - Channels: state and permission checks (`channel.rs`), `members.rs`, `membership.rs`, join restrictions
//!   (`admission.rs`), `modes.rs`, `flood_limits.rs`, channels declared in the settings (`declared.rs`),
//!   `registrations.rs` and `archives.rs` with their tables in `registry.rs`, and members who lost their connection
//!   (`absences.rs`).
//! - Lifetimes: keeping the temporary channels that accounts use (`adoption.rs`), and the grace period of dropped
//!   channels (`dropped.rs`).
//! - Granting and revoking rights: `access_lists.rs`, `kicks.rs`, what a member's rights depend on (`right_sources.rs`),
//!   and how they end (`member_sync.rs`, or below feature level 8 `provider_ranks.rs`).
//! - Accounts: the account of each user (`user_accounts.rs`), and the channels of each account
//!   (`account_channels.rs`).
//! - Messages: sending and deduplication (`messages.rs`), webhooks (`hooks.rs`), `redaction.rs`, and
//!   `history/mod.rs`.

mod absences;
mod access_lists;
mod account_channels;
pub mod action;
mod admission;
mod adoption;
mod apply;
mod archives;
mod channel;
mod declared;
mod departed_users;
mod direct_message_copies;
mod dropped;
mod flood_limits;
pub mod history;
mod hooks;
mod kicks;
mod legacy_snapshot;
mod member_sync;
mod members;
mod membership;
mod messages;
mod modes;
mod planted_bugs;
mod provider_ranks;
mod redaction;
mod registrations;
mod registry;
mod retained_channels;
mod right_sources;
mod sender_sessions;
mod snapshot;
mod user_accounts;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

pub(crate) use self::channel::Ranks;
use self::{
    absences::Absences,
    account_channels::AccountChannels,
    action::Authority,
    admission::AdmissionStates,
    declared::UndeclaredChannels,
    dropped::DroppedChannels,
    flood_limits::FloodLimits,
    history::{ConversationKey, History, LegacyHistory, Tail},
    hooks::Hooks,
    registry::Registry,
    right_sources::RightSources,
    sender_sessions::Participant,
    user_accounts::UserAccounts,
};
pub use self::{
    access_lists::AccessList,
    archives::{Archive, ArchiveReader, MAX_ARCHIVED_CHANNELS},
    channel::{Channel, LARGE_CHANNEL_THRESHOLD, ListEntry, Member, Topic},
    departed_users::{Forgotten, MAX_FORGOTTEN_USERS},
    direct_message_copies::CopyCursor,
    dropped::{DeletedChannel, MAX_DROPPED_CHANNELS},
    hooks::MAX_IDEMPOTENCY_KEYS,
    members::Members,
    messages::{MAX_TIMESTAMP_LEAD_MS, NO_BROADCAST_TAG},
    registrations::{MAX_REGISTERED_CHANNELS, Registration},
    sender_sessions::{MAX_SESSIONS_PER_USER, MESSAGE_ID_WINDOW},
    snapshot::Snapshot,
};
use crate::{
    command::{FloodLimit, Identity},
    common::CommonState,
    event::EventKind,
    ids::{ChannelId, Index, Lineage, PersonId, Position, ShardId, UserId},
    replay_buffer::ReplayBuffer,
    shared_map::SharedMap,
};

/// The state machine of one channel shard: its channels, their members, and the message history.
#[derive(Clone, Debug)]
pub struct ChannelShard {
    pub(crate) state: State,
    tables: Tables,
    pub(crate) replay_buffer: ReplayBuffer,
    history: History,
    tail: Tail,
    indexes: Indexes,
}

/// The state that feature levels after the first have added. `snapshot.rs` says from which level each table is stored.
#[derive(Clone, Debug, Default)]
struct Tables {
    /// The ranks of members who lost their connection, and the channels that they left empty. Both are
    /// retained for a while, in case the members rejoin.
    absences: Absences,
    registry: Registry,
    right_sources: RightSources,
    /// The IP address and account name of each user, as of the user's latest JOIN.
    identities: SharedMap<UserId, Identity>,
    /// Users who left the room while signed in to an account. Their direct messages are retained.
    departed_account_users: SharedMap<UserId>,
    /// The message rate limit of each channel.
    flood_limits: FloodLimits,
    /// Channels that were removed from the room's configuration and are awaiting deletion.
    undeclared: UndeclaredChannels,
    /// The registrations that were dropped and can be restored.
    dropped: DroppedChannels,
    /// The channels that an account created as temporary channels. They are not adopted.
    temporary_by_choice: SharedMap<ChannelId>,
    /// The account that each user belongs to.
    user_accounts: UserAccounts,
    /// The invitations and join restrictions of each channel.
    admission_states: AdmissionStates,
    /// The channels that each account has joined.
    account_channels: AccountChannels,
    /// The rate limiter and idempotency keys of each webhook.
    hooks: Hooks,
    /// For each channel, the position of its latest join, part, quit or typing notification that was evicted from the
    /// replay buffer.
    ///
    /// Used once the feature level supports `Feature::SeparatePresenceGaps`. Before that,
    /// `State::last_evicted_in_channel` also covers these events.
    last_evicted_presence: SharedMap<ChannelId, Position>,
}

/// The part of a channel shard's state that every snapshot format contains. The replay buffer and the message
/// history are encoded separately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) common: CommonState,
    /// Number of channel shards in the room.
    shards: u16,
    channels: SharedMap<ChannelId, Arc<Channel>>,
    participants: SharedMap<UserId, Arc<Participant>>,
    forgotten: SharedMap<UserId, Forgotten>,
    /// The directory shard's event position of the latest departure whose record was pruned from `forgotten`.
    pruned_through: Position,
    /// For each other shard, how far its direct messages have been copied to this shard.
    copy_cursors: BTreeMap<ShardId, CopyCursor>,
    /// The last membership state of users who left a channel, keyed by the position of the PART or KICK
    /// event. An entry is removed when its event is evicted from the replay buffer.
    departed_members: SharedMap<Position, Member>,
    /// For each channel, the position of its latest event that was evicted from the replay buffer.
    last_evicted_in_channel: SharedMap<ChannelId, Position>,
    /// For each user, the position of the latest user-specific event, such as a direct message, that was
    /// evicted from the replay buffer.
    last_evicted_for_user: SharedMap<UserId, Position>,
}

/// Lookup indexes that are rebuilt from the state when a snapshot is restored.
#[derive(Clone, Debug, Default)]
struct Indexes {
    /// Channel IDs by case-folded channel name.
    channels_by_name: BTreeMap<String, ChannelId>,

    /// The direct conversations of each account or guest, except those whose summaries are packed.
    direct_conversations: BTreeMap<PersonId, BTreeSet<ConversationKey>>,
    /// The users who have left the room and were removed from this shard, in order of departure. The position
    /// is that of the departure event in the directory shard.
    departed_users_by_position: BTreeSet<(Position, UserId)>,
    /// For each other shard, the position of the latest direct message that must be copied to that shard.
    last_pending_copy: BTreeMap<ShardId, Position>,
}

impl ChannelShard {
    /// Creates an empty channel shard. `shard` must be between 1 and `shards`, the number of channel shards.
    pub fn new(shard: ShardId, shards: u16, lineage: Lineage) -> Self {
        assert!((1..=shards).contains(&shard.0), "channel shards are numbered 1..={shards}, not {shard}");
        Self {
            state: State {
                common: CommonState::new(shard, lineage),
                shards,
                channels: SharedMap::default(),
                participants: SharedMap::default(),
                forgotten: SharedMap::default(),
                pruned_through: Position(0),
                copy_cursors: BTreeMap::new(),
                departed_members: SharedMap::default(),
                last_evicted_in_channel: SharedMap::default(),
                last_evicted_for_user: SharedMap::default(),
            },
            tables: Tables::default(),
            replay_buffer: ReplayBuffer::starting_at(Position(1)),
            history: History::Legacy(LegacyHistory::default()),
            tail: Tail::default(),
            indexes: Indexes::default(),
        }
    }

    /// Prepares state that was restored from a backup for use with a new log, which continues after `index`.
    ///
    /// `lineage` is the time of the restore in Unix seconds. Temporary channels are retained for the deletion grace
    /// period from then on.
    pub fn move_to_new_log(&mut self, index: Index, lineage: Lineage) {
        self.state.common.move_to_new_log(index, lineage);
        self.retain_restored_channels(u64::from(lineage.0) * 1000);
    }

    pub fn shard(&self) -> ShardId {
        self.state.common.shard
    }

    pub fn channel(&self, channel: ChannelId) -> Option<&Channel> {
        self.state.channels.get(&channel).map(|channel| &**channel)
    }

    pub fn flood_limit(&self, channel: ChannelId) -> Option<FloodLimit> {
        self.tables.flood_limits.get(channel)
    }

    pub fn channel_by_name(&self, folded: &str) -> Option<&Channel> {
        self.indexes.channels_by_name.get(folded).and_then(|id| self.channel(*id))
    }

    pub fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.state.channels.values().map(|channel| &**channel)
    }

    pub fn channel_count(&self) -> usize {
        self.state.channels.len()
    }

    /// Returns the channels in this shard that `user` is a member of.
    pub fn channels_of(&self, user: UserId) -> impl Iterator<Item = ChannelId> + '_ {
        self.state
            .participants
            .get(&user)
            .into_iter()
            .flat_map(|participant| participant.channels.iter().map(|(channel, ())| *channel))
    }

    /// Returns the last membership state of the user who left a channel in the event at `position`. Returns
    /// `None` once that event has been evicted from the replay buffer.
    pub(crate) fn departed_member(&self, position: Position) -> Option<&Member> {
        self.state.departed_members.get(&position)
    }

    /// Like [`Self::departed_member`], for an event that may also be the archiving of a channel, which removes many
    /// members at once.
    pub(crate) fn departed_membership(&self, position: Position, user: UserId) -> Option<&Member> {
        match &self.replay_buffer.get(position)?.kind {
            EventKind::ChannelArchived { members, .. } => {
                let index = members.binary_search_by_key(&user, |(member, _)| *member).ok()?;
                Some(&members[index].1)
            }
            _ => self.departed_member(position),
        }
    }

    /// Returns whether the PART or KICK at `position` removed a member without a rank from an auditorium.
    pub fn hides_departure(&self, channel: ChannelId, position: Position) -> bool {
        self.channel(channel).is_some_and(Channel::is_auditorium)
            && !self.departed_member(position).is_some_and(Member::has_rank)
    }
}
