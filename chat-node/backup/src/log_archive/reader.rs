//! Downloads the log files of a timeline and passes them to a [`Replay`].

use std::path::Path;

use jiff::Timestamp;

use super::{
    LogFile, MAX_CLOCK_SKEW, Replay, ReplayError, Timeline, log_file::MAX_FILE_BYTES, map_concurrently,
    time_from_ms, timeline::FileSlot,
};
use crate::storage::{BackupStorage, StorageError};

/// The reason why a timeline could not be replayed up to the target.
pub(super) enum ReadFailure {
    /// A needed log file is missing or unusable.
    File {
        /// A clause that gives the file's location and what is wrong with the file.
        problem: String,
        /// The end of the last file that was replayed, if any.
        replayed_until: Option<Timestamp>,
    },
    /// Any other error. It does not limit the times that can be restored.
    Other(StorageError),
}

impl From<StorageError> for ReadFailure {
    fn from(error: StorageError) -> Self {
        Self::Other(error)
    }
}

/// Reads the part of a timeline between a backup and a target time.
pub(super) struct TimelineReader<'a> {
    pub(super) storage: &'a dyn BackupStorage,
    pub(super) timeline: &'a Timeline,
    pub(super) key_file: Option<&'a Path>,
    pub(super) backup_taken_at: Timestamp,
    /// The time to restore, or `None` for the end of the timeline.
    pub(super) target: Option<Timestamp>,
}

impl TimelineReader<'_> {
    /// Applies the log files to `replay`, and calls `after_file` after each one.
    ///
    /// Times select the files only approximately, with a margin for clock skew. An unusable file is therefore
    /// an error only if the entry indexes show that the replay needs it.
    pub(super) fn replay(
        &self,
        replay: &mut Replay,
        mut after_file: impl FnMut(&mut Replay) -> Result<(), StorageError>,
    ) -> Result<(), ReadFailure> {
        let slots = self.select_files(replay)?;
        let mut replayed_until = None;
        // The first unusable file since the last file that was replayed.
        let mut first_problem = None;
        for (slot, downloaded) in map_concurrently(&slots, |slot| (slot, self.download(slot))) {
            let location = self.storage.location(&self.timeline.name.file_path(slot.name));
            let decoded = match downloaded? {
                Some(file) => file.decode(self.key_file).map_err(|problem| format!("{location} {problem}")),
                None => Err(self.timeline.describe_missing(self.storage, slot)),
            };
            let batch = match decoded {
                Ok(batch) => batch,
                Err(problem) => {
                    first_problem.get_or_insert(problem);
                    continue;
                }
            };
            match replay.apply(&batch) {
                Ok(()) => {
                    first_problem = None;
                    replayed_until = replayed_until.max(Some(slot.name.until));
                    after_file(replay)?;
                }
                Err(error @ ReplayError::Foreign) => {
                    first_problem.get_or_insert(format!("{location} {error}"));
                }
                Err(error @ ReplayError::MissingEarlierEntries) => {
                    first_problem.get_or_insert(format!("{location} {error}"));
                    break;
                }
                // The file was applied partially, so the state is unusable.
                Err(error) => {
                    return Err(ReadFailure::File { problem: format!("{location} {error}"), replayed_until });
                }
            }
        }
        let complete_until = replayed_until.unwrap_or(self.timeline.name.started_at());
        let has_reached_target = self.target.is_some_and(|target| target <= complete_until);
        if has_reached_target || replay.has_read(&self.timeline.end) {
            return Ok(());
        }
        let manifest = self.storage.location(&self.timeline.name.manifest_path());
        let problem = first_problem.unwrap_or_else(|| format!("{manifest} does not match the log files"));
        Err(ReadFailure::File { problem, replayed_until })
    }

    /// Returns the files that may contain entries between the backup and the target.
    fn select_files(&self, replay: &Replay) -> Result<Vec<FileSlot>, StorageError> {
        let backup_time = self.backup_taken_at.min(time_from_ms(replay.newest_entry_ms()));
        // In an idle room, the target can precede the start of the timeline.
        let end = self.target.map(|target| target.max(self.backup_taken_at));
        let mut slots = self.timeline.list_files(self.storage)?;
        slots.retain(|FileSlot { name, missing_count }| {
            let has_expired = *missing_count > 0 && name.precedes_backup(self.backup_taken_at);
            let is_after_target = end.is_some_and(|end| name.after.duration_since(end) > MAX_CLOCK_SKEW);
            !has_expired && !name.precedes_backup(backup_time) && !is_after_target
        });
        Ok(slots)
    }

    /// Downloads a log file. Returns `None` if it is missing.
    fn download(&self, slot: &FileSlot) -> Result<Option<LogFile>, StorageError> {
        if slot.missing_count > 0 {
            return Ok(None);
        }
        let bytes = self.storage.read(&self.timeline.name.file_path(slot.name), MAX_FILE_BYTES)?;
        Ok(bytes.map(|bytes| LogFile { name: slot.name, bytes }))
    }
}
