//! Carries out a node's duty for each shard: drops, imports or copies older segments. Each change takes effect with a
//! snapshot.

use chat_catalog::{Catalog, Duty};
use chat_log::snapshot::ChunkRef;
use chat_state::ids::{Position, ShardId};

use super::{Draft, SnapshotWriter};
use crate::{copy::SegmentCopy, store::HistoryError};

/// A copy asks for a snapshot after so many chunks, so that a restart loses little of it.
const SAVE_AFTER_CHUNKS: u64 = 64;
/// The newest segments of a learner go with its next regular snapshot, unless they are larger than so many chunks.
const RELEASE_AFTER_CHUNKS: u64 = 4;
/// Snapshots after which a learner stops asking for more, if the voters' segments still end at the same position.
const MAX_FUTILE_SNAPSHOTS: u8 = 3;

#[derive(Default)]
pub(super) struct Moving {
    copy: Option<SegmentCopy>,
    unsaved_bytes: u64,
    /// Snapshots until the space of dropped segments is free: a disk also keeps the one before the newest.
    snapshots_to_free: u8,
    /// The position up to which the last snapshots could release, and their number.
    tried_release: (Position, u8),
    has_warned: bool,
}

impl Moving {
    /// The chunks of a segment whose copy is incomplete.
    pub(super) fn files(&self) -> impl Iterator<Item = ChunkRef> {
        self.copy.iter().flat_map(|copy| &copy.written).copied()
    }

    fn tries_at(&self, position: Position) -> u8 {
        if self.tried_release.0 == position { self.tried_release.1 } else { 0 }
    }

    pub(super) fn saved(&mut self) {
        (self.unsaved_bytes, self.snapshots_to_free) = (0, self.snapshots_to_free.saturating_sub(1));
    }
}

impl SnapshotWriter {
    /// Copies a chunk of history that this node lacks. Returns its size; `None` if nothing can be copied at the moment.
    pub fn copy(&mut self) -> Option<u64> {
        let (store, save_after) = (&self.store, SAVE_AFTER_CHUNKS * self.options.chunk_bytes as u64);
        self.drafts.iter_mut().find_map(|(&shard, draft)| {
            let Draft { catalog, moving, saving: None, .. } = draft else { return None };
            let running = moving.copy.take();
            if catalog.cutoff.is_none() || !matches!(store.replicas.duty(shard), Duty::Keep(_)) {
                return None;
            }
            let copy = running.map_or_else(|| SegmentCopy::begin(store, shard, catalog), Ok);
            match copy.and_then(|mut copy| Ok((copy.step(store, catalog)?, copy))) {
                Ok((bytes, copy)) => {
                    (moving.unsaved_bytes, moving.has_warned) = (moving.unsaved_bytes + bytes, false);
                    draft.has_result |= copy.is_complete() || moving.unsaved_bytes >= save_after;
                    moving.copy = Some(copy).filter(|copy| !copy.is_complete());
                    if catalog.cutoff.is_none() {
                        tracing::info!(
                            shard = shard.0,
                            bytes = catalog.bytes(),
                            "copied the history of a shard"
                        );
                    }
                    Some(bytes)
                }
                // Usually the other node has compacted the segment.
                Err(HistoryError::Replica { .. }) => None,
                Err(error) => {
                    if !std::mem::replace(&mut moving.has_warned, true) {
                        tracing::warn!(shard = shard.0, %error, "cannot copy history yet");
                    }
                    None
                }
            }
        })
    }

    /// Makes the changes that need no other node.
    pub(super) fn follow_duty(&mut self, shard: ShardId, draft: &mut Draft) {
        let before = draft.catalog.cutoff;
        if let Some(import) = self.store.replicas.import(shard) {
            draft.catalog.prepend(&import);
        }
        let is_imported = draft.catalog.cutoff != before;
        match self.store.replicas.duty(shard) {
            // An import ends only when a snapshot has listed it.
            Duty::Release(cutoff) if !is_imported => {
                if self.frees_much(&draft.catalog, cutoff.position) {
                    draft.moving.snapshots_to_free = 2;
                }
                draft.catalog.release(cutoff);
                draft.moving.tried_release =
                    (cutoff.position, draft.moving.tries_at(cutoff.position).saturating_add(1));
                self.running.take_if(|running| {
                    running.shard == shard && running.after < draft.catalog.cutoff.position
                });
            }
            Duty::Abandon if !draft.catalog.cutoff.is_none() => {
                tracing::warn!(shard = shard.0, "gave up the history that no node has");
                draft.catalog.lower_cutoff(Position(0));
            }
            _ => {}
        }
        if draft.catalog.cutoff != before {
            draft.moving.copy = None;
        }
    }

    /// Whether dropping the segments up to a position is worth snapshots of its own.
    fn frees_much(&self, catalog: &Catalog, position: Position) -> bool {
        let bytes: u64 = catalog.up_to(position).iter().map(|segment| segment.bytes()).sum();
        bytes
            > if catalog.cutoff.is_none() {
                0
            } else {
                RELEASE_AFTER_CHUNKS * self.options.chunk_bytes as u64
            }
    }

    /// Whether the node needs a snapshot of the shard to get on with its duty.
    pub(super) fn move_waits(&self, shard: ShardId) -> bool {
        if shard.is_directory() {
            return false;
        }
        let (catalog, draft) = (self.store.catalog(shard), self.drafts.get(&shard));
        draft.is_some_and(|draft| draft.moving.snapshots_to_free > 0)
            || self.store.replicas.import(shard).is_some_and(|import| import.precedes(catalog.cutoff))
            || match self.store.replicas.duty(shard) {
                // A copy adds to a draft, and the first one comes with a snapshot.
                Duty::Keep(through) => {
                    catalog.through < through || (!catalog.cutoff.is_none() && draft.is_none())
                }
                Duty::Hold => false,
                // A segment that ends after those of the voters can go only after their next snapshot. In a quiet shard none
                // would come, but all nodes write the one that this node asks for.
                Duty::Release(cutoff) => {
                    let is_futile = draft
                        .is_some_and(|draft| draft.moving.tries_at(cutoff.position) >= MAX_FUTILE_SNAPSHOTS);
                    self.frees_much(&catalog, if is_futile { cutoff.position } else { catalog.through })
                }
                Duty::Abandon => !catalog.cutoff.is_none(),
            }
    }
}
