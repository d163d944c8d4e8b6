//! Statistics of a run.

use std::ops::AddAssign;

/// Number of times that each thing happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub steps: u64,
    pub crashes: u64,
    /// Nodes that ended because the store or the room had continued without them.
    pub ended: u64,
    /// Nodes whose program was too old for the log.
    pub outdated: u64,
    pub drained: u64,
    /// Restarts of the store.
    pub restarts: u64,
    /// Restarts of a store, and restored backups, in which the log lost entries.
    pub losses: u64,
    /// Waits that a hint has ended, and those that the timer has.
    pub hints: u64,
    pub hint_timeouts: u64,
    pub connections: u64,
    pub cuts: u64,
    pub snapshots: u64,
    pub disk_full: u64,
    /// Nodes that lost their whole disk.
    pub disks_lost: u64,
    /// Disks that were replaced by an earlier copy.
    pub disks_put_back: u64,
    /// Shards that a majority wrote to while the other nodes stayed broken.
    pub majority_writes: u64,
    pub quiet_periods: u64,
    pub corruption_refused: u64,
    /// Changes of the number of node failures to tolerate.
    pub tolerance_changes: u64,
    pub erasures: u64,
    pub chunks_damaged: u64,
    /// Votes that members got in shards whose history they had dropped or skipped.
    pub histories_moved: u64,
    pub hours_until_purged: u64,
    pub entries: u64,
    pub acknowledged: u64,
    pub gaps: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        // Destructured so that no counter is forgotten.
        let Self {
            steps,
            crashes,
            ended,
            outdated,
            drained,
            restarts,
            losses,
            hints,
            hint_timeouts,
            connections,
            cuts,
            snapshots,
            disk_full,
            disks_lost,
            disks_put_back,
            majority_writes,
            quiet_periods,
            corruption_refused,
            tolerance_changes,
            erasures,
            chunks_damaged,
            histories_moved,
            hours_until_purged,
            entries,
            acknowledged,
            gaps,
        } = other;
        self.steps += steps;
        self.crashes += crashes;
        self.ended += ended;
        self.outdated += outdated;
        self.drained += drained;
        self.restarts += restarts;
        self.losses += losses;
        self.hints += hints;
        self.hint_timeouts += hint_timeouts;
        self.connections += connections;
        self.cuts += cuts;
        self.snapshots += snapshots;
        self.disk_full += disk_full;
        self.disks_lost += disks_lost;
        self.disks_put_back += disks_put_back;
        self.majority_writes += majority_writes;
        self.quiet_periods += quiet_periods;
        self.corruption_refused += corruption_refused;
        self.tolerance_changes += tolerance_changes;
        self.erasures += erasures;
        self.chunks_damaged += chunks_damaged;
        self.histories_moved += histories_moved;
        self.hours_until_purged += hours_until_purged;
        self.entries += entries;
        self.acknowledged += acknowledged;
        self.gaps += gaps;
    }
}
