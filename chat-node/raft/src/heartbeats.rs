//! Decides when the leader of a group sends heartbeats.
//!
//! - While entries are written or a member does not answer: at every beat.
//! - Otherwise the group is *quiet*, and gets just enough to keep its lease. So the next entry need not wait, and a
//!   lost leader is replaced after the election timeout.
//! - A leader that has lost the majority, and still reaches one of its members, would keep that one from electing
//!   another leader. So it is silent half of the time. openraft's `quorum_loss_probe_interval` does that as soon as
//!   the lease has lapsed, for which one late heartbeat of a quiet group is enough.

use std::time::Duration;

use openraft::RaftMetrics;

use crate::{runtime::Instant, types::TypeConfig};

pub(crate) const BEAT: Duration = Duration::from_millis(100);
/// One beat less than the lease. A group whose answers take longer than a beat never becomes quiet.
pub(crate) const QUIET_BEAT: Duration = Duration::from_millis(400);
/// Time without a new entry or a missing answer after which a group is quiet.
pub(crate) const QUIET_AFTER: Duration = Duration::from_secs(2);
/// Heartbeats without the answer of a majority after which a leader falls silent. They are counted, not timed: a
/// leader that stood still has not asked.
const UNCONFIRMED_LIMIT: u32 = 4;
/// As long as a follower may wait before it stands for election.
const SILENT_BEATS: u32 = 10;

/// A leader's view of its group. Times are those at which the answered messages were sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    term: u64,
    last_index: Option<u64>,
    is_sole_voter: bool,
    majority_answered: Option<Instant>,
    /// `None` if there are no other members.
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

/// The next beats, which are the same for all groups of a node.
#[derive(Clone, Copy)]
pub(crate) struct NextBeats {
    pub(crate) beat: Instant,
    pub(crate) quiet_beat: Instant,
}

pub(crate) struct Heartbeats {
    before: Option<Progress>,
    next_beat: Instant,
    sent_at: Option<Instant>,
    /// The quiet beat that follows the last heartbeat.
    due_at: Instant,
    busy_at: Instant,
    is_quiet: bool,
    /// Beats since a majority last answered.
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

    /// Whether to send a heartbeat now.
    pub(crate) fn beat(&mut self, progress: Progress, now: Instant, next: NextBeats) -> bool {
        // The timer also looks between two beats, for other groups.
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
        (self.sent_at, self.due_at) = (Some(now), next.quiet_beat);
        true
    }
}

#[cfg(test)]
mod tests {
    use openraft::Instant as _;

    use super::*;

    /// Plays one beat for each letter: `a` all answer, `m` only a majority does, `-` no majority does, `w` an entry
    /// is written and all answer, `z` the leader stands still. Returns `!` for each heartbeat.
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
            ["a leader that stood still", "azzzzzzaaaaa", "!......!!..."],
        ] {
            assert_eq!(heartbeats_of_quiet_group(beats), expected, "{what}");
        }
    }
}
