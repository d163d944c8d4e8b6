//! Landmarks: a few committed entries that tell two Raft logs apart, even after the entries were purged.
//!
//! Two logs can only diverge where a term starts, so the first entry of each term is a landmark. Members whose disks
//! were rolled back can repeat a term at the same index. The term's first entry with a timestamp is therefore a
//! landmark as well.

use std::{cmp::Ordering, collections::BTreeMap};

use openraft::EntryPayload;
use serde::{Deserialize, Serialize};

use crate::{
    storage::record::term,
    types::{Entry, LogId},
};

/// Maximum number of landmarks per shard, which covers the latest 128 leaders or more.
const MAX_LANDMARKS: usize = 256;

/// Identifies an entry of a Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Landmark {
    pub term: u64,
    pub index: u64,
    /// The entry's timestamp in Unix milliseconds, or `None` if it has none or it is unknown.
    pub time_ms: Option<u64>,
}

impl Landmark {
    /// Returns whether no log can contain both entries. Terms never decrease along a log.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        match self.index.cmp(&other.index) {
            Ordering::Less => self.term > other.term,
            Ordering::Greater => self.term < other.term,
            Ordering::Equal => {
                self.term != other.term
                    || self.time_ms.zip(other.time_ms).is_some_and(|(own, other)| own != other)
            }
        }
    }
}

impl From<LogId> for Landmark {
    fn from(id: LogId) -> Self {
        Self { term: term(&id), index: id.index, time_ms: None }
    }
}

impl From<&Entry> for Landmark {
    fn from(entry: &Entry) -> Self {
        match &entry.payload {
            EntryPayload::Normal(batch) => Self { time_ms: Some(batch.time_ms), ..entry.log_id.into() },
            EntryPayload::Blank | EntryPayload::Membership(_) => entry.log_id.into(),
        }
    }
}

/// The landmarks of a committed log, by index. A missing landmark can hide a conflict, but never causes one.
#[derive(Debug, Default)]
pub(crate) struct Landmarks(BTreeMap<u64, Landmark>);

impl Landmarks {
    /// Records a committed entry if it is the first of its term, or the first of its term with a timestamp.
    pub(crate) fn record(&mut self, entry: Landmark) {
        let is_first = self.0.range(..=entry.index).next_back().is_none_or(|(_, previous)| {
            previous.term != entry.term || (previous.time_ms.is_none() && entry.time_ms.is_some())
        });
        if is_first {
            self.0.insert(entry.index, entry);
            if self.0.len() > MAX_LANDMARKS {
                self.0.pop_first();
            }
        }
    }

    pub(crate) fn up_to(&self, index: u64) -> Vec<Landmark> {
        self.0.range(..=index).map(|(_, landmark)| *landmark).collect()
    }

    /// Returns the closest landmarks on both sides of `index`. If any landmark conflicts with an entry at that index,
    /// one of these does.
    pub(crate) fn around(&self, index: u64) -> impl Iterator<Item = Landmark> {
        let neighbors = [self.0.range(..index).next_back(), self.0.range(index..).next()];
        neighbors.into_iter().flatten().map(|(_, landmark)| *landmark)
    }
}
