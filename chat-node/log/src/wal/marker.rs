//! The marker file that identifies the newest segment, so that recovery notices when that segment is lost.
//!
//! The file is empty, and its name contains the log's ID and the segment's sequence number. It is created after
//! the segment is durable, and before a batch is appended. The number is only a lower bound: a crash or a full
//! disk can prevent an update, and versions before 0.7.0 ignore the file.

use std::io;

use crate::disk::{Disk, is_out_of_space};

pub(crate) const MARKER_PREFIX: &str = "newest-";

fn prefix_of_log(log_id: u64) -> String {
    format!("{MARKER_PREFIX}{log_id:016x}-")
}

/// Returns the name and sequence number of each marker of the log. A crash can leave several markers.
fn list_markers(disk: &dyn Disk, log_id: u64) -> io::Result<Vec<(String, u64)>> {
    let prefix = prefix_of_log(log_id);
    let parse = |name: String| {
        let sequence = name.strip_prefix(&prefix)?.parse().ok()?;
        Some((name, sequence))
    };
    Ok(disk.list()?.into_iter().filter_map(|file| parse(file.name)).collect())
}

/// Returns the sequence number of the newest segment that is known to have existed.
pub(super) fn read(disk: &dyn Disk, log_id: u64) -> io::Result<u64> {
    Ok(list_markers(disk, log_id)?.into_iter().map(|(_, sequence)| sequence).fold(1, u64::max))
}

/// Records that `sequence` is the newest segment. On a full disk, the previous marker remains.
pub(super) fn write(disk: &dyn Disk, log_id: u64, sequence: u64) -> io::Result<()> {
    // The first segment needs no marker, because a log without any segment is evidently incomplete.
    if read(disk, log_id)? >= sequence {
        return Ok(());
    }
    let replace = || {
        // A killed process may have left the segment's directory entry only in the page cache.
        disk.sync_dir()?;
        disk.create(&format!("{}{sequence:016}", prefix_of_log(log_id)))?;
        remove_others(disk, log_id, sequence)
    };
    match replace() {
        Err(error) if is_out_of_space(&error) => Ok(()),
        result => result,
    }
}

/// Removes the markers of all segments except `sequence`, and fsyncs the directory.
pub(super) fn remove_others(disk: &dyn Disk, log_id: u64, sequence: u64) -> io::Result<()> {
    for (name, marked) in list_markers(disk, log_id)? {
        if marked != sequence {
            disk.remove(&name)?;
        }
    }
    disk.sync_dir()
}
