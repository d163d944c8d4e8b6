//! The segments of all shards as the threads of a node share them: the newest catalogs, queries, and known damage.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use chat_catalog::{
    Catalog, NoReplicas, Replicas,
    segment::{Block, Chunk, Segment, Slice, verify_chunk},
};
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::ChunkRef,
};
use chat_state::{
    channels::history::{Direction, Query, Record, Scan, Segments},
    ids::{Position, ShardId},
};

use crate::{
    block::{self, Row},
    cache::Cache,
    reader::ChunkReader,
    recovery_point::RecoveryPoint,
    remote::{Remote, Source},
    search::index::Head,
    segment::{check_catalog_reaches, may_match},
};

/// Attempts to read while compactions replace the chunks.
pub(crate) const TRIES: usize = 8;
/// Memory of a decoded message, without its text.
const ROW_BYTES: usize = 480;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    #[error("{0}")]
    Unavailable(String),
    #[error("{}, a part of the history of shard {shard}, cannot be read: {error}", file.name())]
    Chunk { shard: ShardId, file: ChunkRef, error: ChunkError },
    #[error(
        "the newest snapshot of shard {shard} has its history up to position {found}, but this node has seen one up to \
         {seen}: the store has lost it. The node restarts with the store's current data"
    )]
    Lost { shard: ShardId, found: Position, seen: Position },
    /// The next attempt asks another node.
    #[error("cannot read the older history of shard {shard} from another node: {reason}")]
    Replica { shard: ShardId, reason: String },
    #[error("this node does not store the older history of shard {shard}, and cannot get it: {reason}")]
    NoReplica { shard: ShardId, reason: String },
}

impl HistoryError {
    pub(crate) fn of(shard: ShardId, file: ChunkRef) -> impl Fn(ChunkError) -> Self {
        move |error| match error {
            ChunkError::Unavailable(reason) => Self::Unavailable(reason),
            error => Self::Chunk { shard, file, error },
        }
    }
}

impl From<ChunkError> for HistoryError {
    fn from(error: ChunkError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

#[derive(Clone, Copy, Debug)]
pub struct MemoryLimits {
    pub cache_bytes: usize,
    /// Of all shards together: the newest segments, which stay readable while a store is away.
    pub recent_bytes: u64,
}

pub struct SegmentStore {
    pub(crate) chunks: Arc<dyn Chunks>,
    pub(crate) replicas: Arc<dyn Replicas>,
    shards: BTreeMap<ShardId, Mutex<Shard>>,
    pub(crate) remotes: BTreeMap<ShardId, Remote>,
    pub(crate) recent_bytes_per_shard: u64,
    indexes: Cache<(ShardId, ChunkRef), Vec<Block>>,
    pub(crate) word_indexes: Cache<(ShardId, ChunkRef), Head>,
    blocks: Cache<(ShardId, ChunkRef, u64), Vec<Row>>,
}

#[derive(Default)]
struct Shard {
    catalog: Arc<Catalog>,
    file: Option<ChunkRef>,
    recent: BTreeMap<ChunkRef, Arc<Vec<u8>>>,
    damaged: BTreeSet<ChunkRef>,
}

impl Shard {
    fn adopt(&mut self, file: Option<ChunkRef>, catalog: Catalog) {
        let files = catalog.files();
        self.damaged.retain(|damaged| files.binary_search(damaged).is_ok());
        (self.file, self.catalog) = (file, catalog.into());
    }
}

impl SegmentStore {
    /// For a room without segments.
    pub fn new(chunks: Arc<dyn Chunks>, shards: u16, limits: MemoryLimits) -> Self {
        Self {
            chunks,
            shards: (1..=shards).map(|shard| (ShardId(shard), Mutex::default())).collect(),
            replicas: Arc::new(NoReplicas),
            remotes: (1..=shards).map(|shard| (ShardId(shard), Remote::default())).collect(),
            recent_bytes_per_shard: limits.recent_bytes / u64::from(shards),
            indexes: Cache::new(limits.cache_bytes / 4),
            word_indexes: Cache::new(limits.cache_bytes / 8),
            blocks: Cache::new(limits.cache_bytes / 8 * 5),
        }
    }

    /// With the catalogs of the snapshots that a node starts from.
    pub fn open(
        chunks: Arc<dyn Chunks>,
        start: &RecoveryPoint,
        limits: MemoryLimits,
    ) -> Result<Self, HistoryError> {
        let store = Self::new(chunks, start.shards(), limits);
        for snapshot in start.snapshots() {
            let Some(file) = snapshot.chunks.first().filter(|first| first.is_catalog()) else { continue };
            let shard = snapshot.meta.shard;
            let bytes =
                start.chunks(snapshot).map_err(|error| HistoryError::Unavailable(error.to_string()))?;
            let catalog = bytes.first().ok_or(ChunkError::Missing).and_then(|bytes| Catalog::decode(bytes));
            store.publish(shard, *file, catalog.map_err(HistoryError::of(shard, *file))?);
        }
        Ok(store)
    }

    /// For a node of a room in which each has its own segments.
    #[must_use]
    pub fn with_replicas(self, replicas: Arc<dyn Replicas>) -> Self {
        Self { replicas, ..self }
    }

    fn shard(&self, shard: ShardId) -> MutexGuard<'_, Shard> {
        self.shards[&shard].lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn shards(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.shards.keys().copied()
    }

    /// The newest that this node knows. A durable snapshot lists it.
    pub fn catalog(&self, shard: ShardId) -> Arc<Catalog> {
        Arc::clone(&self.shard(shard).catalog)
    }

    /// This node has saved a snapshot.
    pub(crate) fn publish(&self, shard: ShardId, file: ChunkRef, catalog: Catalog) {
        let mut known = self.shard(shard);
        if catalog.index > known.catalog.index {
            known.adopt(Some(file), catalog);
        }
    }

    /// Looks for a snapshot that another node has saved.
    pub fn reload(&self, shard: ShardId) -> Result<Arc<Catalog>, HistoryError> {
        let known = self.shard(shard).file;
        let mut tries = 0;
        let (file, catalog) = loop {
            let found = self.chunks.catalog(shard).and_then(|file| {
                let new = file.filter(|_| file != known);
                Ok((file, new.map(|new| Catalog::read(&*self.chunks, shard, &new)).transpose()?))
            });
            match found {
                Err(ChunkError::Missing) if tries < TRIES => tries += 1,
                found => break found?,
            }
        };
        let mut current = self.shard(shard);
        // Otherwise another thread was faster, and may have a newer one.
        if current.file == known && file != known {
            current.adopt(file, catalog.unwrap_or_default());
        }
        Ok(Arc::clone(&current.catalog))
    }

    /// A page is complete, or an error.
    pub fn answer(&self, query: &Query) -> Result<Vec<Record>, HistoryError> {
        self.retrying(|| query.answer(self))
    }

    /// Reads again while compactions replace the chunks.
    pub(crate) fn retrying<T>(&self, read: impl Fn() -> Result<T, HistoryError>) -> Result<T, HistoryError> {
        let mut tries = 0;
        loop {
            match read() {
                Err(error) if tries < TRIES && self.was_replaced(&error)? => tries += 1,
                answer => return answer,
            }
        }
    }

    /// Whether a read has failed only because a compaction has replaced its chunk, or on another node. Otherwise notes
    /// the damage.
    pub(crate) fn was_replaced(&self, error: &HistoryError) -> Result<bool, HistoryError> {
        let HistoryError::Chunk { shard, file, error: cause } = error else {
            return Ok(matches!(error, HistoryError::Replica { .. }));
        };
        let catalog = if *cause == ChunkError::Missing { self.reload(*shard)? } else { self.catalog(*shard) };
        let mut chunks = catalog.segments.iter().flat_map(|segment| &segment.chunks);
        let Some(Chunk { extent, .. }) = chunks.find(|chunk| chunk.file == *file) else { return Ok(true) };
        if self.shard(*shard).damaged.insert(*file) {
            tracing::error!(
                %error,
                oldest_ms = extent.oldest_ms,
                newest_ms = extent.newest_ms,
                "history is damaged. A replicated room repairs it from another node; restore any other from a backup"
            );
        }
        Ok(false)
    }

    /// The chunks of a shard that could not be read.
    pub fn damaged(&self, shard: ShardId) -> BTreeSet<ChunkRef> {
        self.shard(shard).damaged.clone()
    }

    /// A repair may write a chunk of the same name.
    pub(crate) fn note_written(&self, shard: ShardId, segment: &Segment) {
        self.shard(shard).damaged.retain(|file| segment.chunks.iter().all(|chunk| chunk.file != *file));
    }

    /// Reads and verifies a whole chunk.
    pub(crate) fn read_chunk(&self, shard: ShardId, file: ChunkRef) -> Result<Vec<u8>, HistoryError> {
        let bytes =
            self.chunks.read(shard, &file, 0..file.bytes).and_then(|bytes| verify_chunk(&file, bytes));
        let bytes = bytes.map_err(HistoryError::of(shard, file))?;
        // An administrator may have put it back.
        self.shard(shard).damaged.remove(&file);
        Ok(bytes)
    }

    /// Another node that has the messages from one position up to another.
    pub(crate) fn source(
        &self,
        shard: ShardId,
        positions: (Position, Position),
    ) -> Result<Source, HistoryError> {
        self.remotes[&shard].source(&*self.replicas, shard, positions)
    }

    /// Reads and verifies a whole chunk of another node.
    pub(crate) fn read_chunk_of(
        &self,
        source: &Source,
        shard: ShardId,
        file: ChunkRef,
    ) -> Result<Vec<u8>, HistoryError> {
        let bytes =
            source.chunks.read(shard, &file, 0..file.bytes).and_then(|bytes| verify_chunk(&file, bytes));
        bytes.map_err(|error| self.remotes[&shard].failed(source, shard, &error))
    }

    /// Loads the newest chunks that are not in memory yet, as far as they can be read now.
    pub fn keep_recent(&self) {
        for shard in self.shards() {
            let (catalog, mut left) = (self.catalog(shard), self.recent_bytes_per_shard);
            // Of a segment that is too large, the end has the newer messages.
            let newest =
                catalog.segments.iter().flat_map(|segment| &segment.chunks).rev().map(|chunk| chunk.file);
            let fits = |file: &ChunkRef| left.checked_sub(file.bytes).inspect(|rest| left = *rest).is_some();
            let mut wanted: Vec<ChunkRef> = newest.take_while(fits).collect();
            {
                let mut known = self.shard(shard);
                known.recent.retain(|file, _| wanted.contains(file));
                wanted.retain(|file| !known.recent.contains_key(file) && !known.damaged.contains(file));
            }
            for file in wanted {
                match self.read_chunk(shard, file) {
                    Ok(bytes) => drop(self.shard(shard).recent.insert(file, bytes.into())),
                    Err(error) => return drop(self.was_replaced(&error)),
                }
            }
        }
    }

    /// A chunk of this node, or of another.
    pub(crate) fn reader(&self, from: &Arc<dyn Chunks>, shard: ShardId, file: ChunkRef) -> ChunkReader {
        ChunkReader {
            from: Arc::clone(from),
            shard,
            file,
            recent: self.shard(shard).recent.get(&file).cloned(),
        }
    }

    pub(crate) fn index(&self, reader: &ChunkReader, index: Slice) -> Result<Arc<Vec<Block>>, ChunkError> {
        self.indexes.get((reader.shard, reader.file), || {
            let blocks: Vec<Block> = index.decode_index(&reader.read(index.range())?)?;
            let bytes = blocks.capacity() * size_of::<Block>();
            Ok((blocks, bytes))
        })
    }

    fn block(&self, reader: &ChunkReader, slice: Slice) -> Result<Arc<Vec<Row>>, ChunkError> {
        self.blocks.get((reader.shard, reader.file, slice.range().start), || {
            let rows = reader.block(slice)?;
            let bytes = rows.iter().map(|(_, record)| ROW_BYTES + block::size(record)).sum();
            Ok((rows, bytes))
        })
    }

    fn scan_chunk(
        &self,
        from: &Arc<dyn Chunks>,
        scan: &Scan,
        chunk: &Chunk,
        mut visit: impl FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, ChunkError> {
        let reader = self.reader(from, scan.shard, chunk.file);
        let index = self.index(&reader, chunk.index)?;
        for block in in_order(&index, scan.direction).filter(|block| may_match(&block.extent, scan)) {
            let rows = self.block(&reader, block.slice)?;
            let own = in_order(&rows, scan.direction).filter(|(key, _)| *key == scan.key);
            if own.map(|(_, record)| record).try_for_each(&mut visit).is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Visits the messages of a node's segments up to the position `last`.
    fn scan_segments(
        &self,
        Source { chunks, catalog }: &Source,
        (scan, last): (&Scan, Position),
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, HistoryError> {
        for segment in in_order(&catalog.segments, scan.direction).filter(|segment| segment.after < last) {
            if !scan.spans.iter().any(|span| *span.end() > segment.after && *span.start() <= segment.through)
            {
                continue;
            }
            for chunk in
                in_order(&segment.chunks, scan.direction).filter(|chunk| may_match(&chunk.extent, scan))
            {
                let own = |record: &Record| {
                    if segment.has(record.at) && record.at <= last {
                        visit(record)
                    } else {
                        ControlFlow::Continue(())
                    }
                };
                let scanned = self.scan_chunk(chunks, scan, chunk, own);
                #[cfg(feature = "mutations")]
                if scanned.is_err()
                    && chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::ReadErrorEndsPage)
                {
                    return Ok(ControlFlow::Break(()));
                }
                if scanned.map_err(HistoryError::of(scan.shard, chunk.file))?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Visits the messages up to this node's cutoff, on another node.
    fn scan_remote(
        &self,
        (scan, cutoff): (&Scan, Position),
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, HistoryError> {
        let Some(first) = scan.first_position().filter(|first| *first <= cutoff) else {
            return Ok(ControlFlow::Continue(()));
        };
        let scanned = self.source(scan.shard, (first, cutoff)).and_then(|source| {
            let scanned = self.scan_segments(&source, (scan, cutoff), visit);
            scanned.map_err(|error| self.remotes[&scan.shard].failed(&source, scan.shard, &error))
        });
        #[cfg(feature = "mutations")]
        if scanned.is_err()
            && chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::VoterErrorEndsPage)
        {
            return Ok(ControlFlow::Break(()));
        }
        scanned
    }
}

impl Segments for SegmentStore {
    type Error = HistoryError;

    fn scan(
        &self,
        scan: &Scan,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), HistoryError> {
        let own = Source { chunks: Arc::clone(&self.chunks), catalog: self.catalog(scan.shard) };
        check_catalog_reaches(
            &own.catalog,
            scan.shard,
            scan.spans.last().map_or(Position(0), |span| *span.end()),
        )?;
        let (older, newer) = ((scan, own.catalog.cutoff.position), (scan, Position(u64::MAX)));
        match scan.direction {
            Direction::Forward if self.scan_remote(older, visit)?.is_continue() => {
                self.scan_segments(&own, newer, visit).map(drop)
            }
            Direction::Backward if self.scan_segments(&own, newer, visit)?.is_continue() => {
                self.scan_remote(older, visit).map(drop)
            }
            Direction::Forward | Direction::Backward => Ok(()),
        }
    }
}

fn in_order<T>(items: &[T], direction: Direction) -> impl Iterator<Item = &T> {
    (0..items.len())
        .map(move |n| &items[if direction == Direction::Forward { n } else { items.len() - 1 - n }])
}
