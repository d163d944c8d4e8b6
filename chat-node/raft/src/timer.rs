//! The one timer of all groups of a node. It sends the heartbeats of leaders, and runs Raft's own timers, which
//! wake each group 20 times a second, only while an election may be due.
//!
//! It decides when Raft acts, never what Raft accepts: heartbeats are Raft's own, so nodes of every version
//! understand them. All groups send theirs at the same moment, and thereby in one packet for each member.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use openraft::{AsyncRuntime, Instant as _, async_runtime::WatchReceiver};
use tokio::sync::watch;

use crate::{
    fast_election::{Absence, stand_for_election},
    group::{ELECTION_TIMEOUT_MS, Group, is_membership_committed},
    heartbeats::{BEAT, Heartbeats, NextBeats, QUIET_AFTER, QUIET_BEAT},
    journal::Journal,
    node::Node,
    runtime::{Instant, Runtime},
};

/// Time after a leader's last message from which Raft's timer runs: one of its ticks before the earliest election.
const TICK_AFTER: Duration = Duration::from_millis(ELECTION_TIMEOUT_MS.0 + ELECTION_TIMEOUT_MS.1 - 50);
/// Time after a leader's last message during which Raft votes for nobody else.
const LEASE: Duration = Duration::from_millis(ELECTION_TIMEOUT_MS.1);

pub(crate) struct Timer {
    origin: Instant,
    /// No group needs more than the slow beat.
    is_quiet: watch::Sender<bool>,
}

/// The part of the timer that belongs to one group.
#[derive(Default)]
pub(crate) struct GroupTimer(Mutex<GroupState>);

#[derive(Default)]
struct GroupState {
    /// Arrival of the last message that Raft has accepted from a leader.
    leader_heard_at: Option<Instant>,
    /// Arrival of the last entries, until their leader is overdue.
    entries_heard_at: Option<Instant>,
    /// While this node leads.
    heartbeats: Option<Heartbeats>,
}

impl GroupState {
    /// The end of the lease of a leader that owes a heartbeat at every beat until then. That of a quiet group lapses with
    /// a single late heartbeat, which is no reason for an election.
    fn overdue_at(&self, last_contact: Instant) -> Option<Instant> {
        let busy_until = self.entries_heard_at? + QUIET_AFTER;
        Some(last_contact + LEASE).filter(|end| *end < busy_until)
    }
}

impl Timer {
    pub(crate) fn new() -> Self {
        Self { origin: Instant::now(), is_quiet: watch::Sender::new(false) }
    }

    fn is_quiet(&self) -> bool {
        *self.is_quiet.borrow()
    }

    /// Ends the slow beat at once.
    pub(crate) fn wake(&self) {
        self.is_quiet.send_if_modified(std::mem::take);
    }

    /// Waits for the next multiple of `interval`, or on a quiet node for the beat that follows it. Periodic tasks that
    /// wait like this wake the thread together, and waking it costs more than their work.
    pub(crate) async fn every(&self, interval: Duration) {
        let due = self.next(Instant::now(), interval);
        let at = if self.is_quiet() { self.next(due - Duration::from_nanos(1), QUIET_BEAT) } else { due };
        Runtime::sleep_until(at).await;
    }

    fn next(&self, now: Instant, interval: Duration) -> Instant {
        now + interval - Duration::from_nanos_u128((now - self.origin).as_nanos() % interval.as_nanos())
    }
}

impl GroupTimer {
    fn state(&self) -> MutexGuard<'_, GroupState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record_leader(&self, heard_at: Instant) {
        let mut state = self.state();
        state.leader_heard_at = state.leader_heard_at.max(Some(heard_at));
    }

    pub(crate) fn record_entries(&self, heard_at: Instant) {
        self.state().entries_heard_at = Some(heard_at);
    }

    pub(crate) fn has_heard_leader(&self, within: Duration) -> bool {
        self.state().leader_heard_at.is_some_and(|at| at + within > Instant::now())
    }

    /// Whether this node leads, and sends no heartbeats so that the others can replace it.
    pub(crate) fn is_silent(&self) -> bool {
        self.state().heartbeats.as_ref().is_some_and(Heartbeats::is_silent)
    }
}

impl Node {
    /// To be called when a group has dropped the lease of its leader, which brings an election forward.
    pub(crate) fn expect_election(&self, group: &Group) {
        group.timer.state().leader_heard_at = None;
        self.timer.wake();
    }
}

/// A group's needs from the timer.
struct Needs {
    heartbeat: bool,
    ticks: bool,
    election: Option<Absence>,
    /// When to look again at the latest; `None` for the next beat.
    rests_until: Option<Instant>,
}

fn needs(group: &Group, now: Instant, next: NextBeats) -> Needs {
    let metrics = group.raft.metrics();
    let metrics = metrics.borrow_watched();
    let mut state = group.timer.state();
    // Only a leader replicates.
    if metrics.replication.is_some() {
        let heartbeats = state.heartbeats.get_or_insert_with(|| Heartbeats::new(now));
        let heartbeat = heartbeats.beat((&*metrics).into(), now, next);
        return Needs {
            heartbeat,
            ticks: false,
            election: None,
            rests_until: heartbeats.is_quiet().then_some(next.quiet_beat),
        };
    }
    state.heartbeats = None;
    // A sole voter takes over at once, also from a leader that is alive.
    if metrics.membership_config.voter_ids().eq([metrics.id]) {
        state.leader_heard_at = None;
    }
    let rests_until = state.leader_heard_at.map(|at| at + TICK_AFTER).filter(|until| *until > now);
    let mut needs = Needs { heartbeat: false, ticks: rests_until.is_none(), election: None, rests_until };
    if let Some(contact) = metrics.last_leader_contact
        && let Some(overdue_at) = state.overdue_at(*contact)
    {
        if overdue_at > now {
            needs.rests_until = rests_until.min(Some(overdue_at));
        } else {
            (needs.election, state.entries_heard_at) = (Some(Absence::SilentSince(*contact)), None);
        }
    }
    needs
}

/// None while the membership changes.
fn learners(group: &Group) -> BTreeSet<u64> {
    let metrics = group.raft.metrics();
    let metrics = metrics.borrow_watched();
    let is_settled = is_membership_committed(&metrics);
    metrics.membership_config.membership().non_write_voter_ids().filter(|_| is_settled).collect()
}

/// Runs until it is dropped.
pub(crate) async fn run_timer(node: Arc<Node>) {
    let timer = &node.timer;
    let mut woken = timer.is_quiet.subscribe();
    let mut paced_beat = None;
    loop {
        let now = Instant::now();
        let next = NextBeats { beat: timer.next(now, BEAT), quiet_beat: timer.next(now, QUIET_BEAT) };
        let (mut wake_at, mut is_quiet) = (next.quiet_beat, true);
        // The timer also looks between two beats.
        if paced_beat.replace(next.beat) != Some(next.beat) {
            node.groups.iter().for_each(|group| group.log.pacing.beat(|| learners(group)));
            node.journal.submit_deferred();
        }
        for (shard, group) in node.shards().zip(&node.groups) {
            is_quiet &= !group.log.pacing.may_hold();
            let Needs { heartbeat, ticks, election, rests_until } = needs(group, now, next);
            if let Some(absence) = election {
                tokio::spawn(stand_for_election(Arc::clone(&node), shard, absence));
            }
            group.raft.runtime_config().tick(ticks);
            if heartbeat {
                // Fails only if the group has stopped, and then the node stops as well.
                let _ = group.raft.trigger().heartbeat().await;
            }
            is_quiet &= rests_until.is_some();
            wake_at = wake_at.min(rests_until.unwrap_or(next.beat));
        }
        if !is_quiet {
            wake_at = wake_at.min(next.beat);
        }
        timer.is_quiet.send_replace(is_quiet);
        woken.mark_unchanged();
        let _ = Runtime::timeout_at(wake_at, woken.changed()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_leader_of_a_busy_group_is_overdue_at_the_end_of_its_lease() {
        let written = Instant::now();
        let state = GroupState { entries_heard_at: Some(written), ..GroupState::default() };
        assert_eq!(state.overdue_at(written + BEAT), Some(written + BEAT + LEASE));
        assert_eq!(state.overdue_at(written + QUIET_AFTER - BEAT), None, "the next beat is a quiet one");
        assert_eq!(GroupState::default().overdue_at(written), None);
    }
}
