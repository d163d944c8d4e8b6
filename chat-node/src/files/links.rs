//! Finds the messages in which a file's uploader links to the file.
//!
//! The file's ID is a word of such a message, so the history's word indexes lead to the message.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{Mutex, MutexGuard, PoisonError},
};

use chat_history::{HistoryError, SegmentStore};
use chat_session::{MessageLocation, linked_files};
use chat_state::{
    channels::{
        Snapshot,
        history::{Lane, Record},
    },
    command::FileId,
    directory::ListedFile,
    ids::{AccountNumber, ShardId},
};

pub(super) const ALL_TIMES_MS: Range<u64> = 0..u64::MAX;
/// Usual maximum time between a file's last claim and the message that follows it, including clock skew.
const CLAIM_TO_MESSAGE_MS: u64 = 60_000;
const MAX_CACHED_FILES: usize = 1_024;
const MAX_CACHED_MESSAGES_PER_FILE: usize = 16;

/// The result of [`find_links`].
pub(super) struct Links {
    /// The latest message of each conversation. Whoever can read an earlier message can also read that one.
    pub(super) messages: Vec<MessageLocation>,
    /// Why a part of the history was not searched, if any.
    pub(super) error: Option<HistoryError>,
}

/// Returns the period in which the latest link to a file was probably sent.
pub(super) fn times_of_last_use(file: &ListedFile) -> Range<u64> {
    file.last_used_ms.saturating_sub(CLAIM_TO_MESSAGE_MS)
        ..file.last_used_ms.saturating_add(CLAIM_TO_MESSAGE_MS)
}

/// Returns the account that wrote a text message, and the text. Only such a message can share a file.
pub(super) fn author_and_text(record: &Record) -> Option<(AccountNumber, &str)> {
    let (_, message) = record.message().filter(|_| record.is_text())?;
    Some((message.author()?.number, &message.text))
}

/// Searches all shards for messages of `uploader` that link to `file`. Stored messages outside `times_ms` may be missed.
/// Blocks on the disk or the store.
pub(super) fn find_links(
    segments: &SegmentStore,
    shards: &[Snapshot],
    file: FileId,
    uploader: AccountNumber,
    times_ms: &Range<u64>,
) -> Links {
    let word = file.to_string();
    let mut latest = BTreeMap::new();
    let mut error = None;
    for (shard, snapshot) in (1..).map(ShardId).zip(shards) {
        let scan = segments.scan_for_word(shard, snapshot, &word, times_ms, |conversation, record| {
            let is_link = author_and_text(record)
                .is_some_and(|(author, text)| author == uploader && linked_files(text).contains(&file));
            if is_link {
                let message = MessageLocation { shard, conversation, stamp: record.stamp() };
                let known = latest.entry((shard, conversation.in_lane(Lane::Main))).or_insert(message);
                if known.stamp.at < message.stamp.at {
                    *known = message;
                }
            }
        });
        error = error.or(scan.err());
    }
    Links { messages: latest.into_values().collect(), error }
}

/// The messages that were found for the latest files, oldest file first.
///
/// The cache only saves searches. Each download checks again that its client can read one of the messages.
#[derive(Default)]
pub(super) struct LinkCache(Mutex<VecDeque<(FileId, CachedLinks)>>);

#[derive(Clone, Default)]
pub(super) struct CachedLinks {
    pub(super) messages: Vec<MessageLocation>,
    /// The file's last use at the time of the search, if `messages` is the complete result for the whole history.
    pub(super) complete_as_of_ms: Option<u64>,
}

impl LinkCache {
    pub(super) fn get(&self, file: FileId) -> CachedLinks {
        let entries = self.lock();
        entries.iter().rfind(|(id, _)| *id == file).map(|(_, links)| links.clone()).unwrap_or_default()
    }

    pub(super) fn insert(&self, file: FileId, mut links: CachedLinks) {
        if links.messages.len() > MAX_CACHED_MESSAGES_PER_FILE {
            links.messages.truncate(MAX_CACHED_MESSAGES_PER_FILE);
            links.complete_as_of_ms = None;
        }
        let mut entries = self.lock();
        entries.retain(|(id, _)| *id != file);
        if entries.len() == MAX_CACHED_FILES {
            entries.pop_front();
        }
        entries.push_back((file, links));
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(FileId, CachedLinks)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
