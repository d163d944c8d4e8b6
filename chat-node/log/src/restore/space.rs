//! Computes how much space a restore needs, and describes a restore that does not fit.

use contract::backup::format_size;

use crate::{
    chunks::ChunkStore,
    shared::store::{Store, StoreError},
    snapshot::NewSnapshot,
    wal::{WalOptions, min_free_bytes_beside},
};

/// Size of a block on common file systems. A file occupies a whole number of blocks.
const FILE_SYSTEM_BLOCK_BYTES: u64 = 4 << 10;

/// A shared store into which a backup can be restored.
pub trait RestoreTarget: Store + ChunkStore {
    /// A sentence, without the final period, that tells the administrator how to give the store more space.
    const SPACE_REMEDY: &str;

    /// Makes all later uploads fail if the store is full.
    ///
    /// Only a store that lets snapshots exceed its limit needs to override this method.
    fn enforce_space_limit(&self) {}

    /// Measures how many more bytes the store accepts. Returns `None` if the store reports no limit.
    fn free_bytes(&self) -> impl Future<Output = Result<Option<u64>, StoreError>> + Send;

    /// Deletes the entries, snapshots and history chunks of the shards to which `snapshots` belong, including
    /// incomplete uploads. If these are all shards of the room, also deletes the room's metadata.
    ///
    /// The store must be reopened before it is used for anything else.
    fn delete_shards(
        &self,
        snapshots: &[&NewSnapshot],
    ) -> impl Future<Output = Result<(), StoreError>> + Send;
}

/// The sizes of a backup and of a data directory or store that is too small for the backup.
#[derive(Debug, thiserror::Error)]
#[error(
    "the backup needs at least {}, but {target} has space for only {}. {remedy}, and restore again",
    format_size(*.needed_bytes),
    format_size(*.available_bytes)
)]
pub struct SpaceShortage {
    target: String,
    needed_bytes: u64,
    /// The free space that the target reported. If the target rejected a write instead, the number of bytes
    /// that it had accepted until then.
    available_bytes: u64,
    remedy: &'static str,
}

impl SpaceShortage {
    pub(super) fn on_disk(location: String, needed_bytes: u64, available_bytes: u64) -> Self {
        let remedy = "Free some space or give the node a larger volume";
        Self { target: location, needed_bytes, available_bytes, remedy }
    }

    pub fn in_store<S: RestoreTarget>(needed_bytes: u64, available_bytes: u64) -> Self {
        Self { target: "the store".to_owned(), needed_bytes, available_bytes, remedy: S::SPACE_REMEDY }
    }
}

/// Returns the total size of the snapshots and their history chunks, without the overhead of storing them.
pub fn restored_bytes<'a>(snapshots: impl IntoIterator<Item = &'a NewSnapshot>) -> u64 {
    let history_bytes =
        |snapshot: &NewSnapshot| snapshot.kept_chunks.iter().map(|chunk| chunk.bytes).sum::<u64>();
    snapshots.into_iter().map(|snapshot| history_bytes(snapshot) + bytes_written_by_save(snapshot)).sum()
}

/// Returns the size of the data that saving `snapshot` writes: its state and its new chunks.
pub(super) fn bytes_written_by_save(snapshot: &NewSnapshot) -> u64 {
    let chunk_bytes: usize = snapshot.new_chunks.iter().map(|chunk| chunk.bytes.len()).sum();
    (snapshot.state.len() + chunk_bytes) as u64
}

/// Returns the disk space needed for the snapshots, their history chunks and a new write-ahead log.
pub(super) fn needed_disk_bytes(snapshots: &[NewSnapshot], options: &WalOptions) -> u64 {
    let file_count: usize =
        snapshots.iter().map(|snapshot| 1 + snapshot.kept_chunks.len() + snapshot.new_chunks.len()).sum();
    let file_bytes = restored_bytes(snapshots) + file_count as u64 * FILE_SYSTEM_BLOCK_BYTES;
    file_bytes + min_free_bytes_beside(file_bytes, options)
}
