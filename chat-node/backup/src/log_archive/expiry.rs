//! Deletes the parts of the log archive that no remaining backup needs.

use super::{Inventory, LogFileName, TimelineName, map_concurrently};
use crate::{
    name::Label,
    storage::{BackupStorage, StorageError},
};

impl Inventory {
    /// Deletes the log files that precede the oldest backup of their timeline, and the timelines that have no
    /// backup left. Only the archive of the room with the given label and data ID is affected.
    pub fn delete_unneeded_log(
        &self,
        storage: &dyn BackupStorage,
        label: Option<&Label>,
    ) -> Result<(), StorageError> {
        for (timeline, _) in self.timelines_of(label) {
            match self.backups_during(timeline).next() {
                Some(first) => delete_files(storage, timeline, |file| file.precedes_backup(first.taken_at))?,
                None if self.successor(timeline).is_some() => {
                    delete_files(storage, timeline, |_| true)?;
                    storage.delete_empty_directory(&timeline.directory());
                    storage.delete(&timeline.manifest_path())?;
                }
                // The latest timeline may be waiting for its base backup.
                None => {}
            }
        }
        Ok(())
    }
}

fn delete_files(
    storage: &dyn BackupStorage,
    timeline: &TimelineName,
    is_expired: impl Fn(LogFileName) -> bool,
) -> Result<(), StorageError> {
    let mut files = storage.entries_in(&timeline.directory())?;
    files.retain(|file| LogFileName::parse_prefix(&file.name).is_some_and(&is_expired));
    map_concurrently(&files, |file| storage.delete(&timeline.file_path(&file.name))).collect()
}
