//! The write-ahead log (WAL): one ordered stream of records, split into segment files. Each record belongs to
//! a group, which is a shard or its Raft group.
//!
//! `raft-engine` is not used because it cannot distinguish a torn tail from corruption. It either drops
//! everything after the first invalid record of the last file, or rejects both cases.
//!
//! A batch is written with one write and one fsync, and the next batch is written only after that fsync
//! completes. Recovery depends on this (see `recover`). The record kinds are:
//!
//! - `Entry` follows the group's last entry without a gap.
//! - `Truncate` removes the entries after its index.
//! - `Purge` states that a durable snapshot covers all entries up to its index.
//! - Only the latest `Vote`, `Committed` and `Purge` of a group matter. Each segment starts with copies of
//!   them, so that older segments can be removed.
//! - `Mark` belongs to no group. It proves that all earlier records were fsynced.
//!
//! After a failed fsync the log is unusable, because it is unknown what reached the disk and another fsync
//! would not reveal it. A full disk is recoverable: nothing of the rejected batch remains.
//!
//! - On-disk format: `format.rs`, `segment.rs`.
//! - Opening and reading: `recover.rs`, `groups.rs`, `read.rs`, `error.rs`.
//! - Loss of the newest segment: `marker.rs`, `lost_end.rs`.

use std::{collections::VecDeque, io, sync::Arc};

mod error;
pub mod format;
mod groups;
mod lost_end;
mod marker;
mod read;
mod recover;
mod segment;
#[cfg(test)]
mod tests;

use chat_entry::planted_bug;
pub(crate) use error::RECOVERY_ADVICE;
pub use error::{AppendError, WalDamage, WalError};
pub use format::Batch;
use format::{SegmentCrc, segment_name};
use groups::Groups;
pub use groups::{Group, LatestRecord};
pub use lost_end::{LossKind, LostEnd};
pub(crate) use marker::MARKER_PREFIX;
pub use read::{Cursor, OwnedRecord, Reader};
use recover::RecoveredLog;
use segment::{
    EntryRange, Segment, create_first_segment, create_segment, mark_as_newest, reopen_segment,
    to_append_error,
};
pub(crate) use segment::{min_free_bytes_beside, snapshot_reserve_bytes};

use crate::disk::{Disk, DiskFile, is_out_of_space};

/// WAL group ID of the directory shard, which stores users and accounts.
const DIRECTORY_GROUP: u16 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum RecordKind {
    Entry = 1,
    Vote = 2,
    Truncate = 3,
    Purge = 4,
    Committed = 5,
    Mark = 6,
}

impl RecordKind {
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
    pub kind: RecordKind,
    pub term: u64,
    pub index: u64,
    pub payload: &'a [u8],
}

/// Configuration of a write-ahead log. The sizes are upper bounds, which are scaled down on a small disk.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// Random ID of the log. It never changes while the log exists.
    pub log_id: u64,
    pub segment_bytes: u64,
    /// Disk space to leave free when creating a segment. It is reserved for snapshots, without which the log
    /// cannot be compacted.
    pub disk_reserve_bytes: u64,
    /// Space reserved at the end of each segment for writes that must succeed even when the disk is full.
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

/// Whether a batch may use the space that is reserved for writes on a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpacePolicy {
    Ordinary,
    /// The batch may also use the reserve at the end of the active segment. For writes that must succeed on a
    /// full disk.
    AllowReserved,
}

/// Whether [`Wal::open`] creates a new log or opens an existing one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Creates a new log. The disk must contain no log, except one whose creation was interrupted.
    Create,
    Existing,
    /// Like `Existing`, but also opens a log that has [lost its end](RecoveryReport::lost_end). Such a log is
    /// read-only until [`Wal::accept_loss`] is called.
    Salvage,
}

/// Summary of what recovery found and repaired when the log was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    pub records: u64,
    /// Number of bytes of a torn batch that were truncated from the end of the log.
    pub truncated_bytes: u64,
    /// Whether recovery removed a segment whose creation had been interrupted.
    pub removed_unfinished_segment: bool,
    /// File name and byte offset of the end of the log, or `None` for a new log.
    pub end: Option<(String, u64)>,
    /// The loss of the newest segment, if any. Recovery has then changed no file.
    pub lost_end: Option<LostEnd>,
}

pub struct Wal {
    disk: Arc<dyn Disk>,
    options: WalOptions,
    /// All segments, oldest first. Never empty: the last segment is the one being written.
    segments: VecDeque<Segment>,
    /// The active segment's file, or `None` if the log is read-only.
    file: Option<Box<dyn DiskFile>>,
    groups: Groups,
    /// Sequence number of the first segment that a reader still needs. This and all later segments are exempt
    /// from removal.
    retain_from: u64,
    /// Whether the last record is a [`RecordKind::Mark`].
    ends_with_mark: bool,
    /// Whether the next append should start a new segment, because the active segment has been in use for too
    /// long. Set by [`Self::compact`].
    is_rotation_due: bool,
    /// The highest index passed to [`Self::compact`] for the directory shard (shard 0).
    ///
    /// `compact` needs the index of its previous call. The index in `groups` cannot be used for this, because
    /// a purge record raises it before `compact` is called.
    directory_compacted_index: u64,
    broken: bool,
}

impl Wal {
    pub fn open(
        disk: Arc<dyn Disk>,
        options: WalOptions,
        expect: OpenMode,
    ) -> Result<(Self, RecoveryReport), WalError> {
        let (recovered, file) = if expect == OpenMode::Create {
            recover::remove_unfinished_log(&disk)?;
            let (segment, file) = create_first_segment(&disk, &options, 1)?;
            (RecoveredLog { segments: vec![segment], ..RecoveredLog::default() }, Some(file))
        } else {
            let recovered = recover::recover(&disk, options.log_id)?;
            let last = recovered.segments.last().expect("recovery returns a segment");
            let file = match recovered.report.lost_end {
                None => Some(reopen_segment(&*disk, options.log_id, last)?),
                Some(_) if expect == OpenMode::Salvage => None,
                Some(lost) => return Err(WalError::LostEnd(lost)),
            };
            (recovered, file)
        };
        let groups = recovered.groups;
        let wal = Self {
            disk,
            options,
            segments: recovered.segments.into(),
            file,
            directory_compacted_index: groups.0.get(&DIRECTORY_GROUP).map_or(0, |group| group.compacted),
            groups,
            retain_from: u64::MAX,
            ends_with_mark: recovered.ends_with_mark,
            is_rotation_due: false,
            broken: false,
        };
        Ok((wal, recovered.report))
    }

    /// Writes and fsyncs a batch. On success, the batch is durable.
    ///
    /// After [`AppendError::Full`], nothing was written and the log remains usable. After
    /// [`AppendError::Fatal`], the outcome is unknown and all further appends fail.
    pub fn append(&mut self, batch: &mut Batch, space: SpacePolicy) -> Result<(), AppendError> {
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

    /// Appends a marker record, which tells crash recovery that all earlier records were fsynced.
    ///
    /// Recovery can then distinguish corruption of those records from a torn write. Called when the log is
    /// idle and at graceful shutdown. Does nothing if the last record is already a marker.
    pub fn write_mark(&mut self) -> Result<(), AppendError> {
        if self.ends_with_mark {
            return Ok(());
        }
        let mut batch = Batch::default();
        batch.push(0, RecordKind::Mark, 0, 0, |_| {});
        self.append(&mut batch, SpacePolicy::AllowReserved)
    }

    fn try_append(&mut self, batch: &mut Batch, space: SpacePolicy) -> Result<(), AppendError> {
        let length = batch.len() as u64;
        let active = self.active();
        let free = active.capacity.saturating_sub(active.end);
        if !self.fits_in_active_segment(length) {
            match self.rotate(length) {
                Err(AppendError::Full) if space == SpacePolicy::AllowReserved && length <= free => {}
                result => result?,
            }
        } else if self.is_rotation_due {
            match self.rotate(length) {
                Err(AppendError::Full) => self.is_rotation_due = false,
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
        match self.file().write_at(end, bytes) {
            Ok(()) => {}
            Err(error) if is_out_of_space(&error) => {
                // Part of the batch may have been written. It must not reappear after a crash, because the
                // batch is rejected.
                let undo = self.file().zero_from(end).and_then(|()| self.file().sync_data());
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
            self.ends_with_mark = record.kind == RecordKind::Mark;
            let applied = self.groups.apply(&record);
            assert!(applied.is_ok(), "a batch was written that breaks the order of its group: {applied:?}");
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        planted_bug!(AckBeforeFsync => return Ok(()));
        self.file().sync_data()
    }

    /// Starts a new segment with space for at least `needed_bytes`.
    fn rotate(&mut self, needed_bytes: u64) -> Result<(), AppendError> {
        let mut opening = self.records_to_carry_over();
        let (sequence, end) = (self.active().sequence + 1, self.active().end);
        let (segment, file) =
            create_segment(&self.disk, &self.options, sequence, end, needed_bytes, &mut opening)?;
        self.segments.push_back(segment);
        self.file = Some(file);
        mark_as_newest(&*self.disk, self.options.log_id, sequence).map_err(AppendError::Fatal)?;
        self.ends_with_mark = true;
        self.is_rotation_due = false;
        self.remove_compacted().map_err(AppendError::Fatal)
    }

    /// Returns the records that are copied to the start of every new segment: the latest purge, vote and
    /// commit record of each Raft group.
    fn records_to_carry_over(&self) -> Batch {
        let mut batch = Batch::default();
        for (group, state) in &self.groups.0 {
            let kept = [
                (RecordKind::Purge, &state.purged),
                (RecordKind::Vote, &state.vote),
                (RecordKind::Committed, &state.committed),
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

    /// Records that a durable snapshot covers `group` up to `index`, and removes the segments that are no
    /// longer needed.
    ///
    /// Also limits the age of the active segment, which in a quiet room could otherwise retain deleted
    /// messages for years. The periodic snapshots of the directory shard (shard 0) serve as the timer: the
    /// second one within a segment schedules a rotation.
    pub fn compact(&mut self, group: u16, index: u64) -> Result<(), WalError> {
        if group == DIRECTORY_GROUP {
            let first = self.active().entries.get(&group).map(|range| range.first);
            self.is_rotation_due |=
                first.is_some_and(|first| (first..index).contains(&self.directory_compacted_index));
            self.directory_compacted_index = self.directory_compacted_index.max(index);
        }
        let group = self.groups.0.entry(group).or_default();
        group.compacted = group.compacted.max(index);
        group.last = group.last.max(index);
        self.remove_compacted()
    }

    /// Prevents removal of the segments from `sequence` onward, because a reader still needs them. `None`
    /// allows their removal again.
    pub fn retain_from(&mut self, sequence: Option<u64>) -> Result<(), WalError> {
        self.retain_from = sequence.unwrap_or(u64::MAX);
        self.remove_compacted()
    }

    /// Removes the oldest segments whose entries are all covered by snapshots and that no reader needs.
    fn remove_compacted(&mut self) -> Result<(), WalError> {
        let mut removed = false;
        while self.can_remove_oldest_segment() {
            let file = segment_name(self.segments[0].sequence);
            self.disk.remove(&file).map_err(|source| WalError::io("remove", &file, source))?;
            // Sync after each removal, so that segments disappear oldest first even across a crash. A gap
            // would look like a lost file.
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

    fn can_remove_oldest_segment(&self) -> bool {
        let oldest = &self.segments[0];
        let is_active = self.segments.len() == 1;
        let is_needed_by_reader = oldest.sequence >= self.retain_from;
        !is_active && !is_needed_by_reader && self.uncovered_entries(oldest).next().is_none()
    }

    /// Returns the groups (shards) that have entries in `segment` that are newer than their latest snapshot.
    /// Each is paired with the range of its entries in the segment.
    fn uncovered_entries<'a>(&'a self, segment: &'a Segment) -> impl Iterator<Item = (u16, EntryRange)> + 'a {
        let covers = |group: &u16| self.groups.0.get(group).map_or(0, |group| group.compacted);
        segment
            .entries
            .iter()
            .filter(move |(group, range)| range.last > covers(group))
            .map(|(group, range)| (*group, *range))
    }

    /// Returns the group (shard) that needs a snapshot before the oldest segment can be removed.
    ///
    /// If there are several, returns the group with the earliest entry in that segment. Returns `None` if
    /// there is no such group, or the oldest segment is still being written.
    pub fn compaction_blocking_group(&self) -> Option<u16> {
        if self.segments.len() < 2 {
            return None;
        }
        self.uncovered_entries(&self.segments[0])
            .min_by_key(|(_, range)| range.first_offset)
            .map(|(group, _)| group)
    }

    /// Checks that a batch of `needed_bytes` can be written without using the space reserved for a full disk.
    /// Starts a new segment if necessary.
    pub fn probe_space(&mut self, needed_bytes: u64) -> Result<(), AppendError> {
        if self.broken {
            return Err(AppendError::Fatal(WalError::Broken));
        }
        let result = self.try_probe(needed_bytes);
        self.broken |= matches!(result, Err(AppendError::Fatal(_)));
        result
    }

    fn try_probe(&mut self, needed_bytes: u64) -> Result<(), AppendError> {
        let active = self.active();
        let (sequence, capacity) = (active.sequence, active.capacity);
        if !self.fits_in_active_segment(needed_bytes) {
            return self.rotate(needed_bytes);
        }
        // Undoing a rejected write released the segment's preallocated space, so allocate it again.
        self.file().allocate(capacity).map_err(|error| {
            to_append_error(error, |source| {
                AppendError::Fatal(WalError::io("allocate", &segment_name(sequence), source))
            })
        })
    }

    /// Returns whether `bytes` more bytes fit in the active segment without using its reserve.
    fn fits_in_active_segment(&self, bytes: u64) -> bool {
        let active = self.active();
        active.end + bytes + self.reserve_bytes() <= active.capacity
    }

    /// Returns the unused space in the active segment, including its reserve.
    pub fn unused_bytes(&self) -> u64 {
        let active = self.active();
        active.capacity.saturating_sub(active.end)
    }

    /// Returns the space in all segments that holds no records. A segment that was closed early keeps such space until
    /// it is removed.
    pub fn unfilled_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.capacity.saturating_sub(segment.end)).sum()
    }

    /// Returns the size of the active segment's reserve.
    pub fn reserve_bytes(&self) -> u64 {
        self.options.essential_reserve_bytes.min(self.active().capacity / 8)
    }

    pub fn group(&self, group: u16) -> Option<&Group> {
        self.groups.0.get(&group)
    }

    pub fn groups(&self) -> impl Iterator<Item = (u16, &Group)> {
        self.groups.0.iter().map(|(id, group)| (*id, group))
    }

    /// Returns the total size of all segment files, in bytes.
    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.capacity).sum()
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    fn file(&mut self) -> &mut dyn DiskFile {
        self.file.as_deref_mut().expect("a read-only log is not written")
    }

    fn active(&self) -> &Segment {
        self.segments.back().expect("there is a segment to write to")
    }
}
