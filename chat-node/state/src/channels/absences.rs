//! Handling of members who lost their connection without sending QUIT.
//!
//! Their channels are retained for the duration of the resume window. A member who rejoins within that time
//! gets the previous rank back.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    channels::{ChannelShard, Member},
    command::MemberRank,
    ids::{AccountNumber, ChannelId, FeatureLevel, UserId},
    names::folded,
};

/// Maximum number of ranks, and separately of empty channels, that a shard retains for disconnected members.
/// Beyond this limit, the entries that expire first are dropped.
const MAX_ABSENCE_ENTRIES: usize = 1024;

/// The quit reason of a user who sent QUIT. The user's own message may follow after a colon.
pub const QUIT_REASON: &str = "Quit";
/// The prefix of the quit reason of a user who was disconnected by a server operator.
pub const KILL_REASON_PREFIX: &str = "Killed";

/// State that lets channel members rejoin after losing their connection: their ranks (such as operator), and
/// the channels that became empty.
///
/// Persisted only in log format version [`Absences::SINCE`] and later.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Absences {
    /// The channel ranks (such as operator) of disconnected members, keyed by
    /// `(expiry_ms, channel, member_key)`. See [`member_key`].
    ranks: BTreeMap<(u64, ChannelId, String), MemberRank>,
    /// The empty channels that are temporarily retained, ordered by expiry time in milliseconds.
    empty_channels: BTreeSet<(u64, ChannelId)>,
    /// The ranks (such as operator) that have yet to be given back to members who rejoined after a lost
    /// connection.
    ranks_to_restore: BTreeMap<(ChannelId, UserId), MemberRank>,
}

impl Absences {
    /// The feature level (log format version) that introduced retaining ranks and channels for disconnected
    /// members.
    pub(crate) const SINCE: FeatureLevel = FeatureLevel(3);

    fn retains_channel(&self, channel: ChannelId) -> bool {
        self.empty_channels.iter().any(|(_, kept)| *kept == channel)
    }

    /// Removes all entries for a deleted channel.
    pub(super) fn remove_channel(&mut self, channel: ChannelId) {
        self.empty_channels.retain(|(_, kept)| *kept != channel);
        self.ranks.retain(|(_, of, _), _| *of != channel);
    }
}

/// Returns the key under which a disconnected member's rank is saved: the case-folded `nick!user@host` and
/// the account.
///
/// Including the account ensures that a rank held while signed in is restored only to the same account, even
/// if the client has been signed out since.
fn member_key(prefix: &str, account: Option<AccountNumber>) -> String {
    folded(prefix) + &account.map(|account| format!(" {account}")).unwrap_or_default()
}

/// Returns whether the quit reason indicates QUIT or KILL rather than a lost connection.
fn is_deliberate_quit(reason: &str) -> bool {
    reason.split(':').next() == Some(QUIT_REASON) || reason.starts_with(KILL_REASON_PREFIX)
}

impl ChannelShard {
    /// Returns the rank that a rejoined member had before losing the connection, if that rank has not been
    /// restored yet.
    pub fn rank_to_restore(&self, channel: ChannelId, user: UserId) -> Option<MemberRank> {
        self.absences.ranks_to_restore.get(&(channel, user)).copied()
    }

    /// Saves a disconnected member's rank (such as operator), so that it can be restored on rejoin. If this
    /// is the channel's last member, also retains the empty channel.
    ///
    /// Must be called before the member is removed. Does nothing if `reason` indicates QUIT or KILL.
    pub(super) fn record_absence(&mut self, channel: ChannelId, user: UserId, prefix: &str, reason: &str) {
        if self.level() < Absences::SINCE || is_deliberate_quit(reason) {
            return;
        }
        let until_ms = self.expiry_time_ms().saturating_add(self.settings().resume_window_ms);
        let Some(found) = self.channel(channel) else { return };
        // A rank that depends on the identity provider is not saved. It is granted again if the account is
        // still entitled to it.
        let rank =
            found.member(user).filter(|member| !member.has_provider_rank()).and_then(Member::highest_prefix);
        let is_last = found.members.len() == 1 && found.declared_topic.is_none();
        if let Some(rank) = rank {
            self.absences
                .ranks
                .insert((until_ms, channel, member_key(prefix, self.known_account_of(user))), rank);
            if self.absences.ranks.len() > MAX_ABSENCE_ENTRIES {
                self.absences.ranks.pop_first();
            }
        }
        if is_last {
            self.absences.empty_channels.insert((until_ms, channel));
            if self.absences.empty_channels.len() > MAX_ABSENCE_ENTRIES {
                self.release_oldest_empty_channel();
            }
        }
    }

    /// Returns whether an empty channel is temporarily retained because its last member lost the connection.
    pub(super) fn is_retained_for_absent_member(&self, channel: ChannelId) -> bool {
        self.absences.retains_channel(channel)
    }

    /// Updates the state retained for disconnected members when `user` joins `channel`.
    ///
    /// The channel no longer counts as empty. If a rank was saved when the user lost the connection, it is
    /// queued to be restored.
    pub(super) fn end_absence(
        &mut self,
        channel: ChannelId,
        user: UserId,
        prefix: &str,
        account: Option<AccountNumber>,
    ) {
        self.absences.empty_channels.retain(|(_, kept)| *kept != channel);
        let keys = [member_key(prefix, None), member_key(prefix, account)];
        let is_same = |key: &&(u64, ChannelId, String)| key.1 == channel && keys.contains(&key.2);
        if let Some(key) = self.absences.ranks.keys().rev().find(is_same).cloned()
            && let Some(rank) = self.absences.ranks.remove(&key)
        {
            self.absences.ranks_to_restore.insert((channel, user), rank);
        }
    }

    /// Cancels the pending restoration of a rejoined member's rank. Called when the member is given a rank or
    /// leaves the channel.
    pub(super) fn clear_rank_to_restore(&mut self, channel: ChannelId, user: UserId) {
        self.absences.ranks_to_restore.remove(&(channel, user));
    }

    /// Removes the expired ranks and empty channels that were retained for disconnected members.
    pub(super) fn expire_absences(&mut self) {
        let now_ms = self.expiry_time_ms();
        while self.absences.ranks.first_key_value().is_some_and(|((until_ms, ..), _)| *until_ms <= now_ms) {
            self.absences.ranks.pop_first();
        }
        while self.absences.empty_channels.first().is_some_and(|(until_ms, _)| *until_ms <= now_ms) {
            self.release_oldest_empty_channel();
        }
    }

    fn release_oldest_empty_channel(&mut self) {
        if let Some((_, channel)) = self.absences.empty_channels.pop_first() {
            self.remove_channel_if_unused(channel);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quit_and_kill_are_distinguished_from_a_lost_connection() {
        for reason in ["Quit", "Quit: see you", "Killed (ann (spam))"] {
            assert!(is_deliberate_quit(reason), "{reason}");
        }
        for reason in ["Ping timeout", "Quitting time", "This node is being stopped, please reconnect"] {
            assert!(!is_deliberate_quit(reason), "{reason}");
        }
    }
}
