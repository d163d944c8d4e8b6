//! Deletions that wait for a grace period, so that a configuration mistake deletes nothing if it is corrected
//! in time.
//!
//! This file contains the parts that all shards share: deadlines, the grace period and lowered history
//! limits. Accounts are handled in `directory/managed_accounts.rs`, and channels in `channels/declared.rs`
//! and `channels/dropped.rs`.
//! An expired deadline deletes nothing by itself: a background job must propose
//! [`CommonCommand::Delete`](crate::command::CommonCommand::Delete).

pub use chat_entry::deletions::{Deletion, DeletionTarget, GracePeriod, INITIAL_GRACE_PERIOD_MS};
use chat_features::{Feature, FeatureLevel};
use serde::{Deserialize, Serialize};

use crate::{
    common::CommonState,
    event::EventKind,
    outcome::Refusal,
    settings::{MIN_UNLIMITED_SHARD_BYTES, Settings, UNLIMITED_AGE_MS, UNLIMITED_MESSAGES},
};

/// The grace period of a pending deletion, as start and end times in Unix milliseconds.
///
/// A forward clock jump does not shorten the period, because expiry ignores a jump of more than a day until
/// the clock has run normally for another day. A long downtime looks like such a jump, so no period ends on
/// the first day after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadline {
    /// Start of the grace period. It also serves as the ID of the deletion, so that a delayed command is not
    /// applied to a later deletion of the same object.
    pub since_ms: u64,
    pub due_ms: u64,
}

impl Deadline {
    pub fn is_due(self, now_ms: u64) -> bool {
        now_ms >= self.due_ms || self.due_ms == self.since_ms
    }

    /// Extends the grace period to `period_ms`. Never shortens it, so that a typo in the configuration cannot
    /// bring pending deletions forward.
    pub(crate) fn extend(&mut self, period_ms: u64) {
        self.due_ms = self.due_ms.max(self.since_ms.saturating_add(period_ms));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLimits {
    pub max_age_ms: u64,
    pub max_messages: u32,
    /// Maximum size of the history of one shard, in bytes.
    pub max_bytes: u64,
}

impl HistoryLimits {
    /// Returns the limits that `settings` set in a log at `level`.
    pub fn from_settings(settings: &Settings, level: FeatureLevel) -> Self {
        let mut limits = Self {
            max_age_ms: settings.history_max_age_ms,
            max_messages: settings.history_max_messages,
            max_bytes: settings.bounds.history_bytes_per_shard,
        };
        if level.supports(Feature::UnlimitedHistory) {
            if !limits.has_age_limit() {
                limits.max_age_ms = u64::MAX;
            }
            if !limits.has_count_limit() {
                limits.max_messages = u32::MAX;
            }
        }
        limits
    }

    pub fn has_age_limit(self) -> bool {
        self.max_age_ms < UNLIMITED_AGE_MS
    }

    pub fn has_count_limit(self) -> bool {
        self.max_messages < UNLIMITED_MESSAGES
    }

    pub fn has_size_limit(self) -> bool {
        self.max_bytes < MIN_UNLIMITED_SHARD_BYTES
    }

    /// Returns the field-wise maximum of `self` and `other`.
    pub fn max_per_field(self, other: Self) -> Self {
        Self {
            max_age_ms: self.max_age_ms.max(other.max_age_ms),
            max_messages: self.max_messages.max(other.max_messages),
            max_bytes: self.max_bytes.max(other.max_bytes),
        }
    }

    /// Returns whether every limit in `self` is at least as high as in `other`.
    fn is_at_least(self, other: Self) -> bool {
        self.max_per_field(other) == self
    }
}

/// The previous history limits, which stay in effect for a grace period after an administrator lowers the
/// limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLimits {
    pub limits: HistoryLimits,
    pub deadline: Deadline,
}

/// Per-shard state for deletions that wait for a grace period. Only persisted once the feature level supports
/// [`Feature::GracePeriod`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GracePeriodState {
    pub(crate) period: GracePeriod,
    pub(crate) held: Option<HeldLimits>,
    /// Log time of the last periodic `ForceSnapshot` command, in Unix milliseconds. Initially the time at
    /// which the shard's feature level began to support [`Feature::GracePeriod`].
    pub(crate) swept_ms: u64,
}

impl CommonState {
    /// Returns the deadline for a deletion whose grace period starts now. Returns `None` if the shard's
    /// feature level predates grace periods, in which case deletions are immediate.
    pub(crate) fn new_deadline(&self) -> Option<Deadline> {
        let since_ms = self.time_ms;
        let due_ms = since_ms.saturating_add(self.grace.period.period_ms);
        self.level.supports(Feature::GracePeriod).then_some(Deadline { since_ms, due_ms })
    }

    /// Updates the grace period for deletions, unless the revision of `period` is not newer than the current
    /// one.
    ///
    /// If lowered history limits are pending, their deadline is extended to match. The caller must do the
    /// same for pending account and channel deletions.
    pub(crate) fn set_grace_period(&mut self, period: GracePeriod) -> Result<EventKind, Refusal> {
        if period.revision <= self.grace.period.revision {
            return Err(Refusal::NoChange);
        }
        self.grace.period = period;
        if let Some(held) = &mut self.grace.held {
            held.deadline.extend(period.period_ms);
        }
        Ok(EventKind::DeletionsChanged)
    }

    /// Checks that `deletion` may be carried out now.
    ///
    /// `pending` is the object's grace period, or `None` if the object is not scheduled for deletion.
    /// `deletion` must refer to that grace period. The period must have ended, unless an administrator
    /// confirmed the deletion.
    pub(crate) fn check_deletion(
        &self,
        deletion: &Deletion,
        pending: Option<Deadline>,
    ) -> Result<(), Refusal> {
        let may_delete = |deadline: Deadline| {
            deadline.since_ms == deletion.since_ms
                && (deletion.is_confirmed || deadline.is_due(self.expiry_time_ms()))
        };
        if pending.is_some_and(may_delete) { Ok(()) } else { Err(Refusal::NoChange) }
    }

    pub(crate) fn record_sweep(&mut self) -> Refusal {
        self.grace.swept_ms = self.time_ms;
        Refusal::NoChange
    }

    /// Returns the effective history limits. Recently lowered limits only take effect after the grace period.
    pub(crate) fn history_limits(&self) -> HistoryLimits {
        let wanted = HistoryLimits::from_settings(&self.settings, self.level);
        self.grace.held.map_or(wanted, |held| held.limits.max_per_field(wanted))
    }

    /// If the `next` settings lower any history limit, keeps the current limits in effect for a grace period.
    /// Lowering a limit again restarts the period.
    pub(crate) fn defer_lower_history_limits(&mut self, next: &Settings) {
        let wanted = HistoryLimits::from_settings(next, self.level);
        if !wanted.is_at_least(HistoryLimits::from_settings(&self.settings, self.level))
            && let Some(deadline) = self.new_deadline()
        {
            let earlier_due_ms = self.grace.held.map_or(0, |held| held.deadline.due_ms);
            let deadline = Deadline { due_ms: deadline.due_ms.max(earlier_due_ms), ..deadline };
            self.grace.held = Some(HeldLimits { limits: self.history_limits(), deadline });
        }
        self.grace.held.take_if(|held| wanted.is_at_least(held.limits));
    }

    /// Ends the grace period for lowered history limits, so that the configured limits take effect.
    pub(crate) fn apply_lower_history_limits(&mut self, deletion: &Deletion) -> Result<EventKind, Refusal> {
        self.check_deletion(deletion, self.grace.held.map(|held| held.deadline))?;
        self.grace.held = None;
        Ok(EventKind::DeletionsChanged)
    }
}
