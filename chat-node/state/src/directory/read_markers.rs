//! Read markers (IRCv3 `draft/read-marker`), which record how far a user has read each conversation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    channels::MAX_TIMESTAMP_LEAD_MS,
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::{AccountNumber, UserId},
    names::folded,
    outcome::Refusal,
};

/// Maximum number of read markers per account or guest. The oldest markers are dropped first.
const MAX_MARKERS_PER_OWNER: usize = 500;

/// The owner of a set of read markers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum MarkerOwner {
    /// An account, identified by its case-folded name. Its markers persist after its users quit.
    Account(String),
    /// A user who is not signed in.
    User(UserId),
}

/// Maps a case-folded channel name or nick to the time up to which that conversation has been read, in Unix
/// milliseconds.
pub(super) type Markers = BTreeMap<String, u64>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ReadMarkers(BTreeMap<MarkerOwner, Markers>);

impl ReadMarkers {
    pub(super) fn remove_user(&mut self, user: UserId) {
        self.0.remove(&MarkerOwner::User(user));
    }

    /// Removes and returns the read markers of `account`.
    pub(super) fn remove_account(&mut self, account: &str) -> Markers {
        self.0.remove(&MarkerOwner::Account(account.to_owned())).unwrap_or_default()
    }

    pub(super) fn restore(&mut self, account: &str, markers: Markers) {
        self.0.insert(MarkerOwner::Account(account.to_owned()), markers);
    }
}

impl Directory {
    fn reader(&self, user: UserId) -> MarkerOwner {
        let account = self.account_of(user).map(|account| folded(&account.name));
        account.map_or(MarkerOwner::User(user), MarkerOwner::Account)
    }

    /// Returns the time up to which `user` has read the conversation with `target`, in Unix milliseconds.
    /// Returns `None` if there is no read marker.
    pub fn read_marker(&self, user: UserId, target: &str) -> Option<u64> {
        self.accounts.read_markers.0.get(&self.reader(user))?.get(&folded(target)).copied()
    }

    pub(super) fn mark_read(&mut self, user: UserId, target: &str, at_ms: u64) -> Result<Effect, Refusal> {
        let lead_ms = if self.level() >= AccountNumber::SINCE { MAX_TIMESTAMP_LEAD_MS } else { 0 };
        let at_ms = at_ms.min(self.time_ms().saturating_add(lead_ms));
        if self.read_marker(user, target).is_some_and(|marker| marker >= at_ms) {
            return Err(Refusal::NoChange);
        }
        let reader = self.reader(user);
        let markers = self.accounts.read_markers.0.entry(reader).or_default();
        markers.insert(folded(target), at_ms);
        if markers.len() > MAX_MARKERS_PER_OWNER
            && let Some(oldest) =
                markers.iter().min_by_key(|(_, at_ms)| **at_ms).map(|(name, _)| name.clone())
        {
            markers.remove(&oldest);
        }
        Ok((Some(user), EventKind::ReadMarked { user, target: target.to_owned() }))
    }
}
