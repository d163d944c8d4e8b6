//! On-disk format of the write-ahead log.
//!
//! A segment file consists of a header of [`SEGMENT_HEADER_BYTES`], records aligned to [`ALIGNMENT`], and
//! zeros up to the capacity given in the header. All numbers are little-endian.
//!
//! The CRC of a record covers its header, its payload and its position (log ID, segment and offset). A record
//! that was written elsewhere, or earlier in a reused file, is therefore invalid.

use super::{Record, RecordKind};

pub const SEGMENT_HEADER_BYTES: usize = 64;
pub const RECORD_HEADER_BYTES: usize = 32;
pub const ALIGNMENT: usize = 8;

/// Maximum size of a record's payload.
pub const MAX_PAYLOAD_BYTES: usize = 32 << 20;

const MAGIC: &[u8; 8] = b"CHAT-WAL";
pub const VERSION: u32 = 1;

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// Random ID of the log, shared by all of its segments.
    pub log_id: u64,
    /// Sequence number of the segment. Segments are numbered consecutively, starting at 1.
    pub sequence: u64,
    /// Preallocated length of the segment file, in bytes.
    pub capacity: u64,
    /// Byte offset at which the last record of the previous segment ends.
    pub previous_end: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeaderError {
    Damaged,
    Version(u32),
}

impl SegmentHeader {
    pub fn encode(&self) -> [u8; SEGMENT_HEADER_BYTES] {
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.log_id.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.capacity.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.previous_end.to_le_bytes());
        let crc = crc32c::crc32c(&bytes[..SEGMENT_HEADER_BYTES - 4]);
        bytes[SEGMENT_HEADER_BYTES - 4..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderError> {
        let bytes = bytes.get(..SEGMENT_HEADER_BYTES).ok_or(HeaderError::Damaged)?;
        let crc_fits =
            crc32c::crc32c(&bytes[..SEGMENT_HEADER_BYTES - 4]) == u32_at(bytes, SEGMENT_HEADER_BYTES - 4);
        if &bytes[..8] != MAGIC || !crc_fits {
            return Err(HeaderError::Damaged);
        }
        match u32_at(bytes, 8) {
            VERSION => Ok(Self {
                log_id: u64_at(bytes, 16),
                sequence: u64_at(bytes, 24),
                capacity: u64_at(bytes, 32),
                previous_end: u64_at(bytes, 40),
            }),
            other => Err(HeaderError::Version(other)),
        }
    }
}

/// The initial CRC value for the records of a segment, derived from the log ID and the segment's sequence
/// number.
#[derive(Clone, Copy, Debug)]
pub struct SegmentCrc(u32);

impl SegmentCrc {
    pub fn new(log_id: u64, sequence: u64) -> Self {
        Self(crc32c::crc32c_append(crc32c::crc32c(&log_id.to_le_bytes()), &sequence.to_le_bytes()))
    }

    fn checksum(self, offset: usize, header: &[u8], payload: &[u8]) -> u32 {
        let position_crc = crc32c::crc32c_append(self.0, &(offset as u64).to_le_bytes());
        crc32c::crc32c_append(crc32c::crc32c_append(position_crc, &header[4..RECORD_HEADER_BYTES]), payload)
    }
}

/// Records that are written and synced together.
#[derive(Debug, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    /// Offset of each record in `bytes`.
    records: Vec<usize>,
}

impl Batch {
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.records.clear();
        // Release the memory of a rare large batch.
        self.bytes.shrink_to(4 << 20);
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the encoded size of the batch, in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Adds a record to the batch. `write_payload` must append the record's payload to the buffer that it is
    /// given.
    pub fn push(
        &mut self,
        group: u16,
        kind: RecordKind,
        term: u64,
        index: u64,
        write_payload: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = self.bytes.len();
        self.bytes.resize(start + RECORD_HEADER_BYTES, 0);
        write_payload(&mut self.bytes);
        let length = self.bytes.len() - start - RECORD_HEADER_BYTES;
        assert!(length <= MAX_PAYLOAD_BYTES, "the caller must limit the size of a record's payload");
        let header = &mut self.bytes[start..start + RECORD_HEADER_BYTES];
        header[4..8].copy_from_slice(&u32::try_from(length).expect("below the bound").to_le_bytes());
        header[8] = kind as u8;
        header[10..12].copy_from_slice(&group.to_le_bytes());
        header[16..24].copy_from_slice(&term.to_le_bytes());
        header[24..32].copy_from_slice(&index.to_le_bytes());
        self.bytes.resize(self.bytes.len().next_multiple_of(ALIGNMENT), 0);
        self.records.push(start);
    }

    /// Fills in each record's batch offset and checksum for a write at `offset`, and returns the bytes to
    /// write.
    pub(super) fn seal(&mut self, segment_crc: SegmentCrc, offset: u64) -> &[u8] {
        let offset = usize::try_from(offset).expect("a segment is smaller than memory");
        let batch = u32::try_from(offset).expect("a segment is smaller than 4 GiB").to_le_bytes();
        for start in &self.records {
            let record = &mut self.bytes[*start..];
            let length = u32_at(record, 4) as usize;
            record[12..16].copy_from_slice(&batch);
            let (header, payload) = record.split_at(RECORD_HEADER_BYTES);
            let crc = segment_crc.checksum(offset + start, header, &payload[..length]);
            record[..4].copy_from_slice(&crc.to_le_bytes());
        }
        &self.bytes
    }

    /// Returns the records of the batch, each with its byte offset in the batch.
    pub(super) fn records(&self) -> impl Iterator<Item = (usize, Record<'_>)> {
        self.records.iter().map(|start| (*start, record_at(&self.bytes[*start..])))
    }
}

/// A record with a valid checksum, and its location in the segment.
#[derive(Debug)]
pub struct DecodedRecord<'a> {
    pub record: Record<'a>,
    /// Byte offset of the batch that contains the record. All data before this offset was durable when the
    /// record was written.
    pub batch_start: usize,
    /// Byte offset of the next record in the segment.
    pub next_offset: usize,
}

/// Decodes the record at byte `offset` of a segment. Returns `None` if there is no complete record with a
/// valid checksum.
///
/// `window` is a part of the segment that starts at byte `window_start`.
pub fn decode_record(
    segment_crc: SegmentCrc,
    window: &[u8],
    window_start: usize,
    offset: usize,
) -> Option<DecodedRecord<'_>> {
    let bytes = window.get(offset.checked_sub(window_start)?..)?;
    if bytes.len() < RECORD_HEADER_BYTES || bytes[8] == 0 {
        return None;
    }
    RecordKind::from_byte(bytes[8])?;
    let length = u32_at(bytes, 4) as usize;
    let batch_start = u32_at(bytes, 12) as usize;
    let is_batch_start_valid = (SEGMENT_HEADER_BYTES..=offset).contains(&batch_start);
    if bytes[9] != 0 || length > MAX_PAYLOAD_BYTES || !is_batch_start_valid {
        return None;
    }
    let payload = bytes.get(RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + length)?;
    if segment_crc.checksum(offset, &bytes[..RECORD_HEADER_BYTES], payload) != u32_at(bytes, 0) {
        return None;
    }
    let next_offset = (offset + RECORD_HEADER_BYTES + length).next_multiple_of(ALIGNMENT);
    Some(DecodedRecord { record: record_at(bytes), batch_start, next_offset })
}

/// Returns the total record size declared by the record header at the start of `bytes`, without verifying the
/// checksum.
///
/// Returns `None` if the header is incomplete or the size exceeds the maximum.
pub fn declared_length(bytes: &[u8]) -> Option<usize> {
    let length = u32_at(bytes.get(..RECORD_HEADER_BYTES)?, 4) as usize;
    (length <= MAX_PAYLOAD_BYTES).then(|| (RECORD_HEADER_BYTES + length).next_multiple_of(ALIGNMENT))
}

fn record_at(bytes: &[u8]) -> Record<'_> {
    Record {
        group: u16::from_le_bytes(bytes[10..12].try_into().expect("two bytes")),
        kind: RecordKind::from_byte(bytes[8]).expect("checked or written here"),
        term: u64_at(bytes, 16),
        index: u64_at(bytes, 24),
        payload: &bytes[RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + u32_at(bytes, 4) as usize],
    }
}

pub fn segment_name(sequence: u64) -> String {
    format!("wal-{sequence:016}")
}

pub fn parse_segment_name(name: &str) -> Option<u64> {
    let sequence = name.strip_prefix("wal-")?.parse().ok()?;
    (segment_name(sequence) == name).then_some(sequence)
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}
