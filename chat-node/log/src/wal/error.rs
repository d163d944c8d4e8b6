//! Errors of the write-ahead log. The messages tell the administrator what to do.

use std::io;

use super::LostEnd;

/// Advice appended to error messages about an unusable data directory.
///
/// A member of a multi-node cluster must never be restored from an old copy, because it would forget its
/// votes and acknowledgements.
pub(crate) const RECOVERY_ADVICE: &str = "If this is the room's only node, restore its data directory from a backup. Otherwise remove the \
                                 data directory: the node joins as a new member and gets all data from the others";

#[derive(Debug, thiserror::Error)]
pub enum WalError {
    #[error("cannot {action} {file}: {source}")]
    Io { action: &'static str, file: String, source: io::Error },
    #[error("{file} is damaged at byte {offset}: {what}. Nothing was changed. {}", RECOVERY_ADVICE)]
    Damaged { file: String, offset: u64, what: WalDamage },
    #[error("{file} has only {length} of its {capacity} bytes: it was truncated. {}", RECOVERY_ADVICE)]
    Truncated { file: String, length: u64, capacity: u64 },
    #[error("{file} is missing. {}", RECOVERY_ADVICE)]
    Missing { file: String },
    #[error(
        "{0}: the latest messages may be lost. Nothing was changed. Put the file back if you have it. {advice}. To \
         continue without the lost messages instead, start the node once with CHAT_NODE_ACCEPT_LOSS_OF={file} in its \
         environment",
        advice = RECOVERY_ADVICE,
        file = .0.file_name()
    )]
    LostEnd(LostEnd),
    #[error(
        "{file} holds a log, but the data directory has no identity: restore the file `identity`, or start with an \
         empty data directory"
    )]
    Unexpected { file: String },
    #[error(
        "{file} belongs to the log {found:016x}, not to this one ({expected:016x}): it was copied from another node"
    )]
    Foreign { file: String, expected: u64, found: u64 },
    #[error("{file} contains segment {sequence}: it was renamed")]
    Misnamed { file: String, sequence: u64 },
    #[error(
        "{file} has the unknown format {found}: start the version of chat-node that wrote it, or a newer one"
    )]
    Version { file: String, found: u32 },
    #[error(
        "there is no space to create the log ({needed} bytes): free some, or give the node a larger volume"
    )]
    NoSpace { needed: u64 },
    #[error("the log is unusable after an earlier error; the process must exit")]
    Broken,
}

impl WalError {
    pub(super) fn io(action: &'static str, file: &str, source: io::Error) -> Self {
        Self::Io { action, file: file.to_owned(), source }
    }
}

/// The way in which a segment is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WalDamage {
    #[error("a mark record has a non-zero group ID")]
    MarkInGroup,
    #[error("the index of a record is out of range")]
    IndexOutOfRange,
    #[error("an entry has the index 0")]
    EntryAtIndexZero,
    #[error("an entry does not follow the previous one of its group")]
    EntryOutOfOrder,
    #[error("a truncation refers to an entry that never existed")]
    TruncationBeyondEnd,
    #[error("a record that was valid before cannot be read")]
    RecordChanged,
    #[error("its header is invalid")]
    InvalidHeader,
    #[error("the file ends within a record")]
    EndsWithinRecord,
    #[error("a record of a finished segment is invalid")]
    InvalidRecordInFinishedSegment,
    #[error("a record is invalid, but later ones are valid")]
    InvalidRecordBeforeValid,
}

#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The disk is full. No part of the batch is in the log, even after a crash.
    #[error("the disk is full")]
    Full,
    /// The outcome of the batch is unknown, and the log accepts no further writes.
    #[error("{0}")]
    Fatal(#[source] WalError),
}
