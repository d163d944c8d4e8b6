//! Implements split history, where each node stores the older history of only some shards.
//!
//! Depending on its [`LocalHistoryPolicy`] for a shard, a node drops, imports or copies older segments. Each change takes
//! effect with the next snapshot.

use chat_catalog::{Catalog, LocalHistoryPolicy};
use chat_log::snapshot::ChunkRef;
use chat_state::ids::{Position, ShardId};

use super::{CatalogDraft, SnapshotWriter};
use crate::{copy::SegmentCopy, store::HistoryError};

/// Number of copied chunks after which a snapshot is requested, so that a restart loses little progress.
const SNAPSHOT_AFTER_COPIED_CHUNKS: u64 = 64;
/// Amount of deletable history, in chunks, above which a learner requests an extra snapshot to free the disk
/// space. Smaller amounts are deleted with the next regular snapshot.
const RELEASE_THRESHOLD_CHUNKS: u64 = 4;
/// Maximum number of snapshots that a learner requests in order to delete its history up to the same
/// position. The count resets when the voters have stored more history.
const MAX_RELEASE_ATTEMPTS: u8 = 3;

/// A node's progress in copying a shard's older message history from other nodes, or in deleting its own
/// copy.
#[derive(Default)]
pub(super) struct SplitHistoryProgress {
    copy: Option<SegmentCopy>,
    /// Number of bytes copied since the last snapshot.
    unsaved_bytes: u64,
    /// Number of further snapshots needed before the disk space of deleted segments is freed. The two latest
    /// snapshots are retained, and may still refer to these segments.
    snapshots_until_freed: u8,
    /// The event position up to which the last snapshot was allowed to delete this node's history segments.
    release_position: Position,
    /// Number of consecutive snapshots that tried to delete the history segments up to `release_position`.
    release_attempts: u8,
    /// Whether a copy failure has been logged since the last chunk was copied successfully.
    has_warned: bool,
}

impl SplitHistoryProgress {
    /// Returns the chunks received so far for the segment that is being copied from another node.
    pub(super) fn copied_chunks(&self) -> impl Iterator<Item = ChunkRef> {
        self.copy.iter().flat_map(|copy| &copy.copied_chunks).copied()
    }

    fn release_attempts_at(&self, position: Position) -> u8 {
        if self.release_position == position { self.release_attempts } else { 0 }
    }

    pub(super) fn on_snapshot_saved(&mut self) {
        self.unsaved_bytes = 0;
        self.snapshots_until_freed = self.snapshots_until_freed.saturating_sub(1);
    }
}

impl SnapshotWriter {
    /// Copies the next chunk of message history that this node lacks from another node.
    ///
    /// Returns the chunk's size in bytes, or `None` if nothing can be copied at the moment.
    pub fn copy_next_chunk(&mut self) -> Option<u64> {
        let store = &self.store;
        let snapshot_after_bytes = SNAPSHOT_AFTER_COPIED_CHUNKS * self.options.chunk_bytes as u64;
        for (&shard, draft) in &mut self.drafts {
            if draft.catalog_being_saved.is_some() {
                continue;
            }
            // The copy is only put back after a successful step. Skipping the shard or failing cancels it.
            let in_progress = draft.split_progress.copy.take();
            let is_missing_history = !draft.catalog.cutoff.is_none();
            if !is_missing_history
                || !matches!(store.replicas.history_policy(shard), LocalHistoryPolicy::Keep(_))
            {
                continue;
            }
            let started = in_progress.map_or_else(|| SegmentCopy::start(store, shard, &draft.catalog), Ok);
            let stepped = started.and_then(|mut copy| {
                let bytes = copy.step(store, &mut draft.catalog)?;
                Ok((bytes, copy))
            });
            match stepped {
                Ok((bytes, copy)) => {
                    draft.split_progress.unsaved_bytes += bytes;
                    draft.split_progress.has_warned = false;
                    if copy.is_complete() || draft.split_progress.unsaved_bytes >= snapshot_after_bytes {
                        draft.has_unsaved_result = true;
                    }
                    if !copy.is_complete() {
                        draft.split_progress.copy = Some(copy);
                    }
                    if draft.catalog.cutoff.is_none() {
                        let total_bytes = draft.catalog.total_bytes();
                        tracing::info!(shard = shard.0, bytes = total_bytes, "copied the history of a shard");
                    }
                    return Some(bytes);
                }
                // The usual cause is that the other node has compacted the segment.
                Err(HistoryError::Replica { .. }) => {}
                Err(error) => {
                    if !draft.split_progress.has_warned {
                        draft.split_progress.has_warned = true;
                        tracing::warn!(shard = shard.0, %error, "cannot copy history from another node; retrying");
                    }
                }
            }
        }
        None
    }

    /// Updates the shard's list of history segments with the changes that need no network access.
    ///
    /// Adds segments that were imported from other nodes, and removes segments that this node no longer has
    /// to store. If an administrator has accepted the loss of older history, stops treating that history as
    /// missing.
    pub(super) fn apply_local_changes(&mut self, shard: ShardId, draft: &mut CatalogDraft) {
        let previous_cutoff = draft.catalog.cutoff;
        if let Some(import) = self.store.replicas.completed_import(shard) {
            draft.catalog.prepend(&import);
        }
        let is_imported = draft.catalog.cutoff != previous_cutoff;
        match self.store.replicas.history_policy(shard) {
            // An import is only complete once a snapshot lists its segments, so they must not be dropped yet.
            LocalHistoryPolicy::Release(cutoff) if !is_imported => {
                if self.frees_enough_space(&draft.catalog, cutoff.position) {
                    draft.split_progress.snapshots_until_freed = 2;
                }
                draft.catalog.remove_segments_up_to(cutoff);
                let attempts = draft.split_progress.release_attempts_at(cutoff.position).saturating_add(1);
                draft.split_progress.release_position = cutoff.position;
                draft.split_progress.release_attempts = attempts;
                self.running_compaction.take_if(|running| {
                    running.shard == shard && running.after < draft.catalog.cutoff.position
                });
            }
            LocalHistoryPolicy::Abandon if !draft.catalog.cutoff.is_none() => {
                tracing::warn!(
                    shard = shard.0,
                    "abandoned the older history of a shard, because no node stores it and an administrator has accepted the loss"
                );
                draft.catalog.lower_cutoff(Position(0));
            }
            _ => {}
        }
        if draft.catalog.cutoff != previous_cutoff {
            draft.split_progress.copy = None;
        }
    }

    /// Returns whether deleting the history segments up to `position` would free enough disk space to justify
    /// extra snapshots.
    fn frees_enough_space(&self, catalog: &Catalog, position: Position) -> bool {
        let bytes: u64 = catalog.segments_up_to(position).iter().map(|segment| segment.bytes()).sum();
        let has_full_history = catalog.cutoff.is_none();
        let threshold =
            if has_full_history { 0 } else { RELEASE_THRESHOLD_CHUNKS * self.options.chunk_bytes as u64 };
        bytes > threshold
    }

    /// Returns whether a snapshot is needed to make progress with copying, importing or deleting the shard's
    /// older history.
    pub(super) fn split_history_needs_snapshot(&self, shard: ShardId) -> bool {
        if shard.is_directory() {
            return false;
        }
        let catalog = self.store.catalog(shard);
        let draft = self.drafts.get(&shard);
        let is_freeing_space = draft.is_some_and(|draft| draft.split_progress.snapshots_until_freed > 0);
        let has_unlisted_import = || {
            self.store
                .replicas
                .completed_import(shard)
                .is_some_and(|import| import.can_extend_below(catalog.cutoff))
        };
        if is_freeing_space || has_unlisted_import() {
            return true;
        }
        let is_missing_history = !catalog.cutoff.is_none();
        match self.store.replicas.history_policy(shard) {
            LocalHistoryPolicy::Keep(through) => {
                // A copy adds its segments to a draft, and only a snapshot creates the first draft.
                let copy_needs_draft = is_missing_history && draft.is_none();
                catalog.through < through || copy_needs_draft
            }
            LocalHistoryPolicy::Hold => false,
            // A segment that extends beyond the voters' segments can only be dropped after their next
            // snapshot. An idle shard would never get one, but a snapshot that this node requests is written
            // by all nodes.
            LocalHistoryPolicy::Release(cutoff) => {
                let attempts =
                    draft.map_or(0, |draft| draft.split_progress.release_attempts_at(cutoff.position));
                let droppable_through =
                    if attempts >= MAX_RELEASE_ATTEMPTS { cutoff.position } else { catalog.through };
                self.frees_enough_space(&catalog, droppable_through)
            }
            LocalHistoryPolicy::Abandon => is_missing_history,
        }
    }
}
