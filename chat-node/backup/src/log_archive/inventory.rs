//! The backups and timelines in a backup directory, and which backups each timeline continues.

use std::collections::{BTreeMap, BTreeSet};

use contract::log_archive::DIRECTORY;
use jiff::{SignedDuration, Timestamp};

use super::{Timeline, TimelineName, map_concurrently, timeline::MANIFEST_EXTENSION};
use crate::{
    listing::Listing,
    name::{BackupName, Label},
    storage::{BackupStorage, StorageError},
};

/// The contents of a backup directory, including the manifests of its log archive.
#[derive(Debug, Default)]
pub struct Inventory {
    pub listing: Listing,
    /// The manifest of each timeline, oldest first. An error describes a missing or unusable manifest.
    pub(super) timelines: BTreeMap<TimelineName, Result<Timeline, String>>,
}

/// A backup from which a timeline can be replayed.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartingPoint<'a> {
    pub(super) backup: &'a BackupName,
    /// The earliest time to which a replay from this backup can restore the room.
    pub(super) time: Timestamp,
}

impl Inventory {
    pub fn load(storage: &dyn BackupStorage) -> Result<Self, StorageError> {
        let listing = storage.listing()?;
        let has_archive = listing.other_files.iter().any(|file| file == DIRECTORY);
        let entries = if has_archive { storage.entries_in(DIRECTORY)? } else { Vec::new() };
        // A timeline normally appears twice: as a manifest and as a directory.
        let names: BTreeSet<_> = entries
            .iter()
            .filter_map(|entry| TimelineName::parse(entry.name.trim_end_matches(MANIFEST_EXTENSION)))
            .collect();
        let names = Vec::from_iter(names);
        let timelines = map_concurrently(&names, |name| Ok((name.clone(), Timeline::load(storage, name)?)))
            .collect::<Result<_, StorageError>>()?;
        Ok(Self { listing, timelines })
    }

    /// Returns the timelines that have a usable manifest, oldest first.
    pub(super) fn usable_timelines(&self) -> impl DoubleEndedIterator<Item = &Timeline> {
        self.timelines.values().flatten()
    }

    /// Returns the timelines of the room with the given label and data ID, oldest first.
    pub fn timelines_of(
        &self,
        label: Option<&Label>,
    ) -> impl DoubleEndedIterator<Item = (&TimelineName, &Result<Timeline, String>)> {
        self.timelines.iter().filter(move |(name, _)| name.label() == label)
    }

    /// Returns the names of the base backups that the archiver took.
    pub fn base_backups(&self) -> BTreeSet<BackupName> {
        self.usable_timelines()
            .filter_map(|timeline| BackupName::parse(&timeline.base.as_ref()?.name))
            .collect()
    }

    /// Returns the timeline that the same room started after the timeline `name`, if any.
    pub(super) fn successor(
        &self,
        name: &TimelineName,
    ) -> Option<(&TimelineName, &Result<Timeline, String>)> {
        self.timelines.range(name..).find(|(other, _)| *other != name && other.label() == name.label())
    }

    /// Returns the backups that were taken while `name` was the room's active timeline, oldest first.
    ///
    /// This is judged by file names, because encrypted backups cannot be read without the private key.
    pub(super) fn backups_during(&self, name: &TimelineName) -> impl DoubleEndedIterator<Item = &BackupName> {
        let replaced_at = self.successor(name).map_or(Timestamp::MAX, |(next, _)| next.started_at());
        // A timeline can outlast the start of its successor if two archivers ran at the same time.
        let manifest = self.timelines.get(name).and_then(|manifest| manifest.as_ref().ok());
        let ended_at = manifest.map_or(replaced_at, |timeline| timeline.until.max(replaced_at));
        self.listing.names().filter(move |backup| name.precedes(backup) && backup.taken_at <= ended_at)
    }

    /// Returns the backups from which `timeline` can be replayed, oldest first.
    pub(super) fn starting_points<'a>(&'a self, timeline: &'a Timeline) -> Vec<StartingPoint<'a>> {
        let to_starting_point = |backup: &'a BackupName| {
            let time = match &timeline.base {
                Some(base) if base.name == backup.to_string() => base.time,
                // The time in the name is rounded down, so the backup may include entries of that whole second.
                _ => backup.taken_at.checked_add(SignedDuration::from_secs(1)).ok()?,
            };
            (time <= timeline.latest_time()).then_some(StartingPoint { backup, time })
        };
        self.backups_during(&timeline.name).filter_map(to_starting_point).collect()
    }
}
