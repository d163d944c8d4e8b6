//! The archiver's reads and writes at the destination. Each operation is retried until it succeeds.

use std::{sync::Arc, time::Duration};

use chat_backup::{
    log_archive::{BaseBackup, Cut, Inventory, LogFile, Timeline, format_time},
    name::Label,
    storage::{BackupStorage, StorageError},
};
use contract::log_archive::ArchiveGap;
use tokio::{
    sync::mpsc,
    task,
    time::{self, Instant},
};

use super::{Archiver, health::Activity};

pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which an operation that is still running is reported as a problem.
const SLOW_OPERATION_THRESHOLD: Duration = Duration::from_secs(10);

/// A change to a timeline that is waiting to be stored.
pub(super) enum Upload {
    File {
        file: LogFile,
        /// The cut after the file's last entry.
        through: Cut,
        /// The latest moment before which every acknowledged entry is in this file or an earlier one.
        caught_up_at: Option<Instant>,
    },
    /// The timeline has a new base backup, or has lost its backups (`None`).
    Base(Option<BaseBackup>),
}

/// What a starting archiver finds at the destination.
pub(super) enum Resumption {
    NoArchive,
    Resumable(Box<Timeline>),
    /// The latest timeline cannot be continued.
    Broken(ArchiveGap),
}

impl Archiver {
    /// Finds the latest timeline of the room with the given label, which includes the data ID.
    pub(super) async fn find_latest_timeline(&self, label: Option<Label>) -> Resumption {
        let inventory = self.with_storage(Inventory::load).await;
        match inventory.timelines_of(label.as_ref()).next_back() {
            None => Resumption::NoArchive,
            Some((_, Ok(timeline))) => Resumption::Resumable(timeline.clone().into()),
            // Without its manifest, the whole timeline is unusable.
            Some((name, Err(problem))) => Resumption::Broken(ArchiveGap {
                after: format_time(name.started_at()),
                reason: problem.clone(),
            }),
        }
    }

    /// Stores a timeline's manifest and returns it.
    pub(super) async fn save_manifest(&self, timeline: Timeline) -> Timeline {
        self.with_storage(move |storage| timeline.save(storage).map(|()| timeline.clone())).await
    }

    /// Stores the queued uploads in order, until the queue is closed. Returns the final manifest.
    pub(super) async fn store_uploads(
        &self,
        mut timeline: Timeline,
        mut queue: mpsc::Receiver<Upload>,
    ) -> Timeline {
        while let Some(upload) = queue.recv().await {
            match upload {
                Upload::Base(base) => {
                    timeline = self.save_manifest(Timeline { base, ..timeline }).await;
                    self.health.on_manifest_stored(&timeline);
                }
                Upload::File { file, through, caught_up_at } => {
                    timeline =
                        self.with_storage(move |storage| timeline.append(storage, &file, &through)).await;
                    self.health.on_manifest_stored(&timeline);
                    if let Some(time) = caught_up_at {
                        self.health.confirm(&timeline.end, time);
                    }
                }
            }
        }
        timeline
    }

    /// Runs a blocking storage operation on another thread, and retries it until it succeeds.
    ///
    /// Permanent errors are retried too, because an administrator can fix them while the entries are buffered.
    async fn with_storage<T: Send + 'static>(
        &self,
        operation: impl Fn(&dyn BackupStorage) -> Result<T, StorageError> + Send + Sync + 'static,
    ) -> T {
        let operation = Arc::new(operation);
        loop {
            let setup = Arc::clone(&self.setup);
            let operation = Arc::clone(&operation);
            let mut attempt = task::spawn_blocking(move || operation(&*setup.storage));
            let finished = match time::timeout(SLOW_OPERATION_THRESHOLD, &mut attempt).await {
                Ok(finished) => finished,
                Err(_) => {
                    let message = format!("{} is not responding", self.setup.storage.location(""));
                    self.health.on_failure(Activity::Storing, message);
                    attempt.await
                }
            };
            match finished.expect("a storage operation does not panic") {
                Ok(result) => {
                    self.health.on_success(Activity::Storing);
                    return result;
                }
                Err(error) => self.health.on_failure(Activity::Storing, error.to_string()),
            }
            time::sleep(RETRY_INTERVAL).await;
        }
    }
}
