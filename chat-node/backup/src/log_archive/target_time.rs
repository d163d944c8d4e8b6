//! Selects the backup from which a given time is restored, or explains why that time cannot be restored.

use jiff::Timestamp;

use super::{Inventory, Timeline, format_time};
use crate::{
    name::BackupName,
    storage::{BackupStorage, StorageError},
};

pub(super) const HOW_TO_SET_TIME: &str = "in spec.restore.time or --time";
pub(super) const HOW_TO_SET_BACKUP: &str = "in spec.restore.backup or --from";

/// Returns the newest backup from which the archive reaches `time`. Complete backups are preferred.
///
/// If `only_backup` is given, other backups are ignored.
pub(super) fn select_backup<'a>(
    inventory: &'a Inventory,
    storage: &dyn BackupStorage,
    only_backup: Option<&str>,
    time: Timestamp,
) -> Result<&'a BackupName, StorageError> {
    let mut candidates = Vec::new();
    for timeline in inventory.usable_timelines().filter(|timeline| time <= timeline.latest_time()) {
        for start in inventory.starting_points(timeline) {
            if start.time <= time && only_backup.is_none_or(|file| file == start.backup.to_string()) {
                candidates.push((timeline, start.backup));
            }
        }
    }
    let Some(&(timeline, backup)) =
        candidates.iter().max_by_key(|(_, backup)| (!backup.is_incomplete, backup.taken_at))
    else {
        return Err(StorageError::permanent(explain_uncovered_time(inventory, storage, only_backup, time)?));
    };
    if only_backup.is_some() {
        return Ok(backup);
    }
    if let Some((other, _)) = candidates.iter().find(|(other, _)| other.diverges_from(timeline)) {
        return Err(overlap_error(other, timeline));
    }
    if backup.is_incomplete {
        return Err(StorageError::permanent(format!(
            "{} can only be restored from an incomplete backup, which lacks some messages because the room's \
             history was damaged. To accept that, also select {backup} {HOW_TO_SET_BACKUP}",
            format_time(time)
        )));
    }
    Ok(backup)
}

/// Returns a message that lists the restorable times that are nearest to `time`.
fn explain_uncovered_time(
    inventory: &Inventory,
    storage: &dyn BackupStorage,
    only_backup: Option<&str>,
    time: Timestamp,
) -> Result<String, StorageError> {
    let ranges = inventory.ranges(storage, only_backup)?;
    let earlier = ranges.iter().filter(|range| range.until < time).max_by_key(|range| range.until);
    let later = ranges.iter().map(|range| range.start.time).filter(|from| *from > time).min();
    let location = storage.location(only_backup.unwrap_or_default());
    let mut message = format!("{} cannot be restored from {location}", format_time(time));

    let active = inventory.timelines.iter().rfind(|(name, _)| name.started_at() <= time);
    let lost_file = active.and_then(|(name, manifest)| match manifest {
        Err(problem) => Some(problem.clone()),
        // Retention would have deleted the timeline together with its last backup.
        Ok(Timeline { base: Some(base), .. }) if inventory.backups_during(name).next().is_none() => {
            Some(format!("{} is missing", storage.location(&base.name)))
        }
        Ok(_) => None,
    });
    if let Some(reason) = lost_file.or_else(|| earlier?.gap_reason.clone()) {
        message += &format!(", because {reason}");
    }
    let is_selectable = |backup: &&BackupName| only_backup.is_none_or(|file| file == backup.to_string());
    let backups: Vec<_> = inventory.listing.names().filter(is_selectable).collect();
    let remedy = match (earlier.map(|range| format_time(range.until)), later.map(format_time)) {
        (Some(earlier), Some(later)) => {
            format!(
                "The nearest times that can be restored are {earlier} and {later}: set one {HOW_TO_SET_TIME}"
            )
        }
        (Some(latest), None) => format!(
            "The latest time that can be restored is {latest}: set it {HOW_TO_SET_TIME}, or omit the time"
        ),
        (None, Some(earliest)) => {
            format!("The earliest time that can be restored is {earliest}: set it {HOW_TO_SET_TIME}")
        }
        (None, None) if backups.is_empty() => "No backup exists at that location".to_owned(),
        (None, None) => "Nothing was archived after any backup".to_owned(),
    };
    message += &format!(". {remedy}");

    // A backup can be nearer than any range, for example if the room was idle or did not archive its log.
    let distance = |other: Timestamp| other.duration_since(time).abs();
    let range_distance = earlier.map(|range| range.until).into_iter().chain(later).map(distance).min();
    if let Some(nearest) = backups.iter().min_by_key(|backup| distance(backup.taken_at))
        && range_distance.is_none_or(|range_distance| distance(nearest.taken_at) < range_distance)
    {
        message += &format!(
            ". The nearest backup is from {}: select {nearest} {HOW_TO_SET_BACKUP}, without a time",
            format_time(nearest.taken_at)
        );
    }
    Ok(message)
}

/// Returns the error for two rooms that archived at the same time with the same label and data ID.
pub(super) fn overlap_error(one: &Timeline, other: &Timeline) -> StorageError {
    StorageError::permanent(format!(
        "the timelines {} and {} overlap, because a room and its restored copy archive with the same label. List \
         the restorable times, and set both a time {HOW_TO_SET_TIME} and a backup {HOW_TO_SET_BACKUP}",
        one.name, other.name
    ))
}
