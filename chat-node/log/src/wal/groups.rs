//! The state of each group, derived from its records in log order.

use std::collections::BTreeMap;

use chat_entry::ids::MAX_COUNTER;

use super::{Kind, Record};

/// The state of a group: a shard's log, or a Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// Index of the oldest entry in the files; `None` when there is none.
    pub first: Option<u64>,
    /// Index of the newest valid entry, or the index up to which the group was purged or compacted
    /// if that is higher.
    pub last: u64,
    /// The term of that entry.
    pub last_term: u64,
    /// A durable snapshot covers everything up to this index.
    pub compacted: u64,
    pub vote: Option<LatestRecord>,
    pub committed: Option<LatestRecord>,
    /// The newest purge.
    pub purged: Option<LatestRecord>,
}

/// The newest record of a kind of which only the newest counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LatestRecord {
    pub term: u64,
    pub index: u64,
    pub payload: Vec<u8>,
}

impl LatestRecord {
    fn new(record: &Record<'_>) -> Self {
        Self { term: record.term, index: record.index, payload: record.payload.to_vec() }
    }
}

#[derive(Debug, Default)]
pub(super) struct Groups(pub(super) BTreeMap<u16, Group>);

impl Groups {
    /// Applies a record. An error says which rule the record breaks; then nothing has changed.
    pub(super) fn apply(&mut self, record: &Record<'_>) -> Result<(), &'static str> {
        if record.kind == Kind::Mark {
            return if record.group == 0 { Ok(()) } else { Err("a mark names a group") };
        }
        if record.index > MAX_COUNTER {
            return Err("the index of a record is out of range");
        }
        let group = self.0.entry(record.group).or_default();
        match record.kind {
            Kind::Entry => {
                if record.index == 0 {
                    return Err("an entry has the index 0");
                }
                // The oldest kept entry may have any index: earlier ones were compacted.
                let follows = match group.first {
                    Some(_) => record.index == group.last + 1,
                    None => record.index > group.last,
                };
                if !follows {
                    return Err("an entry does not follow the previous one of its group");
                }
                group.first.get_or_insert(record.index);
                (group.last, group.last_term) = (record.index, record.term);
            }
            Kind::Truncate => {
                if record.index > group.last && group.first.is_some() {
                    return Err("a truncation refers to an entry that never existed");
                }
                if group.first.is_some_and(|first| first > record.index) {
                    group.first = None;
                }
                (group.last, group.last_term) = (record.index, record.term);
            }
            Kind::Purge => {
                if record.index > group.last {
                    (group.last, group.last_term) = (record.index, record.term);
                }
                group.compacted = group.compacted.max(record.index);
                // A purge with a higher index may have been written earlier.
                if group.purged.as_ref().is_none_or(|purged| purged.index <= record.index) {
                    group.purged = Some(LatestRecord::new(record));
                }
            }
            Kind::Vote => group.vote = Some(LatestRecord::new(record)),
            Kind::Committed => group.committed = Some(LatestRecord::new(record)),
            Kind::Mark => unreachable!("answered above"),
        }
        Ok(())
    }
}
