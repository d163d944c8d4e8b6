//! Full-text search across the history of many conversations.
//!
//! Chunks and blocks are read in time order, so the first results need only a few reads. A chunk's word index
//! (`index.rs`) selects the blocks that may contain a match. `text_matching.rs` decides whether a message matches,
//! and the shard's state decides whether the message still exists. `chat_state::folding` normalizes texts and queries.
//! `word_scan.rs` uses the same index to scan a whole shard.

pub(crate) mod index;
mod text_matching;
mod word_scan;

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use chat_catalog::segment::{Block, Chunk, Extent, Segment, Slice};
use chat_log::chunks::ChunkError;
use chat_protocol::search::SearchRequest;
use chat_state::{
    channels::history::{
        ConversationKey, Direction, Lane, Matches, Record, Search, SearchScope, SegmentScan,
    },
    folding::TermVersion,
    ids::{Position, ShardId},
};

use self::text_matching::{Pattern, index_lookups};
use crate::{
    block::Row,
    reader::ChunkReader,
    remote::SegmentSource,
    segment::{check_catalog_covers, may_match},
    store::{HistoryError, SegmentStore},
};

/// Maximum number of search terms that are looked up in the full-text index. Each term costs one read per
/// chunk, and additional terms barely narrow the search.
const MAX_INDEX_LOOKUPS: usize = 8;

/// Maximum number of blocks (32 MiB of text) that a search reads although an outdated word index lists no match
/// in them. Such an index lacks the terms that only the current rules produce.
///
/// In the chunks after the one that reaches this limit, the search relies on the outdated index, because scanning
/// a long history would time out.
const MAX_UNLISTED_BLOCKS: usize = 1_024;

/// Maximum number of reads that a search runs concurrently. A read spends most of its time waiting for the
/// store or another node.
const MAX_CONCURRENT_READS: usize = 8;

/// A function that runs the given closures, possibly concurrently, and returns when all have finished. It
/// must call each closure exactly once.
pub type ConcurrentRunner = fn(&[&(dyn Fn() + Sync)]);

/// Identifies the messages of a conversation that are stored in one shard.
type ConversationPartId = (ShardId, ConversationKey);

/// A timestamp as a sort key that increases in the search direction. For a backward search, the bits of the
/// timestamp are inverted.
type TimeRank = u64;

impl SegmentStore {
    /// Searches the message history.
    ///
    /// The search ends early once `should_stop` returns `true`. The callback's argument tells whether a match
    /// has been found yet. To continue an incomplete search, start again from [`Matches::next_ms`].
    pub fn search(
        &self,
        search: &Search,
        should_stop: impl Fn(bool) -> bool,
        run_concurrently: ConcurrentRunner,
    ) -> Result<Matches, HistoryError> {
        self.with_retries(|| {
            let scopes = search.scopes(self)?;
            let mut run = SearchRun::new(self, search, &scopes);
            scopes.iter().for_each(|scope| run.search_tail(scope, || should_stop(false)));
            self.shards().try_for_each(|shard| run.queue_chunks(shard))?;
            while run.confirmed_matches().count() < search.request.limit
                && !should_stop(run.confirmed_matches().next().is_some())
                && !run.steps.is_empty()
            {
                run.run_next_steps(run_concurrently)?;
            }
            Ok(run.matches())
        })
    }

    /// Returns the local and remote chunks that together contain a shard's messages at positions `first..=last`.
    fn candidate_chunks(
        &self,
        shard: ShardId,
        first: Position,
        last: Position,
    ) -> Result<Vec<Arc<CandidateChunk>>, HistoryError> {
        let local = SegmentSource { chunks: Arc::clone(&self.chunks), catalog: self.catalog(shard) };
        check_catalog_covers(&local.catalog, shard, last)?;
        let cutoff = local.catalog.cutoff.position;
        let remote = (first <= cutoff).then(|| self.remote_source(shard, (first, cutoff))).transpose()?;
        let mut candidates = Vec::new();
        for (source, last) in [(local, None)].into_iter().chain(remote.map(|source| (source, Some(cutoff)))) {
            for segment in
                source.catalog.segments.iter().filter(|segment| last.is_none_or(|last| segment.after < last))
            {
                for (chunk_index, chunk) in segment.chunks.iter().enumerate() {
                    candidates.push(Arc::new(CandidateChunk {
                        reader: self.reader(&source.chunks, shard, chunk.file),
                        segment: Arc::clone(segment),
                        chunk_index,
                        remote: last.map(|last| (source.clone(), last)),
                    }));
                }
            }
        }
        Ok(candidates)
    }
}

/// A chunk that may contain messages that match the search.
struct CandidateChunk {
    reader: ChunkReader,
    segment: Arc<Segment>,
    /// The index of the chunk in `segment`.
    chunk_index: usize,
    /// For a remote chunk, the node that stores it and the last log position to search on that node. `None`
    /// for a local chunk.
    remote: Option<(SegmentSource, Position)>,
}

impl CandidateChunk {
    fn chunk(&self) -> &Chunk {
        &self.segment.chunks[self.chunk_index]
    }

    fn contains_position(&self, at: Position) -> bool {
        self.segment.covers(at) && self.remote.as_ref().is_none_or(|(_, last)| at <= *last)
    }

    fn handle_read_failure(&self, store: &SegmentStore, error: ChunkError) -> HistoryError {
        let ChunkReader { shard, file, .. } = self.reader;
        match &self.remote {
            Some((source, _)) => store.remotes[&shard].handle_read_failure(source, shard, &error),
            None => HistoryError::for_chunk(shard, file)(error),
        }
    }
}

/// A pending read of a search. It reads the messages of `block`. If `block` is `None`, it instead finds the
/// chunk's blocks that may contain a match.
struct SearchStep {
    chunk: Arc<CandidateChunk>,
    block: Option<Slice>,
}

/// The result of one read of a search: either the messages of a block, or the blocks of a chunk that may
/// contain a match.
enum StepOutput {
    Rows(Vec<Row>),
    Blocks {
        candidates: Vec<Block>,
        /// The other blocks of the chunk, if its word index is outdated and so cannot rule them out.
        unlisted: Vec<Block>,
    },
}

impl SearchStep {
    fn read(&self, store: &SegmentStore, request: &SearchRequest) -> Result<StepOutput, ChunkError> {
        let (reader, chunk) = (&self.chunk.reader, self.chunk.chunk());
        if let Some(block) = self.block {
            // Bypass the block cache, so that a search does not evict the history that users are reading.
            return reader.read_block(block).map(StepOutput::Rows);
        }
        let has_terms = !request.phrases.is_empty() || !request.refers_to.is_empty();
        let Some(words) = chunk.word_index.filter(|_| has_terms || request.from.is_some()) else {
            let candidates = store.load_block_index(reader, chunk.index)?.to_vec();
            return Ok(StepOutput::Blocks { candidates, unlisted: Vec::new() });
        };
        let head = store.word_indexes.get_or_load((reader.shard, reader.file), || {
            let head = index::IndexHeader::decode(words, &reader.read(words.range())?)?;
            let bytes = head.memory_bytes();
            Ok::<_, ChunkError>((head, bytes))
        })?;
        let mut lookups = index_lookups(request, head.term_version);
        lookups.truncate(MAX_INDEX_LOOKUPS);
        let may_match = index::find_candidate_blocks(reader, &head, &lookups)?;
        let is_outdated = has_terms && head.term_version == TermVersion::V1;
        let (mut candidates, mut unlisted) = (Vec::new(), Vec::new());
        if is_outdated || may_match.contains(&true) {
            for (block, may_match) in store.load_block_index(reader, chunk.index)?.iter().zip(may_match) {
                if may_match {
                    candidates.push(block.clone());
                } else if is_outdated {
                    unlisted.push(block.clone());
                }
            }
        }
        Ok(StepOutput::Blocks { candidates, unlisted })
    }
}

/// The state of a search in progress.
struct SearchRun<'a> {
    store: &'a SegmentStore,
    search: &'a Search,
    scopes: BTreeMap<ConversationPartId, &'a SearchScope<'a>>,
    pattern: Pattern<'a>,
    /// The number of queued blocks that count against [`MAX_UNLISTED_BLOCKS`].
    unlisted_block_count: usize,
    /// Queue of pending reads, in search order. The key is the first timestamp that a read may match, with
    /// the insertion order as a tie-breaker.
    steps: BTreeMap<(TimeRank, usize), SearchStep>,
    added_step_count: usize,
    /// Timestamp of the first in-memory message that was not searched because the search ran out of time, if
    /// any.
    first_skipped_in_memory: Option<TimeRank>,
    /// The matches found so far, in search order. Holds at most one match more than the request's limit.
    found: BTreeMap<(TimeRank, ShardId, u64), (ConversationPartId, Record)>,
}

impl<'a> SearchRun<'a> {
    fn new(store: &'a SegmentStore, search: &'a Search, scopes: &'a [SearchScope<'a>]) -> Self {
        let pattern = Pattern::new(&search.request);
        let scopes = scopes.iter().map(|scope| (scope.id(), scope)).collect();
        Self {
            store,
            search,
            scopes,
            pattern,
            unlisted_block_count: 0,
            steps: BTreeMap::new(),
            added_step_count: 0,
            first_skipped_in_memory: None,
            found: BTreeMap::new(),
        }
    }

    /// Converts a timestamp or log position to a sort key that increases in the search direction. Applying
    /// the conversion twice returns the original value.
    fn to_rank(&self, value: u64) -> TimeRank {
        if self.search.direction() == Direction::Forward { value } else { !value }
    }

    /// Adds `record` to the results if it matches the search, and returns whether it matches.
    fn collect_if_match(&mut self, part: ConversationPartId, record: &Record) -> bool {
        let is_match = self.pattern.matches(record);
        if is_match {
            let sort_key = (self.to_rank(record.event.time_ms), part.0, self.to_rank(record.at.0));
            self.found.insert(sort_key, ((part.0, part.1.in_lane(Lane::Main)), record.clone()));
            if self.found.len() > self.search.request.limit + 1 {
                self.found.pop_last();
            }
        }
        is_match
    }

    fn search_tail(&mut self, scope: &SearchScope<'_>, should_stop: impl Fn() -> bool) {
        let (mut tail, mut wanted) = (scope.tail(), self.search.request.limit + 1);
        let is_forward = self.search.direction() == Direction::Forward;
        while wanted > 0
            && let Some(record) = if is_forward { tail.next() } else { tail.next_back() }
        {
            if should_stop() {
                let rank = self.to_rank(record.event.time_ms);
                self.first_skipped_in_memory =
                    Some(self.first_skipped_in_memory.map_or(rank, |other| other.min(rank)));
                return;
            }
            wanted -= usize::from(self.collect_if_match(scope.id(), record));
        }
    }

    /// Queues a read for each local or remote chunk of `shard` that may contain a match.
    fn queue_chunks(&mut self, shard: ShardId) -> Result<(), HistoryError> {
        let scans =
            self.scopes.values().filter_map(|scope| scope.scan.as_ref()).filter(|scan| scan.shard == shard);
        let first = scans.clone().filter_map(SegmentScan::first_position).min();
        let last = scans.filter_map(|scan| Some(*scan.spans.last()?.end())).max();
        let Some((first, last)) = first.zip(last) else { return Ok(()) };
        for chunk in self.store.candidate_chunks(shard, first, last)? {
            self.queue_step(SearchStep { chunk: Arc::clone(&chunk), block: None }, &chunk.chunk().extent);
        }
        Ok(())
    }

    fn queue_step(&mut self, step: SearchStep, extent: &Extent) {
        let (shard, (first, last)) = (step.chunk.reader.shard, extent.keys().into_inner());
        let scopes = self.scopes.range((shard, first)..).take_while(|(part, _)| **part <= (shard, last));
        if scopes.filter_map(|(_, scope)| scope.scan.as_ref()).any(|scan| may_match(extent, scan)) {
            self.added_step_count += 1;
            self.steps.insert(
                (self.to_rank(extent.oldest_ms).min(self.to_rank(extent.newest_ms)), self.added_step_count),
                step,
            );
        }
    }

    fn run_next_steps(&mut self, run_concurrently: ConcurrentRunner) -> Result<(), HistoryError> {
        let steps = std::iter::from_fn(|| self.steps.pop_first()).take(MAX_CONCURRENT_READS);
        let steps: Vec<_> = steps.map(|(_, step)| (step, OnceLock::new())).collect();
        let (store, request) = (self.store, &self.search.request);
        let reads: Vec<_> =
            steps.iter().map(|(step, read)| move || _ = read.set(step.read(store, request))).collect();
        run_concurrently(&reads.iter().map(|read| read as _).collect::<Vec<_>>());
        for (SearchStep { chunk, .. }, read) in steps {
            match read
                .into_inner()
                .expect("each function was called")
                .map_err(|error| chunk.handle_read_failure(store, error))?
            {
                StepOutput::Rows(rows) => self.search_rows(&chunk, rows),
                StepOutput::Blocks { candidates, unlisted } => {
                    self.queue_blocks(&chunk, candidates);
                    if self.unlisted_block_count < MAX_UNLISTED_BLOCKS {
                        self.unlisted_block_count += self.queue_blocks(&chunk, unlisted);
                    }
                }
            }
        }
        Ok(())
    }

    /// Queues a read for each of the `blocks` that is within the scope of the search, and returns their number.
    fn queue_blocks(&mut self, chunk: &Arc<CandidateChunk>, blocks: Vec<Block>) -> usize {
        let previous_count = self.steps.len();
        for Block { slice, extent } in blocks {
            self.queue_step(SearchStep { chunk: Arc::clone(chunk), block: Some(slice) }, &extent);
        }
        self.steps.len() - previous_count
    }

    fn search_rows(&mut self, chunk: &CandidateChunk, rows: Vec<Row>) {
        for (key, record) in rows {
            let part = (chunk.reader.shard, key);
            if chunk.contains_position(record.at)
                && self.scopes.get(&part).is_some_and(|scope| scope.contains_stored_record(&record))
            {
                self.collect_if_match(part, &record);
            }
        }
    }

    /// Returns the first timestamp in search order that has not been searched yet, or `None` if the search is
    /// complete.
    fn first_unsearched_rank(&self) -> Option<TimeRank> {
        self.steps
            .first_key_value()
            .map(|((rank, _), _)| *rank)
            .into_iter()
            .chain(self.first_skipped_in_memory)
            .min()
    }

    /// Returns the matches whose place in the results is final, because everything before them has been
    /// searched.
    fn confirmed_matches(&self) -> impl Iterator<Item = &(ConversationPartId, Record)> {
        let unseen = self.first_unsearched_rank();
        let certain =
            self.found.iter().take_while(move |((rank, ..), _)| unseen.is_none_or(|unseen| *rank < unseen));
        certain.map(|(_, found)| found)
    }

    fn matches(&self) -> Matches {
        let mut records: Vec<_> = self.confirmed_matches().take(self.search.request.limit).cloned().collect();
        let first_omitted = self.found.keys().nth(records.len()).map(|(rank, ..)| *rank);
        let next = first_omitted.into_iter().chain(self.first_unsearched_rank()).min();
        let times_ms = self.search.times_ms();
        let first = self.to_rank(times_ms.start).min(self.to_rank(times_ms.end.saturating_sub(1)));
        // After a page with results, advance by at least 1 ms. Otherwise a client would get the same page
        // forever if one millisecond has more matches than the limit.
        let min_next = first.saturating_add(u64::from(!records.is_empty()));
        let next_ms = next.map(|next| self.to_rank(next.max(min_next)));
        if self.search.direction() == Direction::Backward {
            records.reverse();
        }
        Matches { records, next_ms }
    }
}
