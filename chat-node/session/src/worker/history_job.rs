//! Reads of history that need segments, and searches. The I/O layer runs them on other threads.

use chat_state::channels::history::{Matches, Query, Record, Search};

use crate::types::ConnectionId;

/// The messages of a query, or why they cannot be read.
pub(crate) type Found = Result<Vec<Record>, String>;

#[derive(Debug)]
pub struct HistoryJob {
    pub(crate) connection: ConnectionId,
    pub(crate) number: u64,
    pub(crate) queries: Vec<Query>,
}

/// The result of a [`HistoryJob`], for [`Worker::history_read`](crate::Worker::history_read).
#[derive(Debug)]
pub struct ReadHistory {
    pub(crate) connection: ConnectionId,
    pub(crate) number: u64,
    pub(crate) found: Vec<Found>,
}

impl HistoryJob {
    /// `answer` is called for the queries that need a segment. The client sees its errors.
    pub fn run(self, mut answer: impl FnMut(&Query) -> Result<Vec<Record>, String>) -> ReadHistory {
        let found =
            self.queries.iter().map(|query| query.answer_from_memory().map_or_else(|| answer(query), Ok));
        ReadHistory { connection: self.connection, number: self.number, found: found.collect() }
    }
}

#[derive(Debug)]
pub struct SearchJob {
    pub(crate) connection: ConnectionId,
    pub(crate) number: u64,
    pub(crate) search: Search,
}

/// The result of a [`SearchJob`], for [`Worker::searched`](crate::Worker::searched).
#[derive(Debug)]
pub struct Searched {
    pub(crate) connection: ConnectionId,
    pub(crate) number: u64,
    pub(crate) matches: Result<Matches, String>,
}

impl SearchJob {
    /// The client sees the error of `answer`.
    pub fn run(self, answer: impl FnOnce(&Search) -> Result<Matches, String>) -> Searched {
        Searched { connection: self.connection, number: self.number, matches: answer(&self.search) }
    }
}
