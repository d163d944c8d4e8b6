//! The record of what a client sent and received, which the checkers read.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// A message as a client received it, live or from the channel's history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SeenMessage {
    pub msgid: String,
    pub sender: String,
    pub text: String,
}

/// One connection, from the moment when the client could send messages until it ended.
#[derive(Clone, Debug)]
pub struct ConnectionRecord {
    /// Pod that the client connected to; `None` if it connected through the Service.
    pub pod: Option<String>,
    /// Reason for its end; `None` while it is open.
    pub ended: Option<String>,
    /// Whether the client closed it because a reconnect was requested.
    pub on_request: bool,
}

/// Everything that one client sent, received and was refused.
#[derive(Clone, Debug, Default)]
pub struct Record {
    pub name: String,
    /// Texts sent, by message number, which is also the `chatroom.dev/id` if the client uses it.
    pub sent: BTreeMap<u64, String>,
    /// Msgids of the acknowledged messages, by message number.
    pub acknowledged: BTreeMap<u64, String>,
    /// Messages of which the client did not know for some time whether they were stored.
    pub in_doubt: BTreeSet<u64>,
    /// Unacknowledged messages that a stock client abandoned, since it never resends; they may be
    /// stored or not.
    pub abandoned: BTreeSet<u64>,
    /// Messages of the channel in the order received, own echoes included, live and replayed by
    /// resumes: one list per session.
    pub sessions: Vec<Vec<SeenMessage>>,
    /// Every `RESUME GAP` that the server reported.
    pub gaps: Vec<String>,
    /// The server's refusals of sessions that could not be resumed.
    pub sessions_lost: Vec<String>,
    /// Connections, without those that ended before the client could send messages.
    pub connection_records: Vec<ConnectionRecord>,
    /// How often a message was refused because the room could not write.
    pub refused: usize,
    /// Longest time between sending a message and its acknowledgement.
    pub slowest: Duration,
    /// Longest time between two acknowledgements while the client was sending, since
    /// [`crate::group::ClientGroup::reset_longest_pauses`].
    pub longest_pause: Duration,
    /// Problems that the client had during the longest pause.
    pub pause_causes: Vec<String>,
    /// `FAIL` lines that no client should ever get.
    pub unexpected_errors: BTreeSet<String>,
    /// The latest problem: usually the reason for the end of the last connection.
    pub last_problem: String,
    /// Problems since the last acknowledgement.
    pub(crate) problems: Vec<String>,
    pub(crate) times: BTreeMap<u64, Times>,
    /// Time of the last acknowledgement; `None` after a requested pause, until the client sends
    /// again.
    pub(crate) last_acknowledged_at: Option<Instant>,
}

/// When a message was first sent and when its acknowledgement came.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    pub(crate) sent: Instant,
    pub(crate) acknowledged: Option<Instant>,
}

impl Record {
    pub(crate) fn send(&mut self, id: u64, text: String) {
        let now = Instant::now();
        self.last_acknowledged_at.get_or_insert(now);
        self.sent.insert(id, text);
        self.times.insert(id, Times { sent: now, acknowledged: None });
    }

    pub(crate) fn acknowledge(&mut self, id: u64, msgid: &str) {
        let now = Instant::now();
        let Some(times) = self.times.get_mut(&id).filter(|times| times.acknowledged.is_none()) else {
            return;
        };
        times.acknowledged = Some(now);
        self.slowest = self.slowest.max(now - times.sent);
        let problems = std::mem::take(&mut self.problems);
        if let Some(before) = self.last_acknowledged_at.replace(now)
            && now - before > self.longest_pause
        {
            self.longest_pause = now - before;
            self.pause_causes = problems;
        }
        self.acknowledged.insert(id, msgid.to_owned());
    }

    /// Time from sending a message to its acknowledgement, for those acknowledged since then.
    pub fn delays_since(&self, since: Instant) -> impl Iterator<Item = Duration> {
        let recent = self.times.values().rev().take(PENDING_AMONG);
        recent.filter_map(move |times| {
            let acknowledged = times.acknowledged.filter(|at| *at >= since)?;
            Some(acknowledged - times.sent)
        })
    }

    /// Messages that were sent and neither acknowledged nor abandoned, in order.
    pub fn pending(&self) -> Vec<(u64, String)> {
        let open = |id: &u64| !self.acknowledged.contains_key(id) && !self.abandoned.contains(id);
        // Pending messages are among the last ones sent.
        let mut pending: Vec<_> = self
            .sent
            .iter()
            .rev()
            .take(PENDING_AMONG)
            .filter(|(id, _)| open(id))
            .map(|(id, text)| (*id, text.clone()))
            .collect();
        pending.reverse();
        pending
    }

    /// Marks the pending messages as in doubt: the connection ended before the server answered
    /// them.
    pub(crate) fn mark_in_doubt(&mut self) {
        let pending = self.pending();
        self.in_doubt.extend(pending.into_iter().map(|(id, _)| id));
    }

    /// Abandons the pending messages, which may be stored or not.
    pub(crate) fn abandon_pending(&mut self) {
        let pending = self.pending();
        self.abandoned.extend(pending.into_iter().map(|(id, _)| id));
    }

    pub(crate) fn problem(&mut self, what: &str) {
        what.clone_into(&mut self.last_problem);
        if self.problems.len() < PROBLEMS {
            self.problems.push(what.to_owned());
        }
    }

    /// Number of connections that ended without a request.
    pub fn reconnects(&self) -> usize {
        self.connection_records
            .iter()
            .filter(|connection_record| connection_record.ended.is_some() && !connection_record.on_request)
            .count()
    }

    pub(crate) fn begin_session(&mut self) {
        if self.sessions.last().is_none_or(|session| !session.is_empty()) {
            self.sessions.push(Vec::new());
        }
    }

    pub(crate) fn record_seen(&mut self, seen: SeenMessage) {
        if self.sessions.is_empty() {
            self.sessions.push(Vec::new());
        }
        self.sessions.last_mut().expect("there is one now").push(seen);
    }
}

/// Maximum number of problems recorded for one pause.
const PROBLEMS: usize = 16;
/// How many of the last messages are searched for pending ones; more than a client has in flight.
const PENDING_AMONG: usize = 64;
