//! The thread that scans the directory of managed accounts, and hashes their passwords.
//!
//! Hashing many passwords can take minutes. The thread therefore publishes each scan before it hashes anything, so that
//! removed accounts are locked at once, and it keeps polling the directory while it hashes.

use std::{
    io,
    path::PathBuf,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use chat_state::access::FileTime;
use contract::config::NodeConfig;

use crate::{
    accounts::managed_accounts::{
        AccountsScan, DirectoryChecksum, ScanTimes, UnhashedPassword, visit_account_files,
    },
    file_times,
    memory::reserve::MemoryReserve,
};

/// Minimum interval between polls of the accounts directory.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time that each account file adds to the poll interval. With thousands of files, this keeps polling at
/// about 1 % of a CPU core.
const POLL_INTERVAL_PER_FILE: Duration = Duration::from_millis(1);
/// How long a changed file must stay the same before it is applied. This avoids reading a file that an editor
/// has truncated but not yet written.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(200);

/// Spawns a thread that watches the accounts directory. It calls `publish` with an initial scan, and with another scan
/// after every change.
pub(crate) fn watch(
    config: &NodeConfig,
    reserve: Arc<MemoryReserve>,
    mut publish: impl FnMut(Arc<AccountsScan>) + Send + 'static,
) -> io::Result<()> {
    let Some(directory) = config.accounts.directory.clone() else {
        publish(Arc::default());
        return Ok(());
    };
    let mut watcher = Watcher::new(directory, config.network.clone(), file_times::minimum_at_start(config));
    thread::Builder::new().name("managed-accounts".into()).spawn(move || {
        loop {
            reserve.use_for_account_scan(|| {
                if watcher.poll() {
                    reserve.set_managed_accounts(
                        watcher.scan.entries().map_or(0, |entries| entries.all().len()),
                    );
                    publish(Arc::clone(&watcher.scan));
                }
            });
            let next_poll = Instant::now() + watcher.poll_interval;
            while Instant::now() < next_poll && watcher.hash_next_password() {}
            thread::sleep(next_poll.saturating_duration_since(Instant::now()));
        }
    })?;
    Ok(())
}

struct Watcher {
    directory: PathBuf,
    /// The IRC network name. It is part of the password salt, so that the same password has different hashes in different
    /// rooms.
    network: String,
    minimum_time: FileTime,
    /// The checksum of the files in `scan`, or `None` before the first scan. Changes are detected by checksum, because
    /// a copy of up to 100,000 files would use too much memory.
    checksum: Option<Result<DirectoryChecksum, String>>,
    scan: Arc<AccountsScan>,
    unhashed: Vec<UnhashedPassword>,
    poll_interval: Duration,
}

impl Watcher {
    fn new(directory: PathBuf, network: String, minimum_time: FileTime) -> Self {
        Self {
            directory,
            network,
            minimum_time,
            checksum: None,
            scan: Arc::default(),
            unhashed: Vec::new(),
            poll_interval: MIN_POLL_INTERVAL,
        }
    }

    /// Scans the directory if it has changed. Returns whether there is a new scan.
    fn poll(&mut self) -> bool {
        let mut polled_checksum = visit_account_files(&self.directory, |_| {});
        if self.checksum.as_ref() == Some(&polled_checksum) {
            return false;
        }
        let files = loop {
            thread::sleep(DEBOUNCE_DELAY);
            let mut files = Vec::new();
            let checksum = visit_account_files(&self.directory, |file| files.push(file));
            if checksum == polled_checksum {
                break checksum.map(|_| files);
            }
            polled_checksum = checksum;
        };
        let times = ScanTimes {
            directory: polled_checksum.as_ref().map(|checksum| checksum.changed_at).unwrap_or_default(),
            minimum: self.minimum_time,
            now: file_times::now(),
        };
        let (scan, unhashed) = AccountsScan::new(files, &self.scan, times);
        scan.log(&self.directory);
        let file_count = polled_checksum.as_ref().map_or(0, |checksum| checksum.file_count);
        self.poll_interval = MIN_POLL_INTERVAL.max(POLL_INTERVAL_PER_FILE * file_count);
        self.checksum = Some(polled_checksum);
        self.scan = Arc::new(scan);
        self.unhashed = unhashed;
        true
    }

    /// Hashes one password, preferably of an account that a sign-in waits for. Returns `false` if none is left.
    fn hash_next_password(&mut self) -> bool {
        let Some(entries) = self.scan.entries().filter(|_| !self.unhashed.is_empty()) else { return false };
        let awaited =
            self.unhashed.iter().position(|unhashed| entries.all()[unhashed.entry_index].is_awaited());
        self.unhashed.swap_remove(awaited.unwrap_or(self.unhashed.len() - 1)).hash(&entries, &self.network);
        if self.unhashed.is_empty() {
            self.unhashed.shrink_to_fit();
            tracing::info!("hashed the passwords of the managed accounts");
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_scan_is_complete_before_hashing_and_only_changed_passwords_are_hashed_again() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["ann", "bob", "cy"] {
            fs::write(dir.path().join(name), "correct-horse").expect("written");
        }
        let mut watcher = Watcher::new(dir.path().into(), "chat".into(), FileTime::default());
        let hashed = |watcher: &Watcher| {
            let entries = watcher.scan.entries().expect("a directory");
            ["ann", "bob", "cy"].map(|name| entries.get(name).map(|entry| entry.credentials().is_some()))
        };
        assert!(watcher.poll());
        assert_eq!(hashed(&watcher), [Some(false); 3]);
        while watcher.hash_next_password() {}
        assert_eq!(hashed(&watcher), [Some(true); 3]);
        assert!(!watcher.poll());

        fs::remove_file(dir.path().join("ann")).expect("removed");
        fs::write(dir.path().join("bob"), "battery-staple").expect("written");
        assert!(watcher.poll());
        assert_eq!(hashed(&watcher), [None, Some(false), Some(true)]);
    }

    #[test]
    fn a_change_makes_only_its_own_file_newer() {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["ann", "bob", "cy"] {
            fs::write(dir.path().join(name), "correct-horse").expect("written");
        }
        let start = || {
            let mut watcher = Watcher::new(dir.path().into(), "chat".into(), FileTime::default());
            assert!(watcher.poll());
            watcher
        };
        let times = |watcher: &Watcher| {
            let entries = watcher.scan.entries().expect("a directory");
            let of_entry = |name| entries.get(name).expect("an entry").changed_at;
            [of_entry("ann"), of_entry("bob"), entries.last_removal_at()]
        };
        let mut watcher = start();
        let before = times(&watcher);
        assert_eq!(times(&start()), before, "a restart changes nothing");

        // Writing the same password again is how an administrator confirms a file.
        fs::write(dir.path().join("bob"), "correct-horse").expect("written");
        fs::write(dir.path().join("cy"), "").expect("written");
        assert!(watcher.poll());
        for after in [times(&watcher), times(&start())] {
            assert_eq!([0, 1, 2].map(|index| after[index] > before[index]), [false, true, true]);
        }
    }
}
