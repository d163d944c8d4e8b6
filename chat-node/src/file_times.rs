//! The times by which a room orders its nodes' configuration and account files.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use chat_state::access::FileTime;
use contract::config::{LogConfig, NodeConfig};

/// Returns when a file, or the symlink at `path`, last changed. A missing file has the earliest time.
///
/// This is the status change time (ctime). The modification time would make a file that was moved back or restored look old.
pub(crate) fn changed_at(path: &Path) -> FileTime {
    let Ok(own) = fs::symlink_metadata(path) else { return FileTime::default() };
    let target = own.is_symlink().then(|| fs::metadata(path).ok()).flatten();
    let times = target.into_iter().chain([own]).map(|metadata| {
        metadata.ctime().saturating_mul(1000).saturating_add(metadata.ctime_nsec() / 1_000_000)
    });
    FileTime(times.max().and_then(|ms| u64::try_from(ms).ok()).unwrap_or_default())
}

/// Returns whether `directory` is a mounted Secret or ConfigMap. The kubelet rewrites all of its files when one changes.
pub(crate) fn is_kubelet_volume(directory: &Path) -> bool {
    directory.join("..data").is_symlink()
}

pub(crate) fn now() -> FileTime {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    FileTime(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the minimum time of the files that a node finds when it starts. The files of a room's only node count as
/// changed now. A configuration file with a lower `revision` than the room's is ignored nevertheless.
pub(crate) fn minimum_at_start(config: &NodeConfig) -> FileTime {
    if matches!(config.log, LogConfig::Local { .. }) { now() } else { FileTime::default() }
}
