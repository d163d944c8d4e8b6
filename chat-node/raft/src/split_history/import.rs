//! Takes the history of a shard from a backup, in a room that was restored without it. The calls block on the disk.

use std::sync::Arc;

use chat_catalog::{Catalog, Duty};
use chat_entry::ids::ShardId;
use chat_log::{
    chunks::Chunks,
    snapshot::{ChunkRef, SnapshotError, SnapshotMeta, SnapshotStore},
};
use contract::backup::size_text;

use crate::{admin::AdminError, node::Node};

pub enum ImportProgress {
    /// This node takes the history, and lacks these chunks. Without any, it waits for its next snapshot.
    Needs(Vec<ChunkRef>),
    /// A member has the history in its snapshot.
    Done,
}

/// The catalog of a shard's import, if all its chunks are on the disk.
pub(super) fn complete_import(store: &SnapshotStore, shard: ShardId) -> Option<Arc<Catalog>> {
    let chunks = store.import(shard).ok()?;
    let catalog = Catalog::read(store, shard, chunks.first()?).ok()?;
    store.absent(shard, &chunks).ok()?.is_empty().then(|| catalog.into())
}

impl Node {
    /// Begins or continues the import of the segments in a catalog.
    pub fn import_history(&self, shard: ShardId, catalog: Catalog) -> Result<ImportProgress, AdminError> {
        if self.group(shard).is_none() {
            return Err(AdminError::Refused(format!("the room has no shard {shard}")));
        }
        if self.history().is_readable(shard) {
            return Ok(ImportProgress::Done);
        }
        let cutoff = self.history().shard(shard).holding().cutoff;
        // A backup of a later lineage is of another restore, which has used the same positions for other messages.
        if !catalog.precedes(cutoff) || catalog.lineage != cutoff.lineage {
            return Err(AdminError::Refused(format!(
                "this is not the history that shard {shard} lacks: name the backup from which the room was restored"
            )));
        }
        let (store, new) = (&self.snapshots, catalog.encode());
        let chunks = [vec![new.reference()], catalog.files()].concat();
        let missing = store.absent(shard, &chunks[1..])?;
        let bytes = missing.iter().map(|chunk| chunk.bytes).sum();
        if !store.has_space_for(bytes) {
            return Err(AdminError::Failed(format!(
                "its disk has no space for {} of shard {shard}: use larger volumes, or more nodes",
                size_text(bytes)
            )));
        }
        if !store.import(shard).is_ok_and(|begun| begun == chunks) {
            if !matches!(self.history_duty(shard), Duty::Keep(_)) {
                return Err(AdminError::Failed(format!("it does not store shard {shard}")));
            }
            let meta = SnapshotMeta {
                shard,
                lineage: catalog.lineage,
                index: catalog.index,
                position: catalog.through,
            };
            store.begin_import(&meta, &chunks)?;
        }
        store.receive_chunk(shard, &chunks[0], new.bytes)?;
        let mut state = self.history();
        let own = state.shard_mut(shard);
        (own.has_import_file, own.import) = (true, missing.is_empty().then(|| catalog.into()));
        Ok(ImportProgress::Needs(missing))
    }

    /// Stores a chunk that [`Self::import_history`] has asked for.
    pub fn import_chunk(&self, shard: ShardId, name: &str, bytes: Vec<u8>) -> Result<(), AdminError> {
        let chunk = self.snapshots.import(shard)?.into_iter().find(|chunk| chunk.name() == name);
        let chunk = chunk.ok_or_else(|| AdminError::Failed("it expects no such chunk".to_owned()))?;
        Ok(self.snapshots.receive_chunk(shard, &chunk, bytes)?)
    }
}

impl From<SnapshotError> for AdminError {
    fn from(error: SnapshotError) -> Self {
        Self::Failed(error.to_string())
    }
}
