//! Computes the periods to which a room can be restored. Only names and manifests are read, so a missing log
//! file is detected, but a damaged one is not.

use contract::log_archive::RestorableRange;
use jiff::Timestamp;

use super::{Inventory, Timeline, format_time, inventory::StartingPoint};
use crate::storage::{self, BackupStorage, StorageError};

/// A period in which the room can be restored to any point in time.
pub(super) struct Range<'a> {
    pub(super) start: StartingPoint<'a>,
    pub(super) until: Timestamp,
    /// Why the archive has a gap after `until`, if it has one.
    pub(super) gap_reason: Option<String>,
}

/// Lists the restorable periods at `location`, oldest first. If `location` is a backup file, returns only the
/// period that starts with that backup.
pub fn restorable_ranges(location: &str) -> Result<Vec<RestorableRange>, StorageError> {
    let (storage, file) = storage::resolve_location(location)?;
    let inventory = Inventory::load(&*storage)?;
    let to_listed = |Range { start, until, gap_reason }: Range<'_>| RestorableRange {
        from: format_time(start.time),
        until: format_time(until),
        backup: start.backup.to_string(),
        gap_reason,
    };
    Ok(inventory.ranges(&*storage, file)?.into_iter().map(to_listed).collect())
}

impl Inventory {
    /// Returns the restorable periods, oldest first. If `only_backup` is given, other backups are ignored.
    pub(super) fn ranges(
        &self,
        storage: &dyn BackupStorage,
        only_backup: Option<&str>,
    ) -> Result<Vec<Range<'_>>, StorageError> {
        let mut ranges = Vec::new();
        for timeline in self.usable_timelines() {
            let mut missing = timeline.list_files(storage)?;
            missing.retain(|slot| slot.missing_count > 0);
            let mut covered_until = None;
            for start in self.starting_points(timeline) {
                let is_ignored = only_backup.is_some_and(|file| file != start.backup.to_string());
                if is_ignored || covered_until.is_some_and(|until| start.time <= until) {
                    continue;
                }
                let range = match missing.iter().find(|slot| slot.name.until > start.time) {
                    Some(slot) => Range {
                        start,
                        until: slot.name.after,
                        gap_reason: Some(timeline.describe_missing(storage, slot)),
                    },
                    None => {
                        Range { start, until: timeline.latest_time(), gap_reason: self.gap_after(timeline) }
                    }
                };
                if range.start.time <= range.until {
                    covered_until = Some(range.until);
                    ranges.push(range);
                }
            }
        }
        Ok(ranges)
    }

    /// Returns the reason why `timeline` was replaced, or `None` if it is the room's latest timeline.
    fn gap_after(&self, timeline: &Timeline) -> Option<String> {
        match self.successor(&timeline.name)?.1 {
            Ok(next) => next.gap.as_ref().map(|gap| gap.reason.clone()),
            Err(problem) => Some(problem.clone()),
        }
    }
}
