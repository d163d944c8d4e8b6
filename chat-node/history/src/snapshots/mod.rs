//! Writes the snapshots of all shards, and compacts their segments between snapshots.
//!
//! A snapshot builds on the latest stored catalog, regardless of which node saved it. Disks and stores reject
//! a snapshot that lists a chunk which they no longer have. A node with a stale catalog therefore cannot
//! corrupt the history.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use chat_catalog::{Catalog, segment::Segment};
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewSnapshot, Snapshot, SnapshotError},
};
use chat_state::{
    channels::{self, history::Retention},
    ids::{Index, Position, ShardId},
    planted_bug,
};

use crate::{
    builder::write_in_memory_messages,
    compaction::Compaction,
    compaction_policy::{self, DueCompaction, Purpose, SegmentOptions},
    legacy_snapshot,
    pending_snapshot::{PendingSnapshot, PendingState},
    segment::check_catalog_covers,
    staged::StagedChunks,
    store::{HistoryError, SegmentStore},
};

mod abandoned_chunks;
mod split_history;

/// Prepares the snapshots of all shards. Also compacts and repairs their message history, and copies it
/// between nodes.
pub struct SnapshotWriter {
    store: Arc<SegmentStore>,
    options: SegmentOptions,
    /// The latest saved snapshot of each shard.
    latest: BTreeMap<ShardId, SavedSnapshot>,
    /// The size of each shard's most recently encoded state, in bytes.
    last_state_sizes: BTreeMap<ShardId, usize>,
    drafts: BTreeMap<ShardId, CatalogDraft>,
    /// The compaction or repair that is running in the background, if any.
    running_compaction: Option<Compaction>,
    /// The purpose of the background compaction that ran the latest step.
    last_step_purpose: Purpose,
    /// The capacity of the disk or store, or `u64::MAX` if it is unknown.
    capacity_bytes: u64,
}

/// The log index and the chunks of a saved snapshot.
struct SavedSnapshot {
    /// The index of the last log entry that the snapshot includes.
    index: Index,
    chunks: Vec<ChunkRef>,
}

impl From<&Snapshot> for SavedSnapshot {
    fn from(snapshot: &Snapshot) -> Self {
        Self { index: snapshot.meta.index, chunks: snapshot.chunks.clone() }
    }
}

/// Pending changes to a shard's catalog (its list of history segments). They are saved with the shard's next
/// snapshot.
struct CatalogDraft {
    /// The last saved list of history segments, on which this draft is based.
    base: Arc<Catalog>,
    /// The list of history segments to save: `base`, plus the segments written since `base` was saved.
    catalog: Catalog,
    /// Storage for the catalog's chunks. Small chunks that have not been written yet are held in memory.
    chunks: Arc<StagedChunks>,
    retention: Arc<Retention>,
    /// Chunks of message history that the catalog refers to, but that are missing from storage.
    missing: BTreeSet<ChunkRef>,
    /// The chunk that holds the encoded catalog while a snapshot is being saved. `None` if no save is in
    /// progress.
    catalog_being_saved: Option<ChunkRef>,
    /// Whether a background compaction or copy has finished, but its result has not been saved in a snapshot
    /// yet.
    ///
    /// The shard's next background compaction waits until that snapshot has released the input segments.
    has_unsaved_result: bool,
    /// Whether a compaction or a snapshot has failed. If so, background compaction is paused until a snapshot
    /// succeeds.
    has_failed: bool,
    split_progress: split_history::SplitHistoryProgress,
}

impl SnapshotWriter {
    /// Creates a snapshot writer. `existing` yields the snapshots that the node was restored from.
    pub fn new<'a>(
        store: Arc<SegmentStore>,
        existing: impl Iterator<Item = &'a Snapshot>,
        options: SegmentOptions,
    ) -> Self {
        let mut latest = BTreeMap::new();
        let mut last_state_sizes = BTreeMap::new();
        for snapshot in existing {
            latest.insert(snapshot.meta.shard, SavedSnapshot::from(snapshot));
            last_state_sizes.insert(snapshot.meta.shard, snapshot.state.len());
        }
        Self {
            store,
            options,
            latest,
            last_state_sizes,
            drafts: BTreeMap::new(),
            running_compaction: None,
            last_step_purpose: Purpose::Urgent,
            capacity_bytes: u64::MAX,
        }
    }

    /// Sets the capacity of the disk or store, which limits the size of merged segments.
    pub fn set_capacity(&mut self, bytes: u64) {
        self.capacity_bytes = bytes;
    }

    /// Writes the shard's new messages as a segment, and returns the snapshot to save.
    ///
    /// Returns `None` if a snapshot at the same or a later index exists. Otherwise, the caller must call
    /// [`Self::finish_save`] before preparing the shard's next snapshot.
    pub fn prepare(&mut self, pending: &PendingSnapshot) -> Result<Option<NewSnapshot>, HistoryError> {
        let shard = pending.meta.shard;
        // Reserve twice the previous size, because growing the buffer would copy it. Pages that are never
        // written use no physical memory.
        let state_capacity = 2 * self.last_state_sizes.get(&shard).copied().unwrap_or(0);
        let prepared = self.prepare_with_capacity(pending, state_capacity)?;
        if let Some(new) = &prepared {
            self.last_state_sizes.insert(shard, new.state.len());
        }
        Ok(prepared)
    }

    /// Returns the size in bytes that the state would have in a snapshot, without writing one.
    pub fn measure(&mut self, pending: &PendingSnapshot) -> usize {
        let bytes = pending.state_len();
        self.last_state_sizes.insert(pending.meta.shard, bytes);
        bytes
    }

    fn prepare_with_capacity(
        &mut self,
        pending: &PendingSnapshot,
        state_capacity: usize,
    ) -> Result<Option<NewSnapshot>, HistoryError> {
        let meta = pending.meta;
        let shard = meta.shard;
        let latest = self.latest.get(&shard);
        if latest.map_or(Index(0), |saved| saved.index) >= meta.index {
            return Ok(None);
        }
        let channels = match &pending.state {
            PendingState::Directory(directory) => {
                return Ok(Some(NewSnapshot::new(
                    meta,
                    directory.encode_state_with_capacity(state_capacity),
                )));
            }
            PendingState::Channels(channels) => channels,
        };
        let Some(retention) = channels.retention().map(Arc::new) else {
            let stored_chunks = latest.map_or(&[][..], |saved| saved.chunks.as_slice());
            return Ok(Some(legacy_snapshot::build_snapshot(meta, channels, stored_chunks)));
        };
        // If the stored catalog cannot be read, the catalog in memory replaces it.
        let base = self.store.reload(shard).unwrap_or_else(|_| self.store.catalog(shard));
        if base.index >= meta.index {
            return Ok(None);
        }
        check_catalog_covers(&base, shard, channels.stored_through())?;
        let mut draft = self.take_draft(shard, base, retention);
        self.apply_local_changes(shard, &mut draft);
        self.replace_abandoned_chunks(shard, &mut draft);
        let written = self.update_draft(shard, &mut draft, channels);
        draft.chunks.retain_only(&draft.catalog.files());
        let prepared = written.map(|()| {
            let mut new =
                draft.catalog.build_snapshot(meta, channels.encode_state_with_capacity(state_capacity));
            planted_bug!(StaleCatalogSaved => draft.missing.extend(draft.catalog.files()));
            draft.missing.retain(|file| is_chunk_missing(&self.store, shard, file));
            new.kept_chunks.retain(|file| !draft.missing.contains(file));
            new.kept_chunks.extend(
                self.running_compaction
                    .iter()
                    .filter(|running| running.shard == shard)
                    .flat_map(Compaction::written_chunks),
            );
            new.kept_chunks.extend(draft.split_progress.copied_chunks());
            new.kept_chunks.sort_unstable();
            new.kept_chunks.dedup();
            draft.chunks.add_to_snapshot(&mut new);
            let file = new.new_chunks[0].to_ref();
            draft.catalog_being_saved = Some(file);
            planted_bug!(MessagesEvictedEarly => self.store.publish(shard, file, draft.catalog.clone()));
            new
        });
        self.drafts.insert(shard, draft);
        prepared.map(Some)
    }

    /// Takes the shard's unsaved catalog (its list of history segments), or starts a new draft from the saved
    /// catalog `base`.
    ///
    /// A stale draft, such as one that builds on another catalog, is discarded. Starting a new draft cancels
    /// the shard's running compaction.
    fn take_draft(&mut self, shard: ShardId, base: Arc<Catalog>, retention: Arc<Retention>) -> CatalogDraft {
        planted_bug!(StaleCatalogSaved => self.drafts.entry(shard).and_modify(|it| it.base = base.clone()));
        let draft = self.drafts.remove(&shard).filter(|draft| {
            let has_same_base = *draft.base == *base;
            let is_ahead_of_state = draft.catalog.through > retention.position;
            has_same_base && !is_ahead_of_state
        });
        if let Some(draft) = draft {
            return CatalogDraft { retention, ..draft };
        }
        self.running_compaction.take_if(|running| running.shard == shard);
        let catalog = Catalog::clone(&base);
        CatalogDraft {
            base,
            catalog,
            chunks: StagedChunks::new(Arc::clone(&self.store.chunks), self.options.inline_compaction_bytes)
                .into(),
            retention,
            missing: BTreeSet::new(),
            catalog_being_saved: None,
            has_unsaved_result: false,
            has_failed: false,
            split_progress: split_history::SplitHistoryProgress::default(),
        }
    }

    /// Writes the shard's new messages as a segment and adds it to `draft`. Also drops expired segments, and
    /// runs small or urgent compactions.
    fn update_draft(
        &self,
        shard: ShardId,
        draft: &mut CatalogDraft,
        channels: &channels::Snapshot,
    ) -> Result<(), HistoryError> {
        let chunks = Arc::clone(&draft.chunks);
        let after = draft.catalog.through;
        draft.catalog.replace_segments(write_in_memory_messages(
            channels,
            &draft.retention,
            after,
            self.options,
            |new| chunks.write(shard, new),
        )?);
        draft.catalog.through = channels.position();
        let expired_before_ms = draft.retention.expired_before_ms();
        let has_unexpired_messages = |segment: &Arc<Segment>| {
            segment.extent().is_some_and(|extent| extent.newest_ms >= expired_before_ms)
        };
        draft
            .catalog
            .segments
            .retain(|segment| has_unexpired_messages(segment) || self.is_being_compacted(shard, segment));
        self.run_inline_compactions(shard, draft);
        Ok(())
    }

    /// Runs small or urgent compactions to completion, up to a byte budget. Other compactions run in the
    /// background.
    ///
    /// The budget limits the extra storage that is needed: a compaction's input segments are freed only after
    /// two more snapshots have been saved.
    fn run_inline_compactions(&self, shard: ShardId, draft: &mut CatalogDraft) {
        let chunks = Arc::clone(&draft.chunks);
        let budget = self.options.inline_compaction_bytes;
        let urgent_budget =
            2 * compaction_policy::max_segment_bytes(&draft.retention, self.options, self.capacity_bytes);
        let is_within_budget = |spent: u64, bytes: u64, is_urgent: bool| {
            if is_urgent { spent < urgent_budget } else { bytes <= budget && spent <= budget }
        };
        let mut spent = 0;
        while let Some((mut compaction, bytes)) =
            self.next_compaction(shard, draft, |bytes, is_urgent| is_within_budget(spent, bytes, is_urgent))
        {
            spent += bytes;
            let result = loop {
                if let Some(result) = compaction.step(&*chunks).transpose() {
                    break result;
                }
            };
            if !draft.apply_compaction_result(&self.store, &compaction, result) {
                break;
            }
            chunks.retain_only(&draft.catalog.files());
        }
    }

    fn is_being_compacted(&self, shard: ShardId, segment: &Segment) -> bool {
        let overlaps =
            |running: &Compaction| segment.through > running.after && segment.after < running.through;
        self.running_compaction.as_ref().is_some_and(|running| running.shard == shard && overlaps(running))
    }

    /// Returns the highest-priority compaction that `may_run` accepts, and its input size in bytes.
    ///
    /// `may_run` is called with each candidate's input size and whether the candidate is urgent.
    fn next_compaction(
        &self,
        shard: ShardId,
        draft: &CatalogDraft,
        may_run: impl Fn(u64, bool) -> bool,
    ) -> Option<(Compaction, u64)> {
        let segments = &draft.catalog.segments;
        let damaged = self.store.damaged_chunks(shard);
        let is_available = |segment: &Arc<Segment>| {
            !contains_any_chunk(segment, &damaged) && !self.is_being_compacted(shard, segment)
        };
        let candidates = compaction_policy::due_compactions(
            segments,
            &draft.retention,
            self.options,
            self.store.recent_bytes_per_shard,
            self.capacity_bytes,
        );
        for DueCompaction { segments: range, purpose } in candidates {
            let is_urgent = purpose == Purpose::Urgent;
            let inputs = &segments[range];
            let (Some(first), Some(last)) = (inputs.first(), inputs.last()) else { continue };
            let bytes: u64 = inputs.iter().map(|segment| segment.bytes()).sum();
            if !may_run(bytes, is_urgent) {
                continue;
            }
            let may_use_space = is_urgent || self.store.chunks.has_space_for(bytes);
            if may_use_space && inputs.iter().all(is_available) {
                let compaction = Compaction::new(
                    shard,
                    first.after,
                    last.through,
                    Arc::clone(&draft.chunks) as Arc<dyn Chunks>,
                    inputs.to_vec(),
                    Arc::clone(&draft.retention),
                    self.options,
                );
                return Some((compaction.with_purpose(purpose), bytes));
            }
        }
        None
    }

    /// Returns a compaction that rebuilds a damaged segment from another node's segments.
    ///
    /// Returns `None` if no segment is damaged, or if no other node has the messages.
    fn next_repair(&self, shard: ShardId, draft: &CatalogDraft) -> Option<Compaction> {
        let damaged = self.store.damaged_chunks(shard);
        let segment = draft.catalog.segments.iter().find(|segment| contains_any_chunk(segment, &damaged))?;
        let mut replicas = self.store.replicas.candidates_for(shard, Position(segment.after.0 + 1));
        // Rotate the candidates, so that a node whose own copy is damaged is not chosen every time.
        let first = usize::try_from(draft.base.index.0.checked_rem(replicas.len() as u64)?).unwrap_or(0);
        replicas.rotate_left(first);
        for replica in replicas {
            let Ok(remote) = Catalog::read_latest(&*replica, shard) else { continue };
            let covers_segment = remote.cutoff.position <= segment.after && remote.through >= segment.through;
            // The lineages may differ: all members follow the same log, but take their snapshots at different times.
            if covers_segment {
                tracing::info!(shard = shard.0, "repairing history from another node");
                return Some(Compaction::new(
                    shard,
                    segment.after,
                    segment.through,
                    replica,
                    remote.segments_between(segment.after, segment.through).collect(),
                    Arc::clone(&draft.retention),
                    self.options,
                ));
            }
        }
        None
    }

    /// Handles the result of saving the snapshot that [`Self::prepare`] returned. On success, makes the new
    /// history segments visible to readers.
    pub fn finish_save(&mut self, shard: ShardId, result: &Result<Snapshot, SnapshotError>) {
        match result {
            Ok(saved) => drop(self.latest.insert(shard, SavedSnapshot::from(saved))),
            // Another node has deleted a chunk that the snapshot refers to. Below feature level 5, forgetting
            // the stored chunks makes the next snapshot write the whole history.
            Err(SnapshotError::UnknownChunk { .. }) => drop(self.latest.remove(&shard)),
            Err(_) => {}
        }
        let Some(draft) = self.drafts.get_mut(&shard) else { return };
        let Some(file) = draft.catalog_being_saved.take() else { return };
        match result {
            Ok(_) => {
                draft.split_progress.on_snapshot_saved();
                self.store.publish(shard, file, draft.catalog.clone());
                draft.base = draft.catalog.clone().into();
                draft.has_unsaved_result = false;
                draft.has_failed = false;
            }
            // Keep the draft, so that the next attempt does not have to write the same segments again.
            Err(SnapshotError::Full { .. } | SnapshotError::Busy) => return,
            Err(_) => {
                self.running_compaction.take_if(|running| running.shard == shard);
                draft.catalog = Catalog::clone(&draft.base);
                draft.has_unsaved_result = false;
                draft.has_failed = true;
                draft.split_progress = split_history::SplitHistoryProgress::default();
                draft.missing = find_missing_chunks(&self.store, shard, &draft.base).unwrap_or_default();
            }
        }
        draft.chunks.retain_only(&[]);
    }

    /// Runs one step of a background compaction or repair. Returns `false` if there is nothing to do at the
    /// moment.
    pub fn step_compaction(&mut self) -> bool {
        let next = self.running_compaction.take().or_else(|| self.next_background_compaction());
        let Some(mut compaction) = next else { return false };
        let shard = compaction.shard;
        let Some(draft) = self.drafts.get_mut(&shard) else { return true };
        // The snapshot that is being saved would delete a new chunk, because it does not list the chunk.
        if draft.catalog_being_saved.is_some() {
            self.running_compaction = Some(compaction);
            return false;
        }
        self.last_step_purpose = compaction.purpose;
        match compaction.step(&*self.store.chunks).transpose() {
            None => self.running_compaction = Some(compaction),
            Some(result) => {
                let has_succeeded = draft.apply_compaction_result(&self.store, &compaction, result);
                draft.has_unsaved_result = has_succeeded;
                draft.has_failed = !has_succeeded;
            }
        }
        true
    }

    /// Returns how long to wait before the next call of [`Self::step_compaction`], given the duration of the
    /// previous call.
    pub fn compaction_pause(&self, step_duration: Duration) -> Duration {
        step_duration * self.last_step_purpose.pause_factor()
    }

    /// Returns the next repair or compaction to run in the background. Within a shard, repairs come first.
    fn next_background_compaction(&self) -> Option<Compaction> {
        for (&shard, draft) in &self.drafts {
            let waits_for_snapshot =
                draft.catalog_being_saved.is_some() || draft.has_unsaved_result || draft.has_failed;
            if waits_for_snapshot {
                continue;
            }
            if let Some(repair) = self.next_repair(shard, draft) {
                return Some(repair);
            }
            if let Some((compaction, _)) = self.next_compaction(shard, draft, |_, _| true) {
                return Some(compaction);
            }
        }
        None
    }

    /// Returns the shards that need a snapshot even if they have no new log entries.
    ///
    /// Some history maintenance only happens with a snapshot: committing a compaction, moving history between
    /// nodes, and starting a repair.
    pub fn shards_needing_snapshot(&mut self) -> Vec<ShardId> {
        // A compaction result is obsolete once another node has saved a snapshot.
        let is_outdated =
            |shard, draft: &CatalogDraft| self.store.reload(shard).is_ok_and(|newest| *newest != *draft.base);
        self.drafts.retain(|shard, draft| {
            let has_idle_result = draft.has_unsaved_result && draft.catalog_being_saved.is_none();
            !(has_idle_result && is_outdated(*shard, draft))
        });
        let needs_repair = |shard| {
            !self.store.damaged_chunks(shard).is_empty()
                && (!self.store.replicas.candidates_for(shard, Position(u64::MAX)).is_empty()
                    || !self.store.abandoned_chunks(shard).is_empty())
        };
        let needs_snapshot = |shard: &ShardId| {
            let is_idle = self.running_compaction.as_ref().is_none_or(|running| running.shard != *shard);
            self.is_waiting_for_snapshot(*shard) || (is_idle && needs_repair(*shard))
        };
        self.store.shards().filter(needs_snapshot).collect()
    }

    /// Returns whether `shard` needs a snapshot to commit a finished compaction or a transfer of history
    /// between nodes.
    pub fn is_waiting_for_snapshot(&self, shard: ShardId) -> bool {
        self.drafts.get(&shard).is_some_and(|draft| draft.has_unsaved_result)
            || self.split_history_needs_snapshot(shard)
    }
}

impl CatalogDraft {
    /// Applies the result of a compaction to the draft, and returns whether the compaction succeeded.
    ///
    /// After a failure, deletes the chunks that the compaction has written.
    fn apply_compaction_result(
        &mut self,
        store: &SegmentStore,
        compaction: &Compaction,
        result: Result<Segment, HistoryError>,
    ) -> bool {
        let shard = compaction.shard;
        let error = match result {
            Ok(segment) => {
                // A purge that found nothing to remove returns the existing chunks, which may be damaged.
                if !compaction.is_checking {
                    store.clear_damage_marks(shard, &segment);
                }
                self.catalog.replace_segments(segment);
                return true;
            }
            Err(error) => error,
        };
        // Delete the partial output. It may have filled the disk, and otherwise only a snapshot would delete
        // it.
        if let Ok(newest) = store.reload(shard) {
            let listed = [newest.files(), self.catalog.files()].concat();
            for file in compaction.written_chunks() {
                if !listed.contains(&file) {
                    store.chunks.discard(shard, &file);
                }
            }
        }
        if store.is_retryable_or_mark_damaged(&error) != Ok(true) {
            tracing::warn!(shard = shard.0, %error, "cannot compact history; retrying after the next snapshot. If this persists, check that the disk or store is reachable and has free space");
        }
        false
    }
}

fn contains_any_chunk(segment: &Segment, files: &BTreeSet<ChunkRef>) -> bool {
    segment.chunks.iter().any(|chunk| files.contains(&chunk.file))
}

/// Returns whether a chunk is missing from storage or truncated, by reading its last byte.
fn is_chunk_missing(store: &SegmentStore, shard: ShardId, file: &ChunkRef) -> bool {
    let end = store.chunks.read(shard, file, file.bytes.saturating_sub(1)..file.bytes);
    end.map_or_else(|error| error == ChunkError::Missing, |byte| byte.is_empty())
}

/// Returns the chunks that `catalog` lists but that are missing from storage, and marks them as damaged. A
/// snapshot that refers to such a chunk would be rejected.
///
/// Returns `None` if `catalog` is not the latest catalog, or is replaced during the check. Its chunks may
/// then be missing only because a compaction has replaced them.
fn find_missing_chunks(
    store: &SegmentStore,
    shard: ShardId,
    catalog: &Catalog,
) -> Option<BTreeSet<ChunkRef>> {
    let ensure_latest = || store.reload(shard).ok().filter(|newest| **newest == *catalog);
    ensure_latest()?;
    let missing: BTreeSet<_> =
        catalog.files().into_iter().filter(|file| is_chunk_missing(store, shard, file)).collect();
    ensure_latest()?;
    for file in missing.iter().copied() {
        store
            .is_retryable_or_mark_damaged(&HistoryError::Chunk { shard, file, error: ChunkError::Missing })
            .ok()?;
    }
    Some(missing)
}
