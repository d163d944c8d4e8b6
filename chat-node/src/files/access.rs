//! Decides whether a client may download a file.
//!
//! A file can be read by those who can read a message in which its uploader links to it. The uploader can also read
//! it until it is shared, and then for as long as any such message exists. With `files.publicLinks`, everyone has the
//! uploader's access.

use std::{net::IpAddr, ops::Range, sync::Arc};

use chat_protocol::name::network_of;
use chat_session::{FileReader, MessageLocation};
use chat_state::{channels::ChannelShard, command::FileId, directory::ListedFile};
use tokio::task;

use super::{
    claims,
    error::RequestError,
    links::{self, CachedLinks, Links},
    slots::Slot,
};
use crate::admin::shared_state::SharedState;

/// The client of a download.
pub(super) enum Downloader {
    /// Any client of a room with public links.
    Anyone,
    /// The identities that the client has proved. A browser has one for each tab.
    Readers(Vec<FileReader>),
}

/// Fails with [`RequestError::NotFound`] if the file does not exist, and also if the client may not read it.
pub(super) async fn authorize(
    shared_state: &SharedState,
    downloader: Downloader,
    address: IpAddr,
    file: FileId,
) -> Result<(), RequestError> {
    let listed = claims::look_up(shared_state, file).await.map_err(|_| RequestError::shutting_down())?;
    let listed = listed.ok_or(RequestError::NotFound)?;
    let readers = match downloader {
        Downloader::Anyone => None,
        Downloader::Readers(readers) => {
            let is_uploader = readers.iter().any(|reader| reader.account == Some(listed.uploader));
            (!is_uploader).then_some(readers)
        }
    };
    let check = AccessCheck { shared_state, file, listed, readers };
    if check.is_granted_by_cache().await? {
        return Ok(());
    }
    let service = &shared_state.files;
    if check.readers.is_none() {
        let storage = service.storage().ok_or_else(|| service.report_read_failure())?;
        if !storage.has_claim(file).await.map_err(|_| service.report_read_failure())? {
            return Ok(());
        }
        // The message follows its claim, so it may have been committed only just now.
        service.catch_up.wait(shared_state).await;
    }
    let slot = service.search_slots.acquire(network_of(address)).await;
    check.search_history(slot.ok_or_else(RequestError::too_many_transfers)?).await
}

struct AccessCheck<'a> {
    shared_state: &'a SharedState,
    file: FileId,
    listed: ListedFile,
    /// `None` if the client has the uploader's access, for which a message in any conversation is enough.
    readers: Option<Vec<FileReader>>,
}

impl AccessCheck<'_> {
    async fn search_history(&self, slot: Slot) -> Result<(), RequestError> {
        // Another request for the same file may have searched while this one waited for its slot.
        if self.is_granted_by_cache().await? {
            return Ok(());
        }
        let slot = Arc::new(slot);
        let cache = &self.shared_state.files.link_cache;
        // This period needs few chunks of a long history, and usually has the message. It is searched even if the cache is
        // complete, because a message can be committed after the search that followed its claim.
        let recent = self.find_links(links::times_of_last_use(&self.listed), Arc::clone(&slot)).await?;
        if self.is_granted_by(recent.messages.clone()).await? {
            cache.insert(self.file, CachedLinks { messages: recent.messages, complete_as_of_ms: None });
            return Ok(());
        }
        if recent.error.is_none() && self.is_cache_complete().await? {
            return Err(RequestError::NotFound);
        }
        let Links { messages, error } = self.find_links(links::ALL_TIMES_MS, slot).await?;
        let complete_as_of_ms = error.is_none().then_some(self.listed.last_used_ms);
        cache.insert(self.file, CachedLinks { messages: messages.clone(), complete_as_of_ms });
        if self.is_granted_by(messages).await? {
            return Ok(());
        }
        let Some(error) = error else { return Err(RequestError::NotFound) };
        tracing::debug!(%error, "cannot search the history for a file's messages");
        Err(RequestError::Unavailable("older messages cannot be read. Try again".to_owned()))
    }

    /// Searches on another thread, which holds `slot` even if the client disconnects.
    async fn find_links(&self, times_ms: Range<u64>, slot: Arc<Slot>) -> Result<Links, RequestError> {
        let shards = (self.shared_state.worker_pool)
            .call(|worker, _| worker.channels().iter().map(ChannelShard::snapshot).collect::<Vec<_>>());
        let shards = shards.await.ok_or_else(RequestError::shutting_down)?;
        let segments = Arc::clone(&self.shared_state.segments);
        let (file, uploader) = (self.file, self.listed.uploader);
        let search = task::spawn_blocking(move || {
            let _slot = slot;
            links::find_links(&segments, &shards, file, uploader, &times_ms)
        });
        search.await.map_err(|_| RequestError::shutting_down())
    }

    async fn is_granted_by_cache(&self) -> Result<bool, RequestError> {
        self.is_granted_by(self.shared_state.files.link_cache.get(self.file).messages).await
    }

    /// Returns whether a search of the whole history would only repeat the cached messages.
    ///
    /// The cache has the latest message of each conversation. If one was deleted, an earlier message may replace it.
    async fn is_cache_complete(&self) -> Result<bool, RequestError> {
        let CachedLinks { messages, complete_as_of_ms } = self.shared_state.files.link_cache.get(self.file);
        if complete_as_of_ms != Some(self.listed.last_used_ms) {
            return Ok(false);
        }
        let are_retained = (self.shared_state.worker_pool)
            .call(move |worker, _| messages.iter().all(|message| worker.retains_message(message)));
        are_retained.await.ok_or_else(RequestError::shutting_down)
    }

    /// Returns whether the client can read one of the `messages` now.
    async fn is_granted_by(&self, messages: Vec<MessageLocation>) -> Result<bool, RequestError> {
        if messages.is_empty() {
            return Ok(false);
        }
        let readers = self.readers.clone();
        let is_granted = self.shared_state.worker_pool.call(move |worker, _| {
            messages.iter().any(|message| match &readers {
                Some(readers) => readers.iter().any(|reader| worker.may_read_message(reader, message)),
                None => worker.retains_message(message),
            })
        });
        is_granted.await.ok_or_else(RequestError::shutting_down)
    }
}
