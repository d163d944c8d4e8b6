//! The write-ahead log: one ordered stream of records of many groups, in segments.
//!
//! Own code, because `raft-engine` cannot tell a torn tail from damage: it either drops everything
//! after the first invalid record of the last file, or refuses both.
//!
//! A batch is written with one write and one sync, and the next one is only written once that sync
//! is done. Recovery depends on this (see `recover`). The records of a group mean:
//!
//! - `Entry` follows the group's newest entry without a gap. `Truncate` removes the entries newer
//!   than its index. `Purge` says that a durable snapshot covers everything up to its index.
//! - Only the newest `Vote`, `Committed` and `Purge` count. Each segment starts with copies of
//!   them, so that older segments can be removed.
//! - `Mark` has no meaning for a group: it proves that everything before it was on the disk.
//!
//! After a failed sync the log is unusable: what reached the disk is unknown, and another sync
//! would not tell. After a full disk the log continues: nothing of the refused batch remains.
//!
//! - On disk: `format.rs`, `segment.rs`.
//! - Opening and reading: `recover.rs`, the state of the `groups.rs`, `read.rs`, `error.rs`.

use std::{collections::VecDeque, io, sync::Arc};

mod error;
pub mod format;
mod groups;
mod read;
mod recover;
mod segment;
#[cfg(test)]
mod tests;

pub(crate) use error::REMEDY;
pub use error::{AppendError, WalError};
pub use format::Batch;
use format::{SEGMENT_HEADER, SegmentCrc, segment_name};
use groups::Groups;
pub use groups::{Group, LatestRecord};
pub use read::{Cursor, OwnedRecord, Reader};
use segment::{EntryRange, Segment, create_segment, full_or, smallest_volume};

use crate::disk::{Disk, DiskFile, is_full};

/// The group of the room's directory.
const DIRECTORY: u16 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    Entry = 1,
    Vote = 2,
    Truncate = 3,
    Purge = 4,
    Committed = 5,
    Mark = 6,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Entry,
            2 => Self::Vote,
            3 => Self::Truncate,
            4 => Self::Purge,
            5 => Self::Committed,
            6 => Self::Mark,
            _ => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub group: u16,
    pub kind: Kind,
    pub term: u64,
    pub index: u64,
    pub payload: &'a [u8],
}

/// Sizes for a large disk; on a small one they are reduced.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// Random; never changes while the log exists.
    pub log_id: u64,
    pub segment_bytes: u64,
    /// Space that a new segment leaves free on the disk for snapshots, since only they allow
    /// compaction.
    pub disk_reserve_bytes: u64,
    /// Space at the end of a segment that is reserved for essential batches while no new segment
    /// can be created.
    pub essential_reserve_bytes: u64,
}

impl WalOptions {
    pub fn new(log_id: u64) -> Self {
        Self {
            log_id,
            segment_bytes: 64 << 20,
            disk_reserve_bytes: 32 << 20,
            essential_reserve_bytes: 1 << 20,
        }
    }
}

/// The space that a batch may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    Ordinary,
    /// Also the reserve at the end of the last segment, for batches that are essential on a full
    /// disk.
    Reserved,
}

/// The expected contents of the disk when a log is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// No log, or an unfinished one whose creation was interrupted.
    Nothing,
    Log,
}

/// The result of opening a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    pub records: u64,
    /// Bytes of an unfinished batch that were truncated.
    pub cut_bytes: u64,
    /// Whether a segment was removed whose creation had been interrupted.
    pub unfinished_segment: bool,
    /// File and offset of the end of the log.
    pub end: Option<(String, u64)>,
}

pub struct Wal {
    disk: Arc<dyn Disk>,
    options: WalOptions,
    /// Oldest first; the last one is written to. Never empty.
    segments: VecDeque<Segment>,
    file: Box<dyn DiskFile>,
    groups: Groups,
    /// Segments from this one on are kept, even if they could be compacted.
    retain_from: u64,
    /// Whether the newest record is a mark.
    marked: bool,
    /// See [`Self::compact`].
    is_active_segment_old: bool,
    /// As of the last call of it. A purge record raises the number in `groups` before that call.
    directory_compacted: u64,
    broken: bool,
}

impl Wal {
    pub fn open(
        disk: Arc<dyn Disk>,
        options: WalOptions,
        expect: Expect,
    ) -> Result<(Self, RecoveryReport), WalError> {
        if expect == Expect::Nothing {
            recover::remove_unfinished(&disk)?;
        }
        let recovered = recover::recover(&disk, options.log_id)?;
        if expect == Expect::Log && recovered.segments.is_empty() {
            return Err(WalError::Missing { file: segment_name(1) });
        }
        let mut segments = VecDeque::from(recovered.segments);
        let file = match segments.back() {
            Some(last) => {
                let name = segment_name(last.sequence);
                let mut file = disk.open(&name).map_err(|source| WalError::io("open", &name, source))?;
                match file.allocate(last.capacity) {
                    // Truncating the tail freed space that may be in use by now. Then writes report
                    // a full disk.
                    Err(error) if !is_full(&error) => return Err(WalError::io("allocate", &name, error)),
                    _ => {}
                }
                file
            }
            None => {
                let (segment, file) =
                    create_segment(&disk, &options, 1, SEGMENT_HEADER as u64, 0, &mut Batch::default())
                        .map_err(|error| match error {
                            AppendError::Full => WalError::NoSpace { needed: smallest_volume(&options) },
                            AppendError::Fatal(error) => error,
                        })?;
                segments.push_back(segment);
                file
            }
        };
        let groups = recovered.groups;
        let wal = Self {
            disk,
            options,
            segments,
            file,
            directory_compacted: groups.0.get(&DIRECTORY).map_or(0, |group| group.compacted),
            groups,
            retain_from: u64::MAX,
            marked: recovered.marked,
            is_active_segment_old: false,
            broken: false,
        };
        Ok((wal, recovered.report))
    }

    /// Writes and syncs a batch. After `Ok` it is on the disk. After `Full` nothing of it is, and
    /// the log continues. After `Fatal` the outcome is unknown, and every further call fails.
    pub fn append(&mut self, batch: &mut Batch, space: Space) -> Result<(), AppendError> {
        if self.broken {
            return Err(AppendError::Fatal(WalError::Broken));
        }
        if batch.is_empty() {
            return Ok(());
        }
        let result = self.try_append(batch, space);
        if matches!(result, Err(AppendError::Fatal(_))) {
            self.broken = true;
        }
        result
    }

    /// Writes a mark, unless the newest record is one. From then on, damage to earlier records is
    /// not taken for a torn write. Called when idle and on an orderly shutdown.
    pub fn mark(&mut self) -> Result<(), AppendError> {
        if self.marked {
            return Ok(());
        }
        let mut batch = Batch::default();
        batch.push(0, Kind::Mark, 0, 0, |_| {});
        self.append(&mut batch, Space::Reserved)
    }

    fn try_append(&mut self, batch: &mut Batch, space: Space) -> Result<(), AppendError> {
        let length = batch.len() as u64;
        let active = self.active();
        let free = active.capacity.saturating_sub(active.end);
        if !self.fits(length) {
            match self.rotate(length) {
                Err(AppendError::Full) if space == Space::Reserved && length <= free => {}
                result => result?,
            }
        } else if self.is_active_segment_old {
            match self.rotate(length) {
                Err(AppendError::Full) => self.is_active_segment_old = false,
                result => result?,
            }
        }
        self.write(batch)
    }

    fn write(&mut self, batch: &mut Batch) -> Result<(), AppendError> {
        let (sequence, end) = (self.active().sequence, self.active().end);
        let name = || segment_name(sequence);
        let bytes = batch.seal(SegmentCrc::new(self.options.log_id, sequence), end);
        let new_end = end + bytes.len() as u64;
        match self.file.write_at(end, bytes) {
            Ok(()) => {}
            Err(error) if is_full(&error) => {
                // A part may have been written. It must not reappear after a crash, since the batch
                // is refused.
                let undo = self.file.zero_from(end).and_then(|()| self.file.sync_data());
                return Err(match undo {
                    Ok(()) => AppendError::Full,
                    Err(source) => AppendError::Fatal(WalError::io("undo a write to", &name(), source)),
                });
            }
            Err(source) => return Err(AppendError::Fatal(WalError::io("write", &name(), source))),
        }
        self.sync().map_err(|source| AppendError::Fatal(WalError::io("sync", &name(), source)))?;
        let active = self.segments.back_mut().expect("there is a segment to write to");
        active.end = new_end;
        for (start, record) in batch.records() {
            active.add_record(&record, end + start as u64);
            self.marked = record.kind == Kind::Mark;
            let applied = self.groups.apply(&record);
            assert!(applied.is_ok(), "a batch was written that breaks the order of its group: {applied:?}");
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        #[cfg(feature = "mutations")]
        if chat_entry::known_bugs::is_active(chat_entry::known_bugs::Mutation::AckBeforeFsync) {
            return Ok(());
        }
        self.file.sync_data()
    }

    /// Starts a new segment with space for `needed` bytes.
    fn rotate(&mut self, needed: u64) -> Result<(), AppendError> {
        let mut opening = self.carried_records();
        let (sequence, end) = (self.active().sequence + 1, self.active().end);
        let (segment, file) = create_segment(&self.disk, &self.options, sequence, end, needed, &mut opening)?;
        self.segments.push_back(segment);
        self.file = file;
        (self.marked, self.is_active_segment_old) = (true, false);
        self.remove_compacted().map_err(AppendError::Fatal)
    }

    /// The records that the next segment starts with: copies of the newest ones that still count.
    fn carried_records(&self) -> Batch {
        let mut batch = Batch::default();
        for (group, state) in &self.groups.0 {
            let kept = [
                (Kind::Purge, &state.purged),
                (Kind::Vote, &state.vote),
                (Kind::Committed, &state.committed),
            ];
            for (kind, kept) in kept {
                if let Some(kept) = kept {
                    batch.push(*group, kind, kept.term, kept.index, |out| {
                        out.extend_from_slice(&kept.payload);
                    });
                }
            }
        }
        batch
    }

    /// Compacts a group: a durable snapshot covers everything up to `index`.
    ///
    /// The directory gets a snapshot at regular times. The second one within a segment ends that segment, which in a
    /// quiet room would keep erased text for years.
    pub fn compact(&mut self, group: u16, index: u64) -> Result<(), WalError> {
        if group == DIRECTORY {
            let first = self.active().entries.get(&group).map(|range| range.first);
            self.is_active_segment_old |=
                first.is_some_and(|first| (first..index).contains(&self.directory_compacted));
            self.directory_compacted = self.directory_compacted.max(index);
        }
        let group = self.groups.0.entry(group).or_default();
        group.compacted = group.compacted.max(index);
        group.last = group.last.max(index);
        self.remove_compacted()
    }

    /// Keeps all segments from this one on, for a reader; `None` releases them.
    pub fn retain_from(&mut self, sequence: Option<u64>) -> Result<(), WalError> {
        self.retain_from = sequence.unwrap_or(u64::MAX);
        self.remove_compacted()
    }

    /// Removes the oldest segments as long as nothing needs them.
    fn remove_compacted(&mut self) -> Result<(), WalError> {
        let mut removed = false;
        while self.segments.len() > 1
            && self.segments[0].sequence < self.retain_from
            && self.uncovered_entries(&self.segments[0]).next().is_none()
        {
            let file = segment_name(self.segments[0].sequence);
            self.disk.remove(&file).map_err(|source| WalError::io("remove", &file, source))?;
            // One by one, oldest first, even across a crash: a gap would look like a lost file.
            self.disk.sync_dir().map_err(|source| WalError::io("sync", "the data directory", source))?;
            self.segments.pop_front();
            removed = true;
        }
        if removed {
            for (id, group) in &mut self.groups.0 {
                group.first =
                    self.segments.iter().find_map(|segment| segment.entries.get(id).map(|range| range.first));
            }
        }
        Ok(())
    }

    /// The groups that have entries in a segment which no snapshot covers.
    fn uncovered_entries<'a>(&'a self, segment: &'a Segment) -> impl Iterator<Item = (u16, EntryRange)> + 'a {
        let covers = |group: &u16| self.groups.0.get(group).map_or(0, |group| group.compacted);
        segment
            .entries
            .iter()
            .filter(move |(group, range)| range.last > covers(group))
            .map(|(group, range)| (*group, *range))
    }

    /// The group whose snapshot would help most to remove the oldest segment: the one whose
    /// uncovered entries start first in it. `None` when no finished segment waits for a snapshot.
    pub fn compaction_blocking_group(&self) -> Option<u16> {
        if self.segments.len() < 2 {
            return None;
        }
        self.uncovered_entries(&self.segments[0])
            .min_by_key(|(_, range)| range.first_offset)
            .map(|(group, _)| group)
    }

    /// Checks whether an ordinary batch of this size would be accepted now; creates the next
    /// segment if necessary.
    pub fn probe_space(&mut self, needed: u64) -> Result<(), AppendError> {
        if self.broken {
            return Err(AppendError::Fatal(WalError::Broken));
        }
        let result = self.try_probe(needed);
        self.broken |= matches!(result, Err(AppendError::Fatal(_)));
        result
    }

    fn try_probe(&mut self, needed: u64) -> Result<(), AppendError> {
        let active = self.active();
        let (sequence, capacity) = (active.sequence, active.capacity);
        if !self.fits(needed) {
            return self.rotate(needed);
        }
        // An earlier write into reserved space was refused, which released the space: reserve it
        // again.
        self.file.allocate(capacity).map_err(|error| {
            full_or(error, |source| {
                AppendError::Fatal(WalError::io("allocate", &segment_name(sequence), source))
            })
        })
    }

    /// Whether the disk will be full soon. It lists the files, so it is too slow for every batch.
    pub fn is_short_of_space(&self) -> io::Result<bool> {
        let active = self.active();
        segment::is_short_of_space(&*self.disk, &self.options, active.capacity.saturating_sub(active.end))
    }

    /// Whether the current segment has ordinary space for this many bytes.
    fn fits(&self, bytes: u64) -> bool {
        let active = self.active();
        let reserve = self.options.essential_reserve_bytes.min(active.capacity / 8);
        active.end + bytes + reserve <= active.capacity
    }

    pub fn group(&self, group: u16) -> Option<&Group> {
        self.groups.0.get(&group)
    }

    pub fn groups(&self) -> impl Iterator<Item = (u16, &Group)> {
        self.groups.0.iter().map(|(id, group)| (*id, group))
    }

    /// Size of all segments.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.capacity).sum()
    }

    pub fn segments(&self) -> usize {
        self.segments.len()
    }

    fn active(&self) -> &Segment {
        self.segments.back().expect("there is a segment to write to")
    }
}
