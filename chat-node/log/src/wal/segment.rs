//! Segments: their metadata, and the creation of new ones in a size that fits the disk.

use std::{collections::BTreeMap, io, sync::Arc};

use super::{
    AppendError, Batch, Record, RecordKind, WalError, WalOptions,
    format::{SEGMENT_HEADER_BYTES, SegmentCrc, SegmentHeader, segment_name},
    marker,
};
use crate::disk::{Disk, DiskFile, is_out_of_space};

/// Minimum size of a segment. Segments this small are created when the disk is nearly full.
const MIN_SEGMENT_BYTES: u64 = 64 << 10;
/// Maximum size of a segment, limited by the 32-bit offsets in record headers.
const MAX_SEGMENT_BYTES: u64 = 2 << 30;

/// The disk size is divided by this value to get the maximum segment size.
///
/// A segment can be removed only after the next one was created, so the disk must have space for more than
/// one segment.
const SEGMENT_SIZE_DIVISOR: u64 = 8;
/// The disk size is divided by this value to get the maximum space reserved for snapshots.
const RESERVE_SIZE_DIVISOR: u64 = 4;

/// The segment size and the amounts of reserved space, in bytes, after the configured values were reduced to
/// fit the disk.
struct EffectiveSizes {
    segment: u64,
    reserve: u64,
    essential_reserve: u64,
}

impl EffectiveSizes {
    /// Computes the sizes for a disk. `disk_bytes` is the free space plus the space that the data directory
    /// already uses.
    fn for_disk(disk_bytes: u64, options: &WalOptions) -> Self {
        let share = |one_in: u64| (disk_bytes / one_in).max(MIN_SEGMENT_BYTES);
        let segment = options.segment_bytes.min(share(SEGMENT_SIZE_DIVISOR));
        Self {
            segment,
            reserve: options.disk_reserve_bytes.min(share(RESERVE_SIZE_DIVISOR)),
            essential_reserve: options.essential_reserve_bytes.min(segment / 8),
        }
    }
}

/// Returns the space that a log with the default options leaves free for snapshots on a disk of `disk_bytes`.
pub(crate) fn snapshot_reserve_bytes(disk_bytes: u64) -> u64 {
    EffectiveSizes::for_disk(disk_bytes, &WalOptions::new(0)).reserve
}

/// Returns the total size of all files in the data directory.
fn used_bytes(disk: &dyn Disk) -> io::Result<u64> {
    Ok(disk.list()?.iter().map(|file| file.length).sum())
}

/// Returns the minimum free disk space needed to create a log, in bytes.
fn min_free_bytes(options: &WalOptions) -> u64 {
    let sizes = EffectiveSizes::for_disk(0, options);
    sizes.segment + sizes.reserve
}

/// Returns the free disk space needed to create a log in a data directory that already contains `used_bytes`.
///
/// The reserves grow with the size of the disk, which includes the result. The result is therefore found by
/// fixed-point iteration.
pub(crate) fn min_free_bytes_beside(used_bytes: u64, options: &WalOptions) -> u64 {
    let mut free = 0;
    loop {
        let sizes = EffectiveSizes::for_disk(used_bytes + free, options);
        let needed = sizes.reserve + sizes.essential_reserve + MIN_SEGMENT_BYTES;
        if needed <= free {
            return free;
        }
        free = needed;
    }
}

#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) sequence: u64,
    pub(super) capacity: u64,
    /// Byte offset at which the last record ends.
    pub(super) end: u64,
    pub(super) entries: BTreeMap<u16, EntryRange>,
}

/// The range of log indexes that a segment contains for one group.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryRange {
    pub(super) first: u64,
    /// Highest entry index written to the segment, even if that entry was later truncated.
    pub(super) last: u64,
    pub(super) first_offset: u64,
}

impl Segment {
    pub(super) fn new(header: &SegmentHeader) -> Self {
        Self {
            sequence: header.sequence,
            capacity: header.capacity,
            end: SEGMENT_HEADER_BYTES as u64,
            entries: BTreeMap::new(),
        }
    }

    pub(super) fn add_record(&mut self, record: &Record<'_>, offset: u64) {
        if record.kind == RecordKind::Entry {
            let first = EntryRange { first: record.index, last: record.index, first_offset: offset };
            let range = self.entries.entry(record.group).or_insert(first);
            range.first = range.first.min(record.index);
            range.last = range.last.max(record.index);
        }
    }
}

/// Creates a segment file and writes the records in `opening` to it. The segment has space for at least
/// `needed_bytes` of further records.
///
/// The file, its header and the records are durable when the function returns.
pub(super) fn create_segment(
    disk: &Arc<dyn Disk>,
    options: &WalOptions,
    sequence: u64,
    previous_end: u64,
    needed_bytes: u64,
    opening: &mut Batch,
) -> Result<(Segment, Box<dyn DiskFile>), AppendError> {
    // Without a mark, the first batch could not be distinguished from the opening records.
    opening.push(0, RecordKind::Mark, 0, 0, |_| {});
    let name = segment_name(sequence);
    let fatal = |action, source| AppendError::Fatal(WalError::io(action, &name, source));
    let free = disk.free_bytes().map_err(|source| fatal("check the free space for", source))?;
    let held = used_bytes(&**disk).map_err(|source| fatal("list the files next to", source))?;
    let sizes = EffectiveSizes::for_disk(free.saturating_add(held), options);
    let least = SEGMENT_HEADER_BYTES as u64 + opening.len() as u64 + needed_bytes + sizes.essential_reserve;
    let wanted = sizes.segment.max(least);
    assert!(wanted <= MAX_SEGMENT_BYTES, "the caller must limit the size of batches and segments");
    let capacity = wanted.min(free.saturating_sub(sizes.reserve));
    if capacity < least.max(MIN_SEGMENT_BYTES.min(wanted)) {
        return Err(AppendError::Full);
    }
    let mut file =
        disk.create(&name).map_err(|source| to_append_error(source, |source| fatal("create", source)))?;
    let header = SegmentHeader { log_id: options.log_id, sequence, capacity, previous_end };
    let mut preallocate = || -> io::Result<()> {
        file.allocate(capacity)?;
        // The full length is durable before the header records it. A file that is shorter than its header
        // says was therefore truncated.
        file.sync_data()
    };
    // An abandoned file must not reappear after a crash: it would hide what was written elsewhere
    // since.
    let remove_file = || -> io::Result<()> {
        disk.remove(&name)?;
        disk.sync_dir()
    };
    if let Err(source) = preallocate() {
        remove_file().map_err(|source| fatal("remove", source))?;
        return Err(to_append_error(source, |source| fatal("allocate", source)));
    }
    let mut bytes = header.encode().to_vec();
    bytes.extend_from_slice(
        opening.seal(SegmentCrc::new(options.log_id, sequence), SEGMENT_HEADER_BYTES as u64),
    );
    let finish = |file: &mut Box<dyn DiskFile>| -> io::Result<()> {
        file.write_at(0, &bytes)?;
        file.sync_data()?;
        disk.sync_dir()
    };
    match finish(&mut file) {
        Ok(()) => {}
        Err(error) if is_out_of_space(&error) => {
            remove_file().map_err(|source| fatal("remove", source))?;
            return Err(AppendError::Full);
        }
        Err(source) => return Err(fatal("write the header of", source)),
    }
    let mut segment = Segment::new(&header);
    segment.end = bytes.len() as u64;
    Ok((segment, file))
}

/// Creates the only segment of a log.
pub(super) fn create_first_segment(
    disk: &Arc<dyn Disk>,
    options: &WalOptions,
    sequence: u64,
) -> Result<(Segment, Box<dyn DiskFile>), WalError> {
    let created =
        create_segment(disk, options, sequence, SEGMENT_HEADER_BYTES as u64, 0, &mut Batch::default());
    created.map_err(|error| match error {
        AppendError::Full => WalError::NoSpace { needed: min_free_bytes(options) },
        AppendError::Fatal(error) => error,
    })
}

/// Opens the last segment of a recovered log for writing.
pub(super) fn reopen_segment(
    disk: &dyn Disk,
    log_id: u64,
    last: &Segment,
) -> Result<Box<dyn DiskFile>, WalError> {
    let name = segment_name(last.sequence);
    let mut file = disk.open(&name).map_err(|source| WalError::io("open", &name, source))?;
    mark_as_newest(disk, log_id, last.sequence)?;
    match file.allocate(last.capacity) {
        // Truncating the tail freed space that may be in use by now. In that case, later writes report a full disk.
        Err(error) if !is_out_of_space(&error) => Err(WalError::io("allocate", &name, error)),
        _ => Ok(file),
    }
}

pub(super) fn mark_as_newest(disk: &dyn Disk, log_id: u64, sequence: u64) -> Result<(), WalError> {
    marker::write(disk, log_id, sequence)
        .map_err(|source| WalError::io("create the marker of", &segment_name(sequence), source))
}

pub(super) fn to_append_error(error: io::Error, other: impl FnOnce(io::Error) -> AppendError) -> AppendError {
    if is_out_of_space(&error) { AppendError::Full } else { other(error) }
}
