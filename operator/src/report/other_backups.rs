//! Reports backups of other rooms or other data IDs that a backup or restore Job found in the same location.
//! Performs no I/O.

use contract::backup::format_size;

use super::data_loss::parse_data_id;
use crate::{
    api::{ChatRoom, LastBackup, OtherBackup},
    names,
};

/// Returns text to append to the restore status that lists the other available backups. Empty if there are
/// none.
///
/// A restore uses the latest backup by default. The user may need an older one, because the latest may be a
/// backup of an empty room.
pub(super) fn alternatives_suffix(others: &[OtherBackup]) -> String {
    format_suffix(
        "That was the latest backup. The backup location also contains backups of other rooms or other data",
        others.iter(),
    )
}

/// Returns a message suffix that lists the backups of earlier rooms with the same name.
///
/// The suffix is empty if there are no such backups, or if this room was restored from a backup.
pub(super) fn earlier_rooms_suffix(chat_room: &ChatRoom, last: Option<&LastBackup>) -> String {
    let restore = chat_room.status.as_ref().and_then(|status| status.restore.as_ref());
    let is_restored = restore.is_some_and(|result| result.restored);
    let own = format!("-{}", names::short_uid(chat_room.metadata.uid.as_deref().unwrap_or_default()));
    // A room that was recreated on retained volumes has the same data under a different UID.
    let data = last.and_then(|last| parse_data_id(&last.name));
    let is_own = |name: &str| name.contains(&own) || (data.is_some() && parse_data_id(name) == data);
    let others =
        last.iter().flat_map(|last| &last.others).filter(|other| !is_restored && !is_own(&other.name));
    format_suffix(
        "The backup location also contains backups of an earlier room with the same name, which were not restored",
        others,
    )
}

fn format_suffix<'a>(introduction: &str, others: impl Iterator<Item = &'a OtherBackup>) -> String {
    let described =
        |other: &OtherBackup| format!("{} ({}, {})", other.name, other.taken_at.0, format_size(other.bytes));
    let newest: Vec<_> = others.map(described).collect();
    if newest.is_empty() {
        return String::new();
    }
    format!(
        ". {introduction}; the latest of each: {}. To restore one of them, recreate the room with the \
         backup's name in spec.restore.backup",
        newest.join(", ")
    )
}
