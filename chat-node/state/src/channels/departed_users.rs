//! Removal of users who have left the room.
//!
//! The shard *forgets* such a user: it deletes the user's data and rejects further proposals from the user.
//! The user's *closing* is the directory event that records the departure.

use std::collections::BTreeSet;

use chat_entry::planted_bug;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{
        ChannelShard, State,
        action::{Heir, RemoveUser},
        history::ConversationKey,
    },
    event::EventKind,
    ids::{ChannelId, Incarnation, PersonId, Position, UserId, home_shard},
    outcome::Refusal,
    replay_buffer::Audience,
};

/// Number of departed users' records that a shard keeps before it starts to prune them.
///
/// The oldest record is pruned first, and only after every active node has reported that it has seen the user
/// leave.
pub const MAX_FORGOTTEN_USERS: usize = 1024;
/// Maximum number of departed users' records, beyond [`MAX_FORGOTTEN_USERS`], that may wait to be pruned.
///
/// An idle node blocks pruning. Once this limit is reached, the node must submit a proposal to unblock it.
const MAX_PRUNING_BACKLOG: usize = 256;

/// The record of a user who has left the room and was removed from this shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgotten {
    /// The log position of the user's departure in the directory shard, which tracks users and sessions.
    pub closing: Position,
    /// The position of the event that removed the user from this shard.
    pub at: Position,
    /// The channels that the user was removed from.
    pub channels: Vec<ChannelId>,
}

impl State {
    /// Returns an error if `user` has left the room, or may have left it.
    ///
    /// `directory_position` is how far the proposer has read the directory shard, which records departures.
    ///
    /// This shard keeps a record of each departed user, and prunes it once every active node has seen the
    /// departure. A lagging proposer can still refer to the user after that, for example another worker or a
    /// node that is new to this shard.
    ///
    /// Users who are unknown to this shard are therefore rejected if `directory_position` is before the last
    /// pruned departure. If the user does exist, the node may retry.
    pub(super) fn reject_forgotten_user(
        &self,
        user: UserId,
        directory_position: Position,
    ) -> Result<(), Refusal> {
        planted_bug!(RemovedUserAccepted => return Ok(()));
        if self.forgotten.contains_key(&user) {
            return Err(Refusal::UnknownUser);
        }
        if !self.participants.contains_key(&user) && directory_position < self.pruned_through {
            return Err(Refusal::UnknownUser);
        }
        // A user's ID is the directory position at which the user was created.
        if directory_position.0 < user.0 { Err(Refusal::UnknownUser) } else { Ok(()) }
    }
}

impl ChannelShard {
    /// Returns the record of a user who left the room and was removed from this shard.
    ///
    /// Returns `None` if the user was not removed, or if the record has been pruned.
    pub fn forgotten_user(&self, user: UserId) -> Option<&Forgotten> {
        self.state.forgotten.get(&user)
    }

    /// Returns the records of the users who left the room, as far as they have not been pruned.
    pub(crate) fn forgotten_users(&self) -> impl Iterator<Item = (UserId, &Forgotten)> {
        self.state.forgotten.iter().map(|(user, record)| (*user, record))
    }

    /// Returns the position of the event that removed `user` from this shard, which the `ReleaseNick` command needs.
    /// `closing` is the position of the user's departure in the directory shard.
    ///
    /// When a crowd leaves, the user's record can be pruned in the same entry that creates it. The event is then looked
    /// up in the replay buffer. If it was evicted too, the user must be removed again.
    pub fn removal_position(&self, user: UserId, closing: Position) -> Option<Position> {
        if let Some(record) = self.forgotten_user(user) {
            return Some(record.at);
        }
        if closing > self.state.pruned_through || self.state.participants.contains_key(&user) {
            return None;
        }
        let events = self.replay_buffer.events_for(Position(0), &BTreeSet::from([Audience::User(user)]));
        let mut events = events.into_iter().map(|found| found.event);
        events.find(|event| matches!(event.kind, EventKind::Forgotten { .. })).map(|event| event.position)
    }

    pub(super) fn forget(&mut self, removal: RemoveUser<'_>) -> Result<EventKind, Refusal> {
        let RemoveUser { user, heir, closing, prefix, cause, .. } = removal;
        match heir {
            Heir::None => {}
            Heir::UnnumberedAccount => self.retain_direct_conversations(user),
            Heir::Account(account) => self.transfer_to_account(user, account),
        }
        if self.state.forgotten.contains_key(&user) {
            return Err(Refusal::NoChange);
        }
        let channels: Vec<_> = self.channels_of(user).collect();
        for channel in &channels {
            self.record_absence(*channel, user, prefix, cause);
            self.remove_member(*channel, user);
        }
        if !self.tables.departed_account_users.contains_key(&user) {
            for key in self.direct_lanes_of(PersonId::Guest(user)).collect::<Vec<_>>() {
                self.leave_conversation(user, key);
            }
        }
        self.unlink_departed_user(user, prefix);
        self.tables.registry.remove_former_guest(user, None);
        self.state.participants.remove(&user);
        self.tables.identities.remove(&user);
        self.state.last_evicted_for_user.remove(&user);
        let at = self.state.common.next_position();
        self.state.forgotten.insert(user, Forgotten { closing, at, channels: channels.clone() });
        self.indexes.departed_users_by_position.insert((closing, user));
        Ok(EventKind::Forgotten { user, channels })
    }

    /// Marks a user's direct conversations so that they are not deleted when the user leaves the room. Must
    /// be called before the user is removed from the shard.
    pub(super) fn retain_direct_conversations(&mut self, user: UserId) {
        if !self.state.forgotten.contains_key(&user) {
            self.tables.departed_account_users.insert(user, ());
        }
    }

    /// Returns whether the shard stores this user's direct messages.
    ///
    /// The messages are stored while the user is in the room. They are kept afterwards only if the user was
    /// signed in to an account.
    pub(super) fn stores_direct_messages_of(&self, user: UserId) -> bool {
        !self.state.forgotten.contains_key(&user) || self.tables.departed_account_users.contains_key(&user)
    }

    /// Returns the subset of `one` and `other` whose direct messages are stored in this shard.
    ///
    /// Each user's direct messages belong to one shard, the user's home shard. A user whose direct messages
    /// are no longer stored is excluded.
    pub(super) fn local_conversation_owners(&self, one: UserId, other: UserId) -> BTreeSet<UserId> {
        [one, other]
            .into_iter()
            .filter(|user| home_shard(*user, self.state.shards) == self.shard())
            .filter(|user| self.stores_direct_messages_of(*user))
            .collect()
    }

    /// Removes `user` from the owners of a direct conversation (the users who read it from this shard).
    ///
    /// A conversation between two guests is deleted when its last owner is removed.
    fn leave_conversation(&mut self, user: UserId, key: ConversationKey) {
        let is_orphaned = self.history.remove_owner(key, user);
        // Accounts sort after guests, so only the second ID of the key needs to be checked.
        let has_account = matches!(key.participants(), Some((_, PersonId::Account(_))));
        if is_orphaned && !has_account {
            self.remove_conversation(key);
        }
    }

    /// Returns whether `node` is blocking the pruning of departed users' records, and must submit a proposal
    /// to unblock it.
    ///
    /// A record is pruned only after every active node has seen the user leave. Each proposal reports how far
    /// its node has read the directory shard, so even a no-op proposal is enough.
    pub fn needs_proposal_from(&self, node: Incarnation) -> bool {
        let has_backlog = self.state.forgotten.len() >= MAX_FORGOTTEN_USERS + MAX_PRUNING_BACKLOG;
        let oldest = self.indexes.departed_users_by_position.first().filter(|_| has_backlog);
        oldest
            .zip(self.producers().get(node))
            .is_some_and(|((closing, _), producer)| producer.directory_seen < *closing)
    }

    /// Prunes the oldest records of departed users until [`MAX_FORGOTTEN_USERS`] remain. A record is pruned
    /// only after every active node has seen the user leave.
    pub(super) fn prune_forgotten(&mut self) {
        if self.state.forgotten.len() <= MAX_FORGOTTEN_USERS {
            return;
        }
        let directory_seen = self.state.common.producers.min_directory_seen();
        while self.state.forgotten.len() > MAX_FORGOTTEN_USERS {
            match self.indexes.departed_users_by_position.first() {
                Some((closing, user)) if *closing <= directory_seen => {
                    self.state.pruned_through = self.state.pruned_through.max(*closing);
                    self.state.forgotten.remove(user);
                    self.tables.departed_account_users.remove(user);
                    self.indexes.departed_users_by_position.pop_first();
                }
                _ => break,
            }
        }
    }
}
