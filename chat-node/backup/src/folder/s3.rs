//! A folder in a bucket of S3, or of a server that speaks its protocol.

use std::{
    io::{self, Read, Write},
    sync::Arc,
};

use bytes::{Buf, Bytes};
use contract::backup::S3_SCHEME;
use futures::{StreamExt, stream::BoxStream};
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, path::Path};
use tokio::runtime::{self, Runtime};

use super::{Folder, FolderError, NewFile, s3_client};

/// Size of the parts of a large file. An upload has at most 10,000.
const PART_BYTES: usize = 8 << 20;

pub(super) struct S3Folder {
    store: Arc<dyn ObjectStore>,
    bucket: String,
    prefix: Path,
    runtime: Runtime,
}

impl S3Folder {
    pub(super) fn new(bucket_and_prefix: &str) -> Result<Self, FolderError> {
        let (bucket, prefix) = bucket_and_prefix.split_once('/').unwrap_or((bucket_and_prefix, ""));
        let failed =
            |reason: String| FolderError(format!("cannot use {S3_SCHEME}{bucket_and_prefix}: {reason}"));
        if bucket.is_empty() {
            return Err(failed("the name of the bucket is missing".to_owned()));
        }
        let prefix = Path::parse(prefix).map_err(|error| failed(error.to_string()))?;
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| failed(error.to_string()))?;
        let store = Arc::new(s3_client::connect(bucket).map_err(failed)?);
        Ok(Self { store, bucket: bucket.to_owned(), prefix, runtime })
    }

    fn path(&self, file: &str) -> Path {
        self.prefix.clone().join(file)
    }

    fn failed(&self, action: &str, file: &str, error: &object_store::Error) -> FolderError {
        FolderError(format!("cannot {action} {}: {}", self.location(file), s3_client::explain(error)))
    }
}

impl Folder for S3Folder {
    fn location(&self, file: &str) -> String {
        let slash = if self.prefix.as_ref().is_empty() { "" } else { "/" };
        format!("{S3_SCHEME}{}/{}{slash}{file}", self.bucket, self.prefix)
    }

    fn files(&self) -> Result<Vec<String>, FolderError> {
        let listed = self.runtime.block_on(self.store.list_with_delimiter(Some(&self.prefix)));
        let objects = listed.map_err(|error| self.failed("list", "", &error))?.objects;
        Ok(objects.iter().filter_map(|object| object.location.filename()).map(str::to_owned).collect())
    }

    fn open(&self, file: &str) -> Result<Option<Box<dyn Read + '_>>, FolderError> {
        match self.runtime.block_on(self.store.get(&self.path(file))) {
            Ok(found) => Ok(Some(Box::new(Download {
                folder: self,
                pieces: found.into_stream(),
                piece: Bytes::new(),
            }))),
            Err(object_store::Error::NotFound { .. }) => {
                // The bucket may be what is missing.
                self.files().map(|_| None)
            }
            Err(error) => Err(self.failed("read", file, &error)),
        }
    }

    fn create(&self, file: &str) -> Result<Box<dyn NewFile + '_>, FolderError> {
        Ok(Box::new(Upload { folder: self, file: file.to_owned(), part: Vec::new(), in_parts: None }))
    }

    fn delete(&self, file: &str) -> Result<(), FolderError> {
        match self.runtime.block_on(self.store.delete(&self.path(file))) {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed("delete", file, &error)),
        }
    }
}

struct Download<'a> {
    folder: &'a S3Folder,
    pieces: BoxStream<'static, object_store::Result<Bytes>>,
    piece: Bytes,
}

impl Read for Download<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let Some(next) = self.folder.runtime.block_on(self.pieces.next()) else { return Ok(0) };
            self.piece = next.map_err(|error| io::Error::other(s3_client::explain(&error)))?;
        }
        (&mut self.piece).reader().read(buffer)
    }
}

struct Upload<'a> {
    folder: &'a S3Folder,
    file: String,
    /// The bytes that were not sent yet.
    part: Vec<u8>,
    /// Begun with the first full part; a small file is one request.
    in_parts: Option<Box<dyn MultipartUpload>>,
}

impl Upload<'_> {
    async fn send_part(&mut self) -> object_store::Result<()> {
        let upload = match &mut self.in_parts {
            Some(upload) => upload,
            none => none.insert(self.folder.store.put_multipart(&self.folder.path(&self.file)).await?),
        };
        upload.put_part(std::mem::take(&mut self.part).into()).await
    }

    async fn send_rest(&mut self) -> object_store::Result<()> {
        if self.in_parts.is_some() && !self.part.is_empty() {
            self.send_part().await?;
        }
        match &mut self.in_parts {
            Some(upload) => upload.complete().await?,
            None => {
                self.folder
                    .store
                    .put(&self.folder.path(&self.file), std::mem::take(&mut self.part).into())
                    .await?
            }
        };
        self.in_parts = None;
        Ok(())
    }
}

impl Write for Upload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Some servers want all parts but the last to be of one size.
        let taken = bytes.len().min(PART_BYTES - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        if self.part.len() == PART_BYTES {
            let folder = self.folder;
            let sent = folder.runtime.block_on(self.send_part());
            sent.map_err(|error| io::Error::other(folder.failed("write", &self.file, &error)))?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl NewFile for Upload<'_> {
    fn finish(mut self: Box<Self>) -> Result<(), FolderError> {
        let folder = self.folder;
        folder.runtime.block_on(self.send_rest()).map_err(|error| folder.failed("write", &self.file, &error))
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        if let Some(upload) = &mut self.in_parts {
            // The error that led here is the one to report.
            let _ = self.folder.runtime.block_on(upload.abort());
        }
    }
}
