//! Corrects the times of backups that were named by a wrong clock. This module does no I/O.

use jiff::Timestamp;

use crate::{
    inventory::{Inventory, StoredBackup},
    name::BackupName,
};

impl Inventory {
    /// Sets the [time](StoredBackup::taken_at) of each backup, so that the times follow the order of the log.
    pub(crate) fn correct_backup_times(&mut self, now: Timestamp) {
        let time_of = |backup| self.corrected_time(backup, now).unwrap_or(backup.name.taken_at);
        let times: Vec<_> = self.backups.iter().map(time_of).collect();
        for (backup, time) in self.backups.iter_mut().zip(times) {
            backup.taken_at = time;
        }
    }

    /// Returns the time of the oldest backup that has the same data ID as `own`, under any label or file name. The log
    /// archive cannot restore an earlier time.
    pub fn oldest_backup_time(&self, own: &BackupName) -> Option<Timestamp> {
        let same_data = self.backups.iter().filter(|backup| backup.name.data_id() == own.data_id());
        same_data.map(|backup| backup.taken_at).min()
    }

    /// Returns an earlier time for `backup` if a file with an earlier date is further along the same log.
    ///
    /// A log that was rolled back within its lineage also leaves such files. The log's own time tells the two cases
    /// apart. If a backup does not record that time, only a date in the future counts as wrong.
    fn corrected_time(&self, backup: &StoredBackup, now: Timestamp) -> Option<Timestamp> {
        let own = backup.header.as_ref()?;
        let own_date = backup.name.taken_at;
        let data_id = backup.name.data_id();
        let backups =
            self.backups.iter().take_while(|other| other.name.taken_at < own_date).filter_map(|other| {
                let header = other.header.as_ref()?;
                let is_further = header.cut.is_ahead_of(&own.cut);
                (is_further && other.name.data_id() == data_id)
                    .then_some((other.name.taken_at, header.log_time))
            });
        let timelines = self.timelines.values().filter_map(|stored| {
            let timeline = &stored.timeline;
            let is_further = timeline.until < own_date && timeline.end.is_ahead_of(&own.cut);
            (is_further && Some(timeline.data_id) == data_id)
                .then_some((timeline.until, Some(timeline.until)))
        });
        let dates = backups.chain(timelines).filter_map(|(date, log_time)| {
            let is_same_log = match own.log_time.zip(log_time) {
                Some((own_time, other_time)) => own_time <= other_time,
                None => own_date > now,
            };
            is_same_log.then_some(date)
        });
        let earliest = dates.min()?;
        Some(own.log_time.map_or(earliest, |log_time| log_time.min(earliest)))
    }
}
