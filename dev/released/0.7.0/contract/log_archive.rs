//! Types and constants for log archiving, shared by the operator and the `chat-node archive` command.
//!
//! The archiver sends its status to every chat node, and each node includes it in its own status. The operator
//! therefore needs no connection to the archiver.

use std::{fmt, ops::RangeInclusive, str::FromStr};

use jiff::{Timestamp, fmt::temporal::Pieces};
use serde::{Deserialize, Serialize};

use super::{backup::History, duration::Span};

/// Name of the subdirectory of a backup directory that contains the log archive.
pub const DIRECTORY: &str = "log";

/// Default for the longest time that an acknowledged message may take to reach the archive.
pub const DEFAULT_MAX_LAG: Span = Span::from_secs(30);
/// The valid values of the maximum lag.
pub const MAX_LAG_RANGE: RangeInclusive<Span> = Span::from_secs(5)..=Span::from_secs(3600);
/// Longest time that the archiver spends on its last uploads after it receives SIGTERM.
pub const SHUTDOWN_TIMEOUT: Span = Span::from_secs(20);
/// Time after the archiver's last report at which a chat node removes the report from its status.
pub const REPORT_LIFETIME: Span = Span::from_secs(15);

/// Error message for a restore time without a UTC offset.
pub const AMBIGUOUS_TIME_MESSAGE: &str =
    "is ambiguous without a UTC offset: append Z for UTC, or an offset such as +01:00";
/// Error message for a malformed restore time.
pub const INVALID_TIME_MESSAGE: &str =
    "must be `latest`, or a valid date and time in RFC 3339 format, such as 2026-12-25T14:04:59+01:00";

/// The point in time that a restore is asked to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreTime {
    At(Timestamp),
    /// The newest data that follows the selected backup.
    Latest,
}

/// Parses `latest` or a timestamp. Besides RFC 3339, this accepts omitted seconds, a space before the offset, offsets
/// without a colon, and `UTC`.
///
/// The error is a message for the user.
impl FromStr for RestoreTime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("latest") {
            return Ok(Self::Latest);
        }
        let normalized = text.trim().to_ascii_uppercase().replace("UTC", "Z");
        let normalized = normalized.replace(" Z", "Z").replace(" +", "+").replace(" -", "-");
        normalized.parse().map(Self::At).map_err(|_| {
            let lacks_offset = Pieces::parse(&normalized)
                .is_ok_and(|pieces| pieces.time().is_some() && pieces.offset().is_none());
            let problem = if lacks_offset { AMBIGUOUS_TIME_MESSAGE } else { INVALID_TIME_MESSAGE };
            format!("`{text}` {problem}")
        })
    }
}

impl fmt::Display for RestoreTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(time) => time.fmt(f),
            Self::Latest => f.write_str("latest"),
        }
    }
}

/// The status of the process that archives a room's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiverStatus {
    pub phase: ArchiverPhase,
    /// Seconds since the latest moment up to which all acknowledged changes are known to be restorable.
    ///
    /// In an idle room, the lag stays near 0. After the archiver has started, the lag counts from that start
    /// until the archiver has caught up.
    pub lag_seconds: u64,
    /// The error that the archiver is currently retrying, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The latest gap in the archive, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_gap: Option<ArchiveGap>,
    /// The histories in the backup directory that compete with the room's own history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub competing: Vec<History>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ArchiverPhase {
    /// The archiver needs a base backup, because the archive is new or has a gap. New entries cannot be
    /// restored until that backup is stored.
    TakingBaseBackup,
    /// The archiver has a base backup and is following the log.
    Archiving,
    /// The archiver has not yet caught up with the log since it started.
    #[default]
    #[serde(other)]
    Starting,
}

/// A period whose log entries are not in the archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveGap {
    /// The last archived time before the gap, in RFC 3339 format.
    pub after: String,
    /// Why the entries could not be archived, as a clause such as "the room's log started a new lineage".
    pub reason: String,
}

impl fmt::Display for ArchiveGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the log archive has a gap after {}, because {}", self.after, self.reason)
    }
}

/// A period in which a room can be restored to any point in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorableRange {
    /// The earliest time that can be restored, in RFC 3339 format.
    pub from: String,
    /// The latest time that can be restored, in RFC 3339 format.
    pub until: String,
    /// File name of the oldest backup in the range.
    pub backup: String,
    /// Why the archive has a gap after `until`. `None` if no later entries are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap_reason: Option<String>,
}

/// Formats the ranges as a table that follows a table of backups after an empty line. Returns an empty string
/// if there are no ranges.
pub fn format_ranges(ranges: &[RestorableRange]) -> String {
    if ranges.is_empty() {
        return String::new();
    }
    let row = |from: &str, until: &str, backup: &str| format!("\n{from:24}   {until:24}   {backup}");
    let mut table = format!("\n{}", row("RESTORABLE FROM", "UNTIL", "OLDEST BACKUP"));
    for range in ranges {
        table += &row(&range.from, &range.until, &range.backup);
        table.extend(range.gap_reason.iter().map(|reason| format!("\n  gap: {reason}")));
    }
    table
}
