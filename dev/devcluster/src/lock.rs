//! Lock files, so that only one command at a time changes the cluster or the cache.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tracing::info;

use crate::layout::LOCK_FILE;

/// Maximum time to wait for a lock. It is long because the holder may be compiling Kubernetes or waiting for
/// a slow cluster.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(90 * 60);

/// An exclusive file lock that is released on drop. The kernel also releases it if the process dies.
#[derive(Debug)]
pub(crate) struct FileLock {
    _file: File,
}

impl FileLock {
    /// Acquires the cluster-wide lock, blocking until it is available. Requires root.
    pub(crate) fn acquire() -> Result<Self> {
        Self::acquire_at(Path::new(LOCK_FILE))
    }

    pub(crate) fn acquire_at(path: &Path) -> Result<Self> {
        let name = path.display();
        let started = Instant::now();
        let mut logged = false;
        loop {
            let file = File::options().create(true).append(true).open(path);
            let file = file.with_context(|| format!("cannot open {name}"))?;
            match file.try_lock() {
                // The previous holder may have removed the file. A lock on a removed file excludes no one.
                Ok(()) if same_file(&file, path) => return Ok(Self { _file: file }),
                Ok(()) | Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error).context(format!("cannot lock {name}")),
            }
            if !logged {
                info!("another devcluster command holds {name}; waiting for it to finish");
                logged = true;
            }
            if started.elapsed() > ACQUIRE_TIMEOUT {
                bail!(
                    "another devcluster command has held {name} for {} minutes: stop it, then try again",
                    ACQUIRE_TIMEOUT.as_secs() / 60
                );
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Removes the cluster's lock file and releases the lock.
    pub(crate) fn remove(self) -> Result<()> {
        fs::remove_file(LOCK_FILE).with_context(|| format!("cannot remove {LOCK_FILE}"))
    }
}

fn same_file(file: &File, path: &Path) -> bool {
    match (file.metadata(), fs::metadata(path)) {
        (Ok(ours), Ok(there)) => ours.ino() == there.ino() && ours.dev() == there.dev(),
        _ => false,
    }
}
