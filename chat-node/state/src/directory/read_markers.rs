//! Read markers (IRCv3 `draft/read-marker`), which record how far a user has read each conversation.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_features::Feature;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    channels::MAX_TIMESTAMP_LEAD_MS,
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::UserId,
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

/// Maximum number of read markers per account or guest. The oldest markers are dropped first.
pub const MAX_MARKERS_PER_OWNER: usize = 500;

/// The owner of a set of read markers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum MarkerOwner {
    /// An account, identified by its case-folded name. Its markers persist after its users quit.
    Account(Arc<str>),
    /// A user who is not signed in.
    User(UserId),
}

/// Maps a case-folded channel name or nick to the time up to which that conversation has been read, in Unix
/// milliseconds.
///
/// The markers are packed into one allocation, which holds the postcard encoding of the map. A marker takes
/// 7 bytes in addition to its name.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Markers(Arc<[u8]>);

impl Markers {
    fn pack(markers: &BTreeMap<&str, u64>) -> Self {
        Self(postcard::to_allocvec(markers).expect("writing to memory does not fail").into())
    }

    /// Returns the names and times, ordered by name.
    fn iter(&self) -> impl ExactSizeIterator<Item = (&str, u64)> {
        let (count, mut remaining) = postcard::take_from_bytes::<usize>(&self.0).expect("`pack` wrote it");
        (0..count).map(move |_| {
            let (marker, rest) = postcard::take_from_bytes(remaining).expect("`pack` wrote it");
            remaining = rest;
            marker
        })
    }

    fn get(&self, target: &str) -> Option<u64> {
        self.iter().find(|(name, _)| *name == target).map(|(_, at_ms)| at_ms)
    }

    /// Sets the marker of `target`. Drops the oldest marker if there are too many.
    fn set(&mut self, target: &str, at_ms: u64) {
        let mut markers: BTreeMap<&str, u64> = self.iter().collect();
        markers.insert(target, at_ms);
        if markers.len() > MAX_MARKERS_PER_OWNER
            && let Some(oldest) = markers.iter().min_by_key(|(_, at_ms)| **at_ms).map(|(name, _)| *name)
        {
            markers.remove(oldest);
        }
        *self = Self::pack(&markers);
    }
}

impl Default for Markers {
    fn default() -> Self {
        Self::pack(&BTreeMap::new())
    }
}

impl Serialize for Markers {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Markers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<&str, u64>::deserialize(deserializer).map(|markers| Self::pack(&markers))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ReadMarkers(SharedMap<MarkerOwner, Markers>);

impl ReadMarkers {
    pub(super) fn remove_user(&mut self, user: UserId) {
        self.0.remove(&MarkerOwner::User(user));
    }

    /// Removes and returns the read markers of `account`.
    pub(super) fn remove_account(&mut self, account: &str) -> Markers {
        self.0.remove(&MarkerOwner::Account(account.into())).unwrap_or_default()
    }

    pub(super) fn restore(&mut self, account: &str, markers: Markers) {
        self.0.insert(MarkerOwner::Account(account.into()), markers);
    }

    pub(super) fn share_names(&mut self, share_name: impl Fn(&mut Arc<str>)) {
        self.0.update_entries(|owner, _| {
            if let MarkerOwner::Account(account) = owner {
                share_name(account);
            }
        });
    }
}

impl Directory {
    fn reader(&self, user: UserId) -> MarkerOwner {
        let name = self.accounts.account_name_of(user);
        let account = name.and_then(|name| self.accounts.accounts.get_key_value(name));
        account.map_or(MarkerOwner::User(user), |(name, _)| MarkerOwner::Account(Arc::clone(name)))
    }

    /// Returns the time up to which `user` has read the conversation with `target`, in Unix milliseconds.
    /// Returns `None` if there is no read marker.
    pub fn read_marker(&self, user: UserId, target: &str) -> Option<u64> {
        self.accounts.read_markers.0.get(&self.reader(user))?.get(&folded(target))
    }

    /// Like [`Self::read_marker`], for an account that may be offline.
    pub fn read_marker_of_account(&self, account: &str, target: &str) -> Option<u64> {
        let owner = MarkerOwner::Account(self.accounts.shared_name(&folded(account)));
        self.accounts.read_markers.0.get(&owner)?.get(&folded(target))
    }

    /// Returns the case-folded names of the conversations for which `user` has a read marker.
    pub fn read_marker_targets(&self, user: UserId) -> impl Iterator<Item = &str> {
        let markers = self.accounts.read_markers.0.get(&self.reader(user));
        markers.into_iter().flat_map(Markers::iter).map(|(target, _)| target)
    }

    pub(super) fn remove_read_markers(&mut self, user: UserId, targets: &BTreeSet<String>) {
        let reader = self.reader(user);
        if let Some(markers) = self.accounts.read_markers.0.get_mut(&reader) {
            let remaining = markers.iter().filter(|(target, _)| !targets.contains(*target)).collect();
            *markers = Markers::pack(&remaining);
        }
    }

    pub(super) fn mark_read(&mut self, user: UserId, target: &str, at_ms: u64) -> Result<Effect, Refusal> {
        let lead_ms =
            if self.level().supports(Feature::IncreasingMessageTimes) { MAX_TIMESTAMP_LEAD_MS } else { 0 };
        let at_ms = at_ms.min(self.time_ms().saturating_add(lead_ms));
        let reader = self.reader(user);
        let markers = self.accounts.read_markers.0.get_or_default(&reader);
        let folded_target = folded(target);
        if markers.get(&folded_target).is_some_and(|marker| marker >= at_ms) {
            return Err(Refusal::NoChange);
        }
        markers.set(&folded_target, at_ms);
        Ok((Some(user), EventKind::ReadMarked { user, target: target.to_owned() }))
    }
}
