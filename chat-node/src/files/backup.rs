//! Copies uploaded files from the storage into a backup, and back.
//!
//! Only the backup of a node with a local log includes the files. The storage of any other room outlives its nodes.

use std::{io, sync::Arc};

use chat_backup::uploads::{UploadObject, UploadSink, UploadTotals, Uploads};
use chat_state::{
    command::{FileId, FileOwner},
    directory::FileList,
};
use contract::config::{LogConfig, NodeConfig};
use jiff::Timestamp;
use tokio::runtime::{self, Handle, Runtime};

use super::{
    monitor,
    retention::UnusedPeriods,
    storage::{INFO_OBJECT, Storage},
};
use crate::admin::shared_state::SharedState;

/// Number of consecutive unreadable files after which a backup omits the remaining files. Each can take a timeout.
const MAX_CONSECUTIVE_FAILURES: usize = 3;
/// Time after which a listed file can no longer be an upload in progress.
const MAX_UPLOAD_MS: u64 = 3_600_000;

/// Returns whether the backups of a room with this configuration include its files, and its restores write them.
pub(crate) fn is_copied(config: &NodeConfig) -> bool {
    matches!(config.log, LogConfig::Local { .. })
}

/// Returns what a backup says about the room's files, or `None` if files are off.
pub(crate) fn manifest_entry(config: &NodeConfig) -> Option<Uploads> {
    Some(Uploads {
        location: monitor::describe_location(config.files.as_ref()?, &config.data),
        is_included: is_copied(config),
        totals: UploadTotals::default(),
    })
}

/// Reads the room's files for a backup.
pub(crate) struct FileExport {
    storage: Option<Arc<Storage>>,
    owner: FileOwner,
    runtime: Handle,
}

impl FileExport {
    pub(crate) fn new(shared_state: &SharedState, config: &NodeConfig, list: &FileList) -> Self {
        let instance = config.files.as_ref().and_then(|files| files.instance.as_deref());
        Self {
            storage: shared_state.files.storage(),
            owner: list.totals().owner(instance),
            runtime: Handle::current(),
        }
    }

    /// Passes the files in `list` to `sink`, except for those that are only retained for earlier backups. Blocks.
    ///
    /// An unreadable file is only counted, so that it does not prevent the backup of the messages.
    pub(crate) fn run(&self, list: &FileList, sink: UploadSink<'_>) -> io::Result<UploadTotals> {
        let Some(storage) = &self.storage else {
            return Ok(UploadTotals { count: 0, unreadable: list.totals().count() });
        };
        let unused = self.runtime.block_on(UnusedPeriods::load(storage, self.owner)).unwrap_or_default();
        let mut totals = UploadTotals::default();
        let mut consecutive_failures = 0;
        let mut missing_count = 0;
        let now_ms = Timestamp::now().as_millisecond().unsigned_abs();
        for (id, file) in list.iter().filter(|(id, file)| unused.since_ms(**id, file.last_used_ms).is_none())
        {
            if consecutive_failures == MAX_CONSECUTIVE_FAILURES {
                totals.unreadable += 1;
                continue;
            }
            match self.copy_file(storage, *id, sink) {
                Ok(is_complete) => {
                    totals.count += u64::from(is_complete);
                    let may_be_uploading = now_ms.saturating_sub(file.last_used_ms) < MAX_UPLOAD_MS;
                    missing_count += u64::from(!is_complete && !may_be_uploading);
                    consecutive_failures = 0;
                }
                Err(CopyError::Read(error)) => {
                    tracing::warn!(error, "a backup lacks an uploaded file");
                    totals.unreadable += 1;
                    consecutive_failures += 1;
                }
                Err(CopyError::Write(error)) => return Err(error),
            }
        }
        // An administrator may delete single files. If all are missing, the storage is probably empty by mistake.
        if totals.count == 0 && missing_count > 1 {
            totals.unreadable += missing_count;
        }
        Ok(totals)
    }

    /// Returns `false` if the file is still being uploaded, or has been deleted.
    fn copy_file(&self, storage: &Storage, file: FileId, sink: UploadSink<'_>) -> Result<bool, CopyError> {
        let directory = file.to_string();
        let mut names = self.runtime.block_on(storage.list(&directory)).map_err(CopyError::Read)?;
        names.retain(|name| UploadObject::is_valid_name(name));
        // The object that completes a file comes last, so an interrupted copy is never served.
        names.sort_by_key(|name| name == INFO_OBJECT);
        if names.last().is_none_or(|name| name != INFO_OBJECT) {
            return Ok(false);
        }
        for name in names {
            let bytes =
                self.runtime.block_on(storage.read_object(&directory, &name)).map_err(CopyError::Read)?;
            let Some(bytes) = bytes else { return Ok(false) };
            sink(UploadObject { file, name, bytes: bytes.into() }).map_err(CopyError::Write)?;
        }
        Ok(true)
    }
}

enum CopyError {
    Read(String),
    Write(io::Error),
}

/// Writes the files of a backup to the storage of the restored room. Its methods block.
pub(crate) struct FileImport {
    storage: Storage,
    runtime: Runtime,
    /// The file to which the previous object belongs.
    current_file: Option<FileId>,
    /// The files that the storage did not have.
    written: Vec<FileId>,
}

impl FileImport {
    /// Opens the configured storage. Without `files`, that is the directory that the node uses once files are on.
    pub(crate) fn open(config: &NodeConfig) -> Result<Self, String> {
        let runtime =
            runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
        let storage = Storage::open(monitor::resolve_location(config.files.as_ref(), &config.data)?)?;
        Ok(Self { storage, runtime, current_file: None, written: Vec::new() })
    }

    /// Stores an object, unless the storage already has its file.
    pub(crate) fn write(&mut self, UploadObject { file, name, bytes }: UploadObject) -> Result<(), String> {
        let directory = file.to_string();
        let is_next_file = self.current_file.replace(file) != Some(file);
        if is_next_file && self.runtime.block_on(self.storage.read_object(&directory, INFO_OBJECT))?.is_none()
        {
            self.written.push(file);
        }
        if self.written.last() == Some(&file) {
            self.runtime.block_on(self.storage.write_object(&directory, &name, bytes))?;
        }
        Ok(())
    }

    /// Deletes the written files after a failed restore, for as long as the storage responds.
    pub(crate) fn undo(&self) {
        let _ = self.written.iter().try_for_each(|file| self.runtime.block_on(self.storage.delete(*file)));
    }
}
