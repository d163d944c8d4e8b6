//! Finds the backup directories in a destination that has the operator's layout, `ROOT/NAMESPACE/ROOM`.

use std::time::{Duration, Instant};

use contract::backup::BackupDirectory;

use crate::{listing::Listing, storage};

/// Maximum number of backup directories that a search returns.
const MAX_DIRECTORIES: usize = 20;
/// Time limit for listing each of the two directory levels. A shared bucket can have many unrelated prefixes.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the directories under `root` that contain backups. Rooms named `preferred_room` come first.
///
/// Directories that cannot be listed are skipped, because credentials are often limited to one prefix.
pub fn find_backup_directories(root: &str, preferred_room: &str) -> Vec<BackupDirectory> {
    let Ok(root) = storage::open(root) else { return Vec::new() };
    let list = |directory: &str| root.entries_in(directory).unwrap_or_default();
    let mut candidates = Vec::new();
    for namespace in until_timeout(list("")) {
        candidates.extend(list(&namespace.name).into_iter().map(|room| (namespace.name.clone(), room.name)));
    }
    candidates.sort();
    candidates.sort_by_key(|(_, room)| room != preferred_room);
    let directories = until_timeout(candidates).filter_map(|(namespace, room)| {
        let mut backups = Listing::new(list(&format!("{namespace}/{room}"))).backups();
        Some(BackupDirectory { namespace, room, backup_count: backups.len(), newest: backups.pop()? })
    });
    directories.take(MAX_DIRECTORIES).collect()
}

fn until_timeout<T>(items: Vec<T>) -> impl Iterator<Item = T> {
    let deadline = Instant::now() + LEVEL_TIMEOUT;
    items.into_iter().take_while(move |_| Instant::now() < deadline)
}
