//! Pending deletions: data that was removed from the settings, or dropped, and is kept for a grace period.
//!
//! A node lists them in its status, and an administrator can confirm them by ID to delete the data early.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::duration::Span;

pub const DEFAULT_GRACE_PERIOD: Span = Span::from_secs(7 * 86_400);

/// Maximum number of pending deletions listed in a node's status.
pub const MAX_LISTED_DELETIONS: usize = 100;

const SUBJECT_ALL: &str = "all";
const SUBJECT_HISTORY: &str = "history";
const ACCOUNT_PREFIX: &str = "account:";
const DAMAGE_PREFIX: &str = "damage:";

/// Summary of the accounts, channels and history that will be deleted when their grace period expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingDeletions {
    pub count: u32,
    /// The ID with which an administrator can confirm all pending deletions at once, including those that are
    /// not listed in `next`.
    pub all: DeletionId,
    /// The deletions that are due first, sorted by deadline. At most [`MAX_LISTED_DELETIONS`] are listed.
    pub next: Vec<PendingDeletion>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingDeletion {
    pub kind: DeletionKind,
    /// Name of the account or channel to be deleted. For [`DeletionKind::History`], a description of the
    /// history limits that apply until the deletion.
    pub name: String,
    /// When the grace period expires, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    pub id: DeletionId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DeletionKind {
    /// Messages that exceed a history limit after that limit was lowered.
    History,
    /// A channel that the room's settings used to declare, but no longer do.
    Channel,
    /// A managed account (an account defined by the administrator) whose password file is missing or blank.
    Account,
    /// An account that was replaced by a managed account (an account defined by the administrator) with the
    /// same name.
    ReplacedAccount,
    /// A channel that its founder or a server operator dropped, and that has no members.
    DroppedChannel,
    /// An unknown kind, reported by a node of a newer version.
    #[serde(other)]
    Other,
}

/// An ID that an administrator uses to confirm pending deletions, so that they happen before the grace period
/// expires. Its format is `SUBJECT@TIME`.
///
/// It matches only deletions that became pending at or before `TIME`. An ID that is left in the configuration
/// therefore cannot confirm a later, accidental deletion. The ID of a channel matches only that exact time, because an
/// earlier channel with the same name may be awaiting deletion too.
///
/// An ID of the form `damage:SHARD-CRC@TIME` instead gives up the damaged blocks of exactly one chunk of
/// history. Its `TIME` is the timestamp of the chunk's newest message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DeletionId {
    subject: String,
    /// When the deletion became pending, in milliseconds since the Unix epoch.
    pub since_ms: u64,
}

impl DeletionId {
    pub fn new(kind: DeletionKind, name: &str, since_ms: u64) -> Self {
        let subject = match kind {
            DeletionKind::History => SUBJECT_HISTORY.to_owned(),
            DeletionKind::Account | DeletionKind::ReplacedAccount => format!("{ACCOUNT_PREFIX}{name}"),
            DeletionKind::Channel | DeletionKind::DroppedChannel | DeletionKind::Other => name.to_owned(),
        };
        Self { subject, since_ms }
    }

    pub fn all(since_ms: u64) -> Self {
        Self { subject: SUBJECT_ALL.to_owned(), since_ms }
    }

    pub fn for_damaged_chunk(shard: u16, crc: u32, newest_ms: u64) -> Self {
        Self { subject: format!("{DAMAGE_PREFIX}{shard}-{crc:08x}"), since_ms: newest_ms }
    }

    /// Returns the shard and the checksum of the damaged chunk that the ID refers to, or `None` if the ID
    /// refers to a pending deletion.
    pub fn damaged_chunk(&self) -> Option<(u16, u32)> {
        parse_damaged_chunk(&self.subject)
    }

    pub fn confirms(&self, pending: &Self) -> bool {
        let is_same_subject = self.subject.eq_ignore_ascii_case(&pending.subject);
        if self.subject.starts_with('#') {
            return is_same_subject && pending.since_ms == self.since_ms;
        }
        (self.subject == SUBJECT_ALL || is_same_subject) && pending.since_ms <= self.since_ms
    }
}

fn parse_damaged_chunk(subject: &str) -> Option<(u16, u32)> {
    let (shard, crc) = subject.strip_prefix(DAMAGE_PREFIX)?.split_once('-')?;
    Some((shard.parse().ok()?, u32::from_str_radix(crc, 16).ok()?))
}

impl fmt::Display for DeletionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.subject, self.since_ms)
    }
}

impl FromStr for DeletionId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_subject = |text: &str| {
            [SUBJECT_ALL, SUBJECT_HISTORY].contains(&text)
                || text.starts_with('#')
                || text.starts_with(ACCOUNT_PREFIX)
                || parse_damaged_chunk(text).is_some()
        };
        let parts = text.trim().rsplit_once('@').filter(|(subject, _)| is_subject(subject));
        let id = parts
            .and_then(|(subject, time)| Some(Self { subject: subject.into(), since_ms: time.parse().ok()? }));
        id.ok_or_else(|| {
            format!("{text:?} is not the id of a deletion: copy one from the status, such as account:ann@1767268800000")
        })
    }
}

impl TryFrom<String> for DeletionId {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<DeletionId> for String {
    fn from(id: DeletionId) -> Self {
        id.to_string()
    }
}

impl PendingDeletions {
    /// Builds the summary from a list of all pending deletions. Returns `None` if the list is empty.
    pub fn from_list(mut all: Vec<PendingDeletion>) -> Option<Self> {
        let newest_ms = all.iter().map(|pending| pending.id.since_ms).max()?;
        let count = u32::try_from(all.len()).unwrap_or(u32::MAX);
        all.sort_by_key(|pending| (pending.due_ms, pending.kind));
        all.truncate(MAX_LISTED_DELETIONS);
        Some(Self { count, all: DeletionId::all(newest_ms), next: all })
    }

    /// Describes the first three deletions and their causes, followed by the number of remaining deletions.
    pub fn describe(&self) -> String {
        let named: Vec<String> = self.next.iter().take(3).map(PendingDeletion::describe).collect();
        match (self.count as usize).saturating_sub(named.len()) {
            0 => named.join("; "),
            others => format!("{}; and {others} more", named.join("; ")),
        }
    }
}

impl PendingDeletion {
    fn describe(&self) -> String {
        let name = &self.name;
        match self.kind {
            DeletionKind::History => {
                format!("messages beyond the lowered history limits (until then: {name})")
            }
            DeletionKind::Channel => format!("the history of {name}, which is no longer declared"),
            DeletionKind::DroppedChannel => {
                format!("the dropped channel {name}, which /msg ChanServ RESTORE {name} brings back")
            }
            DeletionKind::Account => {
                format!("the account {name}, which is locked: its entry is missing or blank")
            }
            DeletionKind::ReplacedAccount => {
                format!("the earlier account {name}, whose name a managed account has taken")
            }
            DeletionKind::Other => name.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_confirms_no_later_deletion_and_no_other_subject() {
        let ann = DeletionId::new(DeletionKind::Account, "Ann", 5);
        let confirms = |text: &str| text.parse::<DeletionId>().unwrap().confirms(&ann);
        assert_eq!(["account:Ann@5", " account:ann@5\r", "all@6"].map(confirms), [true; 3]);
        assert_eq!(
            ["account:Ann@4", "all@4", "account:anna@5", "#ann@5", "history@5"].map(confirms),
            [false; 5]
        );
        let channel = DeletionId::new(DeletionKind::Channel, "#a@b", 7);
        assert!(!DeletionId::new(DeletionKind::DroppedChannel, "#a@b", 8).confirms(&channel));
        assert_eq!(channel.to_string().parse(), Ok(channel));
        for text in ["all", "ann@5", "all@now", "damage:1@5", ""] {
            assert!(text.parse::<DeletionId>().is_err(), "{text}");
        }
    }
}
