//! Deletions that wait for their grace period: how a node lists them, and how administrators confirm them.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::duration::Span;

pub const DEFAULT_GRACE_PERIOD: Span = Span::from_secs(7 * 86_400);

/// Number of deletions that a status names.
pub const MAX_LISTED: usize = 100;

const ALL: &str = "all";
const HISTORY: &str = "history";
const ACCOUNT_PREFIX: &str = "account:";

/// Everything that waits for its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingDeletions {
    pub count: u32,
    /// Confirms all of them, also those that are not listed.
    pub all: DeletionId,
    /// The first [`MAX_LISTED`], by deadline.
    pub next: Vec<PendingDeletion>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PendingDeletion {
    pub kind: DeletionKind,
    /// Name of the account or channel. For history, the limits that are still in force.
    pub name: String,
    /// The deadline, in milliseconds since 1970.
    pub due_ms: u64,
    pub id: DeletionId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DeletionKind {
    /// Messages beyond history limits that were lowered.
    History,
    /// A channel that is no longer declared.
    Channel,
    /// A managed account whose entry is missing or blank.
    Account,
    /// An account whose name a managed account has taken.
    ReplacedAccount,
    /// A kind of a later version.
    #[serde(other)]
    Other,
}

/// `SUBJECT@TIME`: the deletions of a subject that have waited since that time or longer. So one that is left in a
/// file does not confirm the next mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DeletionId {
    subject: String,
    /// In milliseconds since 1970.
    pub since_ms: u64,
}

impl DeletionId {
    pub fn of(kind: DeletionKind, name: &str, since_ms: u64) -> Self {
        let subject = match kind {
            DeletionKind::History => HISTORY.to_owned(),
            DeletionKind::Account | DeletionKind::ReplacedAccount => format!("{ACCOUNT_PREFIX}{name}"),
            DeletionKind::Channel | DeletionKind::Other => name.to_owned(),
        };
        Self { subject, since_ms }
    }

    pub fn all(since_ms: u64) -> Self {
        Self { subject: ALL.to_owned(), since_ms }
    }

    pub fn confirms(&self, pending: &Self) -> bool {
        (self.subject == ALL || self.subject.eq_ignore_ascii_case(&pending.subject))
            && pending.since_ms <= self.since_ms
    }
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
            [ALL, HISTORY].contains(&text) || text.starts_with('#') || text.starts_with(ACCOUNT_PREFIX)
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
    /// None if the list is empty.
    pub fn of(mut all: Vec<PendingDeletion>) -> Option<Self> {
        let newest_ms = all.iter().map(|pending| pending.id.since_ms).max()?;
        let count = u32::try_from(all.len()).unwrap_or(u32::MAX);
        all.sort_by_key(|pending| (pending.due_ms, pending.kind));
        all.truncate(MAX_LISTED);
        Some(Self { count, all: DeletionId::all(newest_ms), next: all })
    }

    /// The first few as words, each with the change that caused it.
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
