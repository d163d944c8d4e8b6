//! Handling of members who lost their connection without sending QUIT.
//!
//! Their channels are retained for the duration of the resume window. A member who rejoins within that time
//! gets the previous rank back.
//!
//! After an outage (a hibernation, a restore or the failure of a node), users may be unable to return for much longer.
//! Their channels and ranks are then retained for the deletion grace period. Both kinds of deadline are stored
//! together: a deadline that is more than a resume window away belongs to an outage.

use std::collections::{BTreeMap, BTreeSet};

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{Channel, ChannelShard, retained_channels::RetainedChannels},
    command::{MemberRank, QuitCause},
    entry::{Entry, Proposal},
    ids::{AccountNumber, ChannelId, UserId},
    names::folded,
};

/// Maximum number of ranks, and separately of empty channels, that a shard retains for disconnected members.
/// Beyond this limit, the entries that expire first are dropped.
///
/// The ranks that are retained after an outage have a separate limit of the same size. The channels that are retained
/// after an outage have no limit, because clients cannot cause an outage.
const MAX_ABSENCE_ENTRIES: usize = 1024;

/// State that lets channel members rejoin after losing their connection: their ranks (such as operator), and
/// the channels that became empty.
///
/// Stored only once the feature level supports [`Feature::AbsentMembers`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Absences {
    /// The channel ranks (such as operator) of disconnected members, keyed by
    /// `(expiry_ms, channel, member_key)`. See [`member_key`].
    ranks: BTreeMap<(u64, ChannelId, String), MemberRank>,
    /// The channels that are temporarily retained even if they are empty.
    channels: RetainedChannels,
    /// The ranks (such as operator) that have yet to be given back to members who rejoined after a lost
    /// connection.
    ranks_to_restore: BTreeMap<(ChannelId, UserId), MemberRank>,
}

impl Absences {
    /// Replaces the deadline of every retained rank and channel.
    fn map_deadlines(&mut self, new_deadline: impl Fn(u64) -> u64) {
        let ranks = std::mem::take(&mut self.ranks).into_iter();
        self.ranks = ranks
            .map(|((until_ms, channel, key), rank)| ((new_deadline(until_ms), channel, key), rank))
            .collect();
        let channels = self.channels.iter().map(|(until_ms, channel)| (new_deadline(until_ms), channel));
        self.channels = channels.collect::<BTreeSet<_>>().into();
    }

    /// Drops the rank that expires first among the ranks whose deadline matches `is_counted`, if there are more than
    /// [`MAX_ABSENCE_ENTRIES`] of them.
    fn limit_ranks(&mut self, is_counted: impl Fn(u64) -> bool) {
        let mut counted = self.ranks.keys().filter(|(until_ms, ..)| is_counted(*until_ms));
        if let Some(first) = counted.next()
            && counted.count() >= MAX_ABSENCE_ENTRIES
        {
            let first = first.clone();
            self.ranks.remove(&first);
        }
    }

    /// Removes the given ranks from those that are saved for the disconnected users of `account`.
    pub(super) fn remove_saved_ranks(
        &mut self,
        channel: ChannelId,
        account: AccountNumber,
        ranks: &[MemberRank],
    ) {
        let suffix = member_key("", Some(account));
        self.ranks
            .retain(|(_, of, key), rank| !(*of == channel && key.ends_with(&suffix) && ranks.contains(rank)));
    }

    /// Removes all entries for a deleted or archived channel.
    pub(super) fn remove_channel(&mut self, channel: ChannelId) {
        self.channels.remove_through(channel, u64::MAX);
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

/// Returns whether a [`member_key`] contains an account.
fn is_key_of_account(key: &str) -> bool {
    key.contains(' ')
}

impl ChannelShard {
    /// Returns the rank that a rejoined member had before losing the connection, if that rank has not been
    /// restored yet.
    pub fn rank_to_restore(&self, channel: ChannelId, user: UserId) -> Option<MemberRank> {
        self.tables.absences.ranks_to_restore.get(&(channel, user)).copied()
    }

    /// Saves a disconnected member's rank (such as operator), so that it can be restored on rejoin. If this
    /// is the channel's last member, or if an outage disconnected the member, also retains the channel.
    ///
    /// Must be called before the member is removed. Does nothing if the user left deliberately.
    pub(super) fn record_absence(
        &mut self,
        channel: ChannelId,
        user: UserId,
        prefix: &str,
        cause: QuitCause,
    ) {
        if !self.level().supports(Feature::AbsentMembers) || cause == QuitCause::Deliberate {
            return;
        }
        let is_outage = self.level().supports(Feature::OutageRetention)
            && cause == QuitCause::Outage
            && self.is_grace_period_longer();
        let until_ms = if is_outage {
            self.outage_deadline_ms()
        } else {
            self.expiry_time_ms().saturating_add(self.settings().resume_window_ms)
        };
        let latest_ordinary_ms = self.latest_ordinary_deadline_ms();
        let Some(found) = self.channel(channel) else { return };
        let sources = self.tables.right_sources.get(channel, user);
        let rank = found.member(user).and_then(|member| sources.independent_rank(member));
        let is_last = found.members.len() == 1 && found.declared_topic.is_none();
        let is_temporary = self.is_temporary(found);
        if let Some(rank) = rank {
            self.tables
                .absences
                .ranks
                .insert((until_ms, channel, member_key(prefix, self.known_account_of(user))), rank);
            self.tables.absences.limit_ranks(|deadline_ms| (deadline_ms > latest_ordinary_ms) == is_outage);
        }
        if is_outage && is_temporary {
            self.retain_channel_until(channel, until_ms);
        } else if is_last && !is_outage {
            self.tables.absences.channels.insert(channel, until_ms);
            let ordinary = self
                .tables
                .absences
                .channels
                .iter()
                .take_while(|(deadline_ms, _)| *deadline_ms <= latest_ordinary_ms);
            if ordinary.count() > MAX_ABSENCE_ENTRIES {
                self.release_oldest_empty_channel();
            }
        }
    }

    /// Saves a rank that the user with this `nick!user@host` and account gets by joining within the resume window.
    pub(super) fn save_rank_for_rejoin(
        &mut self,
        channel: ChannelId,
        prefix: &str,
        account: Option<AccountNumber>,
        rank: MemberRank,
    ) {
        let until_ms = self.expiry_time_ms().saturating_add(self.settings().resume_window_ms);
        let latest_ordinary_ms = self.latest_ordinary_deadline_ms();
        self.tables.absences.ranks.insert((until_ms, channel, member_key(prefix, account)), rank);
        self.tables.absences.limit_ranks(|deadline_ms| deadline_ms <= latest_ordinary_ms);
    }

    /// Drops the saved ranks that may have come from an access list or the settings. Only feature levels without
    /// [`Feature::AccountRanks`] save such ranks. An account that is still entitled to its rank gets it with its next join.
    pub(super) fn drop_saved_account_ranks(&mut self) {
        let mut ranks = std::mem::take(&mut self.tables.absences.ranks);
        ranks.retain(|(_, channel, key), rank| {
            !(is_key_of_account(key) && self.may_be_account_rank(*channel, *rank))
        });
        self.tables.absences.ranks = ranks;
    }

    /// Retains every temporary channel for the deletion grace period. Called when the shard is restored.
    pub(super) fn retain_restored_channels(&mut self, restored_at_ms: u64) {
        if !self.level().supports(Feature::AbsentMembers) || !self.is_grace_period_longer() {
            return;
        }
        let until_ms = restored_at_ms.max(self.time_ms()).saturating_add(self.grace_period().period_ms);
        let temporary = self.state.channels.values().filter(|channel| self.is_temporary(channel));
        for channel in temporary.map(|channel| channel.id).collect::<Vec<_>>() {
            self.retain_channel_until(channel, until_ms);
        }
    }

    fn retain_channel_until(&mut self, channel: ChannelId, until_ms: u64) {
        self.tables.absences.channels.remove_through(channel, until_ms);
        self.tables.absences.channels.insert(channel, until_ms);
    }

    pub(super) fn is_temporary(&self, channel: &Channel) -> bool {
        channel.declared_topic.is_none()
            && self.registration(channel.id).is_none()
            && !self.tables.undeclared.contains_key(&channel.id)
    }

    /// Returns whether the deletion grace period is longer than the resume window. If it is not, an outage is treated
    /// like any other lost connection.
    fn is_grace_period_longer(&self) -> bool {
        self.grace_period().period_ms > self.settings().resume_window_ms
    }

    /// Returns the deadline for an outage that starts now, which is the latest deadline that can be set.
    fn outage_deadline_ms(&self) -> u64 {
        self.time_ms().saturating_add(self.grace_period().period_ms.max(self.settings().resume_window_ms))
    }

    /// Returns the latest deadline that does not belong to an outage.
    fn latest_ordinary_deadline_ms(&self) -> u64 {
        if !self.level().supports(Feature::OutageRetention) {
            return u64::MAX;
        }
        self.time_ms().saturating_add(self.settings().resume_window_ms)
    }

    /// Postpones all deadlines by the time since the previous entry if the room may have been down. Called at the start
    /// of `entry`, with the shard's time before the entry.
    ///
    /// The first entry after downtime comes from a node that the shard does not know yet. A node that joins a running
    /// room looks the same, but postpones the deadlines only by the time for which the shard was idle.
    pub(super) fn postpone_deadlines_after_downtime(&mut self, entry: &Entry, previous_time_ms: u64) {
        if !self.level().supports(Feature::OutageRetention) || self.time_ms() == previous_time_ms {
            return;
        }
        let latest_ms = self.outage_deadline_ms();
        let is_from_known_node =
            |proposal: &Proposal| self.producers().get(proposal.producer.incarnation).is_some();
        match self.time_ms().checked_sub(previous_time_ms) {
            // A clock that was ahead has been corrected.
            None => self.tables.absences.map_deadlines(|until_ms| until_ms.min(latest_ms)),
            Some(_) if entry.proposals.iter().any(is_from_known_node) => {}
            Some(gap_ms) => {
                self.tables
                    .absences
                    .map_deadlines(|until_ms| until_ms.saturating_add(gap_ms).min(latest_ms).max(until_ms));
            }
        }
    }

    /// Postpones the deadlines of outages if the grace period has just been lengthened from `previous_period_ms`.
    pub(super) fn extend_outage_deadlines(&mut self, previous_period_ms: u64) {
        let added_ms = self.grace_period().period_ms.saturating_sub(previous_period_ms);
        let (latest_ordinary_ms, latest_ms) = (self.latest_ordinary_deadline_ms(), self.outage_deadline_ms());
        self.tables.absences.map_deadlines(|until_ms| {
            if until_ms > latest_ordinary_ms {
                until_ms.saturating_add(added_ms).min(latest_ms).max(until_ms)
            } else {
                until_ms
            }
        });
    }

    /// Returns whether a channel is temporarily retained because members lost their connection.
    pub(super) fn is_retained_for_absent_member(&self, channel: ChannelId) -> bool {
        self.tables.absences.channels.contains(channel)
    }

    /// Updates the state retained for disconnected members when `user` joins `channel`.
    ///
    /// The channel is no longer retained, except after an outage: a user who joins and leaves must not cause its
    /// deletion. If a rank was saved when the user lost the connection, it is queued to be restored.
    pub(super) fn end_absence(
        &mut self,
        channel: ChannelId,
        user: UserId,
        prefix: &str,
        account: Option<AccountNumber>,
    ) {
        self.tables.absences.channels.remove_through(channel, self.latest_ordinary_deadline_ms());
        let keys = [member_key(prefix, None), member_key(prefix, account)];
        let is_same = |key: &&(u64, ChannelId, String)| key.1 == channel && keys.contains(&key.2);
        if let Some(key) = self.tables.absences.ranks.keys().rev().find(is_same).cloned()
            && let Some(rank) = self.tables.absences.ranks.remove(&key)
        {
            self.tables.absences.ranks_to_restore.insert((channel, user), rank);
        }
    }

    /// Cancels the pending restoration of a rejoined member's rank. Called when the member is given a rank or
    /// leaves the channel.
    pub(super) fn clear_rank_to_restore(&mut self, channel: ChannelId, user: UserId) {
        self.tables.absences.ranks_to_restore.remove(&(channel, user));
    }

    /// Removes the expired ranks and empty channels that were retained for disconnected members.
    pub(super) fn expire_absences(&mut self) {
        let now_ms = self.expiry_time_ms();
        while self
            .tables
            .absences
            .ranks
            .first_key_value()
            .is_some_and(|((until_ms, ..), _)| *until_ms <= now_ms)
        {
            self.tables.absences.ranks.pop_first();
        }
        while self.tables.absences.channels.iter().next().is_some_and(|(until_ms, _)| until_ms <= now_ms) {
            self.release_oldest_empty_channel();
        }
    }

    fn release_oldest_empty_channel(&mut self) {
        if let Some(channel) = self.tables.absences.channels.pop_first() {
            self.remove_channel_if_unused(channel);
        }
    }
}
