//! The name and format of a log file, which stores one [`EntryBatch`] of a timeline.
//!
//! A log file is compressed with gzip and optionally encrypted, like a backup. It contains its own name on the
//! first line, followed by the encoded batch.

use std::{
    fmt,
    io::{self, Read, Write},
    path::Path,
};

use flate2::read::GzDecoder;
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};

use super::{EntryBatch, MAX_CLOCK_SKEW};
use crate::{
    archive::ReadError,
    encryption::{self, Recipients},
    header::{self, FileHeader},
    provenance::Provenance,
};

const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";
const EXTENSION: &str = ".log.gz";
const ENCRYPTED_EXTENSION: &str = ".log.gz.age";
/// Maximum size of a log file that is read, before and after decompression. The archiver writes at most a few
/// MiB per file.
pub(super) const MAX_FILE_BYTES: u64 = 64 << 20;

/// The parsed name of a log file, such as `0000000007-20261225T140455.120Z-20261225T140505.003Z.log.gz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogFileName {
    /// The file's number in its timeline, starting at 1.
    pub number: u64,
    /// The `until` time of the previous file, or the start of the timeline.
    pub after: Timestamp,
    /// The time of the file's newest entry.
    pub until: Timestamp,
    pub is_encrypted: bool,
}

impl LogFileName {
    /// Parses a file name. Returns `None` if it is not the name of a log file.
    pub fn parse(file: &str) -> Option<Self> {
        Self::parse_prefix(file).filter(|name| name.to_string() == file)
    }

    /// Like [`Self::parse`], but also accepts the name of a temporary file from an interrupted write.
    pub(super) fn parse_prefix(file: &str) -> Option<Self> {
        let parse_time = |text| {
            Some(DateTime::strptime(TIME_FORMAT, text).ok()?.to_zoned(TimeZone::UTC).ok()?.timestamp())
        };
        let mut parts = file.split_once(EXTENSION)?.0.split('-');
        Some(Self {
            number: parts.next()?.parse().ok()?,
            after: parse_time(parts.next()?)?,
            until: parse_time(parts.next()?)?,
            is_encrypted: file.contains(ENCRYPTED_EXTENSION),
        })
    }

    /// Returns whether a backup taken at `taken_at` contains all entries of this file, allowing for clock skew.
    pub(crate) fn precedes_backup(&self, taken_at: Timestamp) -> bool {
        taken_at.duration_since(self.until) > MAX_CLOCK_SKEW
    }
}

impl fmt::Display for LogFileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after = self.after.strftime(TIME_FORMAT);
        let until = self.until.strftime(TIME_FORMAT);
        let extension = if self.is_encrypted { ENCRYPTED_EXTENSION } else { EXTENSION };
        write!(f, "{:010}-{after}-{until}{extension}", self.number)
    }
}

/// A log file with its content as stored.
pub struct LogFile {
    pub name: LogFileName,
    pub bytes: Vec<u8>,
}

impl LogFile {
    /// Compresses `batch`, and encrypts it if there are recipients. `provenance` describes the end of the batch.
    pub fn encode(
        name: LogFileName,
        batch: &EntryBatch,
        provenance: Option<Provenance>,
        recipients: Option<&Recipients>,
    ) -> io::Result<Self> {
        let header = FileHeader {
            name: name.to_string(),
            cut: batch.through.clone(),
            provenance,
            is_archived: true,
            ..FileHeader::default()
        };
        let mut encoder = header::gzip_encoder(Vec::new(), Some(&header));
        writeln!(encoder, "{name}")?;
        encoder.write_all(&batch.encode())?;
        let compressed = encoder.finish()?;
        let bytes = match recipients {
            Some(recipients) => recipients.encrypt_bytes(&compressed, &header)?,
            None => compressed,
        };
        Ok(Self { name, bytes })
    }

    /// Decrypts, verifies and decodes the file. The error is worded to follow the file's name.
    pub fn decode(&self, key_file: Option<&Path>) -> Result<EntryBatch, String> {
        let content = self.decompress(key_file).map_err(|error| error.to_string())?;
        match content.strip_prefix(format!("{}\n", self.name).as_bytes()) {
            Some(batch) => EntryBatch::decode(batch),
            None => Err("has the content of another file, possibly from another room".to_owned()),
        }
    }

    fn decompress(&self, key_file: Option<&Path>) -> Result<Vec<u8>, ReadError> {
        let compressed = encryption::decrypt(self.bytes.as_slice(), key_file)?;
        let mut content = Vec::new();
        GzDecoder::new(compressed).take(MAX_FILE_BYTES).read_to_end(&mut content)?;
        if content.len() as u64 == MAX_FILE_BYTES {
            return Err(ReadError::Damaged("it is too large for a log file".to_owned()));
        }
        Ok(content)
    }
}
