//! Removal of users who have left the room.
//!
//! The shard *forgets* such a user: it deletes the user's data and rejects further proposals from the user.
//! The user's *closing* is the directory event that records the departure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    channels::{ChannelShard, State, history::ConversationKey},
    event::EventKind,
    ids::{ChannelId, Incarnation, PersonId, Position, UserId, home_shard},
    outcome::Refusal,
};

/// Number of records of departed users that a shard always retains.
///
/// Beyond this number, the oldest record is pruned once every active node has reported a directory position
/// at or after the user's departure.
pub const MAX_FORGOTTEN_USERS: usize = 1024;
/// Number of records of departed users that may accumulate beyond [`MAX_FORGOTTEN_USERS`] because an idle
/// node blocks pruning. At this number, the idle node must submit a proposal.
const MAX_PRUNING_BACKLOG: usize = 256;

/// The record of a user who has left the room and was removed from this shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgotten {
    /// The position in the directory shard at which the user left the room.
    pub closing: Position,
    /// The position of the event that removed the user from this shard.
    pub at: Position,
    /// The channels that the user was removed from.
    pub channels: Vec<ChannelId>,
}

impl State {
    /// Rejects a user who has left the room and was removed from this shard.
    ///
    /// The user's record may already have been pruned. Pruning waits until every active node has seen the
    /// departure, so only a lagging proposer can still refer to that user. Examples are another worker, or a
    /// node that has not proposed to this shard before.
    ///
    /// An unknown user is therefore rejected if `directory_position` is older than the pruned records. If
    /// that user does exist, the node may retry. A current participant of this shard is not affected.
    pub(super) fn reject_forgotten_user(
        &self,
        user: UserId,
        directory_position: Position,
    ) -> Result<(), Refusal> {
        #[cfg(feature = "mutations")]
        if crate::known_bugs::is_active(crate::known_bugs::Mutation::ForgottenRejoins) {
            return Ok(());
        }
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
    /// Returns the record of a user who was removed from this shard. `ReleaseNick` refers to the position in
    /// this record.
    ///
    /// Returns `None` if the user was not removed, or if the record was pruned. After pruning, any later
    /// position can be used instead.
    pub fn forgotten_user(&self, user: UserId) -> Option<&Forgotten> {
        self.state.forgotten.get(&user)
    }

    pub(super) fn forget(
        &mut self,
        user: UserId,
        closing: Position,
        prefix: &str,
        reason: &str,
    ) -> Result<EventKind, Refusal> {
        if self.state.forgotten.contains_key(&user) {
            return Err(Refusal::NoChange);
        }
        let channels: Vec<_> = self.channels_of(user).collect();
        for channel in &channels {
            self.record_absence(*channel, user, prefix, reason);
            self.remove_member(*channel, user);
        }
        if !self.forgotten_with_account.contains(&user) {
            for key in
                self.indexes.direct_conversations.get(&PersonId::Guest(user)).cloned().unwrap_or_default()
            {
                self.leave_conversation(user, key);
            }
        }
        self.unlink_departed_user(user, prefix);
        self.state.participants.remove(&user);
        self.identities.remove(&user);
        self.state.last_evicted_for_user.remove(&user);
        let at = self.state.common.next_position();
        self.state.forgotten.insert(user, Forgotten { closing, at, channels: channels.clone() });
        self.indexes.forgotten_by_closing.insert((closing, user));
        Ok(EventKind::Forgotten { user, channels })
    }

    /// Marks the user's direct conversations to be retained. Must be called before the user is removed from
    /// the shard.
    pub(super) fn retain_direct_conversations(&mut self, user: UserId) {
        if !self.state.forgotten.contains_key(&user) {
            self.forgotten_with_account.insert(user);
        }
    }

    /// Returns whether the shard stores this user's direct messages. It does while the user is in the room,
    /// and afterwards if the user was signed in to an account.
    pub(super) fn stores_direct_messages_of(&self, user: UserId) -> bool {
        !self.state.forgotten.contains_key(&user) || self.forgotten_with_account.contains(&user)
    }

    /// Returns which of the two users read their direct conversation from this shard. A user qualifies if
    /// this is the user's home shard and the user's direct messages are still stored.
    pub(super) fn local_conversation_owners(&self, one: UserId, other: UserId) -> BTreeSet<UserId> {
        [one, other]
            .into_iter()
            .filter(|user| home_shard(*user, self.state.shards) == self.shard())
            .filter(|user| self.stores_direct_messages_of(*user))
            .collect()
    }

    /// Removes `user` from the owners of a direct conversation. Deletes the conversation if no owner remains
    /// and neither party is an account.
    fn leave_conversation(&mut self, user: UserId, key: ConversationKey) {
        let Some(owners) = self.history.owners_mut(key) else { return };
        owners.remove(&user);
        // Accounts sort after guests, so only the second ID of the key needs to be checked.
        if owners.is_empty() && !matches!(key, ConversationKey::Between(_, PersonId::Account(_))) {
            self.remove_conversation(key);
        }
    }

    /// Returns whether `node` must submit a proposal so that the records of departed users can be pruned.
    ///
    /// A proposal reports the directory position that the node has seen. Any proposal is enough, even one
    /// that changes nothing.
    pub fn needs_proposal_from(&self, node: Incarnation) -> bool {
        let has_backlog = self.state.forgotten.len() >= MAX_FORGOTTEN_USERS + MAX_PRUNING_BACKLOG;
        let oldest = self.indexes.forgotten_by_closing.first().filter(|_| has_backlog);
        oldest
            .zip(self.producers().get(node))
            .is_some_and(|((closing, _), producer)| producer.directory_seen < *closing)
    }

    /// Prunes the oldest records of departed users, down to [`MAX_FORGOTTEN_USERS`]. A record is pruned only
    /// after every active node has seen the user's departure.
    pub(super) fn prune_forgotten(&mut self) {
        if self.state.forgotten.len() <= MAX_FORGOTTEN_USERS {
            return;
        }
        let directory_seen = self.state.common.producers.min_directory_seen();
        while self.state.forgotten.len() > MAX_FORGOTTEN_USERS {
            match self.indexes.forgotten_by_closing.first() {
                Some((closing, user)) if *closing <= directory_seen => {
                    self.state.pruned_through = self.state.pruned_through.max(*closing);
                    self.state.forgotten.remove(user);
                    self.forgotten_with_account.remove(user);
                    self.indexes.forgotten_by_closing.pop_first();
                }
                _ => break,
            }
        }
    }
}
