//! Deletes expired backups and their part of the log archive, except for the last copy of any change.

use std::{collections::BTreeSet, fmt};

use contract::{backup::MAX_LISTED_HISTORIES, log_archive::RestoreTime};

use crate::{
    histories::{Candidate, Histories, NewestBackup},
    inventory::Inventory,
    name::BackupName,
    restore::Remedy,
    retention::Retention,
    storage::{BackupStorage, StorageError},
};

/// The expired files that were kept, because they may have the last copy of some changes. It is displayed as a message
/// that says how to restore or remove them.
#[derive(Debug)]
pub struct LastCopies {
    /// The path or URL of the backup directory.
    location: String,
    /// The paths in that directory, newest first. Each element names a backup, a timeline, or both.
    paths: Vec<String>,
    /// File name of the newest backup among them.
    newest_backup: Option<String>,
}

impl LastCopies {
    fn new(location: &str, kept: &[&Candidate<'_>]) -> Self {
        let paths_of = |candidate: &&Candidate<'_>| {
            let backup = candidate.backup.map(|backup| backup.file.clone());
            let timeline = candidate.timeline().map(|timeline| timeline.name.directory() + "*");
            Vec::from_iter(backup.into_iter().chain(timeline)).join(" and ")
        };
        Self {
            location: location.to_owned(),
            paths: kept.iter().map(paths_of).collect(),
            newest_backup: kept.iter().find_map(|candidate| Some(candidate.backup?.file.clone())),
        }
    }
}

impl fmt::Display for LastCopies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (listed, omitted) = self.paths.split_at(self.paths.len().min(MAX_LISTED_HISTORIES));
        write!(f, "{}", listed.join(", "))?;
        if !omitted.is_empty() {
            write!(f, " (and {} more)", omitted.len())?;
        }
        f.write_str(" may have the last copy of changes that the room lost in a rollback or a rewind. ")?;
        if let Some(backup) = &self.newest_backup {
            let remedy = Remedy::new(Some(backup), Some(RestoreTime::Latest));
            write!(f, "To read them, restore another room with {remedy}. ")?;
        }
        write!(f, "If you do not need the changes, delete those files from {}", self.location)
    }
}

impl Inventory {
    /// Deletes the backups that have expired when the backup `newest` is taken, and then the parts of the log archive
    /// that only those backups needed. Returns the expired files that were kept, if any.
    pub fn delete_expired(
        &mut self,
        storage: &dyn BackupStorage,
        retention: Retention,
        newest: NewestBackup<'_>,
    ) -> Result<Option<LastCopies>, StorageError> {
        let base_backups = self
            .timelines
            .values()
            .filter_map(|stored| BackupName::parse(&stored.timeline.base.as_ref()?.name))
            .collect();
        let mut expired =
            retention.expired(self.listing.names().cloned().collect(), newest.name, &base_backups);
        let label = newest.name.label.as_ref();

        let histories = Histories::new(self);
        let expired_files: BTreeSet<_> = expired.iter().map(BackupName::to_string).collect();
        let backups =
            histories.candidates.iter().filter(|found| expired_files.contains(&found.backup().file));
        // A timeline that has lost its backups is usable again if an administrator puts one back.
        let orphans = histories.orphans.iter().filter(|orphan| {
            orphan.timeline().is_some_and(|timeline| {
                timeline.name.label() == label && timeline.file_count > 0 && self.is_replaced(timeline)
            })
        });
        let kept: Vec<_> =
            backups.chain(orphans).filter(|old| !histories.has_later_copy(old, newest)).collect();
        let kept_files: BTreeSet<_> = kept.iter().filter_map(|old| Some(&old.backup?.file)).collect();
        let kept_timelines = kept.iter().filter_map(|old| Some(old.timeline()?.name.clone())).collect();
        let last_copies = (!kept.is_empty()).then(|| LastCopies::new(&self.location, &kept));
        expired.retain(|name| !kept_files.contains(&name.to_string()));

        for name in expired {
            let file = name.to_string();
            storage.delete(&file)?;
            self.listing.remove(&name);
            self.backups.retain(|backup| backup.file != file);
        }
        self.delete_unneeded_log(storage, label, &kept_timelines)?;
        Ok(last_copies)
    }
}
