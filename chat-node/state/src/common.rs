//! State and methods that the directory and the channel shards have in common: counters, settings,
//! feature level and producers.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use chat_features::{Feature, FeatureLevel};
use serde::{Deserialize, Serialize};

use crate::{
    channels::ChannelShard,
    clock::UnconfirmedJump,
    command::{Command, CommonCommand},
    deletions::{GracePeriod, GracePeriodState, HeldLimits, HistoryLimits},
    directory::Directory,
    entry::{Entry, Proposal},
    event::{Event, EventKind},
    ids::{Incarnation, Index, Lineage, Position, PositionStatus, ShardId, UserId},
    outcome::{Outcome, Refusal},
    producers::Producers,
    provenance::VersionVector,
    replay_buffer::{ReplayBudget, ReplayBuffer},
    settings::Settings,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CommonState {
    pub(crate) shard: ShardId,
    pub(crate) position: Position,
    pub(crate) index: Index,
    pub(crate) time_ms: u64,
    /// The generations of the shard's log, keyed by the position of the last event before each generation. A
    /// new generation (lineage) starts whenever entries may have been lost.
    pub(crate) lineages: BTreeMap<Position, Lineage>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) level: FeatureLevel,
    pub(crate) producers: Producers,
    /// A forward clock jump that may still turn out to be a clock error.
    ///
    /// Snapshots encode this field separately, once the feature level supports
    /// [`Feature::ClockJumpProtection`].
    #[serde(skip)]
    pub(crate) unconfirmed_jump: UnconfirmedJump,
    /// The state of deletions that are delayed by a grace period.
    ///
    /// Snapshots encode this field separately, once the feature level supports [`Feature::GracePeriod`].
    #[serde(skip)]
    pub(crate) grace: GracePeriodState,
    /// Maximum number of events that the room retains for replay to resuming clients.
    ///
    /// Snapshots encode this field separately, once the feature level supports [`Feature::ReplayBudget`].
    #[serde(skip)]
    pub(crate) replay_budget: ReplayBudget,
    /// The changes that users have made in this shard.
    ///
    /// Snapshots encode this field separately, once the feature level supports [`Feature::Provenance`].
    #[serde(skip)]
    pub(crate) user_changes: VersionVector,
}

impl CommonState {
    pub(crate) fn new(shard: ShardId, lineage: Lineage) -> Self {
        Self {
            shard,
            position: Position(0),
            index: Index(0),
            time_ms: 0,
            lineages: BTreeMap::from([(Position(0), lineage)]),
            settings: Arc::default(),
            level: FeatureLevel::default(),
            producers: Producers::default(),
            unconfirmed_jump: UnconfirmedJump::default(),
            grace: GracePeriodState::default(),
            replay_budget: ReplayBudget::FULL,
            user_changes: VersionVector::default(),
        }
    }

    pub(crate) fn begin_entry(&mut self, entry: &Entry) {
        assert!(
            entry.index > self.index,
            "shard {}: entry {} was delivered after entry {}, but the log must deliver each entry once and in order",
            self.shard,
            entry.index,
            self.index
        );
        self.index = entry.index;
        self.time_ms = if self.level.supports(Feature::ClockJumpProtection) {
            self.unconfirmed_jump.advance(self.time_ms, entry.time_ms)
        } else {
            self.time_ms.max(entry.time_ms)
        };
    }

    /// Returns the time against which expiry deadlines are checked, in Unix milliseconds.
    ///
    /// This is the time of the last log entry minus any unconfirmed forward clock jump, so a wrong clock does
    /// not expire data early. The result decreases only when a jump is corrected, by at most an hour.
    pub(crate) fn expiry_time_ms(&self) -> u64 {
        self.unconfirmed_jump.corrected_time_ms(self.time_ms)
    }

    pub(crate) fn next_position(&self) -> Position {
        Position(self.position.0 + 1)
    }

    pub(crate) fn create_event(
        &mut self,
        time_ms: u64,
        directory_position: Position,
        actor: Option<UserId>,
        kind: EventKind,
    ) -> Arc<Event> {
        self.position = self.next_position();
        Arc::new(Event { position: self.position, time_ms, directory_position, actor, kind })
    }

    pub(crate) fn lineage(&self) -> Lineage {
        *self.lineages.values().next_back().expect("a shard always has a lineage")
    }

    pub(crate) fn lineage_ends(&self) -> BTreeMap<Lineage, Position> {
        let ends = self.lineages.keys().skip(1).chain([&self.position]);
        self.lineages.values().copied().zip(ends.copied()).collect()
    }

    pub(crate) fn lineage_at(&self, position: Position) -> Lineage {
        let before = Position(position.0.saturating_sub(1));
        self.lineages.range(..=before).next_back().map_or_else(|| self.lineage(), |(_, lineage)| *lineage)
    }

    /// Applies a `BeginLineage` command, which starts a new log generation after possible data loss. Returns
    /// `None` for any other command.
    ///
    /// This command has no sequence number, so it bypasses the per-node duplicate detection.
    pub(crate) fn apply_begin_lineage(&mut self, proposal: &Proposal) -> Option<Result<EventKind, Outcome>> {
        let Command::Common(CommonCommand::BeginLineage(lineage)) = proposal.command else { return None };
        if proposal.producer.incarnation != Incarnation(0) {
            return Some(Err(Outcome::Refused(Refusal::Malformed)));
        }
        if lineage <= self.lineage() {
            return Some(Err(Outcome::Repeated));
        }
        self.begin_lineage(lineage);
        Some(Ok(EventKind::LineageBegun { lineage }))
    }

    /// Checks whether the event at `position` is still part of this shard's log.
    ///
    /// `lineage` is the log generation in which the position was assigned. A new generation starts whenever
    /// entries may have been lost. See [`PositionStatus`] for the possible results.
    pub(crate) fn position_status(&self, lineage: Lineage, position: Position) -> PositionStatus {
        let Some((begun, _)) = self.lineages.iter().find(|(_, known)| **known == lineage) else {
            let next = self.lineages.iter().find(|(_, known)| **known > lineage);
            return next.map_or(PositionStatus::Future, |(begun, _)| PositionStatus::Replaced(*begun));
        };
        let successor = self.lineages.range((Bound::Excluded(*begun), Bound::Unbounded)).next();
        match successor {
            Some((end, _)) if position > *end => PositionStatus::Lost(*end),
            // This includes positions from before the lineage started. A client sends such a position if all
            // events that it had seen of the lineage were lost.
            _ => PositionStatus::Current(position),
        }
    }

    pub(crate) fn begin_lineage(&mut self, lineage: Lineage) {
        assert!(lineage >= self.lineage(), "shard {}: lineages never go back", self.shard);
        self.lineages.insert(self.position, lineage);
    }

    /// Prepares state that was restored from a backup for use with a new log, which continues after `index`.
    ///
    /// Resets the revision numbers of the settings to 0. Revisions start over in the new room, and its
    /// settings must replace the restored settings even if their revision is lower.
    pub(crate) fn move_to_new_log(&mut self, index: Index, lineage: Lineage) {
        self.index = index;
        self.begin_lineage(lineage);
        Arc::make_mut(&mut self.settings).revision = 0;
        self.grace.period.revision = 0;
    }

    /// Replaces the settings if `settings` has a higher revision.
    ///
    /// If the new settings lower the history limits, the lower limits take effect only after the grace period
    /// for deletions. Pass `true` for `is_empty` if the shard has no data to which these limits apply.
    pub(crate) fn apply_settings(&mut self, settings: &Arc<Settings>, is_empty: bool) -> Result<(), Refusal> {
        if settings.revision <= self.settings.revision {
            return Err(Refusal::NoChange);
        }
        // The first settings of a new room do not count as lowering the limits. A restored room also has
        // revision 0, but is not empty.
        if self.settings.revision > 0 || !is_empty {
            self.defer_lower_history_limits(settings);
        }
        self.settings = Arc::clone(settings);
        Ok(())
    }

    pub(crate) fn set_replay_budget(&mut self, budget: ReplayBudget) -> Result<EventKind, Refusal> {
        let is_same = std::mem::replace(&mut self.replay_budget, budget) == budget;
        if is_same { Err(Refusal::NoChange) } else { Ok(EventKind::Noted) }
    }

    /// Raises the shard's feature level to `level`.
    ///
    /// Succeeds even if this binary does not support `level`. The node then stops when it handles the
    /// returned [`EventKind::LevelRaised`]. The node must not stop at the mere proposal, because the
    /// directory shard rejects the proposal unless all registered nodes support the level.
    pub(crate) fn raise_level(&mut self, level: FeatureLevel) -> Result<EventKind, Refusal> {
        if level <= self.level {
            return Err(Refusal::NoChange);
        }
        if !self.level.supports(Feature::GracePeriod) && level.supports(Feature::GracePeriod) {
            self.grace.swept_ms = self.time_ms;
        }
        if level.supports(Feature::Provenance) {
            self.user_changes = self.version_vector();
        }
        self.level = level;
        Ok(EventKind::LevelRaised { level })
    }
}

/// Implements the methods that all shard state machines share: `apply`, and accessors for [`CommonState`].
macro_rules! impl_common_methods {
    ($machine:ty) => {
        impl $machine {
            /// Applies a log entry. Calls `outcome` with the result of each proposal, in order.
            pub fn apply(&mut self, entry: &Entry, mut outcome: impl FnMut(&Proposal, Outcome)) {
                self.begin(entry);
                for proposal in &entry.proposals {
                    let result = self.apply_one(proposal);
                    outcome(proposal, result);
                }
                self.end();
            }

            /// Returns the position (sequence number) of the shard's latest event.
            pub fn position(&self) -> Position {
                self.state.common.position
            }

            /// Returns the log index of the last applied entry.
            pub fn index(&self) -> Index {
                self.state.common.index
            }

            /// Returns the time of the last applied entry, in Unix milliseconds.
            ///
            /// It only goes backwards when a clock that was more than a day ahead is corrected.
            pub fn time_ms(&self) -> u64 {
                self.state.common.time_ms
            }

            /// Returns the size in milliseconds of a forward clock jump that may still be a clock error, or 0
            /// if there is none.
            pub fn unconfirmed_jump_ms(&self) -> u64 {
                self.time_ms() - self.expiry_time_ms()
            }

            /// Returns the time against which expiry deadlines are checked, in Unix milliseconds.
            ///
            /// This is the time of the last log entry minus any unconfirmed forward clock jump.
            pub fn expiry_time_ms(&self) -> u64 {
                self.state.common.expiry_time_ms()
            }

            pub fn settings(&self) -> &Arc<Settings> {
                &self.state.common.settings
            }

            pub fn grace_period(&self) -> GracePeriod {
                self.state.common.grace.period
            }

            /// Returns the message history limits that are currently in effect. A limit that was lowered
            /// takes effect only after the grace period for deletions.
            pub fn history_limits(&self) -> HistoryLimits {
                self.state.common.history_limits()
            }

            /// Returns the milliseconds since the last [`CommonCommand::ForceSnapshot`], measured by the
            /// timestamps of log entries.
            pub fn ms_since_forced_snapshot(&self) -> u64 {
                self.time_ms().abs_diff(self.state.common.grace.swept_ms)
            }

            pub fn deferred_history_limits(&self) -> Option<HeldLimits> {
                self.state.common.grace.held
            }

            pub fn level(&self) -> FeatureLevel {
                self.state.common.level
            }

            /// Checks whether the event at `position` is still part of this shard's log.
            ///
            /// `lineage` is the log generation in which the position was assigned. A new generation starts
            /// whenever entries may have been lost. See [`PositionStatus`] for the possible results.
            pub fn position_status(&self, lineage: Lineage, position: Position) -> PositionStatus {
                self.state.common.position_status(lineage, position)
            }

            pub fn lineage(&self) -> Lineage {
                self.state.common.lineage()
            }

            /// Returns the lineage (log generation) in which the event at `position` was created. The lineage
            /// and the position are both part of the event's IRC `msgid`.
            pub fn lineage_at(&self, position: Position) -> Lineage {
                self.state.common.lineage_at(position)
            }

            /// Returns every lineage of this shard's log, with the position of its last event.
            pub fn lineage_ends(&self) -> BTreeMap<Lineage, Position> {
                self.state.common.lineage_ends()
            }

            /// Starts a new lineage (log generation), to which all subsequent events belong. Every replica
            /// must call this method after the same event.
            pub fn begin_lineage(&mut self, lineage: Lineage) {
                self.state.common.begin_lineage(lineage);
            }

            /// Returns the number of changes that users have made in each lineage of this shard.
            pub fn version_vector(&self) -> VersionVector {
                self.state.common.version_vector()
            }

            /// Returns the number of changes that users have made in the current lineage of this shard.
            pub fn changes_in_lineage(&self) -> u64 {
                self.state.common.changes_in_lineage()
            }

            /// During a restore, raises the shard's level by one if that enables [`Feature::Provenance`], so
            /// that the room can record the restore. A shard at a lower level needs migrations, and stays as
            /// it is.
            pub fn enable_provenance(&mut self) {
                if self.level().0 + 1 == Feature::Provenance.level().0 {
                    self.state.common.raise_level(Feature::Provenance.level()).expect("the level is lower");
                }
            }

            pub fn producers(&self) -> &Producers {
                &self.state.common.producers
            }

            pub fn replay_budget(&self) -> ReplayBudget {
                self.state.common.replay_budget
            }

            pub fn replay_buffer(&self) -> &ReplayBuffer {
                &self.replay_buffer
            }
        }
    };
}

impl_common_methods!(Directory);
impl_common_methods!(ChannelShard);
