//! Deletions that wait for a grace period, so that a wrong configuration that is corrected in time deletes nothing.
//!
//! This file has what all shards share: deadlines, the period, and history limits that were lowered. Accounts are in
//! `directory/managed_accounts.rs`, channels in `channels/declared.rs`. Nothing is deleted by time alone: a background
//! job proposes [`CommonCommand::Delete`](crate::command::CommonCommand::Delete).

pub use chat_entry::deletions::{Deletion, GracePeriod, INITIAL_GRACE_PERIOD_MS, SINCE, Subject};
use serde::{Deserialize, Serialize};

use crate::{common::CommonState, event::EventKind, outcome::Refusal, settings::Settings};

/// Start and end of a grace period, in the log's time. It ends when the shard has aged that far, so neither a jump of a
/// clock nor the day after a long pause shortens it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadline {
    /// It identifies the deletion: a late command does not concern a later deletion of the same thing.
    pub since_ms: u64,
    pub due_ms: u64,
}

impl Deadline {
    pub fn is_due(self, age_ms: u64) -> bool {
        age_ms >= self.due_ms || self.due_ms == self.since_ms
    }

    /// A shorter period may be a typo, so it does not apply to deletions that wait already.
    pub(crate) fn extend(&mut self, period_ms: u64) {
        self.due_ms = self.due_ms.max(self.since_ms.saturating_add(period_ms));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLimits {
    pub max_age_ms: u64,
    pub max_messages: u32,
    /// Of one shard.
    pub max_bytes: u64,
}

impl HistoryLimits {
    pub fn of(settings: &Settings) -> Self {
        Self {
            max_age_ms: settings.history_max_age_ms,
            max_messages: settings.history_max_messages,
            max_bytes: settings.bounds.history_bytes_per_shard,
        }
    }

    /// The higher of each limit.
    pub fn highest(self, other: Self) -> Self {
        Self {
            max_age_ms: self.max_age_ms.max(other.max_age_ms),
            max_messages: self.max_messages.max(other.max_messages),
            max_bytes: self.max_bytes.max(other.max_bytes),
        }
    }

    /// Whether these limits keep every message that the others keep.
    fn covers(self, other: Self) -> bool {
        self.highest(other) == self
    }
}

/// History limits that stay in force although the settings have lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldLimits {
    pub limits: HistoryLimits,
    pub deadline: Deadline,
}

/// Part of each shard's state from feature level [`SINCE`] on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grace {
    pub(crate) period: GracePeriod,
    pub(crate) held: Option<HeldLimits>,
    /// Time of the last sweep, or of the rise to this level.
    pub(crate) swept_ms: u64,
}

impl CommonState {
    /// The deadline of a deletion that begins to wait now; none at feature levels that delete at once.
    pub(crate) fn new_deadline(&self) -> Option<Deadline> {
        let since_ms = self.time_ms;
        let due_ms = since_ms.saturating_add(self.grace.period.period_ms);
        (self.level >= SINCE).then_some(Deadline { since_ms, due_ms })
    }

    /// The caller extends its own deadlines.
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

    /// Refuses the deletion unless its subject has this deadline, and may go now.
    pub(crate) fn check_deletion(&self, deletion: &Deletion, found: Option<Deadline>) -> Result<(), Refusal> {
        let may_go = |deadline: Deadline| {
            deadline.since_ms == deletion.since_ms
                && (deletion.is_confirmed || deadline.is_due(self.age_ms()))
        };
        if found.is_some_and(may_go) { Ok(()) } else { Err(Refusal::NoChange) }
    }

    pub(crate) fn sweep(&mut self) -> Refusal {
        self.grace.swept_ms = self.time_ms;
        Refusal::NoChange
    }

    /// The limits that are in force.
    pub(crate) fn history_limits(&self) -> HistoryLimits {
        let wanted = HistoryLimits::of(&self.settings);
        self.grace.held.map_or(wanted, |held| held.limits.highest(wanted))
    }

    /// Keeps the present limits in force if the next settings lower one. Each lowering restarts the period.
    pub(crate) fn hold_history_limits(&mut self, next: &Settings) {
        let wanted = HistoryLimits::of(next);
        if !wanted.covers(HistoryLimits::of(&self.settings))
            && let Some(deadline) = self.new_deadline()
        {
            let earlier_due_ms = self.grace.held.map_or(0, |held| held.deadline.due_ms);
            let deadline = Deadline { due_ms: deadline.due_ms.max(earlier_due_ms), ..deadline };
            self.grace.held = Some(HeldLimits { limits: self.history_limits(), deadline });
        }
        self.grace.held.take_if(|held| wanted.covers(held.limits));
    }

    /// Lets the limits of the settings take effect.
    pub(crate) fn release_history_limits(&mut self, deletion: &Deletion) -> Result<EventKind, Refusal> {
        self.check_deletion(deletion, self.grace.held.map(|held| held.deadline))?;
        self.grace.held = None;
        Ok(EventKind::DeletionsChanged)
    }
}
