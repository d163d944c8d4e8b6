//! Downloads an S3 object, and resumes the download with a range request if the connection breaks.
//!
//! `object_store` also resumes downloads, but it counts its retries and their timeout from the first request.
//! That budget is not enough for a large backup.

use std::{
    io::{self, Read},
    time::{Duration, Instant},
};

use bytes::{Buf, Bytes};
use futures::{StreamExt, stream::BoxStream};
use object_store::{GetOptions, GetRange, GetResult, ObjectMeta, ObjectStore, aws::AmazonS3};
use tokio::{runtime::Runtime, time::sleep};

use super::{
    StorageError,
    s3_error::{self, Action},
};

/// How long a broken download is retried without receiving any data.
const RESUME_TIMEOUT: Duration = Duration::from_secs(120);
const RESUME_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Download<'a> {
    runtime: &'a Runtime,
    store: &'a AmazonS3,
    /// The object's metadata from the first response.
    object: ObjectMeta,
    stream: BoxStream<'static, object_store::Result<Bytes>>,
    received_bytes: u64,
    buffered: Bytes,
}

impl<'a> Download<'a> {
    pub(super) fn new(runtime: &'a Runtime, store: &'a AmazonS3, response: GetResult) -> Self {
        let object = response.meta.clone();
        Self {
            runtime,
            store,
            object,
            stream: response.into_stream(),
            received_bytes: 0,
            buffered: Bytes::new(),
        }
    }

    /// Returns the next bytes of the object, or `None` at its end.
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, StorageError> {
        let mut result = self.stream.next().await.transpose();
        let deadline = Instant::now() + RESUME_TIMEOUT;
        // Without an ETag, a replaced object could not be detected.
        let is_resumable = self.object.e_tag.is_some();
        while is_resumable && result.as_ref().is_err_and(s3_error::is_transient) && Instant::now() < deadline
        {
            sleep(RESUME_INTERVAL).await;
            let remainder =
                GetOptions { range: Some(GetRange::Offset(self.received_bytes)), ..GetOptions::default() };
            result = match self.store.get_opts(&self.object.location, remainder).await {
                Ok(response) if response.meta.e_tag != self.object.e_tag => {
                    return Err(StorageError::permanent(
                        "the file was replaced during the download. Try again".into(),
                    ));
                }
                Ok(response) => {
                    self.stream = response.into_stream();
                    self.stream.next().await.transpose()
                }
                Err(error) => Err(error),
            };
        }
        result.map_err(|error| StorageError::permanent(s3_error::explain(&error, Action::Read)))
    }
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.buffered.is_empty() {
            let Some(chunk) = self.runtime.block_on(self.next_chunk()).map_err(io::Error::other)? else {
                return Ok(0);
            };
            self.received_bytes += chunk.len() as u64;
            self.buffered = chunk;
        }
        (&mut self.buffered).reader().read(buffer)
    }
}
