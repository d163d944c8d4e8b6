//! Decides when the leader of a group sends heartbeats.
//!
//! - While entries are being written or a member is unresponsive, the leader sends a heartbeat every
//!   `HEARTBEAT_INTERVAL`.
//! - Otherwise the group is *idle*, and the leader sends just enough heartbeats to keep its lease. The next
//!   entry then does not have to wait, and a lost leader is replaced after the election timeout.
//! - A leader that has lost its quorum but still reaches one voter would keep that voter from electing a new
//!   leader. Such a leader therefore pauses its heartbeats half of the time. openraft's
//!   `quorum_loss_probe_interval` is not suitable: it pauses as soon as the lease expires, which a single
//!   late heartbeat of an idle group can cause.

use std::time::Duration;

use openraft::RaftMetrics;

use crate::{runtime::Instant, types::TypeConfig};

/// Interval between the heartbeats of a busy group.
pub(crate) const BEAT: Duration = Duration::from_millis(100);
/// Interval between the heartbeats of an idle group. It is one `HEARTBEAT_INTERVAL` shorter than the leader's
/// lease.
///
/// A group never becomes idle if responses take longer than `HEARTBEAT_INTERVAL`.
pub(crate) const QUIET_BEAT: Duration = Duration::from_millis(400);
/// How long a group must have no new entries and no missed responses before it counts as idle.
pub(crate) const QUIET_AFTER: Duration = Duration::from_secs(2);
/// Number of heartbeats without a response from a quorum after which a leader pauses its heartbeats.
///
/// This is a count and not a duration, because a leader whose process was stalled has not sent any
/// heartbeats.
const UNCONFIRMED_LIMIT: u32 = 4;
/// Number of heartbeats that a leader without a quorum skips. The pause covers a follower's longest wait
/// before an election.
const SILENT_BEATS: u32 = 10;

/// A leader's view of replication in its group. Each timestamp is the time at which the acknowledged request
/// was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    term: u64,
    last_index: Option<u64>,
    is_sole_voter: bool,
    majority_answered: Option<Instant>,
    /// The send time of the last request that the slowest follower acknowledged.
    ///
    /// `None` if there are no followers, and `Some(None)` if a follower has never responded.
    slowest_answered: Option<Option<Instant>>,
}

impl From<&RaftMetrics<TypeConfig>> for Progress {
    fn from(metrics: &RaftMetrics<TypeConfig>) -> Self {
        let others = metrics.heartbeat.iter().flatten().filter(|(id, _)| **id != metrics.id);
        Self {
            term: metrics.current_term,
            last_index: metrics.last_log_index,
            is_sole_voter: metrics.membership_config.voter_ids().eq([metrics.id]),
            majority_answered: metrics.last_quorum_acked.map(|at| *at),
            slowest_answered: others.map(|(_, at)| at.map(|at| *at)).min(),
        }
    }
}

/// The next heartbeat times for busy and for idle groups. All groups of a node share these times.
#[derive(Clone, Copy)]
pub(crate) struct NextBeats {
    pub(crate) beat: Instant,
    pub(crate) quiet_beat: Instant,
}

pub(crate) struct Heartbeats {
    before: Option<Progress>,
    next_beat: Instant,
    sent_at: Option<Instant>,
    /// When the next heartbeat is due if the group is idle.
    due_at: Instant,
    busy_at: Instant,
    is_quiet: bool,
    /// Number of heartbeat intervals since a quorum last responded.
    unconfirmed: u32,
}

impl Heartbeats {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            before: None,
            next_beat: now,
            sent_at: None,
            due_at: now,
            busy_at: now,
            is_quiet: false,
            unconfirmed: 0,
        }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.is_quiet
    }

    pub(crate) fn is_silent(&self) -> bool {
        #[cfg(feature = "mutations")]
        if chat_entry::known_bugs::is_active(chat_entry::known_bugs::Mutation::LeaderBlocksElection) {
            return false;
        }
        let beyond = self.unconfirmed.checked_sub(UNCONFIRMED_LIMIT);
        beyond.is_some_and(|beats| (beats / SILENT_BEATS).is_multiple_of(2))
    }

    /// Updates the schedule with the group's progress, and returns whether a heartbeat should be sent now.
    pub(crate) fn beat(&mut self, progress: Progress, now: Instant, next: NextBeats) -> bool {
        // The timer may also fire between two heartbeats, on behalf of other groups.
        if now < self.next_beat {
            return false;
        }
        self.next_beat = next.beat;
        let before = self.before.replace(progress).filter(|before| before.term == progress.term);
        let is_confirmed = progress.is_sole_voter
            || progress.majority_answered >= self.sent_at
            || before.is_none_or(|before| progress.majority_answered > before.majority_answered);
        self.unconfirmed = if is_confirmed { 0 } else { self.unconfirmed.wrapping_add(1) };
        let has_written = before.is_none_or(|before| before.last_index != progress.last_index);
        if has_written || progress.slowest_answered.is_some_and(|answered| answered < self.sent_at) {
            self.busy_at = now;
        }
        self.is_quiet = now >= self.busy_at + QUIET_AFTER;
        let is_due = progress.slowest_answered.is_some() && (!self.is_quiet || now >= self.due_at);
        if !is_due || self.is_silent() {
            return false;
        }
        self.sent_at = Some(now);
        self.due_at = next.quiet_beat;
        true
    }
}

#[cfg(test)]
mod tests {
    use openraft::Instant as _;

    use super::*;

    /// Simulates an idle group for one heartbeat interval per character. Returns `!` for each interval with a
    /// heartbeat, and `.` otherwise.
    ///
    /// - `a`: all members respond.
    /// - `m`: only a majority responds.
    /// - `-`: no majority responds.
    /// - `w`: an entry is written, and all members respond.
    /// - `z`: the leader's process is stalled.
    fn heartbeats_of_quiet_group(beats: &str) -> String {
        const BEFORE: usize = 40;
        let origin = Instant::now();
        let mut heartbeats = Heartbeats::new(origin);
        let mut progress = Progress {
            term: 1,
            last_index: None,
            is_sole_voter: false,
            majority_answered: None,
            slowest_answered: Some(None),
        };
        let play = |(n, beat): (u32, char)| {
            let now = origin + BEAT * n;
            let next = NextBeats { beat: now + BEAT, quiet_beat: origin + QUIET_BEAT * (n / 4 + 1) };
            if beat == 'w' {
                progress.last_index = Some(n.into());
            }
            if beat == 'z' || !heartbeats.beat(progress, now, next) {
                return '.';
            }
            if beat != '-' {
                progress.majority_answered = Some(now);
            }
            if matches!(beat, 'a' | 'w') {
                progress.slowest_answered = Some(Some(now));
            }
            '!'
        };
        (0..).zip(("a".repeat(BEFORE) + beats).chars()).map(play).collect::<String>().split_off(BEFORE)
    }

    #[test]
    fn heartbeats_follow_what_happens_in_the_group() {
        for [what, beats, expected] in [
            ["nothing", "aaaaaaaaaaaa", "!...!...!..."],
            ["an entry", "aawaaaaaaaaaaaaaaaaaaaaaaaaaa", "!.!!!!!!!!!!!!!!!!!!!!..!...!"],
            ["a lost member", "mmmmmmmmmmmmmmmmmmmmmmmmmmmmm", "!!!!!!!!!!!!!!!!!!!!!!!!!!!!!"],
            ["a lost majority", "-----------------------------", "!!!!..........!!!!!!!!!!....."],
            ["a majority that returns", "--------aaaaaaaaaaaaaaaaaaaaa", "!!!!..........!!!!!!!!!!!!!!!"],
            ["a stalled leader", "azzzzzzaaaaa", "!......!!..."],
        ] {
            assert_eq!(heartbeats_of_quiet_group(beats), expected, "{what}");
        }
    }
}
