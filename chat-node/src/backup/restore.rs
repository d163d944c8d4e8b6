//! The `chat-node restore` command, which writes a backup into the empty log that a node is configured to
//! use.

use std::{
    io::{self, Read},
    path::PathBuf,
    sync::Arc,
    thread,
    time::Duration,
};

use chat_backup::{
    archive::{self, Manifest, ReadError, Shard},
    encryption, gap,
    log_archive::{RestorePlan, RestoredPoint, format_time},
    storage::BackupSource,
};
use chat_history::{Cutoff, PendingSnapshot};
use chat_jetstream::JetStreamStore;
use chat_log::{
    clock::{Clock, SystemClock},
    disk::{Disk, FileDisk},
    restore::{
        self, RESTORED_INDEX, RestoreData, RestoreError, RestoreTarget, SpaceShortage, StorageContent,
    },
    shared::{
        open::{OpenError, OpenedStore},
        store::Snapshots,
    },
    snapshot::{NewChunk, NewSnapshot},
};
use chat_postgres::PostgresStore;
use chat_state::ids::{FeatureLevel, Lineage, ShardId};
use chat_valkey::ValkeyStore;
use clap::Args;
use contract::{
    backup::Report,
    config::{LogConfig, NodeConfig},
    duration::Span,
    log_archive::parse_restore_time,
};
use jiff::Timestamp;
use tokio::{runtime, sync::mpsc, time::Instant};

use super::{
    BackupError, format_gaps, format_other_backup,
    replay::{ReplayedChunks, replay_archive},
    write_report,
};
use crate::startup::open_log;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub(crate) struct Arguments {
    /// The backup to restore: a path, or s3://BUCKET/… as for `chat-node backup`. If this is a directory, its
    /// latest backup is restored with all log entries that were archived after it. An incomplete backup is
    /// restored only by its name.
    #[arg(long, value_name = "BACKUP")]
    from: String,
    /// Restore the room as it was at this time, such as 2026-12-25T14:04:59+01:00. The log archive must cover
    /// the time; `chat-node backups` lists the covered times.
    #[arg(long, value_name = "TIME", value_parser = parse_restore_time)]
    time: Option<Timestamp>,
    /// Restore only if the room is empty. If it already has data, succeed without changing anything.
    #[arg(long)]
    if_empty: bool,
    /// If the backup directory is empty or missing, succeed without restoring, so that the room starts empty.
    /// Has no effect with --time.
    #[arg(long)]
    optional: bool,
    /// Restore everything except the message history, which you can upload later with
    /// `chat-node restore-history`. Use this if the room has log.raft.splitHistory enabled and its history
    /// does not fit on one disk.
    #[arg(long)]
    without_history: bool,
    /// File with age private keys, as written by `age-keygen`. Only read if the backup is encrypted.
    #[arg(long, value_name = "FILE", visible_alias = "identity")]
    private_key_file: Option<PathBuf>,
    /// How long to retry while the store is unreachable.
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    wait: Span,
    /// Write the result to this file as JSON.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// Restores the backup and returns the message to print.
pub(crate) fn run(arguments: &Arguments, config: &NodeConfig) -> Result<String, BackupError> {
    if arguments.without_history && !matches!(&config.log, LogConfig::Raft(raft) if raft.split_history) {
        return Err(BackupError(
            "--without-history requires log.raft.splitHistory: true in the --config file".to_owned(),
        ));
    }
    let restored = match &config.log {
        LogConfig::Local { shards } => restore_to_disk(arguments, config, *shards),
        LogConfig::Raft(raft) => restore_to_disk(arguments, config, raft.shards),
        LogConfig::Valkey(log) => {
            restore_to_store(arguments, log.shards, || ValkeyStore::open(open_log::valkey_options(log)))
        }
        LogConfig::Postgres(log) => {
            restore_to_store(arguments, log.shards, || PostgresStore::open(open_log::postgres_options(log)))
        }
        LogConfig::JetStream(log) => {
            restore_to_store(arguments, log.shards, || JetStreamStore::open(open_log::jetstream_options(log)))
        }
    }?;
    let log = open_log::log_summary(config);
    let (report, text) = match restored {
        Outcome::Restored(backup) => {
            let VerifiedBackup { source, manifest, reached, replayed, .. } = *backup;
            let time = reached.time.map(format_time);
            let mut text = format!(
                "restored {}, a backup of the room {:?}, into {log}",
                source.location(),
                manifest.room
            );
            if let (Some(time), Some(_)) = (&time, replayed) {
                text += &format!("\nthe room contains everything up to {time}");
            }
            text.extend(reached.gap.iter().map(|gap| format!("\nlater changes were not restored: {gap}")));
            if arguments.without_history {
                let from = source.location();
                text += &format!(
                    "\nonce all nodes are ready, run: chat-node restore-history --from {from} HOST:PORT..."
                );
            }
            text.extend(gap::describe(&manifest.gaps).as_deref().map(format_gaps));
            text.extend(source.alternatives.iter().map(format_other_backup));
            let name = source.file().to_owned();
            (Report::Restored { name, time, gap: reached.gap, others: source.alternatives }, text)
        }
        Outcome::NoBackup => (Report::NoBackup, format!("nothing was restored: {} is empty", arguments.from)),
        Outcome::HasData if arguments.if_empty => {
            (Report::HasData, format!("nothing was restored: {log} has data"))
        }
        Outcome::HasData => {
            return Err(BackupError(format!(
                "{log} has data, and nothing was changed. Restore into an empty data directory, or use a new room \
                 name in the store"
            )));
        }
    };
    write_report(arguments.report.as_deref(), &report)?;
    Ok(text)
}

enum Outcome {
    Restored(Box<VerifiedBackup>),
    NoBackup,
    HasData,
}

/// A backup that has been read and verified, and is ready to be restored.
struct VerifiedBackup {
    source: BackupSource,
    manifest: Manifest,
    /// The initial snapshot of each shard in the new log, starting with the directory shard.
    snapshots: Vec<NewSnapshot>,
    reached: RestoredPoint,
    /// The history from the log archive. `None` if the backup is restored without an archive.
    replayed: Option<ReplayedChunks>,
}

impl VerifiedBackup {
    /// Reads and verifies the backup, and replays the log archive. Returns `None` if there is no backup and
    /// `--optional` allows starting without one.
    ///
    /// `existing` contains the snapshots left by an interrupted restore.
    fn read(
        arguments: &Arguments,
        content: StorageContent,
        shards: u16,
        existing: &Snapshots,
    ) -> Result<Option<Self>, BackupError> {
        let plan = match RestorePlan::new(&arguments.from, arguments.time)? {
            Some(plan) => plan,
            // Leftovers of an interrupted restore prove that a backup existed, so the room must not start
            // empty.
            None if arguments.optional && content == StorageContent::Nothing => return Ok(None),
            None => return Err(BackupError(format!("there is no backup in {}", arguments.from))),
        };
        let now_ms = SystemClock::new().now_ms();
        let mut snapshots = Vec::new();
        let mut shards_to_replay = Vec::new();
        // Without a replay, only one decoded shard is in memory at a time.
        let mut manifest = read_shards(arguments, &plan, shards, |shard| {
            if plan.needs_replay() {
                shards_to_replay.push(shard);
            } else {
                snapshots.push(initial_snapshot(shard, existing, now_ms));
            }
        })?;
        let (reached, replayed) = if plan.needs_replay() {
            let room = replay_archive(&plan, shards_to_replay, arguments.private_key_file.as_deref())?;
            manifest.feature_level = room.feature_level.0;
            snapshots.extend(room.shards.into_iter().map(|shard| initial_snapshot(shard, existing, now_ms)));
            (room.reached, Some(room.chunks))
        } else {
            (plan.reached_by_backup(), None)
        };
        let source = plan.source;
        let matches_existing = |new: &NewSnapshot| {
            existing.by_shard.get(&new.meta.shard).is_none_or(|(old, _)| old.state == new.state)
        };
        if !snapshots.iter().all(matches_existing) {
            return Err(BackupError(format!(
                "the store contains all or part of another backup than {}, or of another point in time. \
                 Repeat that other restore, or recreate the room. If the original room is still running, set a \
                 time, so that every attempt restores the same data{}",
                source.location(),
                source.other_backups_hint()
            )));
        }
        Ok(Some(Self { source, manifest, snapshots, reached, replayed }))
    }

    /// Passes the snapshots and the message history to `write`, which stores them in the new log.
    ///
    /// The history is streamed from a second read of the backup. The first read only verifies it, so nothing
    /// is written from a damaged backup.
    fn write(
        &self,
        arguments: &Arguments,
        write: impl FnOnce(RestoreData<'_>) -> Result<(), RestoreError> + Send,
    ) -> Result<(), BackupError> {
        let (sender, chunks) = mpsc::channel(1);
        let has_chunks = self.snapshots.iter().any(|snapshot| !snapshot.kept_chunks.is_empty());
        let input = has_chunks.then(|| self.source.open()).transpose()?;
        let snapshots = &self.snapshots;
        thread::scope(|scope| {
            let writing = scope.spawn(|| write(RestoreData { snapshots, chunks }));
            let send = |shard: ShardId, chunk: NewChunk| {
                let is_listed =
                    |snapshot: &NewSnapshot| snapshot.kept_chunks.binary_search(&chunk.to_ref()).is_ok();
                if self.snapshots.get(usize::from(shard.0)).is_some_and(is_listed) {
                    sender.blocking_send((shard, chunk)).map_err(io::Error::other)?;
                }
                Ok(())
            };
            let read = input.map(|input| self.read_chunks(arguments, input, send));
            let has_writer_stopped = sender.is_closed();
            drop(sender);
            let written = writing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            match read {
                Some(Err(error)) if !has_writer_stopped => {
                    Err(BackupError(format!("{} {error}", self.source.location())))
                }
                _ => written.map_err(BackupError::new),
            }
        })
    }

    /// Passes the history chunks of the backup and of the replay to `send`, grouped by shard.
    fn read_chunks(
        &self,
        arguments: &Arguments,
        input: impl Read,
        send: impl Fn(ShardId, NewChunk) -> io::Result<()>,
    ) -> Result<(), ReadError> {
        let mut replayed_result = Ok(());
        // In a backup, a shard's state follows its chunks.
        let send_replayed_chunks = |shard| {
            if let (Shard::Channels(state, _), Some(replayed), Ok(())) =
                (shard, &self.replayed, &replayed_result)
            {
                replayed_result =
                    replayed.read(state.shard()).try_for_each(|chunk| send(state.shard(), chunk?));
            }
        };
        let input = encryption::decrypt(input, arguments.private_key_file.as_deref())?;
        archive::read(input, send_replayed_chunks, &send)?;
        Ok(replayed_result?)
    }
}

/// Reads and verifies a backup, and passes each shard to `on_shard`. `expected_shards` is the number of channel
/// shards in the new room.
fn read_shards(
    arguments: &Arguments,
    plan: &RestorePlan,
    expected_shards: u16,
    mut on_shard: impl FnMut(Shard),
) -> Result<Manifest, BackupError> {
    let on_shard = |mut shard| {
        if let (Shard::Channels(channels, Some(catalog)), true) = (&mut shard, arguments.without_history) {
            catalog
                .remove_segments_up_to(Cutoff { position: channels.position(), lineage: channels.lineage() });
        }
        on_shard(shard);
    };
    let source = &plan.source;
    let manifest = encryption::decrypt(source.open()?, arguments.private_key_file.as_deref())
        .and_then(|input| archive::read(input, on_shard, |_, _| Ok(())))
        .map_err(|error| {
            let hint = match error {
                ReadError::NotABackup | ReadError::Damaged(_) => plan.fallback_hint(),
                _ => source.other_backups_hint(),
            };
            BackupError(format!("{} {error}{hint}", source.location()))
        })?;
    if manifest.shards != expected_shards {
        return Err(BackupError(format!(
            "{} has {count} shards, but the new room has {expected_shards}. Create it with shards: {count}",
            source.location(),
            count = manifest.shards
        )));
    }
    Ok(manifest)
}

/// Builds a shard's initial snapshot for the restored log.
///
/// Events after the backup are lost, and new events will reuse their positions. To tell them apart, the
/// snapshot starts a new lineage (a new generation of the log).
fn initial_snapshot(shard: Shard, existing: &Snapshots, now_ms: u64) -> NewSnapshot {
    // Reuse the lineage that an earlier attempt chose, so that the same backup produces the same bytes.
    let next_lineage = |shard: ShardId, last: Lineage| {
        let chosen = existing.by_shard.get(&shard).map(|(snapshot, _)| snapshot.meta.lineage);
        chosen.filter(|chosen| *chosen > last).unwrap_or(last.next(now_ms))
    };
    match shard {
        Shard::Directory(mut directory) => {
            directory.move_to_new_log(RESTORED_INDEX, next_lineage(ShardId::DIRECTORY, directory.lineage()));
            PendingSnapshot::from_directory(&directory).to_restored_snapshot(None)
        }
        Shard::Channels(mut channels, catalog) => {
            channels.move_to_new_log(RESTORED_INDEX, next_lineage(channels.shard(), channels.lineage()));
            PendingSnapshot::from_channels(&channels).to_restored_snapshot(catalog)
        }
    }
}

fn restore_to_disk(arguments: &Arguments, config: &NodeConfig, shards: u16) -> Result<Outcome, BackupError> {
    let path = config.data.display();
    let disk = FileDisk::open(&config.data);
    let disk: Arc<dyn Disk> =
        Arc::new(disk.map_err(|error| BackupError(format!("cannot open {path}: {error}")))?);
    let _lock = match disk.lock() {
        Ok(lock) => lock,
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            return Err(BackupError(format!(
                "{path} is in use by another process. Restore into an empty data directory"
            )));
        }
        Err(error) => return Err(BackupError(format!("cannot lock {path}: {error}"))),
    };
    let content = restore::inspect_disk(&disk).map_err(BackupError::new)?;
    if content == StorageContent::Room {
        return Ok(Outcome::HasData);
    }
    let Some(backup) = VerifiedBackup::read(arguments, content, shards, &Snapshots::default())? else {
        return Ok(Outcome::NoBackup);
    };
    backup.write(arguments, |restored| {
        restore::restore_to_disk(&disk, &open_log::new_identity(config, shards), restored)
    })?;
    Ok(Outcome::Restored(backup.into()))
}

fn restore_to_store<S: RestoreTarget, O: Future<Output = Result<OpenedStore<S>, OpenError>>>(
    arguments: &Arguments,
    shards: u16,
    open: impl Fn() -> O,
) -> Result<Outcome, BackupError> {
    // The runtime's worker thread keeps the store connections alive while this thread reads the backup.
    let runtime = runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(BackupError::new)?;
    let open = || match runtime.block_on(open_with_retry(arguments.wait.as_duration(), &open)) {
        Err(OpenError::Full(reason)) => Err(explain_full_store::<S>(arguments, shards, reason)),
        opened => opened.map_err(BackupError::new),
    };
    let content = runtime.block_on(restore::inspect_store(&open()?)).map_err(BackupError::new)?;
    if content == StorageContent::Room {
        return Ok(Outcome::HasData);
    }
    let opened = open()?;
    let Some(backup) = VerifiedBackup::read(arguments, content, shards, &opened.snapshots)? else {
        return Ok(Outcome::NoBackup);
    };
    runtime
        .block_on(restore::reclaim_space_if_short(&opened, &backup.snapshots))
        .map_err(BackupError::new)?;
    drop(opened);
    let opened = open()?;
    opened.store.set_feature_level(FeatureLevel(backup.manifest.feature_level));
    backup.write(arguments, |restored| runtime.block_on(restore::restore_to_store(&opened, restored)))?;
    Ok(Outcome::Restored(backup.into()))
}

/// Returns the error for a store that is too full to create an empty room. `reason` is the store's own message.
fn explain_full_store<S: RestoreTarget>(arguments: &Arguments, shards: u16, reason: String) -> BackupError {
    match VerifiedBackup::read(arguments, StorageContent::Nothing, shards, &Snapshots::default()) {
        Ok(Some(backup)) => {
            BackupError::new(SpaceShortage::in_store::<S>(restore::restored_bytes(&backup.snapshots), 0))
        }
        Ok(None) => BackupError(reason),
        Err(error) => error,
    }
}

async fn open_with_retry<S, O: Future<Output = Result<OpenedStore<S>, OpenError>>>(
    wait: Duration,
    open: impl Fn() -> O,
) -> Result<OpenedStore<S>, OpenError> {
    let deadline = Instant::now() + wait;
    loop {
        match open().await {
            Err(OpenError::Unavailable(_)) if Instant::now() < deadline => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            opened => return opened,
        }
    }
}
