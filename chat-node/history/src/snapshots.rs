//! Makes the snapshots of all shards, and compacts their segments between them.
//!
//! A snapshot builds on the newest catalog that is stored, whichever node has saved it. Disks and stores refuse one that
//! lists a chunk which they no longer have, so a node with an old catalog can do no harm.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_catalog::{Catalog, segment::Segment};
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewSnapshot, Snapshot, SnapshotError},
};
use chat_state::{
    channels::{self, history::Retention},
    ids::{Index, Position, ShardId},
};

use crate::{
    builder::write_tail,
    compaction::Compaction,
    early,
    pending::{PendingSnapshot, PendingState},
    plan::{self, Due, Options},
    segment::check_catalog_reaches,
    staged::Staged,
    store::{HistoryError, SegmentStore},
};

mod split;

pub struct SnapshotWriter {
    store: Arc<SegmentStore>,
    options: Options,
    /// For each shard: the last entry in its newest snapshot, and the chunks of that.
    newest: BTreeMap<ShardId, (Index, Vec<ChunkRef>)>,
    drafts: BTreeMap<ShardId, Draft>,
    running: Option<Compaction>,
}

/// The next catalog of a shard.
struct Draft {
    base: Arc<Catalog>,
    /// The base, with the segments that were written since.
    catalog: Catalog,
    /// Has every chunk of the catalog.
    chunks: Arc<Staged>,
    retention: Arc<Retention>,
    /// Chunks that the catalog lists, although they no longer exist.
    missing: BTreeSet<ChunkRef>,
    /// The catalog of the snapshot that is being saved.
    saving: Option<ChunkRef>,
    /// A compaction has ended in the background. No other begins before a snapshot has freed its inputs.
    has_result: bool,
    /// One has failed, and is tried again after the next snapshot.
    has_failed: bool,
    moving: split::Moving,
}

impl SnapshotWriter {
    /// `existing` are the snapshots that the node starts from.
    pub fn new<'a>(
        store: Arc<SegmentStore>,
        existing: impl Iterator<Item = &'a Snapshot>,
        options: Options,
    ) -> Self {
        let newest =
            existing.map(|found| (found.meta.shard, (found.meta.index, found.chunks.clone()))).collect();
        Self { store, options, newest, drafts: BTreeMap::new(), running: None }
    }

    /// Stores the new messages, and returns the snapshot to save; `None` if there is a newer one. [`Self::saved`] must
    /// follow before the next of this shard.
    pub fn prepare(&mut self, pending: &PendingSnapshot) -> Result<Option<NewSnapshot>, HistoryError> {
        let (meta, shard) = (pending.meta, pending.meta.shard);
        let (covered, chunks) =
            self.newest.get(&shard).map_or((Index(0), &[][..]), |(index, chunks)| (*index, chunks));
        let channels = match &pending.state {
            _ if covered >= meta.index => return Ok(None),
            PendingState::Directory(directory) => {
                return Ok(Some(NewSnapshot::new(meta, directory.encode_state())));
            }
            PendingState::Channels(channels) => channels,
        };
        let Some(retention) = channels.retention().map(Arc::new) else {
            return Ok(Some(early::snapshot(meta, channels, chunks)));
        };
        // If the stored catalog is damaged, the one in memory replaces it.
        let base = self.store.reload(shard).unwrap_or_else(|_| self.store.catalog(shard));
        if base.index >= meta.index {
            return Ok(None);
        }
        check_catalog_reaches(&base, shard, channels.stored_through())?;
        let mut draft = self.take_draft(shard, base, retention);
        self.follow_duty(shard, &mut draft);
        let written = self.extend(shard, &mut draft, channels);
        draft.chunks.keep(&draft.catalog.files());
        let prepared = written.map(|()| {
            let mut new = draft.catalog.snapshot(meta, channels.encode_state());
            #[cfg(feature = "mutations")]
            if chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::StaleCatalogSaved) {
                draft.missing.extend(draft.catalog.files());
            }
            draft.missing.retain(|file| is_missing(&self.store, shard, file));
            new.kept_chunks.retain(|file| !draft.missing.contains(file));
            new.kept_chunks.extend(
                self.running.iter().filter(|running| running.shard == shard).flat_map(Compaction::files),
            );
            new.kept_chunks.extend(draft.moving.files());
            new.kept_chunks.sort_unstable();
            new.kept_chunks.dedup();
            draft.chunks.add_to(&mut new);
            draft.saving = Some(new.new_chunks[0].reference());
            new
        });
        #[cfg(feature = "mutations")]
        if let Some(file) = draft.saving
            && chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::TailDroppedEarly)
        {
            self.store.publish(shard, file, draft.catalog.clone());
        }
        self.drafts.insert(shard, draft);
        prepared.map(Some)
    }

    /// The draft on this base. One on another base is given up.
    fn take_draft(&mut self, shard: ShardId, base: Arc<Catalog>, retention: Arc<Retention>) -> Draft {
        #[cfg(feature = "mutations")]
        if let Some(draft) = self.drafts.get_mut(&shard).filter(|_| {
            chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::StaleCatalogSaved)
        }) {
            draft.base = Arc::clone(&base);
        }
        let draft = self
            .drafts
            .remove(&shard)
            .filter(|draft| *draft.base == *base && draft.catalog.through <= retention.position);
        if let Some(draft) = draft {
            return Draft { retention, ..draft };
        }
        self.running.take_if(|running| running.shard == shard);
        let catalog = Catalog::clone(&base);
        Draft {
            base,
            catalog,
            chunks: Staged::new(Arc::clone(&self.store.chunks), self.options.quick_bytes).into(),
            retention,
            missing: BTreeSet::new(),
            saving: None,
            has_result: false,
            has_failed: false,
            moving: split::Moving::default(),
        }
    }

    /// Adds the new messages, and runs the compactions that are quick or urgent.
    fn extend(
        &self,
        shard: ShardId,
        draft: &mut Draft,
        channels: &channels::Snapshot,
    ) -> Result<(), HistoryError> {
        let (chunks, after) = (Arc::clone(&draft.chunks), draft.catalog.through);
        draft.catalog.replace(write_tail(channels, &draft.retention, after, self.options, |new| {
            chunks.write(shard, new)
        })?);
        draft.catalog.through = channels.position();
        let expired_before_ms = draft.retention.expired_before_ms();
        let is_needed =
            |segment: &Arc<Segment>| segment.extent().is_some_and(|all| all.newest_ms >= expired_before_ms);
        draft.catalog.segments.retain(|segment| is_needed(segment) || self.is_running_on(shard, segment));
        // The rest follows in the background: the space of the inputs is free only after this snapshot and the next.
        let quick = self.options.quick_bytes;
        let (mut spent, urgent) = (0, 2 * plan::largest_segment(&draft.retention, self.options));
        let may_run = |spent, bytes, is_urgent| {
            if is_urgent { spent < urgent } else { bytes <= quick && spent <= quick }
        };
        while let Some((mut compaction, bytes)) =
            self.next_compaction(shard, draft, |bytes, is_urgent| may_run(spent, bytes, is_urgent))
        {
            spent += bytes;
            let ended = loop {
                if let Some(ended) = compaction.step(&*chunks).transpose() {
                    break ended;
                }
            };
            if !draft.take_result(&self.store, &compaction, ended) {
                break;
            }
            chunks.keep(&draft.catalog.files());
        }
        Ok(())
    }

    fn is_running_on(&self, shard: ShardId, segment: &Segment) -> bool {
        let is_on = |running: &Compaction| segment.through > running.after && segment.after < running.through;
        self.running.as_ref().is_some_and(|running| running.shard == shard && is_on(running))
    }

    /// The most important compaction that may run, by its size and urgency. Returns its size too.
    fn next_compaction(
        &self,
        shard: ShardId,
        draft: &Draft,
        may_run: impl Fn(u64, bool) -> bool,
    ) -> Option<(Compaction, u64)> {
        let (segments, damaged) = (&draft.catalog.segments, self.store.damaged(shard));
        let is_free =
            |segment: &Arc<Segment>| !is_among(segment, &damaged) && !self.is_running_on(shard, segment);
        plan::due(segments, &draft.retention, self.options, self.store.recent_bytes_per_shard)
            .into_iter()
            .find_map(|Due { segments: range, is_urgent }| {
                let inputs = &segments[range];
                let bytes = inputs.iter().map(|segment| segment.bytes()).sum();
                let place = (shard, inputs.first()?.after, inputs.last()?.through);
                (may_run(bytes, is_urgent)
                    && (is_urgent || self.store.chunks.has_space_for(bytes))
                    && inputs.iter().all(is_free))
                .then(|| {
                    let source = (Arc::clone(&draft.chunks) as Arc<dyn Chunks>, inputs.to_vec());
                    (Compaction::new(place, source, Arc::clone(&draft.retention), self.options), bytes)
                })
            })
    }

    /// A damaged segment is written again from the segments of another node.
    fn next_repair(&self, shard: ShardId, draft: &Draft) -> Option<Compaction> {
        let damaged = self.store.damaged(shard);
        let segment = draft.catalog.segments.iter().find(|segment| is_among(segment, &damaged))?;
        let mut replicas = self.store.replicas.having(shard, Position(segment.after.0 + 1));
        // One whose own copy is damaged must not be asked every time.
        let first = usize::try_from(draft.base.index.0.checked_rem(replicas.len() as u64)?).unwrap_or(0);
        replicas.rotate_left(first);
        replicas.into_iter().find_map(|replica| {
            let other = Catalog::newest(&*replica, shard).ok()?;
            let has_all = other.cutoff.position <= segment.after && other.through >= segment.through;
            (other.lineage == draft.base.lineage && has_all).then(|| {
                tracing::info!(shard = shard.0, "repairing history from another node");
                let source = (replica, other.between(segment.after, segment.through).collect());
                Compaction::new(
                    (shard, segment.after, segment.through),
                    source,
                    Arc::clone(&draft.retention),
                    self.options,
                )
            })
        })
    }

    /// Takes the answer of the log to the snapshot that was prepared.
    pub fn saved(&mut self, shard: ShardId, answer: &Result<Snapshot, SnapshotError>) {
        match answer {
            Ok(saved) => drop(self.newest.insert(shard, (saved.meta.index, saved.chunks.clone()))),
            // Another node has removed a chunk that this one refers to. Below level 5, the next snapshot has all history.
            Err(SnapshotError::UnknownChunk { .. }) => drop(self.newest.remove(&shard)),
            Err(_) => {}
        }
        let Some(draft) = self.drafts.get_mut(&shard) else { return };
        let Some(file) = draft.saving.take() else { return };
        match answer {
            Ok(_) => {
                draft.moving.saved();
                self.store.publish(shard, file, draft.catalog.clone());
                (draft.base, draft.has_result, draft.has_failed) =
                    (draft.catalog.clone().into(), false, false);
            }
            // The next attempt need not write the same segments again.
            Err(SnapshotError::Full { .. } | SnapshotError::Busy) => return,
            Err(_) => {
                self.running.take_if(|running| running.shard == shard);
                (draft.catalog, draft.has_result, draft.has_failed) =
                    (Catalog::clone(&draft.base), false, true);
                draft.moving = split::Moving::default();
                draft.missing = find_missing(&self.store, shard, &draft.base).unwrap_or_default();
            }
        }
        draft.chunks.keep(&[]);
    }

    /// Runs a step of compaction or repair. Returns false if there is nothing to do.
    pub fn compact(&mut self) -> bool {
        let is_ready = |draft: &Draft| draft.saving.is_none() && !draft.has_result && !draft.has_failed;
        let next = || {
            self.drafts.iter().filter(|(_, draft)| is_ready(draft)).find_map(|(shard, draft)| {
                self.next_repair(*shard, draft)
                    .or_else(|| Some(self.next_compaction(*shard, draft, |_, _| true)?.0))
            })
        };
        let next = self.running.is_none().then(next).flatten();
        let Some(mut compaction) = self.running.take().or(next) else { return false };
        let shard = compaction.shard;
        let Some(draft) = self.drafts.get_mut(&shard) else { return true };
        // The snapshot would remove a chunk that it does not list.
        let may_write = draft.saving.is_none();
        match may_write.then(|| compaction.step(&*self.store.chunks).transpose()).flatten() {
            None => self.running = Some(compaction),
            Some(ended) => {
                draft.has_result = draft.take_result(&self.store, &compaction, ended);
                draft.has_failed = !draft.has_result;
            }
        }
        may_write
    }

    /// The shards that need a snapshot although they may have no new entries: it puts the result of a compaction into
    /// use, or a repair begins with it.
    pub fn waiting_shards(&mut self) -> Vec<ShardId> {
        // A result is useless once another node has saved a snapshot.
        let is_outdated =
            |shard, draft: &Draft| self.store.reload(shard).is_ok_and(|newest| *newest != *draft.base);
        self.drafts.retain(|shard, draft| {
            !(draft.has_result && draft.saving.is_none() && is_outdated(*shard, draft))
        });
        let needs_repair = |shard| {
            !self.store.damaged(shard).is_empty()
                && !self.store.replicas.having(shard, Position(u64::MAX)).is_empty()
        };
        let is_waiting = |shard: &ShardId| {
            let is_idle = self.running.as_ref().is_none_or(|running| running.shard != *shard);
            self.has_result(*shard) || (is_idle && needs_repair(*shard))
        };
        self.store.shards().filter(is_waiting).collect()
    }

    /// Whether a compaction of the shard has ended, or its history moves, and that waits for a snapshot.
    pub fn has_result(&self, shard: ShardId) -> bool {
        self.drafts.get(&shard).is_some_and(|draft| draft.has_result) || self.move_waits(shard)
    }
}

impl Draft {
    /// Returns whether the compaction has succeeded.
    fn take_result(
        &mut self,
        store: &SegmentStore,
        compaction: &Compaction,
        ended: Result<Segment, HistoryError>,
    ) -> bool {
        let shard = compaction.shard;
        let error = match ended {
            Ok(segment) => {
                store.note_written(shard, &segment);
                self.catalog.replace(segment);
                return true;
            }
            Err(error) => error,
        };
        // They may have filled the disk, and only a snapshot would remove them.
        if let Ok(newest) = store.reload(shard) {
            let listed = [newest.files(), self.catalog.files()].concat();
            let unlisted = compaction.files().filter(|file| !listed.contains(file));
            unlisted.for_each(|file| store.chunks.discard(shard, &file));
        }
        if store.was_replaced(&error) != Ok(true) {
            tracing::warn!(shard = shard.0, %error, "cannot compact history; it is tried again after the next snapshot");
        }
        false
    }
}

fn is_among(segment: &Segment, files: &BTreeSet<ChunkRef>) -> bool {
    segment.chunks.iter().any(|chunk| files.contains(&chunk.file))
}

fn is_missing(store: &SegmentStore, shard: ShardId, file: &ChunkRef) -> bool {
    let end = store.chunks.read(shard, file, file.bytes.saturating_sub(1)..file.bytes);
    end.map_or_else(|error| error == ChunkError::Missing, |byte| byte.is_empty())
}

/// The chunks that a stored catalog lacks, without which every further snapshot would be refused. `None` unless it was
/// the newest all the time: the chunks of an older one are missing because they have successors.
fn find_missing(store: &SegmentStore, shard: ShardId, catalog: &Catalog) -> Option<BTreeSet<ChunkRef>> {
    let is_newest = || store.reload(shard).ok().filter(|newest| **newest == *catalog);
    is_newest()?;
    let missing: BTreeSet<_> =
        catalog.files().into_iter().filter(|file| is_missing(store, shard, file)).collect();
    is_newest()?;
    for file in missing.iter().copied() {
        store.was_replaced(&HistoryError::Chunk { shard, file, error: ChunkError::Missing }).ok()?;
    }
    Some(missing)
}
