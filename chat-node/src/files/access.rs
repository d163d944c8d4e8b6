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
    links::{self, Links},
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
        let mut last_error = None;
        // The first period needs few chunks of a long history, and usually has the message.
        for times_ms in [links::times_of_last_use(&self.listed), links::ALL_TIMES_MS] {
            let Links { messages, error } = self.find_links(times_ms, Arc::clone(&slot)).await?;
            if self.is_granted_by(messages.clone()).await? {
                self.shared_state.files.link_cache.insert(self.file, &messages);
                return Ok(());
            }
            last_error = error;
        }
        let Some(error) = last_error else { return Err(RequestError::NotFound) };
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
        self.is_granted_by(self.shared_state.files.link_cache.get(self.file)).await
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
