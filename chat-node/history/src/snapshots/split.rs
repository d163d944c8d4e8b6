//! Implements split history, where each node stores the older history of only some shards.
//!
//! Depending on its [`Duty`] for a shard, a node drops, imports or copies older segments. Each change takes
//! effect with the next snapshot.

use chat_catalog::{Catalog, Duty};
use chat_log::snapshot::ChunkRef;
use chat_state::ids::{Position, ShardId};

use super::{Draft, SnapshotWriter};
use crate::{copy::SegmentCopy, store::HistoryError};

/// Number of copied chunks after which a snapshot is requested, so that a restart loses little progress.
const SAVE_AFTER_CHUNKS: u64 = 64;
/// Amount of droppable history, in chunks, above which a learner requests an extra snapshot to free the
/// space. Smaller amounts are dropped at the next regular snapshot.
const RELEASE_AFTER_CHUNKS: u64 = 4;
/// Maximum number of snapshots that a learner requests to drop its history while the voters' stored history
/// does not advance.
const MAX_FUTILE_SNAPSHOTS: u8 = 3;

/// A node's progress in copying or dropping the older history of one shard.
#[derive(Default)]
pub(super) struct Moving {
    copy: Option<SegmentCopy>,
    /// Number of bytes copied since the last snapshot.
    unsaved_bytes: u64,
    /// Number of snapshots still needed to free the space of dropped segments. A disk retains the two latest
    /// snapshots.
    snapshots_to_free: u8,
    /// The position up to which the last snapshot was allowed to drop segments.
    release_position: Position,
    /// Number of consecutive snapshots that tried to drop segments up to `release_position`.
    release_attempts: u8,
    /// Whether a warning has been logged since the last successful copy step.
    has_warned: bool,
}

impl Moving {
    /// Returns the chunks that have been copied so far for a partially copied segment.
    pub(super) fn files(&self) -> impl Iterator<Item = ChunkRef> {
        self.copy.iter().flat_map(|copy| &copy.written).copied()
    }

    fn tries_at(&self, position: Position) -> u8 {
        if self.release_position == position { self.release_attempts } else { 0 }
    }

    pub(super) fn saved(&mut self) {
        self.unsaved_bytes = 0;
        self.snapshots_to_free = self.snapshots_to_free.saturating_sub(1);
    }
}

impl SnapshotWriter {
    /// Copies one chunk of missing history from another node.
    ///
    /// Returns the chunk's size in bytes, or `None` if nothing can be copied at the moment.
    pub fn copy(&mut self) -> Option<u64> {
        let store = &self.store;
        let snapshot_after_bytes = SAVE_AFTER_CHUNKS * self.options.chunk_bytes as u64;
        for (&shard, draft) in &mut self.drafts {
            if draft.saving.is_some() {
                continue;
            }
            // The copy is only put back after a successful step. Skipping the shard or failing cancels it.
            let in_progress = draft.moving.copy.take();
            let is_missing_history = !draft.catalog.cutoff.is_none();
            if !is_missing_history || !matches!(store.replicas.duty(shard), Duty::Keep(_)) {
                continue;
            }
            let started = in_progress.map_or_else(|| SegmentCopy::begin(store, shard, &draft.catalog), Ok);
            let stepped = started.and_then(|mut copy| {
                let bytes = copy.step(store, &mut draft.catalog)?;
                Ok((bytes, copy))
            });
            match stepped {
                Ok((bytes, copy)) => {
                    draft.moving.unsaved_bytes += bytes;
                    draft.moving.has_warned = false;
                    if copy.is_complete() || draft.moving.unsaved_bytes >= snapshot_after_bytes {
                        draft.has_result = true;
                    }
                    if !copy.is_complete() {
                        draft.moving.copy = Some(copy);
                    }
                    if draft.catalog.cutoff.is_none() {
                        let total_bytes = draft.catalog.bytes();
                        tracing::info!(shard = shard.0, bytes = total_bytes, "copied the history of a shard");
                    }
                    return Some(bytes);
                }
                // The usual cause is that the other node has compacted the segment.
                Err(HistoryError::Replica { .. }) => {}
                Err(error) => {
                    if !draft.moving.has_warned {
                        draft.moving.has_warned = true;
                        tracing::warn!(shard = shard.0, %error, "cannot copy history from another node; retrying");
                    }
                }
            }
        }
        None
    }

    /// Applies the catalog changes that need no network access: adds imported segments, drops segments that
    /// other nodes store, or gives up lost history.
    pub(super) fn follow_duty(&mut self, shard: ShardId, draft: &mut Draft) {
        let previous_cutoff = draft.catalog.cutoff;
        if let Some(import) = self.store.replicas.import(shard) {
            draft.catalog.prepend(&import);
        }
        let is_imported = draft.catalog.cutoff != previous_cutoff;
        match self.store.replicas.duty(shard) {
            // An import is only complete once a snapshot lists its segments, so they must not be dropped yet.
            Duty::Release(cutoff) if !is_imported => {
                if self.frees_much(&draft.catalog, cutoff.position) {
                    draft.moving.snapshots_to_free = 2;
                }
                draft.catalog.release(cutoff);
                let attempts = draft.moving.tries_at(cutoff.position).saturating_add(1);
                draft.moving.release_position = cutoff.position;
                draft.moving.release_attempts = attempts;
                self.running.take_if(|running| {
                    running.shard == shard && running.after < draft.catalog.cutoff.position
                });
            }
            Duty::Abandon if !draft.catalog.cutoff.is_none() => {
                tracing::warn!(
                    shard = shard.0,
                    "abandoned the older history of a shard, because no node stores it and an administrator has accepted the loss"
                );
                draft.catalog.lower_cutoff(Position(0));
            }
            _ => {}
        }
        if draft.catalog.cutoff != previous_cutoff {
            draft.moving.copy = None;
        }
    }

    /// Returns whether dropping the segments up to `position` frees enough space to justify extra snapshots.
    fn frees_much(&self, catalog: &Catalog, position: Position) -> bool {
        let bytes: u64 = catalog.up_to(position).iter().map(|segment| segment.bytes()).sum();
        let has_full_history = catalog.cutoff.is_none();
        let threshold =
            if has_full_history { 0 } else { RELEASE_AFTER_CHUNKS * self.options.chunk_bytes as u64 };
        bytes > threshold
    }

    /// Returns whether copying, importing or dropping the shard's older history is waiting for a snapshot.
    pub(super) fn move_waits(&self, shard: ShardId) -> bool {
        if shard.is_directory() {
            return false;
        }
        let catalog = self.store.catalog(shard);
        let draft = self.drafts.get(&shard);
        let is_freeing_space = draft.is_some_and(|draft| draft.moving.snapshots_to_free > 0);
        let has_unlisted_import =
            || self.store.replicas.import(shard).is_some_and(|import| import.precedes(catalog.cutoff));
        if is_freeing_space || has_unlisted_import() {
            return true;
        }
        let is_missing_history = !catalog.cutoff.is_none();
        match self.store.replicas.duty(shard) {
            Duty::Keep(through) => {
                // A copy adds its segments to a draft, and only a snapshot creates the first draft.
                let copy_needs_draft = is_missing_history && draft.is_none();
                catalog.through < through || copy_needs_draft
            }
            Duty::Hold => false,
            // A segment that extends beyond the voters' segments can only be dropped after their next
            // snapshot. An idle shard would never get one, but a snapshot that this node requests is written
            // by all nodes.
            Duty::Release(cutoff) => {
                let attempts = draft.map_or(0, |draft| draft.moving.tries_at(cutoff.position));
                let droppable_through =
                    if attempts >= MAX_FUTILE_SNAPSHOTS { cutoff.position } else { catalog.through };
                self.frees_much(&catalog, droppable_through)
            }
            Duty::Abandon => is_missing_history,
        }
    }
}
