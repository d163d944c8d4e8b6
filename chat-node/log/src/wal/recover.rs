//! Recovery of the write-ahead log: finds the end of the log, and rejects any corruption that a crash cannot
//! explain.
//!
//! A crash can leave two things behind:
//!
//! - A last segment with an unfinished header. The marker file (`marker.rs`) never refers to such a segment.
//! - Any subset of the sectors of the batch that was being written, at the end of the last segment.
//!
//! Everything before that batch was fsynced, so an invalid record there is corruption. The records that
//! follow an invalid record distinguish the two cases. Each record stores the offset of its batch, and
//! everything before that offset was durable when the record was written. A valid record whose batch starts
//! after the invalid record therefore proves corruption. Without such a record, the invalid record is the
//! torn tail.

use std::{io, ops::Range, sync::Arc};

use chat_entry::planted_bug;

use super::{
    LossKind, LostEnd, Record, RecordKind, RecoveryReport, Segment, WalDamage, WalError,
    format::{
        ALIGNMENT, DecodedRecord, HeaderError, RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES, SegmentCrc,
        SegmentHeader, decode_record, parse_segment_name, segment_name,
    },
    groups::Groups,
    marker,
};
use crate::disk::{Disk, is_out_of_space};

/// The state of the write-ahead log, as recovered from its segment files.
#[derive(Debug, Default)]
pub(super) struct RecoveredLog {
    /// The recovered segments, oldest first. If all segments are lost, an empty placeholder.
    pub segments: Vec<Segment>,
    pub groups: Groups,
    pub report: RecoveryReport,
    /// Whether the last record is a [`RecordKind::Mark`], which proves that all earlier records were fsynced.
    pub ends_with_mark: bool,
}

pub(super) fn recover(disk: &Arc<dyn Disk>, log_id: u64) -> Result<RecoveredLog, WalError> {
    let mut recovered = RecoveredLog::default();
    let headers = read_headers(disk, log_id, &mut recovered.report)?;
    for (n, header) in headers.iter().enumerate() {
        let file = segment_name(header.sequence);
        let bytes = disk.read(&file).map_err(|source| WalError::io("read", &file, source))?;
        let expected_end = headers.get(n + 1).map(|next| next.previous_end);
        recovered.recover_segment(disk, header, &file, &bytes, expected_end)?;
    }
    if let Some(LostEnd { sequence, .. }) = recovered.report.lost_end
        && headers.is_empty()
    {
        recovered.segments.push(Segment::new(&SegmentHeader {
            log_id,
            sequence,
            capacity: 0,
            previous_end: 0,
        }));
    }
    Ok(recovered)
}

/// Returns the headers of the usable segments, oldest first. Removes an unfinished last segment, or adds the loss of
/// the last segment to `report`.
fn read_headers(
    disk: &Arc<dyn Disk>,
    log_id: u64,
    report: &mut RecoveryReport,
) -> Result<Vec<SegmentHeader>, WalError> {
    let files = list_segments(disk)?;
    let marked =
        marker::read(&**disk, log_id).map_err(|source| WalError::io("list", "the data directory", source))?;
    let last_present = files.last().map_or(0, |(sequence, _)| *sequence);
    if last_present < marked {
        report.lost_end = Some(LostEnd { sequence: marked, kind: LossKind::Missing });
    }
    let mut headers = Vec::new();
    for (sequence, length) in files {
        let is_newest = sequence == last_present.max(marked);
        let file = segment_name(sequence);
        match read_header(disk, log_id, sequence) {
            Ok(header) if length >= header.capacity => headers.push(header),
            // The length was on the disk before the header was written, so a crash cannot have shortened the file.
            Ok(header) if is_newest => {
                report.lost_end = Some(LostEnd { sequence, kind: LossKind::Truncated });
                headers.push(header);
            }
            Ok(header) => return Err(WalError::Truncated { file, length, capacity: header.capacity }),
            Err(WalError::Damaged { .. }) if is_newest && !has_appended_batches(disk, log_id, sequence)? => {
                // A segment's predecessor is removed only after the segment is complete.
                let was_complete = sequence == marked || headers.is_empty();
                if was_complete {
                    report.lost_end = Some(LostEnd { sequence, kind: LossKind::Erased });
                } else {
                    disk.remove(&file).map_err(|source| WalError::io("remove", &file, source))?;
                    report.removed_unfinished_segment = true;
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(headers)
}

/// Removes a write-ahead log whose creation was interrupted. Fails if the log on the disk has already been
/// used.
pub(super) fn remove_unfinished_log(disk: &Arc<dyn Disk>) -> Result<(), WalError> {
    for (n, (sequence, _)) in list_segments(disk)?.into_iter().enumerate() {
        let file = segment_name(sequence);
        let bytes = disk.read(&file).map_err(|source| WalError::io("read", &file, source))?;
        // A new log has only a header and a mark record. Anything else is data, even if it is damaged.
        let in_use = bytes.iter().skip(SEGMENT_HEADER_BYTES + RECORD_HEADER_BYTES).any(|byte| *byte != 0);
        let is_initial_segment = n == 0 && sequence == 1;
        if in_use || !is_initial_segment {
            return Err(WalError::Unexpected { file });
        }
        disk.remove(&file).map_err(|source| WalError::io("remove", &file, source))?;
    }
    Ok(())
}

/// Returns the sequence number and file length of each segment, oldest first. Fails if the sequence has a
/// gap.
fn list_segments(disk: &Arc<dyn Disk>) -> Result<Vec<(u64, u64)>, WalError> {
    let files = disk.list().map_err(|source| WalError::io("list", "the data directory", source))?;
    let mut segments: Vec<_> =
        files.iter().filter_map(|file| Some((parse_segment_name(&file.name)?, file.length))).collect();
    segments.sort_unstable();
    for pair in segments.windows(2) {
        if pair[1].0 != pair[0].0 + 1 {
            return Err(WalError::Missing { file: segment_name(pair[0].0 + 1) });
        }
    }
    Ok(segments)
}

fn read_header(disk: &Arc<dyn Disk>, log_id: u64, sequence: u64) -> Result<SegmentHeader, WalError> {
    let file = segment_name(sequence);
    let bytes = disk
        .read_range(&file, 0, SEGMENT_HEADER_BYTES)
        .map_err(|source| WalError::io("read", &file, source))?;
    let header = match SegmentHeader::decode(&bytes) {
        Ok(header) => header,
        Err(HeaderError::Version(found)) => return Err(WalError::Version { file, found }),
        Err(HeaderError::Damaged) => {
            return Err(WalError::Damaged { file, offset: 0, what: WalDamage::InvalidHeader });
        }
    };
    if header.log_id != log_id {
        return Err(WalError::Foreign { file, expected: log_id, found: header.log_id });
    }
    if header.sequence != sequence {
        return Err(WalError::Misnamed { file, sequence: header.sequence });
    }
    Ok(header)
}

/// Returns whether any batch was appended to the segment after its creation. This works even if the segment
/// header is corrupt.
fn has_appended_batches(disk: &Arc<dyn Disk>, log_id: u64, sequence: u64) -> Result<bool, WalError> {
    let file = segment_name(sequence);
    let bytes = disk.read(&file).map_err(|source| WalError::io("read", &file, source))?;
    let segment_crc = SegmentCrc::new(log_id, sequence);
    // A segment's opening records are written together with its header, so they prove nothing.
    Ok(scan_records_from(segment_crc, &bytes, SEGMENT_HEADER_BYTES)
        .any(|found| found.batch_start > SEGMENT_HEADER_BYTES))
}

/// Returns all valid records that start at or after byte offset `from`, skipping invalid data.
fn scan_records_from(
    segment_crc: SegmentCrc,
    bytes: &[u8],
    from: usize,
) -> impl Iterator<Item = DecodedRecord<'_>> {
    (from.next_multiple_of(ALIGNMENT)..bytes.len())
        .step_by(ALIGNMENT)
        .filter_map(move |offset| decode_record(segment_crc, bytes, 0, offset))
}

impl RecoveredLog {
    fn recover_segment(
        &mut self,
        disk: &Arc<dyn Disk>,
        header: &SegmentHeader,
        file: &str,
        bytes: &[u8],
        expected_end: Option<u64>,
    ) -> Result<(), WalError> {
        let segment_crc = SegmentCrc::new(header.log_id, header.sequence);
        let mut segment = Segment::new(header);
        let mut offset = SEGMENT_HEADER_BYTES;
        let mut last_batch = SEGMENT_HEADER_BYTES;
        while let Some(found) = decode_record(segment_crc, bytes, 0, offset) {
            if expected_end.is_some_and(|end| found.next_offset as u64 > end) {
                break;
            }
            if found.next_offset > bytes.len() {
                if self.report.lost_end.is_some() {
                    break;
                }
                let what = WalDamage::EndsWithinRecord;
                return Err(WalError::Damaged { file: file.to_owned(), offset: offset as u64, what });
            }
            last_batch = found.batch_start;
            self.recover_record(&mut segment, file, offset, &found.record)?;
            offset = found.next_offset;
        }
        segment.end = offset as u64;
        match expected_end {
            Some(end) if end == segment.end && decode_record(segment_crc, bytes, 0, offset).is_none() => {}
            Some(_) => {
                let what = WalDamage::InvalidRecordInFinishedSegment;
                return Err(WalError::Damaged { file: file.to_owned(), offset: segment.end, what });
            }
            None => self.recover_tail(disk, file, segment_crc, bytes, last_batch..offset)?,
        }
        self.segments.push(segment);
        Ok(())
    }

    fn recover_record(
        &mut self,
        segment: &mut Segment,
        file: &str,
        offset: usize,
        record: &Record<'_>,
    ) -> Result<(), WalError> {
        self.groups.apply(record).map_err(|what| WalError::Damaged {
            file: file.to_owned(),
            offset: offset as u64,
            what,
        })?;
        segment.add_record(record, offset as u64);
        self.ends_with_mark = record.kind == RecordKind::Mark;
        self.report.records += 1;
        Ok(())
    }

    /// Truncates a torn write at the end of the last segment, and fsyncs the segment. Fails if the damage is
    /// corruption rather than a torn write.
    ///
    /// The fsync is needed because the previous process may have left records only in the page cache, and
    /// this process is about to act on them.
    ///
    /// The byte range `last_batch` is rewritten before the fsync, in case the previous process exited because
    /// its own fsync failed. After such a failure, the kernel marks the pages as clean and never writes them
    /// to disk, although they can still be read.
    fn recover_tail(
        &mut self,
        disk: &Arc<dyn Disk>,
        file: &str,
        segment_crc: SegmentCrc,
        bytes: &[u8],
        last_batch: Range<usize>,
    ) -> Result<(), WalError> {
        let end = last_batch.end;
        // The first batch of a segment is written together with its header.
        let begin = if last_batch.start > SEGMENT_HEADER_BYTES { last_batch.start } else { 0 };
        let damaged = scan_records_from(segment_crc, bytes, end).any(|found| found.batch_start > end);
        if damaged && !planted_bug!(TruncateOnAnyReadError) {
            let what = WalDamage::InvalidRecordBeforeValid;
            return Err(WalError::Damaged { file: file.to_owned(), offset: end as u64, what });
        }
        if self.report.lost_end.is_some() {
            return Ok(());
        }
        let torn = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| (last + 1).saturating_sub(end));
        let repair_and_sync = || -> io::Result<()> {
            let mut open = disk.open(file)?;
            match open.write_at(begin as u64, &bytes[begin..end]) {
                // A copy-on-write file system may have no space for the rewrite. The node must start anyway,
                // so that it can free space.
                Err(error) if !is_out_of_space(&error) => return Err(error),
                Ok(()) | Err(_) => {}
            }
            if torn > 0 {
                open.zero_from(end as u64)?;
            }
            open.sync_data()
        };
        repair_and_sync().map_err(|source| WalError::io("clean up the end of", file, source))?;
        self.report.truncated_bytes = torn as u64;
        self.report.end = Some((file.to_owned(), end as u64));
        Ok(())
    }
}
