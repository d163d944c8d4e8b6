//! Shards 1..=S: the channels whose names hash to the shard, and the direct messages to the users
//! whose home shard it is.
//!
//! - Channels: lists and who may do what (`channel.rs`), `membership.rs`, `admission.rs`, `modes.rs`,
//!   `flood_limits.rs`, `declared.rs` channels, `registrations.rs`, members whose lost connection is not
//!   announced yet (`absences.rs`), `lent_ranks.rs`.
//! - Accounts: whose users are whose (`people.rs`), their channels (`standings.rs`).
//! - Messages: `messages.rs` and their repetitions, `redaction.rs`, and `history/mod.rs`.

mod absences;
mod admission;
mod apply;
mod channel;
mod copies;
mod declared;
mod early_snapshot;
mod flood_limits;
mod forget;
pub mod history;
mod lent_ranks;
mod membership;
mod messages;
mod modes;
mod people;
mod redaction;
mod registrations;
mod sender;
mod snapshot;
mod standings;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

pub(crate) use self::channel::Ranks;
use self::{
    absences::Absences,
    admission::Doors,
    channel::Authority,
    declared::UndeclaredChannels,
    flood_limits::FloodLimits,
    history::{ConversationKey, EarlyHistory, History, Tail},
    people::People,
    registrations::Registrations,
    sender::Participant,
    standings::Standings,
};
pub use self::{
    absences::{KILLED, QUIT},
    channel::{Channel, ListEntry, Member, Topic},
    copies::CopyCursor,
    forget::{Forgotten, MAX_FORGOTTEN_USERS},
    messages::MAX_LEAD_MS,
    registrations::Registration,
    sender::{ID_WINDOW, SESSIONS_PER_USER},
    snapshot::Snapshot,
};
use crate::{
    command::{FloodLimit, Identity},
    common::CommonState,
    ids::{ChannelId, Index, Lineage, PersonId, Position, ShardId, UserId},
    replay_buffer::ReplayBuffer,
};

type Identities = BTreeMap<UserId, Identity>;

#[derive(Clone, Debug)]
pub struct ChannelShard {
    pub(crate) state: State,
    /// Part of the state from feature level [`Absences::SINCE`] on.
    absences: Absences,
    /// The same.
    registrations: Registrations,
    /// The same: who the users are, as of their last join.
    identities: Identities,
    /// The same: forgotten users whose direct conversations stay.
    forgotten_with_account: BTreeSet<UserId>,
    /// The same.
    flood_limits: FloodLimits,
    /// Part of the state from feature level [`deletions::SINCE`](crate::deletions::SINCE) on.
    undeclared: UndeclaredChannels,
    /// Part of the state from feature level [`AccountNumber::SINCE`](crate::ids::AccountNumber::SINCE) on.
    people: People,
    /// The same.
    doors: Doors,
    /// The same.
    standings: Standings,
    pub(crate) replay_buffer: ReplayBuffer,
    history: History,
    tail: Tail,
    derived: Derived,
}

/// The state that a snapshot contains, in addition to the replay buffer and history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) common: CommonState,
    /// Number of channel shards in the room.
    shards: u16,
    channels: BTreeMap<ChannelId, Arc<Channel>>,
    participants: BTreeMap<UserId, Arc<Participant>>,
    forgotten: BTreeMap<UserId, Forgotten>,
    /// Highest closing position that was pruned from `forgotten`.
    pruned_through: Position,
    /// How far the direct messages of each other shard have been copied to this one.
    copied: BTreeMap<ShardId, CopyCursor>,
    /// Memberships of users who left a channel, by the position of the event by which they left, as
    /// long as that event is in the replay buffer.
    departed: BTreeMap<Position, Member>,
    /// Position of the last event of each channel that was evicted from the replay buffer.
    last_evicted_in_channel: BTreeMap<ChannelId, Position>,
    /// The same for events that concerned one user alone.
    last_evicted_for_user: BTreeMap<UserId, Position>,
}

#[derive(Clone, Debug, Default)]
struct Derived {
    names: BTreeMap<String, ChannelId>,
    /// The direct conversations of each person.
    directs: BTreeMap<PersonId, BTreeSet<ConversationKey>>,
    /// Forgotten users, by the position of their closing.
    by_closing: BTreeSet<(Position, UserId)>,
    /// Position of the last direct message that each other shard has to copy.
    last_pending_copy: BTreeMap<ShardId, Position>,
}

impl ChannelShard {
    /// Creates shard number `shard` of `shards` channel shards.
    pub fn new(shard: ShardId, shards: u16, lineage: Lineage) -> Self {
        assert!((1..=shards).contains(&shard.0), "channel shards are numbered 1..={shards}, not {shard}");
        Self {
            state: State {
                common: CommonState::new(shard, lineage),
                shards,
                channels: BTreeMap::new(),
                participants: BTreeMap::new(),
                forgotten: BTreeMap::new(),
                pruned_through: Position(0),
                copied: BTreeMap::new(),
                departed: BTreeMap::new(),
                last_evicted_in_channel: BTreeMap::new(),
                last_evicted_for_user: BTreeMap::new(),
            },
            absences: Absences::default(),
            registrations: Registrations::new(),
            identities: Identities::new(),
            forgotten_with_account: BTreeSet::new(),
            flood_limits: FloodLimits::default(),
            undeclared: UndeclaredChannels::new(),
            people: People::default(),
            doors: Doors::new(),
            standings: Standings::new(),
            replay_buffer: ReplayBuffer::starting_at(Position(1)),
            history: History::Early(EarlyHistory::default()),
            tail: Tail::default(),
            derived: Derived::default(),
        }
    }

    /// Makes this the state of a new room, whose log continues behind `index`.
    pub fn move_to_new_log(&mut self, index: Index, lineage: Lineage) {
        self.state.common.move_to_new_log(index, lineage);
    }

    pub fn shard(&self) -> ShardId {
        self.state.common.shard
    }

    pub fn channel(&self, channel: ChannelId) -> Option<&Channel> {
        self.state.channels.get(&channel).map(|channel| &**channel)
    }

    pub fn flood_limit(&self, channel: ChannelId) -> Option<FloodLimit> {
        self.flood_limits.of(channel)
    }

    pub fn channel_by_name(&self, folded: &str) -> Option<&Channel> {
        self.derived.names.get(folded).and_then(|id| self.channel(*id))
    }

    pub fn channels(&self) -> impl Iterator<Item = &Channel> {
        self.state.channels.values().map(|channel| &**channel)
    }

    pub fn channel_count(&self) -> usize {
        self.state.channels.len()
    }

    /// The channels of this shard that a user is in.
    pub fn channels_of(&self, user: UserId) -> impl Iterator<Item = ChannelId> + '_ {
        self.state
            .participants
            .get(&user)
            .into_iter()
            .flat_map(|participant| participant.channels.iter().map(|(channel, ())| *channel))
    }

    /// The membership of the user who left a channel by the event at `position`, as long as that
    /// event is in the replay buffer.
    pub(crate) fn departed(&self, position: Position) -> Option<&Member> {
        self.state.departed.get(&position)
    }
}
