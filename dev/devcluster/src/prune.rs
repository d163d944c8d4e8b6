//! Removes cache entries that have not been used for two weeks.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use tracing::info;

const MAX_UNUSED_AGE: Duration = Duration::from_secs(14 * 24 * 60 * 60);
/// Minimum interval between updates of a cache entry's modification time, which records when it was last
/// used.
///
/// Updates are rate-limited because changing an image's modification time causes the image to be reloaded
/// into every node.
const MIN_TOUCH_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// Marks a cache entry as recently used by updating its modification time, at most once a day.
pub(crate) fn mark_used(entry: &Path) -> Result<()> {
    let age = fs::metadata(entry).and_then(|metadata| metadata.modified()).map(age);
    if age.is_ok_and(|age| age > MIN_TOUCH_INTERVAL) {
        let touched = File::open(entry).and_then(|file| file.set_modified(SystemTime::now()));
        touched.with_context(|| format!("cannot update the modification time of {}", entry.display()))?;
    }
    Ok(())
}

/// Removes the entries of a directory that have not been used for two weeks.
pub(crate) fn prune(directory: &Path) -> Result<()> {
    let Ok(entries) = fs::read_dir(directory) else { return Ok(()) };
    for entry in entries.flatten() {
        let metadata = entry.metadata()?;
        if age(metadata.modified()?) < MAX_UNUSED_AGE {
            continue;
        }
        let path = entry.path();
        info!("removing {} from the cache: unused for 14 days", path.display());
        let removed = if metadata.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
        removed.with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}

fn age(time: SystemTime) -> Duration {
    SystemTime::now().duration_since(time).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unused_entries_are_removed() {
        let temp_dir = tempfile::tempdir().unwrap();
        let directory = temp_dir.path();
        let old = SystemTime::now() - MAX_UNUSED_AGE - Duration::from_secs(60);
        for name in ["used", "forgotten"] {
            fs::create_dir_all(directory.join(name).join("inside")).unwrap();
            File::open(directory.join(name)).unwrap().set_modified(old).unwrap();
        }
        for name in ["old.tar", "new.tar"] {
            fs::write(directory.join(name), "x").unwrap();
        }
        File::open(directory.join("old.tar")).unwrap().set_modified(old).unwrap();
        mark_used(&directory.join("used")).unwrap();
        prune(directory).unwrap();
        let mut left: Vec<_> =
            fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["new.tar", "used"]);
    }
}
