//! A lock file, so that only one command at a time changes the cluster.

use std::fs::{self, File, TryLockError};
use std::os::unix::fs::MetadataExt as _;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tracing::info;

use crate::layout::LOCK;

/// `up` with an empty cache builds for about a quarter of an hour while it holds the lock.
const TIMEOUT: Duration = Duration::from_secs(45 * 60);

/// Holds the lock until it is dropped. The kernel releases it when the process ends in any way.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

impl Lock {
    pub(crate) fn acquire() -> Result<Self> {
        let started = Instant::now();
        let mut logged = false;
        loop {
            let file = File::options()
                .create(true)
                .append(true)
                .open(LOCK)
                .with_context(|| format!("cannot open {LOCK}; devcluster must run as root"))?;
            match file.try_lock() {
                // The previous holder may have removed the file; then the lock on it is worthless.
                Ok(()) if same_file(&file) => return Ok(Self { _file: file }),
                Ok(()) => continue,
                Err(TryLockError::Error(error)) => return Err(error).context("cannot lock the cluster"),
                Err(TryLockError::WouldBlock) => {}
            }
            if !logged {
                info!("another devcluster command is changing the cluster; waiting until it ends");
                logged = true;
            }
            if started.elapsed() > TIMEOUT {
                bail!(
                    "another devcluster command has held {LOCK} for {} minutes: stop it, then try again",
                    TIMEOUT.as_secs() / 60
                );
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    /// Releases the lock and removes its file.
    pub(crate) fn remove(self) -> Result<()> {
        fs::remove_file(LOCK).with_context(|| format!("cannot remove {LOCK}"))
    }
}

fn same_file(file: &File) -> bool {
    match (file.metadata(), fs::metadata(LOCK)) {
        (Ok(ours), Ok(there)) => ours.ino() == there.ino() && ours.dev() == there.dev(),
        _ => false,
    }
}
