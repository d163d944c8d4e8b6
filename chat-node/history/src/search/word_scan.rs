//! Visits every message of a shard that may contain a word, in all conversations and in no particular order.

use std::{ops::Range, sync::Arc};

use chat_catalog::segment::Extent;
use chat_protocol::search::{Phrase, SearchRequest};
use chat_state::{
    channels::{
        Snapshot,
        history::{ConversationKey, Record},
    },
    ids::{Position, ShardId},
};

use super::{SearchStep, StepOutput};
use crate::store::{HistoryError, SegmentStore};

impl SegmentStore {
    /// Calls `visit` at least once for each message in the history of `snapshot` that was sent within `times_ms`,
    /// and has a word that starts with `word`. Other messages of the history may be visited too. `word` must consist of
    /// ASCII letters and digits.
    ///
    /// Fails if any part of the history that may contain the word is unreadable.
    pub fn scan_for_word(
        &self,
        shard: ShardId,
        snapshot: &Snapshot,
        word: &str,
        times_ms: &Range<u64>,
        mut visit: impl FnMut(ConversationKey, &Record),
    ) -> Result<(), HistoryError> {
        let retention =
            snapshot.retention().ok_or_else(|| HistoryError::Unavailable(NoSegments(shard).into()))?;
        let mut visit_retained = |key: ConversationKey, record: &Record| {
            if retention.lane(key).retains(&record.stamp()) {
                visit(key, record);
            }
        };
        for (key, records) in snapshot.tail() {
            records.iter().for_each(|record| visit_retained(key, record));
        }

        let is_in_time =
            |extent: &Extent| extent.oldest_ms < times_ms.end && extent.newest_ms >= times_ms.start;
        let phrases = vec![Phrase { text: word.to_owned(), is_prefix: true }];
        let request = SearchRequest { phrases, ..SearchRequest::default() };
        self.with_retries(|| {
            // Compaction replaces the newest chunks most often, so read them first to avoid retries.
            let chunks = self.candidate_chunks(shard, Position(1), snapshot.stored_through())?;
            let chunks = chunks.into_iter().filter(|candidate| is_in_time(&candidate.chunk().extent));
            let mut steps: Vec<_> = chunks.map(|chunk| SearchStep { chunk, block: None }).collect();
            while let Some(step) = steps.pop() {
                let chunk = &step.chunk;
                match step.read(self, &request).map_err(|error| chunk.handle_read_failure(self, error))? {
                    // Even an outdated word index contains all ASCII words, so the `unlisted` blocks cannot contain
                    // `word`.
                    StepOutput::Blocks { candidates, unlisted: _ } => {
                        for block in candidates.iter().filter(|block| is_in_time(&block.extent)) {
                            steps.push(SearchStep { chunk: Arc::clone(chunk), block: Some(block.slice) });
                        }
                    }
                    StepOutput::Rows(rows) => {
                        for (key, record) in
                            rows.iter().filter(|(_, record)| chunk.contains_position(record.at))
                        {
                            visit_retained(*key, record);
                        }
                    }
                }
            }
            Ok(())
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("shard {0} is below feature level 5")]
struct NoSegments(ShardId);
