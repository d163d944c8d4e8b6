//! Reports backups of other rooms or other data IDs that a backup or restore Job found in the same location.
//! Performs no I/O.

use contract::backup::size_text;

use super::data_loss::data_id;
use crate::{
    api::{ChatRoom, LastBackup, OtherBackup},
    names,
};

/// Returns a message suffix that lists the other backups that a restore could have used, or an empty string.
/// The restore picks the latest backup, which may belong to a room that started empty.
pub(super) fn alternatives_suffix(others: &[OtherBackup]) -> String {
    format_suffix(
        "That was the newest. The folder also has backups of other rooms or histories",
        others.iter(),
    )
}

/// Returns a message suffix that lists the backups of earlier rooms with the same name. Returns an empty
/// string if there are none, or if this room was restored from a backup.
pub(super) fn predecessors_suffix(chat_room: &ChatRoom, last: Option<&LastBackup>) -> String {
    let restore = chat_room.status.as_ref().and_then(|status| status.restore.as_ref());
    let is_restored = restore.is_some_and(|result| result.restored);
    let own = format!("-{}", names::short_uid(chat_room.metadata.uid.as_deref().unwrap_or_default()));
    // A room that was recreated on retained volumes has the same data under a different UID.
    let data = last.and_then(|last| data_id(&last.name));
    let is_own = |name: &str| name.contains(&own) || (data.is_some() && data_id(name) == data);
    let others =
        last.iter().flat_map(|last| &last.others).filter(|other| !is_restored && !is_own(&other.name));
    format_suffix(
        "The folder also has backups of an earlier room of this name, from which this one was not restored",
        others,
    )
}

fn format_suffix<'a>(found: &str, others: impl Iterator<Item = &'a OtherBackup>) -> String {
    let described =
        |other: &OtherBackup| format!("{} ({}, {})", other.name, other.taken_at.0, size_text(other.bytes));
    let newest: Vec<_> = others.map(described).collect();
    if newest.is_empty() {
        return String::new();
    }
    format!(
        ". {found}; the newest of each: {}. To continue from one, create the room again with its name in \
         spec.restore.backup",
        newest.join(", ")
    )
}
