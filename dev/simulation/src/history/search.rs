//! Checks that a search returns exactly the matching messages that a conversation retains.

use chat_history::HistoryError;
use chat_protocol::search::{Phrase, SearchRequest};
use chat_state::channels::{
    ChannelShard,
    history::{ConversationKey, Record, Search},
};

use super::{
    NodeHistory,
    audit::AuditError,
    failing_reads::ReadTimeout,
    model::{HistoryModel, real_history},
};
use crate::{client::first_word, rng::Rng, violation::ensure};

/// A limit that exceeds the number of messages in any run.
const UNLIMITED_RESULTS: usize = 1 << 20;

fn text_of(record: &Record) -> &str {
    record.message().map_or("", |(_, message)| &message.text)
}

impl NodeHistory {
    /// Searches the conversation `key` for the start of a random message, which may have been removed.
    ///
    /// `retained` is the conversation's entire history. It must have been read from the node's current
    /// segments.
    pub(super) fn check_search(
        &self,
        shard: &ChannelShard,
        key: ConversationKey,
        retained: &[Record],
        model: &HistoryModel,
        rng: &mut Rng,
    ) -> Result<(), AuditError> {
        let messages = model.messages(shard.shard(), key);
        if messages.is_empty() {
            return Ok(());
        }
        // A text such as `m1.2.34` identifies a client, a session and a message. A shorter prefix has more
        // matches.
        let word = first_word(text_of(&rng.pick(messages).record));
        if word.is_empty() {
            return Ok(());
        }
        let phrase = &word[..1 + rng.index(word.len())];
        // A limit selects the latest matches by time, which only equals their order if no clock has jumped.
        let is_chronological = retained.is_sorted_by_key(|record| record.event.time_ms);
        let limit = if is_chronological && rng.one_in(2) { 1 + rng.index(12) } else { UNLIMITED_RESULTS };
        let phrases = vec![Phrase { text: phrase.to_owned(), is_prefix: true }];
        let request = SearchRequest { phrases, limit, ..SearchRequest::default() };
        let search = Search::new(request, [vec![real_history(shard, key)]], u32::MAX);

        let catalog = self.store.catalog(shard.shard());
        let run = || self.store.search(&search, |_| false, |reads| reads.iter().for_each(|read| read()));
        let found = match self.reads.with_read_failure(rng.below(60), run) {
            Err(HistoryError::Unavailable(cause)) if cause.is::<ReadTimeout>() => return Ok(()),
            found => found?,
        };
        if catalog != self.store.catalog(shard.shard()) {
            return Ok(());
        }
        let mut found: Vec<_> = found.records.iter().map(|(_, record)| record.at).collect();
        found.sort_unstable();
        let matching =
            retained.iter().filter(|record| record.is_text() && text_of(record).starts_with(phrase));
        let matching: Vec<_> = matching.map(|record| record.at).collect();
        let expected = &matching[matching.len().saturating_sub(limit)..];
        ensure!(
            found == expected,
            Reading,
            "a search for {phrase:?} in {key:?} returns {found:?} instead of {expected:?}"
        );
        Ok(())
    }
}
