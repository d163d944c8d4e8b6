//! Selects the backup and the timeline for a restore, and runs the replay.

use std::path::Path;

use contract::log_archive::ArchiveGap;
use jiff::Timestamp;

use super::{
    Inventory, MAX_CLOCK_SKEW, Replay, Timeline, format_time,
    reader::{ReadFailure, TimelineReader},
    target_time::{HOW_TO_SET_BACKUP, HOW_TO_SET_TIME, overlap_error, select_backup},
    time_from_ms,
};
use crate::{
    name::BackupName,
    storage::{self, BackupSource, StorageError},
};

/// The backup that a restore starts from, and the archive that is replayed on top of it.
pub struct RestorePlan {
    pub source: BackupSource,
    /// The contents of the backup directory. Empty if only the backup is restored.
    inventory: Inventory,
    target: Option<Timestamp>,
}

/// The point that a restore has reached.
#[derive(Debug, PartialEq, Eq)]
pub struct RestoredPoint {
    /// `None` if only a backup was restored, and its file name does not contain a time.
    pub time: Option<Timestamp>,
    /// The gap that separates `time` from later archived entries, if any.
    pub gap: Option<ArchiveGap>,
}

impl RestorePlan {
    /// Plans a restore from `location`, which is a backup directory or one backup in it.
    ///
    /// Without a target time, a directory is restored up to its last archived entry, and a backup is restored
    /// without the archive. Returns `None` if there is no target time and the directory is empty.
    pub fn new(location: &str, target: Option<Timestamp>) -> Result<Option<Self>, StorageError> {
        let (storage, file) = storage::resolve_location(location)?;
        let Some(time) = target else {
            let Some(source) = BackupSource::find(location)? else { return Ok(None) };
            let inventory = if file.is_some() { Inventory::default() } else { Inventory::load(&*storage)? };
            return Ok(Some(Self { source, inventory, target }));
        };
        let inventory = Inventory::load(&*storage)?;
        let backup = select_backup(&inventory, &*storage, file, time)?;
        let alternatives =
            if file.is_some() { Vec::new() } else { inventory.listing.newest_of_other_rooms(backup) };
        let source = BackupSource { folder: storage, file: backup.to_string(), alternatives };
        Ok(Some(Self { source, inventory, target }))
    }

    /// Returns the time to restore, or `None` for the latest state.
    pub fn target(&self) -> Option<Timestamp> {
        self.target
    }

    /// Returns whether the archive may contain entries to replay.
    pub fn needs_replay(&self) -> bool {
        BackupName::parse(self.source.file())
            .is_some_and(|backup| self.inventory.timelines.keys().any(|name| name.has_data_id_of(&backup)))
    }

    /// Returns the point that restoring only the backup reaches.
    pub fn reached_by_backup(&self) -> RestoredPoint {
        RestoredPoint { time: BackupName::parse(self.source.file()).map(|backup| backup.taken_at), gap: None }
    }

    /// Returns a sentence that says what can be restored if the selected backup is unusable. It is meant to be
    /// appended to an error message, and may be empty.
    pub fn fallback_hint(&self) -> String {
        let selected = BackupName::parse(self.source.file());
        let is_older =
            |name: &&BackupName| selected.as_ref().is_some_and(|own| *name < own && name.label == own.label);
        let older = self.inventory.listing.names().rfind(is_older).map(BackupName::to_string);
        let ranges = older.and_then(|older| self.inventory.ranges(&*self.source.folder, Some(&older)).ok());
        match ranges.unwrap_or_default().last() {
            Some(range) => format!(
                ". Without that backup, the last time that can be restored is {}: set the time {HOW_TO_SET_TIME}, and select {} \
                 {HOW_TO_SET_BACKUP}",
                format_time(range.until),
                range.start.backup
            ),
            None => self.source.other_backups_hint(),
        }
    }

    /// Replays the archive. `replay` must hold the state from the backup, and have the plan's target time.
    ///
    /// `after_file` is called after each log file, so that the caller can move messages out of memory.
    pub fn replay(
        &self,
        replay: &mut Replay,
        key_file: Option<&Path>,
        after_file: impl FnMut(&mut Replay) -> Result<(), StorageError>,
    ) -> Result<RestoredPoint, StorageError> {
        let Some(backup) = BackupName::parse(self.source.file()) else { return Ok(self.reached_by_backup()) };
        self.check_backup_precedes_target(replay)?;
        let timeline = self.select_timeline(&backup, replay)?;
        if let Some(timeline) = timeline {
            let storage = &*self.source.folder;
            let reader = TimelineReader {
                storage,
                timeline,
                key_file,
                backup_taken_at: backup.taken_at,
                target: self.target,
            };
            reader.replay(replay, after_file).map_err(|failure| match failure {
                ReadFailure::File { problem, replayed_until } => {
                    self.damage_error(&problem, &backup, replayed_until)
                }
                ReadFailure::Other(error) => error,
            })?;
        }
        if self.target.is_some() {
            return Ok(RestoredPoint { time: self.target, gap: None });
        }
        let time = timeline.map_or(backup.taken_at, |timeline| timeline.latest_time().max(backup.taken_at));
        Ok(RestoredPoint { time: Some(time), gap: self.check_later_timelines(&backup, time)? })
    }

    /// Fails if clock skew has led to a backup that already includes entries from after the target time.
    fn check_backup_precedes_target(&self, replay: &Replay) -> Result<(), StorageError> {
        let Some(target) = self.target else { return Ok(()) };
        let newest_entry = time_from_ms(replay.newest_entry_ms());
        // A much later time is left over from a wrong clock, because a shard's time does not go back.
        if newest_entry <= target || newest_entry.duration_since(target) > MAX_CLOCK_SKEW {
            return Ok(());
        }
        Err(StorageError::permanent(format!(
            "{} already contains changes up to {}. Set that time {HOW_TO_SET_TIME}, or choose an older backup \
             {HOW_TO_SET_BACKUP}",
            self.source.location(),
            format_time(newest_entry)
        )))
    }

    /// Returns the timeline that continues the backup's state, or `None` if nothing was archived after the backup.
    fn select_timeline(
        &self,
        backup: &BackupName,
        replay: &Replay,
    ) -> Result<Option<&Timeline>, StorageError> {
        let cut = replay.cut();
        let continues_backup = |timeline: &&Timeline| {
            let reaches_target = self.target.is_none_or(|target| target <= timeline.latest_time());
            Some(timeline.data_id) == replay.directory.data_id()
                && cut.covers(&timeline.start)
                && reaches_target
        };
        let selected =
            self.inventory.usable_timelines().filter(continues_backup).max_by_key(|found| found.until);
        let mut own_timelines = self.inventory.timelines_of(backup.label.as_ref());
        let active_at_backup = own_timelines.rfind(|(name, _)| name.started_at() < backup.taken_at);
        let archived_until = match active_at_backup {
            Some((_, Err(problem))) => return Err(self.damage_error(problem, backup, None)),
            Some((_, Ok(timeline))) => Some(timeline.until).filter(|until| *until > backup.taken_at),
            None => None,
        };
        let needed_until = self.target.or(archived_until);
        if selected.map(Timeline::latest_time) < needed_until {
            return Err(StorageError::permanent(format!(
                "{} does not match the log archive, and may belong to another room. To restore it without the \
                 archive, select {backup} {HOW_TO_SET_BACKUP}, and set no time{}",
                self.source.location(),
                self.fallback_hint()
            )));
        }
        if let (Some(selected), None) = (selected, self.target) {
            let outlasts_selected =
                |other: &&Timeline| other.name < selected.name && other.until > selected.latest_time();
            let mut overlapping = self.inventory.usable_timelines().filter(outlasts_selected);
            if let Some(other) = overlapping.find(|other| other.diverges_from(selected)) {
                return Err(overlap_error(other, selected));
            }
        }
        Ok(selected)
    }

    /// Checks for timelines that started after the time `reached`. Such a timeline has no backup.
    ///
    /// Returns their gap if the archiver never completed a base backup for them. Fails if a file was lost.
    fn check_later_timelines(
        &self,
        backup: &BackupName,
        reached: Timestamp,
    ) -> Result<Option<ArchiveGap>, StorageError> {
        let timelines = self.inventory.timelines_of(backup.label.as_ref());
        let mut first_gap = None;
        for (_, manifest) in timelines.filter(|(name, _)| name.started_at() > reached) {
            let timeline =
                manifest.as_ref().map_err(|problem| self.damage_error(problem, backup, Some(reached)))?;
            if let Some(base) = &timeline.base {
                let problem = format!("{} is missing", self.source.folder.location(&base.name));
                return Err(self.damage_error(&problem, backup, Some(reached)));
            }
            first_gap.get_or_insert_with(|| ArchiveGap {
                after: format_time(reached),
                reason: match &timeline.gap {
                    Some(gap) => gap.reason.clone(),
                    None => "the archiver did not complete its first base backup".to_owned(),
                },
            });
        }
        Ok(first_gap)
    }

    /// Returns the error for a missing, damaged or foreign file, with the last time that can be restored.
    fn damage_error(
        &self,
        problem: &str,
        backup: &BackupName,
        replayed_until: Option<Timestamp>,
    ) -> StorageError {
        let can_be_restored = |time: &Timestamp| {
            let mut starts =
                self.inventory.usable_timelines().flat_map(|found| self.inventory.starting_points(found));
            *time > backup.taken_at && starts.any(|start| start.time <= *time)
        };
        let (time, remedy) = match replayed_until.filter(can_be_restored) {
            Some(time) => (time, format!("set that time {HOW_TO_SET_TIME}")),
            None => (backup.taken_at, format!("select {backup} {HOW_TO_SET_BACKUP}, without a time")),
        };
        StorageError::permanent(format!(
            "{problem}. Without it, the last time that can be restored is {}: {remedy}",
            format_time(time)
        ))
    }
}
