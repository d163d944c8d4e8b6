//! Begins a new log with the state of a backup, in a data directory or in a store.
//!
//! The state becomes the snapshot of entry 1 of each shard. What is written last makes the room: before that, no
//! node starts with it, and the restore can be repeated.

use std::{io, sync::Arc, time::Duration};

use chat_entry::{
    entry::{Entry, Proposal, lineage_begun},
    ids::{Index, Lineage, ShardId},
};
use tokio::{sync::mpsc, time};

use crate::{
    chunks::{ChunkError, ChunkStore, Chunks},
    data_files::is_data,
    disk::Disk,
    identity::{Identity, IdentityError},
    shared::{
        opening::Opened,
        store::{Reader, Snapshots, Store, StoreError, StoredEntry},
    },
    snapshot::{NewChunk, NewSnapshot, Snapshot, SnapshotError, SnapshotStore},
    wal::{AppendError, Batch, Expect, Group, Kind, Space, Wal, WalError, WalOptions},
};

/// The entry that the snapshots of a restored room cover.
pub const RESTORED_INDEX: Index = Index(1);

/// A file that exists while a data directory is being restored.
const RESTORING: &str = "restoring";

/// Bytes of entries that are read at a time to see whether a store holds a room.
const PROBE_BYTES: usize = 64 << 10;
/// Time for which a store that was opened may be unavailable.
const PATIENCE: Duration = Duration::from_secs(30);
const RETRY_EVERY: Duration = Duration::from_millis(50);

/// The content of a data directory or a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Nothing,
    /// A backup or a part of one, which no node has used. Its restore may have been interrupted at any moment.
    Backup,
    Room,
}

#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("cannot write to {location}: {source}")]
    Io { location: String, source: io::Error },
    #[error("{location} has no space for the backup: give the node a larger volume")]
    Full { location: String },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot store the history: {0}")]
    Chunk(#[from] ChunkError),
}

/// The content of a new log.
pub struct Restored<'a> {
    /// The directory's first.
    pub snapshots: &'a [NewSnapshot],
    /// Their kept chunks, which are too large to be in memory together.
    pub chunks: mpsc::Receiver<(ShardId, NewChunk)>,
}

/// The caller has locked the disk.
pub fn content_of_disk(disk: &Arc<dyn Disk>) -> Result<Content, RestoreError> {
    let files = disk.list().map_err(io_error(&**disk))?;
    Ok(match Identity::read(&**disk)? {
        Some(identity) if is_unused(disk, &identity) => Content::Backup,
        Some(_) => Content::Room,
        None if files.iter().any(|file| file.name == RESTORING) => Content::Backup,
        None if files.iter().any(|file| is_data(&file.name)) => Content::Room,
        None => Content::Nothing,
    })
}

/// Whether the log has nothing but what [`write_disk`] writes.
fn is_unused(disk: &Arc<dyn Disk>, identity: &Identity) -> bool {
    let is_as_restored =
        |group: &Group| group.first.is_none() && group.purged.is_some() && group.last == RESTORED_INDEX.0;
    identity.cluster.is_none()
        && Wal::open(Arc::clone(disk), WalOptions::new(identity.member.0), Expect::Log).is_ok_and(
            |(wal, _)| (0..=identity.shards).all(|shard| wal.group(shard).is_some_and(is_as_restored)),
        )
}

/// Writes the data directory of a node without a cluster, which can also bootstrap one. The caller has locked the
/// disk, and found no room on it.
pub fn write_disk(
    disk: &Arc<dyn Disk>,
    identity: &Identity,
    Restored { snapshots, mut chunks }: Restored<'_>,
) -> Result<(), RestoreError> {
    identity.check()?;
    begin(&**disk).map_err(io_error(&**disk))?;
    let full = || RestoreError::Full { location: disk.location() };
    let store = SnapshotStore::new(Arc::clone(disk));
    while let Some((shard, chunk)) = chunks.blocking_recv() {
        let has_space = disk.free_bytes().is_ok_and(|free| free > chunk.bytes.len() as u64);
        Chunks::write(&store, shard, chunk).map_err(|error| if has_space { error.into() } else { full() })?;
    }
    // The log begins behind the snapshots. If it had an entry in their place, Raft would send new members that.
    let mut purges = Batch::default();
    for snapshot in snapshots {
        store.save(snapshot).map_err(|error| match error {
            SnapshotError::Full { .. } => full(),
            error => error.into(),
        })?;
        purges.push(snapshot.meta.shard.0, Kind::Purge, 0, RESTORED_INDEX.0, |_| {});
    }
    let (mut wal, _) = Wal::open(Arc::clone(disk), WalOptions::new(identity.member.0), Expect::Nothing)?;
    wal.append(&mut purges, Space::Ordinary).map_err(|error| match error {
        AppendError::Full => full(),
        AppendError::Fatal(error) => error.into(),
    })?;
    identity.write(&**disk)?;
    disk.remove(RESTORING).and_then(|()| disk.sync_dir()).map_err(io_error(&**disk))
}

/// Marks the directory, and removes what an earlier attempt has left.
fn begin(disk: &dyn Disk) -> io::Result<()> {
    match disk.create(RESTORING) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => disk.sync_dir()?,
    }
    Identity::remove(disk)?;
    for file in disk.list()?.iter().filter(|file| is_data(&file.name)) {
        disk.remove(&file.name)?;
    }
    disk.sync_dir()
}

fn io_error(disk: &dyn Disk) -> impl FnOnce(io::Error) -> RestoreError {
    let location = disk.location();
    |source| RestoreError::Io { location, source }
}

/// Whether [`content_of_store`] has to be asked before a node may use the store. Seldom true of a room.
pub fn may_be_part_of_backup(snapshots: &Snapshots) -> bool {
    let is_restored = |(shard, (snapshot, _)): (&ShardId, &(Snapshot, _))| {
        !shard.is_directory() && snapshot.meta.index == RESTORED_INDEX
    };
    !snapshots.of.is_empty() && snapshots.of.iter().all(is_restored)
}

/// Runs the store's reader meanwhile, so the store must be opened again for any other use.
pub async fn content_of_store<S: Store>(opened: &Opened<S>) -> Result<Content, StoreError> {
    let Opened { store, extents, snapshots } = opened;
    if snapshots.of.values().any(|(snapshot, _)| snapshot.meta.index != RESTORED_INDEX) {
        return Ok(Content::Room);
    }
    // A room begins with the registration of a node. Before that, the store may have begun lineages.
    let probing = async {
        let mut read = extents[0].snapshot;
        while read < extents[0].last {
            let entries = patiently(|| store.range(ShardId::DIRECTORY, read, PROBE_BYTES)).await?;
            let Some(last) = entries.last().filter(|_| entries.iter().all(only_begins_lineage)) else {
                return Ok(Content::Room);
            };
            read = last.index;
        }
        Ok(if snapshots.of.is_empty() { Content::Nothing } else { Content::Backup })
    };
    while_reading(opened, probing).await
}

fn only_begins_lineage(entry: &StoredEntry) -> bool {
    let decoded = Entry::decode_proposals(entry.index, entry.time_ms, &entry.payload);
    decoded.is_ok_and(|entry| entry.proposals.len() == 1 && lineage_begun(&entry.proposals).is_some())
}

/// Writes the snapshots that a store without a room lacks, that of the directory last.
pub async fn write_store<S: Store + ChunkStore>(
    opened: &Opened<S>,
    Restored { snapshots, mut chunks }: Restored<'_>,
) -> Result<(), RestoreError> {
    let Opened { store, extents: _, snapshots: present } = opened;
    let writing = async {
        // No snapshot can cover more entries than there are. This one has no effect, however often it is appended.
        let nothing: Arc<[u8]> = Entry::encode_proposals(&[Proposal::begins_lineage(Lineage(0))]).into();
        let lacking =
            || snapshots.iter().rev().filter(|snapshot| !present.of.contains_key(&snapshot.meta.shard));
        for snapshot in lacking() {
            patiently(|| store.append(snapshot.meta.shard, Arc::clone(&nothing))).await?;
        }
        let (mut unsaved, mut last) = (Vec::from_iter(lacking()), None);
        while let Some((shard, chunk)) = chunks.recv().await {
            // Chunks without a snapshot expire in some stores, and a repeated restore need not write these again.
            let complete = last.replace(shard).filter(|last| *last != shard);
            if let Some(at) = unsaved.iter().position(|snapshot| Some(snapshot.meta.shard) == complete) {
                save(store, unsaved.remove(at)).await?;
            }
            if !present.of.contains_key(&shard) {
                let is_passing = |error: &ChunkError| matches!(error, ChunkError::Unavailable(_));
                retry(is_passing, || store.write_chunk(shard, chunk.clone())).await?;
            }
        }
        for snapshot in unsaved {
            save(store, snapshot).await?;
        }
        Ok(())
    };
    while_reading(opened, writing).await
}

async fn save(store: &impl Store, snapshot: &NewSnapshot) -> Result<(), SnapshotError> {
    let is_passing = |error: &SnapshotError| matches!(error, SnapshotError::Store { .. });
    match retry(is_passing, || store.save(snapshot.clone())).await {
        // Only the answer to an earlier attempt was lost.
        Err(SnapshotError::NotNewer { given, present, .. }) if given == present => Ok(()),
        saved => saved.map(drop),
    }
}

/// Some stores answer only when their reader has verified the history, and has read each new entry.
async fn while_reading<S: Store, T, E: From<StoreError>>(
    opened: &Opened<S>,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let mut reader = opened.store.reader(opened.extents.iter().map(|extent| extent.last).collect());
    let reading = async {
        loop {
            match reader.next().await {
                Ok(_) => {}
                Err(StoreError::Unavailable(_)) => time::sleep(RETRY_EVERY).await,
                Err(error) => return error,
            }
        }
    };
    tokio::select! {
        done = work => done,
        error = reading => Err(error.into()),
    }
}

async fn patiently<T, F: Future<Output = Result<T, StoreError>>>(
    ask: impl Fn() -> F,
) -> Result<T, StoreError> {
    retry(|error| matches!(error, StoreError::Unavailable(_)), ask).await
}

async fn retry<T, E, F: Future<Output = Result<T, E>>>(
    is_passing: impl Fn(&E) -> bool,
    ask: impl Fn() -> F,
) -> Result<T, E> {
    let deadline = time::Instant::now() + PATIENCE;
    loop {
        match ask().await {
            Err(error) if is_passing(&error) && time::Instant::now() < deadline => {
                time::sleep(RETRY_EVERY).await;
            }
            answer => return answer,
        }
    }
}
