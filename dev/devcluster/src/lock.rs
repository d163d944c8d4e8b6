//! Lock files, so that only one command at a time changes the cluster or the cache.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tracing::info;

use crate::layout::LOCK;

/// The holder may be compiling Kubernetes, or waiting for a slow cluster.
const DEADLINE: Duration = Duration::from_secs(90 * 60);

/// Holds the lock until it is dropped. The kernel releases it when the process ends in any way.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

impl Lock {
    /// Locks the cluster, which only root can do.
    pub(crate) fn acquire() -> Result<Self> {
        Self::at(Path::new(LOCK))
    }

    pub(crate) fn at(path: &Path) -> Result<Self> {
        let name = path.display();
        let started = Instant::now();
        let mut logged = false;
        loop {
            let file = File::options().create(true).append(true).open(path);
            let file = file.with_context(|| format!("cannot open {name}"))?;
            match file.try_lock() {
                // The previous holder may have removed the file; then the lock on it is worthless.
                Ok(()) if same_file(&file, path) => return Ok(Self { _file: file }),
                Ok(()) | Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(error)) => return Err(error).context(format!("cannot lock {name}")),
            }
            if !logged {
                info!("another devcluster command holds {name}; waiting until it ends");
                logged = true;
            }
            if started.elapsed() > DEADLINE {
                bail!(
                    "another devcluster command has held {name} for {} minutes: stop it, then try again",
                    DEADLINE.as_secs() / 60
                );
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Releases the lock of the cluster and removes its file.
    pub(crate) fn remove(self) -> Result<()> {
        fs::remove_file(LOCK).with_context(|| format!("cannot remove {LOCK}"))
    }
}

fn same_file(file: &File, path: &Path) -> bool {
    match (file.metadata(), fs::metadata(path)) {
        (Ok(ours), Ok(there)) => ours.ino() == there.ino() && ours.dev() == there.dev(),
        _ => false,
    }
}
