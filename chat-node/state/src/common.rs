//! State and methods that the directory and the channel shards have in common: counters, settings,
//! feature level and producers.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    channels::ChannelShard,
    clock::DoubtedJump,
    command::{Command, CommonCommand},
    deletions::{self, Grace, GracePeriod, HeldLimits, HistoryLimits},
    directory::Directory,
    entry::{Entry, Proposal},
    event::{Event, EventKind},
    ids::{FeatureLevel, Incarnation, Index, Lineage, Position, PositionStatus, ShardId, UserId},
    outcome::{Outcome, Refusal},
    producers::Producers,
    replay_buffer::{ReplayBudget, ReplayBuffer},
    settings::Settings,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CommonState {
    pub(crate) shard: ShardId,
    pub(crate) position: Position,
    pub(crate) index: Index,
    pub(crate) time_ms: u64,
    /// Each lineage, by the position after which it began.
    pub(crate) lineages: BTreeMap<Position, Lineage>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) level: FeatureLevel,
    pub(crate) producers: Producers,
    /// Part of the state from feature level [`DoubtedJump::SINCE`] on, behind everything else.
    #[serde(skip)]
    pub(crate) doubted_jump: DoubtedJump,
    /// The same from feature level [`deletions::SINCE`] on.
    #[serde(skip)]
    pub(crate) grace: Grace,
    /// The same from feature level [`ReplayBudget::SINCE`] on.
    #[serde(skip)]
    pub(crate) replay_budget: ReplayBudget,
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
            doubted_jump: DoubtedJump::default(),
            grace: Grace::default(),
            replay_budget: ReplayBudget::FULL,
        }
    }

    pub(crate) fn begin(&mut self, entry: &Entry) {
        assert!(
            entry.index > self.index,
            "shard {}: entry {} was delivered after entry {}, but the log must deliver each entry once and in order",
            self.shard,
            entry.index,
            self.index
        );
        self.index = entry.index;
        self.time_ms = if self.level >= DoubtedJump::SINCE {
            self.doubted_jump.advance(self.time_ms, entry.time_ms)
        } else {
            self.time_ms.max(entry.time_ms)
        };
    }

    /// The time by which the shard ages: for whatever ends some time after it began. It never goes back, and does not
    /// follow a clock that has just jumped.
    pub(crate) fn age_ms(&self) -> u64 {
        self.doubted_jump.age_ms(self.time_ms)
    }

    pub(crate) fn next_position(&self) -> Position {
        Position(self.position.0 + 1)
    }

    pub(crate) fn number(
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

    pub(crate) fn lineage_at(&self, position: Position) -> Lineage {
        let before = Position(position.0.saturating_sub(1));
        self.lineages.range(..=before).next_back().map_or_else(|| self.lineage(), |(_, lineage)| *lineage)
    }

    /// Applies the proposal if it begins a lineage; otherwise returns `None`. Such a proposal has
    /// no place in the stream of a node.
    pub(crate) fn apply_lineage(&mut self, proposal: &Proposal) -> Option<Result<EventKind, Outcome>> {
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

    /// See [`ChannelShard::position_status`].
    pub(crate) fn position_status(&self, lineage: Lineage, position: Position) -> PositionStatus {
        let Some((begun, _)) = self.lineages.iter().find(|(_, known)| **known == lineage) else {
            let next = self.lineages.iter().find(|(_, known)| **known > lineage);
            return next.map_or(PositionStatus::Future, |(begun, _)| PositionStatus::Replaced(*begun));
        };
        let left = self.lineages.range((Bound::Excluded(*begun), Bound::Unbounded)).next();
        match left {
            Some((left, _)) if position > *left => PositionStatus::Lost(*left),
            // This includes positions before the lineage began. A client sends one if it lost
            // everything that it had seen of the lineage.
            _ => PositionStatus::Current(position),
        }
    }

    pub(crate) fn begin_lineage(&mut self, lineage: Lineage) {
        assert!(lineage >= self.lineage(), "shard {}: lineages never go back", self.shard);
        self.lineages.insert(self.position, lineage);
    }

    /// Any settings of the new room replace the present ones, since its revisions begin again.
    pub(crate) fn move_to_new_log(&mut self, index: Index, lineage: Lineage) {
        self.index = index;
        self.begin_lineage(lineage);
        Arc::make_mut(&mut self.settings).revision = 0;
        self.grace.period.revision = 0;
    }

    /// `is_empty` says whether the shard has nothing that history limits concern.
    pub(crate) fn apply_settings(&mut self, settings: &Arc<Settings>, is_empty: bool) -> Result<(), Refusal> {
        if settings.revision <= self.settings.revision {
            return Err(Refusal::NoChange);
        }
        // The first settings of a new room lower nothing. A restored room has revision 0 as well.
        if self.settings.revision > 0 || !is_empty {
            self.hold_history_limits(settings);
        }
        self.settings = Arc::clone(settings);
        Ok(())
    }

    pub(crate) fn set_replay_budget(&mut self, budget: ReplayBudget) -> Result<EventKind, Refusal> {
        let is_same = std::mem::replace(&mut self.replay_budget, budget) == budget;
        if is_same { Err(Refusal::NoChange) } else { Ok(EventKind::Noted) }
    }

    /// Raises the feature level, also to one that this program does not support.
    /// [`EventKind::LevelRaised`] then makes this node stop. The node must not stop before that,
    /// because a raise above the level of any node is refused.
    pub(crate) fn raise_level(&mut self, level: FeatureLevel) -> Result<EventKind, Refusal> {
        if level <= self.level {
            return Err(Refusal::NoChange);
        }
        if self.level < deletions::SINCE && level >= deletions::SINCE {
            self.grace.swept_ms = self.time_ms;
        }
        self.level = level;
        Ok(EventKind::LevelRaised { level })
    }
}

/// Generates the methods that both state machines share. The queries are answered from the common
/// state and the replay buffer.
macro_rules! common_queries {
    ($machine:ty) => {
        impl $machine {
            /// Applies an entry. Calls `outcome` once for each proposal, in order.
            pub fn apply(&mut self, entry: &Entry, mut outcome: impl FnMut(&Proposal, Outcome)) {
                self.begin(entry);
                for proposal in &entry.proposals {
                    let result = self.apply_one(proposal);
                    outcome(proposal, result);
                }
                self.end();
            }

            /// Position of the last event.
            pub fn position(&self) -> Position {
                self.state.common.position
            }

            /// Number of the last entry applied.
            pub fn index(&self) -> Index {
                self.state.common.index
            }

            /// Time of the last entry. Goes back only if a clock was ahead by more than a day, and is right again.
            pub fn time_ms(&self) -> u64 {
                self.state.common.time_ms
            }

            /// How far the log's time has jumped ahead, as long as that may be the error of a clock; else 0.
            pub fn doubted_jump_ms(&self) -> u64 {
                self.time_ms() - self.age_ms()
            }

            /// See [`CommonState::age_ms`].
            pub fn age_ms(&self) -> u64 {
                self.state.common.age_ms()
            }

            pub fn settings(&self) -> &Arc<Settings> {
                &self.state.common.settings
            }

            pub fn grace_period(&self) -> GracePeriod {
                self.state.common.grace.period
            }

            /// The history limits that are in force: those of the settings, unless they were lowered recently.
            pub fn history_limits(&self) -> HistoryLimits {
                self.state.common.history_limits()
            }

            /// Time between the last [`CommonCommand::Sweep`] and the last entry.
            pub fn unswept_ms(&self) -> u64 {
                self.time_ms().abs_diff(self.state.common.grace.swept_ms)
            }

            pub fn held_limits(&self) -> Option<HeldLimits> {
                self.state.common.grace.held
            }

            pub fn level(&self) -> FeatureLevel {
                self.state.common.level
            }

            /// Status of a position of `lineage` in the current history.
            pub fn position_status(&self, lineage: Lineage, position: Position) -> PositionStatus {
                self.state.common.position_status(lineage, position)
            }

            pub fn lineage(&self) -> Lineage {
                self.state.common.lineage()
            }

            /// The lineage under which the event at `position` was numbered. Both are part of its
            /// msgid.
            pub fn lineage_at(&self, position: Position) -> Lineage {
                self.state.common.lineage_at(position)
            }

            /// Numbers the following events under `lineage`. Must be called at the same position on
            /// every replica.
            pub fn begin_lineage(&mut self, lineage: Lineage) {
                self.state.common.begin_lineage(lineage);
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

common_queries!(Directory);
common_queries!(ChannelShard);
