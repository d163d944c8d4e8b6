//! Commands that maintain the room's list of uploaded files. Contents and file names never enter the log.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::AccountNumber;

/// The random ID of an uploaded file. In a room with public links, whoever knows it can read the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileId(pub [u8; 16]);

impl FileId {
    /// Length of the text form, which consists of lowercase hexadecimal digits.
    pub const TEXT_LENGTH: usize = 32;

    pub fn parse(text: &str) -> Option<Self> {
        let is_hex = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        if !is_hex || text.len() != Self::TEXT_LENGTH {
            return None;
        }
        u128::from_str_radix(text, 16).ok().map(|number| Self(number.to_be_bytes()))
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Identifies the room that may delete a file. A restored copy of a room has a different ID than the original.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileOwner(pub u64);

impl fmt::Display for FileOwner {
    /// Formats the ID in hexadecimal. The `room-` prefix prevents YAML parsers from reading the ID as a number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "room-{:016x}", self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileCommand {
    /// Adds a file to the file list and reserves its space, before any of its content is stored.
    Reserve(FileReservation),
    /// Records that a file is completely stored. `bytes` may be less than the reserved size.
    Complete { file: FileId, bytes: u64 },
    /// Removes files from the list, after their content was deleted.
    Remove { files: Vec<FileId> },
    /// Makes `owner` the owner of all files.
    Adopt { owner: FileOwner },
    /// Marks files as used now, because their uploader is about to send a message that links to them. Files that are
    /// marked as deleted are skipped.
    Claim { files: Vec<FileId> },
    /// Marks files as deleted, before their content is deleted. A file is skipped if it was claimed after the cleanup
    /// found it unused.
    MarkDeleted { files: Vec<UnusedFile> },
}

/// A file to which a cleanup has found no link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnusedFile {
    pub id: FileId,
    /// The time of the file's last use in the state that the cleanup scanned, in Unix milliseconds.
    pub last_used_ms: u64,
}

/// A request for storage space. It includes the limits, because the state machine reads no configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileReservation {
    pub file: FileId,
    pub uploader: AccountNumber,
    pub owner: FileOwner,
    pub bytes: u64,
    pub max_account_bytes: u64,
    pub max_total_bytes: u64,
}
