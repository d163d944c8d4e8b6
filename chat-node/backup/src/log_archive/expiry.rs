//! Deletes the parts of the log archive that no remaining backup needs.

use std::collections::BTreeSet;

use super::{LogFileName, TimelineName, map_concurrently};
use crate::{
    inventory::Inventory,
    name::Label,
    storage::{BackupStorage, StorageError, for_each_page},
};

impl Inventory {
    /// Deletes the log files that precede the oldest backup of their timeline, and the timelines that have no
    /// backup left and are not in `kept`.
    ///
    /// Only the archive of the room with the given label and data ID is affected.
    pub(crate) fn delete_unneeded_log(
        &self,
        storage: &dyn BackupStorage,
        label: Option<&Label>,
        kept: &BTreeSet<TimelineName>,
    ) -> Result<(), StorageError> {
        for stored in self.timelines_of(label) {
            let timeline = &stored.timeline.name;
            // A renamed copy usually never expires, so it would retain the whole archive forever.
            let backups = self.backups_during(&stored.timeline).filter(|backup| !backup.is_copy());
            match backups.map(|backup| backup.taken_at).min() {
                Some(oldest) => {
                    // The backup's time was not checked against the files that were stored after the inventory was loaded.
                    let last_known = stored.timeline.file_count;
                    delete_files(storage, timeline, |file| {
                        file.number <= last_known && file.precedes_backup(oldest)
                    })?;
                }
                None if !kept.contains(timeline)
                    && self.is_replaced(&stored.timeline)
                    && self.backups_during(&stored.timeline).next().is_none() =>
                {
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

/// Deletes the oldest files of a timeline for as long as they have expired.
fn delete_files(
    storage: &dyn BackupStorage,
    timeline: &TimelineName,
    is_expired: impl Fn(LogFileName) -> bool,
) -> Result<(), StorageError> {
    for_each_page(storage, &timeline.directory(), "", |names| {
        let files = || names.iter().filter_map(|name| Some((name, LogFileName::parse_prefix(name)?)));
        let expired: Vec<_> = files().filter(|(_, file)| is_expired(*file)).map(|(name, _)| name).collect();
        let delete = |name: &&String| storage.delete(&timeline.file_path(name));
        map_concurrently(&expired, delete, |results| results.collect::<Result<(), _>>())?;
        Ok(files().next_back().is_none_or(|(_, last)| is_expired(last)))
    })
}
