//! Decides which data in a backup directory continues, replaces or competes with other data. This module does no I/O.
//!
//! The unit of comparison is a *candidate*: a backup together with the timeline that continues it. A candidate
//! *supersedes* another one if it contains all of the other's changes by users, or if an explicit restore discarded
//! those changes in its favour. A candidate that nothing supersedes is a *head*, the end of a history. If a directory
//! has several heads, their histories compete.
//!
//! Candidates are compared by their version vectors. `unversioned.rs` compares the candidates that have none.
//! `copies.rs` has the stricter comparison that allows retention to delete a file.

mod candidate;
mod copies;
mod unversioned;

use std::collections::{BTreeMap, BTreeSet};

use chat_state::{ids::Lineage, provenance::Discarded};
use contract::backup::{History, MAX_LISTED_HISTORIES};
use jiff::Timestamp;

pub(crate) use self::candidate::Candidate;
pub use self::copies::NewestBackup;
use crate::{
    inventory::{Inventory, StoredBackup},
    log_archive::{StoredTimeline, Timeline, TimelineName, time_from_ms, time_to_ms},
    name::Label,
};

/// The candidates of a backup directory.
pub struct Histories<'a> {
    /// The candidates that can be restored, highest [rank](Candidate::rank) first.
    pub(crate) candidates: Vec<Candidate<'a>>,
    /// The timelines that have no backup to be replayed on.
    pub(crate) orphans: Vec<Candidate<'a>>,
    /// The oldest file with each label.
    first_files: BTreeMap<Option<&'a Label>, FirstFile<'a>>,
    /// The time of the oldest file with each data ID.
    first_times: BTreeMap<&'a str, Timestamp>,
    /// The timelines that were archived at the same time as another log with the same label.
    overlapping: BTreeSet<&'a TimelineName>,
    /// The data IDs for which some candidate may have data from users.
    used_data_ids: BTreeSet<Option<&'a str>>,
}

#[derive(Clone, Copy)]
struct FirstFile<'a> {
    time: Timestamp,
    /// The oldest timeline with the label, if there is any.
    timeline: Option<&'a Timeline>,
}

fn lineage_time(lineage: Lineage) -> Timestamp {
    time_from_ms(u64::from(lineage.0) * 1000)
}

impl<'a> Histories<'a> {
    pub fn new(inventory: &'a Inventory) -> Self {
        let mut timelines_by_backup: BTreeMap<&str, Vec<&StoredTimeline>> = BTreeMap::new();
        let mut first_files = BTreeMap::new();
        for stored in inventory.timelines.values() {
            let timeline = &stored.timeline;
            for backup in inventory.backups_during(timeline) {
                timelines_by_backup.entry(&backup.file).or_default().push(stored);
            }
            let first = FirstFile { time: timeline.name.started_at(), timeline: Some(timeline) };
            first_files.entry(timeline.name.label()).or_insert(first);
        }
        let mut candidates = Vec::new();
        for backup in &inventory.backups {
            let time = backup.name.taken_at;
            let first =
                first_files.entry(backup.name.label.as_ref()).or_insert(FirstFile { time, timeline: None });
            first.time = first.time.min(time);

            let timelines =
                most_likely_timelines(backup, timelines_by_backup.remove(&*backup.file).unwrap_or_default());
            let is_ambiguous = timelines.len() > 1 && backup.header.is_none();
            if timelines.is_empty() {
                candidates.push(Candidate::new(Some(backup), None));
            }
            for stored in timelines {
                candidates.push(Candidate { is_ambiguous, ..Candidate::new(Some(backup), Some(stored)) });
            }
        }
        candidates.sort_by(|one, other| other.rank().cmp(&one.rank()));
        let restorable: BTreeSet<_> =
            candidates.iter().filter_map(|found| Some(&found.timeline()?.name)).collect();
        let orphans = inventory.timelines.iter().filter(|(name, _)| !restorable.contains(name));
        let orphans = orphans.map(|(_, stored)| Candidate::new(None, Some(stored))).collect();
        let mut first_times = BTreeMap::new();
        for (data_id, first) in
            first_files.iter().filter_map(|(label, first)| Some(((*label)?.data_id()?, first)))
        {
            let time = first_times.entry(data_id).or_insert(first.time);
            *time = first.time.min(*time);
        }
        let overlapping = unversioned::find_overlapping(inventory);
        let used_data_ids = candidates
            .iter()
            .filter(|found| !found.is_unused())
            .map(|found| found.label()?.data_id())
            .collect();
        Self { candidates, orphans, first_files, first_times, overlapping, used_data_ids }
    }

    /// Returns whether no candidate with the data ID of `candidate` has data from users.
    pub(crate) fn is_unused_installation(&self, candidate: &Candidate<'_>) -> bool {
        !self.used_data_ids.contains(&candidate.label().and_then(Label::data_id)) && candidate.is_unused()
    }

    /// Returns whether `newer` contains all changes of `older`, or was explicitly chosen over them. A later
    /// installation also covers an installation that was never used.
    pub(crate) fn covers(&self, newer: &Candidate<'_>, older: &Candidate<'_>) -> bool {
        match (&newer.provenance, &older.provenance) {
            _ if newer.contradicts(older) => false,
            _ if self.is_unused_installation(older)
                && newer.data_id() != older.data_id()
                && newer.until > older.until =>
            {
                true
            }
            (Some(newer), Some(older)) => newer.contains_or_discards(older),
            _ if has_discarded_unversioned(newer, older) => true,
            _ if has_discarded_unversioned(older, newer) => false,
            _ => self.follows_in_time(newer, older),
        }
    }

    pub(crate) fn supersedes(&self, newer: &Candidate<'_>, older: &Candidate<'_>) -> bool {
        self.covers(newer, older) && (!self.covers(older, newer) || newer.rank() > older.rank())
    }

    /// Returns whether `newer` contains all changes of `older`. Unlike with [`Self::covers`], discarding them is not
    /// enough.
    pub(crate) fn continues(&self, newer: &Candidate<'_>, older: &Candidate<'_>) -> bool {
        match (&newer.provenance, &older.provenance) {
            _ if newer.contradicts(older) => false,
            (Some(newer), Some(older)) => newer.contains(older),
            _ => {
                let has_same_data = older.data_id().is_none_or(|id| newer.data_id() == Some(id));
                has_same_data && self.follows_in_time(newer, older) && !self.has_rewound(newer, older)
            }
        }
    }

    /// Returns the ends of the directory's histories, highest rank first.
    pub(crate) fn heads(&self) -> Vec<&Candidate<'a>> {
        self.heads_among(self.candidates.iter().collect())
    }

    /// Returns the heads, followed by the ends of the histories that a restore has discarded, newest first.
    pub(crate) fn heads_and_discarded(&self) -> Vec<&Candidate<'a>> {
        let mut ends = self.heads();
        let is_continued = |older: &Candidate<'a>| {
            let is_in_head =
                ends.iter().any(|head| std::ptr::eq(*head, older) || self.continues(head, older));
            is_in_head
                || self.candidates.iter().any(|newer| {
                    self.continues(newer, older)
                        && (!self.continues(older, newer) || newer.rank() > older.rank())
                })
        };
        let mut discarded: Vec<_> = self.candidates.iter().filter(|older| !is_continued(older)).collect();
        discarded.sort_by_key(|end| std::cmp::Reverse(end.until));
        ends.append(&mut discarded);
        ends
    }

    /// Returns the candidates that no other one of `candidates` supersedes.
    pub(crate) fn heads_among<'c>(&self, candidates: Vec<&'c Candidate<'a>>) -> Vec<&'c Candidate<'a>> {
        let is_head = |older: &&Candidate<'_>| !candidates.iter().any(|newer| self.supersedes(newer, older));
        let heads: Vec<_> = candidates.iter().copied().filter(is_head).collect();
        // Mixing versioned and unversioned files can make `supersedes` cyclic. All candidates then count as heads.
        if heads.is_empty() { candidates } else { heads }
    }

    /// Returns the candidates with the newest data that continues `start`. There are several if the history forks.
    ///
    /// A restored copy continues a room only if it has all of that room's data. The search therefore goes to the end
    /// of the log of `start` first, then to the end of its room, and only then to other rooms.
    pub(crate) fn follow<'c>(&'c self, start: &'c Candidate<'a>) -> Vec<&'c Candidate<'a>> {
        let mut end = start;
        let scopes: [fn(&Candidate<'a>, &Candidate<'a>) -> bool; 3] =
            [Candidate::has_same_log, Candidate::has_same_room, |_, _| true];
        for is_in_scope in scopes {
            let is_successor = |newer: &&Candidate<'a>| {
                std::ptr::eq(*newer, end) || (is_in_scope(newer, end) && self.continues(newer, end))
            };
            let ends = self.heads_among(self.candidates.iter().filter(is_successor).collect());
            match ends[..] {
                [only] => end = only,
                _ => return ends,
            }
        }
        vec![end]
    }

    /// Returns the candidate of a backup file. If it has several, returns the one that reaches furthest.
    pub(crate) fn of_file(&self, file: &str) -> Option<&Candidate<'a>> {
        self.candidates.iter().filter(|found| found.backup().file == file).max_by_key(|found| found.until)
    }

    /// Describes `heads`. Each is compared with the head that has most in common with it.
    pub(crate) fn describe_all(heads: &[&Candidate<'_>]) -> Vec<History> {
        let describe = |head: &&Candidate<'_>| {
            let others = heads.iter().filter(|other| !std::ptr::eq(**other, *head));
            let compared = others.map(|other| head.describe(Some(other)));
            compared
                .min_by_key(|history| history.changes.unwrap_or(u64::MAX))
                .unwrap_or_else(|| head.describe(None))
        };
        heads.iter().map(describe).collect()
    }

    /// Describes the histories that nothing continues or has replaced.
    pub fn list(&self) -> Vec<History> {
        Self::describe_all(&self.heads())
    }

    /// Describes the histories that compete with the room that stored the backup `file`.
    pub fn competing_with_backup(&self, file: &str) -> Vec<History> {
        self.of_file(file).map(|own| self.competing_with(own)).unwrap_or_default()
    }

    /// Describes the histories that compete with the room that is archiving the timeline `name`.
    pub fn competing_with_timeline(&self, name: &TimelineName) -> Vec<History> {
        let is_own = |found: &&Candidate<'_>| found.timeline().is_some_and(|timeline| timeline.name == *name);
        let own = self.candidates.iter().chain(&self.orphans).find(is_own);
        own.map(|own| self.competing_with(own)).unwrap_or_default()
    }

    /// Describes the other histories that have changes which `own` lacks. Also describes a room with the same
    /// changes that was running after `own` had started, because it competes as soon as users change it.
    fn competing_with(&self, own: &Candidate<'a>) -> Vec<History> {
        let is_own_history = |other: &Candidate<'a>| {
            let is_same_room = other.has_same_log(own) || other.has_same_room(own);
            // If an earlier lineage has more changes than the room, the room has lost them.
            let is_successor = || self.covers(other, own) && !other.has_earlier_lineage_than(own);
            std::ptr::eq(other, own) || (is_same_room && (self.covers(own, other) || is_successor()))
        };
        let started_at = self.room_start(own, None);
        let competes = |other: &&Candidate<'a>| {
            !self.covers(own, other)
                || (self.covers(other, own) && other.until.as_second() > started_at.as_second())
        };
        // A timeline whose backups were deleted stops a restore too.
        let all =
            self.candidates.iter().chain(self.orphans.iter().filter(|orphan| orphan.lost_base().is_some()));
        let others = self.heads_among(all.filter(|other| !is_own_history(other)).collect());
        let competing = others.into_iter().filter(competes).take(MAX_LISTED_HISTORIES);
        competing.map(|other| other.describe(Some(own))).collect()
    }

    /// Adds everything that the directory contains to `discarded`.
    pub(crate) fn discard_all(&self, discarded: &mut Discarded) {
        // Oldest first, so that the limit on the number of data IDs retains the newest IDs.
        for candidate in self.candidates.iter().rev().chain(&self.orphans) {
            match &candidate.provenance {
                Some(provenance) => discarded.add_changes(provenance.data_id, &provenance.changes),
                None => {
                    discarded.unversioned_until_ms =
                        discarded.unversioned_until_ms.max(time_to_ms(candidate.until));
                }
            }
        }
    }
}

/// Narrows down the timelines that may continue `backup`. There are several only if two archivers ran at once.
fn most_likely_timelines<'a>(
    backup: &StoredBackup,
    mut timelines: Vec<&'a StoredTimeline>,
) -> Vec<&'a StoredTimeline> {
    if backup.header.is_some() {
        return timelines;
    }
    let preferences: [&dyn Fn(&Timeline) -> bool; 2] =
        [&|timeline| backup.is_base_of(timeline), &|timeline| timeline.until >= backup.name.taken_at];
    for is_preferred in preferences {
        if timelines.iter().any(|stored| is_preferred(&stored.timeline)) {
            timelines.retain(|stored| is_preferred(&stored.timeline));
        }
    }
    timelines
}

/// Returns whether `older` has no version vector, and already existed when an explicit restore chose `newer`.
fn has_discarded_unversioned(newer: &Candidate<'_>, older: &Candidate<'_>) -> bool {
    let discarded_until_ms = newer.restores().map(|restores| restores.discarded.unversioned_until_ms);
    older.provenance.is_none()
        && discarded_until_ms.is_some_and(|until_ms| time_to_ms(older.until) <= until_ms)
}
