//! Snapshots of shards, and the history chunks that they reference.
//!
//! A snapshot is one file, which is renamed to its final name once it is durable. The text of old messages is
//! stored in immutable chunk files, which snapshots reference by name and CRC. Saving a snapshot removes the
//! chunks that no retained snapshot references.
//!
//! From feature level 5 on, the first chunk is a catalog of the other chunks. A node reads only the catalog
//! at startup.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError},
};

use chat_entry::{
    ids::{Index, Lineage, Position, ShardId},
    planted_bug,
};

use crate::{
    cause::Cause,
    disk::{Disk, DiskFile, is_out_of_space},
    wal::RECOVERY_ADVICE,
};

mod chunks;
mod format;
mod imports;
mod planted_bugs;
mod transfer;

pub use format::{
    EncodedSnapshot, START_BYTES as SNAPSHOT_START_BYTES, SnapshotDamage, decode as decode_snapshot,
    decode_catalog_ref, encode as encode_snapshot, encode_header as encode_snapshot_header,
};
pub use transfer::{PieceReader, SpooledState};

/// Number of snapshots kept per shard.
pub const SNAPSHOTS_PER_SHARD: usize = 2;

/// Number of bytes written to a snapshot or chunk file between fsyncs. Syncing in small steps avoids stalling
/// concurrent fsyncs of the WAL.
const SYNC_INTERVAL_BYTES: usize = 1 << 20;

/// Maximum size of a snapshot's state when decoding. The limit keeps a corrupt length from exhausting memory.
pub const MAX_STATE_BYTES: u64 = 4 << 30;

/// The shard and log position that a snapshot covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct SnapshotMeta {
    pub shard: ShardId,
    pub lineage: Lineage,
    /// Index of the last log entry that the snapshot covers.
    pub index: Index,
    /// Position of the last event that the snapshot covers.
    pub position: Position,
}

/// A chunk of message history that has not been stored yet. It contains the encoded events from position
/// `first` to `last`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewChunk {
    pub first: Position,
    pub last: Position,
    pub bytes: Vec<u8>,
}

impl NewChunk {
    pub fn to_ref(&self) -> ChunkRef {
        let (bytes, crc) = (self.bytes.len() as u64, crc32c::crc32c(&self.bytes));
        ChunkRef { first: self.first, last: self.last, bytes, crc }
    }
}

/// Identifies a stored chunk of message history by its range of log positions, size and checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct ChunkRef {
    pub first: Position,
    pub last: Position,
    pub bytes: u64,
    pub crc: u32,
}

impl ChunkRef {
    /// Returns whether this chunk is a catalog, which lists the other chunks of its snapshot.
    ///
    /// A catalog starts at position 0, which no message has, so it sorts first.
    pub fn is_catalog(&self) -> bool {
        self.first == Position(0)
    }

    /// Returns a name for the chunk that is unique within its shard. The name is used in external stores and
    /// in error messages.
    pub fn name(&self) -> String {
        format!("chunk-{}-{}-{:08x}", self.first, self.last, self.crc)
    }
}

/// Returns the chunks that a node needs in order to start from a snapshot.
///
/// If the snapshot has a catalog (a chunk that lists the other chunks), only the catalog is needed. Otherwise
/// all chunks are.
pub fn chunks_needed_at_startup(chunks: &[ChunkRef]) -> &[ChunkRef] {
    if chunks.first().is_some_and(ChunkRef::is_catalog) { &chunks[..1] } else { chunks }
}

/// A snapshot to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSnapshot {
    pub meta: SnapshotMeta,
    pub state: Vec<u8>,
    /// The history chunks that this snapshot references but does not have to write, because they are already
    /// stored.
    pub kept_chunks: Vec<ChunkRef>,
    pub new_chunks: Vec<NewChunk>,
    /// Opaque data with which the log backend finds this snapshot's place in its log. Empty if the log index
    /// is enough for that.
    pub log_metadata: Vec<u8>,
}

impl NewSnapshot {
    /// Creates a snapshot without chunks or log metadata.
    pub fn new(meta: SnapshotMeta, state: Vec<u8>) -> Self {
        Self { meta, state, kept_chunks: Vec::new(), new_chunks: Vec::new(), log_metadata: Vec::new() }
    }
}

/// A stored snapshot. [`SnapshotStore::read_chunk`] reads the contents of its chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    pub meta: SnapshotMeta,
    /// The encoded state machine. A save returns a snapshot with this field empty, because the caller already
    /// has the state.
    pub state: Vec<u8>,
    /// The history chunks that the snapshot references, ordered by position.
    pub chunks: Vec<ChunkRef>,
    /// Opaque data with which the log backend finds this snapshot's place in its log. Empty if the log index
    /// is enough for that.
    pub log_metadata: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("cannot {action} {file}: {source}")]
    Io { action: &'static str, file: String, source: io::Error },
    #[error(
        "no space to store a snapshot of shard {shard}: free some, or give the node a larger volume. The previous \
         snapshot stays in use"
    )]
    Full { shard: ShardId },
    #[error("{file} is damaged: {what}")]
    Damaged { file: String, what: SnapshotDamage },
    #[error(
        "{file}, a part of the message history, is damaged: its checksum does not match. {}",
        RECOVERY_ADVICE
    )]
    DamagedChunk { file: String },
    #[error("no snapshot of shard {shard} is usable ({newest}). {}", RECOVERY_ADVICE)]
    NoneUsable { shard: ShardId, newest: Box<SnapshotError> },
    #[error("the snapshot to be stored refers to chunk {file}, which is not on the disk")]
    UnknownChunk { file: String },
    #[error("a snapshot of shard {shard} at entry {given} is not newer than the existing one at {present}")]
    NotNewer { shard: ShardId, given: Index, present: Index },
    #[error("shard {shard} ends at entry {last}, so it cannot have a snapshot at {given}")]
    BeyondEnd { shard: ShardId, given: Index, last: Index },
    #[error(
        "{file} exists, but the data directory has no identity: restore the file `identity`, or start with an empty \
         data directory"
    )]
    MissingIdentity { file: String },
    #[error("cannot save a snapshot to the store at {place}: {cause}")]
    Store { place: String, cause: Cause },
    #[error("the store at {place} has no space for a snapshot: {cause}")]
    StoreFull { place: String, cause: Cause },
    #[error("the snapshot would drop history of shard {shard} that this node must retain")]
    DropsNeededHistory { shard: ShardId },
    #[error("too many snapshots are waiting to be stored: the disk is too slow")]
    Busy,
    #[error("the log has stopped")]
    Stopped,
}

/// The snapshots in a data directory. Cheap to clone.
#[derive(Clone)]
pub struct SnapshotStore {
    disk: Arc<dyn Disk>,
    incoming_snapshots: Arc<Mutex<BTreeMap<ShardId, Arc<Mutex<IncomingSnapshot>>>>>,
    chunks_to_repair: Arc<Mutex<BTreeSet<(ShardId, ChunkRef)>>>,
}

/// A snapshot that is being received from a peer. Lists the chunk files that must not be deleted in the
/// meantime.
///
/// The mutex around this value also ensures that a shard saves only one snapshot at a time. Otherwise one
/// save could delete chunks that another save needs.
#[derive(Default)]
struct IncomingSnapshot {
    index: Index,
    chunk_files: BTreeSet<String>,
}

/// The result of loading a shard's latest undamaged snapshot.
#[derive(Debug)]
pub struct LoadedSnapshot {
    pub snapshot: Snapshot,
    /// Errors of the newer snapshots that were skipped because they are damaged.
    pub skipped_snapshots: Vec<SnapshotError>,
}

impl SnapshotStore {
    pub fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, incoming_snapshots: Arc::default(), chunks_to_repair: Arc::default() }
    }

    fn incoming_snapshot(&self, shard: ShardId) -> Arc<Mutex<IncomingSnapshot>> {
        planted_bug!(SnapshotsOverlap => return Arc::default());
        let mut shards = self.incoming_snapshots.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(shards.entry(shard).or_default())
    }

    fn lock<'a>(&self, expected: &'a Mutex<IncomingSnapshot>) -> MutexGuard<'a, IncomingSnapshot> {
        while matches!(expected.try_lock(), Err(TryLockError::WouldBlock)) && self.disk.yield_now() {}
        expected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a snapshot durably, then removes files that are no longer needed.
    pub fn save(&self, new: &NewSnapshot) -> Result<Snapshot, SnapshotError> {
        let expected = self.incoming_snapshot(new.meta.shard);
        let mut expected = self.lock(&expected);
        if new.meta.index >= expected.index {
            // The transfer was abandoned, or this snapshot makes it obsolete.
            expected.chunk_files.clear();
        }
        self.save_locked(new, &expected, |chunks| {
            let header = format::encode_header(&new.meta, chunks, &new.log_metadata, &new.state);
            let name = format::snapshot_name(new.meta.shard, new.meta.index);
            self.write_atomically(new.meta.shard, &name, &[&header, &new.state])
        })
    }

    /// Stores the chunks of `new`, and calls `write_file` with all its chunks to write the snapshot file.
    fn save_locked(
        &self,
        new: &NewSnapshot,
        expected: &IncomingSnapshot,
        write_file: impl FnOnce(&[ChunkRef]) -> Result<(), SnapshotError>,
    ) -> Result<Snapshot, SnapshotError> {
        let shard = new.meta.shard;
        // List the files only once, because a long history has thousands of them.
        let files = self.files()?;
        if let Some(present) =
            snapshot_indexes(&files, shard).first().filter(|present| **present >= new.meta.index)
        {
            return Err(SnapshotError::NotNewer { shard, given: new.meta.index, present: *present });
        }
        let mut chunks = new.kept_chunks.clone();
        check_chunks(&files, shard, &new.kept_chunks)?;
        for chunk in &new.new_chunks {
            chunks.push(self.write_chunk(shard, chunk)?);
        }
        chunks.sort();
        write_file(&chunks)?;
        planted_bug!(SnapshotsOverlap => self.remove_arrived_chunks(shard, &files, &chunks, expected)?);
        self.remove_unneeded(shard, &files, &chunks, expected)?;
        let spool = format::spool_name(shard);
        if new.meta.index >= expected.index && files.contains_key(&spool) {
            self.remove(&spool)?;
        }
        Ok(Snapshot { meta: new.meta, state: Vec::new(), chunks, log_metadata: new.log_metadata.clone() })
    }

    /// Registers a snapshot that a peer is about to send, and protects its chunks from removal.
    ///
    /// The protection lasts until the snapshot is received or another snapshot is registered.
    pub fn register_incoming(&self, shard: ShardId, index: Index, chunks: impl Iterator<Item = ChunkRef>) {
        let expected = self.incoming_snapshot(shard);
        let chunk_files = chunks.map(|chunk| format::chunk_name(shard, &chunk)).collect();
        *self.lock(&expected) = IncomingSnapshot { index, chunk_files };
    }

    /// Returns those of `chunks` whose file is missing or has the wrong length.
    pub fn missing_chunks(
        &self,
        shard: ShardId,
        chunks: &[ChunkRef],
    ) -> Result<Vec<ChunkRef>, SnapshotError> {
        let files = self.files()?;
        let is_absent =
            |chunk: &&ChunkRef| files.get(&format::chunk_name(shard, chunk)) != Some(&chunk.bytes);
        Ok(chunks.iter().filter(is_absent).copied().collect())
    }

    /// Verifies and stores a chunk that a peer sent ahead of its snapshot.
    pub fn receive_chunk(
        &self,
        shard: ShardId,
        chunk: &ChunkRef,
        bytes: Vec<u8>,
    ) -> Result<(), SnapshotError> {
        if bytes.len() as u64 != chunk.bytes || crc32c::crc32c(&bytes) != chunk.crc {
            let file = format::chunk_name(shard, chunk);
            return Err(SnapshotError::Damaged { file, what: SnapshotDamage::WrongChecksum });
        }
        // A snapshot of this node may have the same chunk, and would write it to the same temporary file.
        let expected = self.incoming_snapshot(shard);
        let _saving = self.lock(&expected);
        self.write_chunk(shard, &NewChunk { first: chunk.first, last: chunk.last, bytes }).map(drop)
    }

    /// Loads the latest undamaged snapshot of a shard. Returns `None` if the shard has no snapshots.
    pub fn load(&self, shard: ShardId) -> Result<Option<LoadedSnapshot>, SnapshotError> {
        let latest = self.latest_undamaged(shard, |index| self.load_at(shard, index))?;
        Ok(latest.map(|(snapshot, skipped_snapshots)| LoadedSnapshot { snapshot, skipped_snapshots }))
    }

    /// Calls `read` for the shard's snapshots, newest first, until it succeeds. Also returns the errors of the
    /// damaged snapshots.
    fn latest_undamaged<T>(
        &self,
        shard: ShardId,
        read: impl Fn(Index) -> Result<T, SnapshotError>,
    ) -> Result<Option<(T, Vec<SnapshotError>)>, SnapshotError> {
        let mut skipped_snapshots = Vec::new();
        for index in snapshot_indexes(&self.files()?, shard) {
            match read(index) {
                Ok(snapshot) => return Ok(Some((snapshot, skipped_snapshots))),
                Err(error @ SnapshotError::Io { .. }) => return Err(error),
                Err(error) => skipped_snapshots.push(error),
            }
        }
        match skipped_snapshots.into_iter().next() {
            None => Ok(None),
            Some(newest) => Err(SnapshotError::NoneUsable { shard, newest: Box::new(newest) }),
        }
    }

    /// Removes the shard's snapshots with an index above `loaded_index`.
    ///
    /// Called after recovery skipped these snapshots as damaged. The log still contains the entries that they
    /// covered.
    pub fn remove_newer(&self, shard: ShardId, loaded_index: Index) -> Result<(), SnapshotError> {
        for index in snapshot_indexes(&self.files()?, shard).into_iter().filter(|index| *index > loaded_index)
        {
            self.remove(&format::snapshot_name(shard, index))?;
        }
        Ok(())
    }

    /// Reads a chunk and verifies its checksum.
    pub fn read_chunk(&self, shard: ShardId, chunk: &ChunkRef) -> Result<Vec<u8>, SnapshotError> {
        let file = format::chunk_name(shard, chunk);
        let bytes = self.disk.read(&file).map_err(|source| io_error("read", &file, source))?;
        if bytes.len() as u64 != chunk.bytes || crc32c::crc32c(&bytes) != chunk.crc {
            return Err(SnapshotError::DamagedChunk { file });
        }
        Ok(bytes)
    }

    /// Returns an error if the data directory contains any snapshot.
    ///
    /// Called when the directory has no identity file, in which case it must not have snapshots either.
    pub fn ensure_no_snapshots(&self) -> Result<(), SnapshotError> {
        match self.files()?.into_keys().find(|name| format::parse_snapshot_name(name).is_some()) {
            None => Ok(()),
            Some(file) => Err(SnapshotError::MissingIdentity { file }),
        }
    }

    /// Removes the temporary files of an interrupted save.
    pub fn remove_temporary_files(&self) -> Result<(), SnapshotError> {
        for name in self.files()?.keys().filter(|name| format::is_temporary(name)) {
            self.remove(name)?;
        }
        Ok(())
    }

    fn load_at(&self, shard: ShardId, index: Index) -> Result<Snapshot, SnapshotError> {
        let file = format::snapshot_name(shard, index);
        let bytes = self.disk.read(&file).map_err(|source| io_error("read", &file, source))?;
        let snapshot = format::decode(bytes).map_err(|what| SnapshotError::Damaged { file, what })?;
        self.check_references(shard, index, &snapshot)?;
        Ok(snapshot)
    }

    /// Checks that a snapshot matches the name of its file, and that the chunks for a start exist.
    fn check_references(
        &self,
        shard: ShardId,
        index: Index,
        snapshot: &Snapshot,
    ) -> Result<(), SnapshotError> {
        if snapshot.meta.shard != shard || snapshot.meta.index != index {
            let file = format::snapshot_name(shard, index);
            return Err(SnapshotError::Damaged { file, what: SnapshotDamage::Misnamed });
        }
        match snapshot.chunks.first().filter(|first| first.is_catalog()) {
            // Verify only the catalog: if it is damaged, the previous snapshot with its own catalog is used.
            // Other chunks can be repaired while the node runs.
            Some(catalog) => {
                check_chunks(&self.files()?, shard, &[*catalog])?;
                self.read_chunk(shard, catalog)?;
            }
            None => check_chunks(&self.files()?, shard, &snapshot.chunks)?,
        }
        Ok(())
    }

    fn write_chunk(&self, shard: ShardId, chunk: &NewChunk) -> Result<ChunkRef, SnapshotError> {
        let written = chunk.to_ref();
        // The name identifies the contents. An existing file was left by an interrupted save; it
        // was complete when it got its name, but may have been corrupted since.
        if self.read_chunk(shard, &written).is_err() {
            self.write_atomically(shard, &format::chunk_name(shard, &written), &[&chunk.bytes])?;
        }
        Ok(written)
    }

    /// Writes a file atomically: it exists completely or not at all.
    fn write_atomically(&self, shard: ShardId, name: &str, parts: &[&[u8]]) -> Result<(), SnapshotError> {
        self.write_via_temporary(shard, &format::temporary_name(name), name, parts)
    }

    fn write_via_temporary(
        &self,
        shard: ShardId,
        temporary: &str,
        name: &str,
        parts: &[&[u8]],
    ) -> Result<(), SnapshotError> {
        let pieces = parts.iter().flat_map(|part| part.chunks(SYNC_INTERVAL_BYTES)).map(Ok);
        self.try_write(temporary, name, pieces)
            .map_err(|source| self.abandon_write(shard, temporary, name, source))
    }

    /// Removes the temporary file of a failed write to `name`, and returns the error to report.
    fn abandon_write(&self, shard: ShardId, temporary: &str, name: &str, source: io::Error) -> SnapshotError {
        // Best effort: a leftover is removed at the next start or before the next attempt.
        let _ = self.disk.remove(temporary);
        if is_out_of_space(&source) { SnapshotError::Full { shard } } else { io_error("write", name, source) }
    }

    /// Creates an empty file, replacing any existing one.
    fn recreate(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        match self.disk.remove(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.disk.create(name),
        }
    }

    fn try_write(
        &self,
        temporary: &str,
        name: &str,
        pieces: impl Iterator<Item = io::Result<impl AsRef<[u8]>>>,
    ) -> io::Result<()> {
        let mut file = self.recreate(temporary)?;
        let (mut offset, mut synced) = (0, 0);
        for piece in pieces {
            let piece = piece?;
            let piece = piece.as_ref();
            if offset - synced >= SYNC_INTERVAL_BYTES {
                file.sync_data()?;
                synced = offset;
            }
            file.write_at(offset as u64, piece)?;
            offset += piece.len();
        }
        file.sync_data()?;
        self.disk.rename(temporary, name)?;
        self.disk.sync_dir()
    }

    /// Removes old snapshots and unreferenced chunks after a new snapshot was saved.
    ///
    /// `files` is the directory listing from before the save, and `chunks` are the new snapshot's chunks. A
    /// chunk is also kept if a retained snapshot, an incoming snapshot or a history import references it.
    fn remove_unneeded(
        &self,
        shard: ShardId,
        files: &FileLengths,
        chunks: &[ChunkRef],
        expected: &IncomingSnapshot,
    ) -> Result<(), SnapshotError> {
        let indexes = snapshot_indexes(files, shard);
        let (kept, old) = indexes.split_at(indexes.len().min(SNAPSHOTS_PER_SHARD - 1));
        for index in old {
            self.remove(&format::snapshot_name(shard, *index))?;
        }
        let mut referenced = chunks.to_vec();
        let import = Some(format::import_name(shard)).filter(|name| files.contains_key(name));
        for file in kept.iter().map(|index| format::snapshot_name(shard, *index)).chain(import) {
            let read = |bytes: u64| self.read_range(&file, 0..bytes.min(files[&file])).ok();
            // A snapshot that cannot be decoded might refer to any chunk, so none is removed.
            let Some(listed) = format::read_chunk_refs(read) else { return Ok(()) };
            referenced.extend(listed);
        }
        let referenced: BTreeSet<_> =
            referenced.iter().map(|chunk| format::chunk_name(shard, chunk)).collect();
        let is_needed = |name: &String| referenced.contains(name) || expected.chunk_files.contains(name);
        for name in files.keys().filter(|name| format::is_chunk_of(name, shard) && !is_needed(name)) {
            self.remove(name)?;
        }
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), SnapshotError> {
        match self.disk.remove(name) {
            // The file may already be gone, because a failed compaction removes its own chunks.
            Err(source) if source.kind() != io::ErrorKind::NotFound => Err(io_error("remove", name, source)),
            _ => Ok(()),
        }
    }

    fn files(&self) -> Result<FileLengths, SnapshotError> {
        let files = self.disk.list().map_err(|source| io_error("list", "the data directory", source))?;
        Ok(files.into_iter().map(|file| (file.name, file.length)).collect())
    }
}

/// The length of each file in the data directory, by file name.
type FileLengths = BTreeMap<String, u64>;

/// Returns the log indexes of a shard's snapshots, in descending order.
fn snapshot_indexes(files: &FileLengths, shard: ShardId) -> Vec<Index> {
    let snapshots = files.keys().rev().filter_map(|name| format::parse_snapshot_name(name));
    snapshots.filter(|(of, _)| *of == shard).map(|(_, index)| index).collect()
}

/// Checks that each chunk's file exists and has the expected length. Checksums are verified only when a chunk
/// is read.
fn check_chunks(files: &FileLengths, shard: ShardId, chunks: &[ChunkRef]) -> Result<(), SnapshotError> {
    chunks.iter().try_for_each(|chunk| {
        let file = format::chunk_name(shard, chunk);
        match files.get(&file) {
            Some(length) if *length == chunk.bytes => Ok(()),
            Some(_) => Err(SnapshotError::Damaged { file, what: SnapshotDamage::WrongLength }),
            None => Err(SnapshotError::UnknownChunk { file }),
        }
    })
}

fn io_error(action: &'static str, file: &str, source: io::Error) -> SnapshotError {
    SnapshotError::Io { action, file: file.to_owned(), source }
}
