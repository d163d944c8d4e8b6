//! Storage for backups: a directory on a disk, or a prefix in an S3 bucket.

use std::{
    io::{self, Read, Write},
    path::Path,
};

use contract::backup::{ENCRYPTED_EXTENSION, EXTENSION, ListedBackup, S3_SCHEME};

use crate::{listing::Listing, name::BackupName};

mod disk;
mod s3;
pub mod s3_client;
mod s3_download;
pub mod s3_error;
mod s3_http;

/// Maximum number of file names listed in an error message.
const MAX_LISTED_FILES: usize = 5;

/// An error from the backup storage. The message gives the location, the cause and how to fix it.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct StorageError {
    text: String,
    /// Whether a retry may succeed without a configuration change, for example after the S3 server has
    /// restarted.
    pub is_transient: bool,
}

impl StorageError {
    pub fn permanent(text: String) -> Self {
        Self { text, is_transient: false }
    }
}

/// Extracts the [`StorageError`] from a failed write to a [`PendingFile`]. Any other I/O error becomes a
/// permanent error.
impl From<io::Error> for StorageError {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|other: io::Error| Self::permanent(other.to_string()))
    }
}

/// A file or subdirectory in a backup directory.
pub struct DirEntry {
    pub name: String,
    pub bytes: u64,
}

/// A directory on a disk, or a prefix in an S3 bucket, that stores backup files.
///
/// A file name may include subdirectories, separated by `/`.
pub trait BackupStorage: Send + Sync {
    /// Returns the path or URL of `file`, or of the directory itself if `file` is empty.
    fn location(&self, file: &str) -> String;

    /// Lists all files and subdirectories. Returns an empty list if the directory does not exist.
    fn entries(&self) -> Result<Vec<DirEntry>, StorageError> {
        self.entries_in("")
    }

    /// Like [`Self::entries`], but lists a subdirectory.
    fn entries_in(&self, directory: &str) -> Result<Vec<DirEntry>, StorageError>;

    /// Opens `file` for reading. Returns `None` if it does not exist.
    fn open(&self, file: &str) -> Result<Option<Box<dyn Read + '_>>, StorageError>;

    fn create(&self, file: &str) -> Result<Box<dyn PendingFile + '_>, StorageError>;

    /// Reads up to `max_bytes` of a small file. Returns `None` if it does not exist.
    fn read(&self, file: &str, max_bytes: u64) -> Result<Option<Vec<u8>>, StorageError> {
        let Some(input) = self.open(file)? else { return Ok(None) };
        let mut bytes = Vec::new();
        input.take(max_bytes).read_to_end(&mut bytes).map_err(|error| StorageError {
            text: format!("cannot read {}: {error}", self.location(file)),
            is_transient: true,
        })?;
        Ok(Some(bytes))
    }

    /// Atomically creates or replaces a small file.
    fn put(&self, file: &str, bytes: &[u8]) -> Result<(), StorageError> {
        let mut pending = self.create(file)?;
        pending.write_all(bytes)?;
        pending.finish().map(drop)
    }

    fn delete(&self, file: &str) -> Result<(), StorageError>;

    /// Deletes a subdirectory if it is empty. In S3, a prefix disappears with its last object.
    fn delete_empty_directory(&self, _directory: &str) {}

    /// Returns whether a file deleted through this handle still exists as an old version, as in an S3 bucket
    /// with versioning.
    fn keeps_deleted_files(&self) -> bool {
        false
    }

    fn listing(&self) -> Result<Listing, StorageError> {
        self.entries().map(Listing::new)
    }

    /// Returns the names of all backups in the directory, oldest first.
    fn backups(&self) -> Result<Vec<BackupName>, StorageError> {
        Ok(self.listing()?.names().cloned().collect())
    }
}

/// A file that is being written and becomes visible only when it is finished.
///
/// Dropping an unfinished file discards it. Write errors wrap a [`StorageError`].
pub trait PendingFile: Write {
    /// Makes the file durable and visible, and returns its size in bytes.
    fn finish(self: Box<Self>) -> Result<u64, StorageError>;
}

/// Opens the backup storage at `location`, which is a directory path or `s3://BUCKET/PREFIX`.
pub fn open(location: &str) -> Result<Box<dyn BackupStorage>, StorageError> {
    if let Some(bucket_and_prefix) = location.strip_prefix(S3_SCHEME) {
        return Ok(Box::new(s3::S3Storage::new(bucket_and_prefix)?));
    }
    if location.contains("://") {
        return Err(StorageError::permanent(format!(
            "{location} is neither a path nor {S3_SCHEME}BUCKET/FOLDER. Set the S3 server's URL in \
             AWS_ENDPOINT_URL"
        )));
    }
    Ok(Box::new(disk::DiskStorage::new(location.into())))
}

/// Lists the backups at `location`, oldest first. If `location` is a backup file, returns only that backup.
pub fn list(location: &str) -> Result<Vec<ListedBackup>, StorageError> {
    let (folder, file) = resolve_location(location)?;
    let mut backups = folder.listing()?.backups();
    if let Some(file) = file {
        backups.retain(|backup| backup.name == file);
        if backups.is_empty() {
            return Err(StorageError::permanent(format!(
                "there is no backup {file} in {}",
                folder.location("")
            )));
        }
    }
    Ok(backups)
}

/// Opens the directory of `location`. Also returns the file name if `location` refers to a file.
pub(crate) fn resolve_location(
    location: &str,
) -> Result<(Box<dyn BackupStorage>, Option<&str>), StorageError> {
    if location.is_empty() {
        return Err(StorageError::permanent(format!(
            "the location is empty: write a path or {S3_SCHEME}BUCKET/FOLDER"
        )));
    }
    let is_file = [EXTENSION, ENCRYPTED_EXTENSION].iter().any(|extension| location.ends_with(extension));
    if !is_file && !Path::new(location).is_file() {
        return Ok((open(location)?, None));
    }
    let (folder, file) = location.rfind('/').map_or((".", location), |slash| location.split_at(slash + 1));
    Ok((open(folder)?, Some(file)))
}

/// Returns the error that asks for a choice between the incomplete backup `newest` and the last complete one.
fn incomplete_backup_error(
    folder: &dyn BackupStorage,
    listing: &Listing,
    newest: &BackupName,
) -> StorageError {
    let alternative = listing.last_complete(newest).map_or_else(
        || "There is no complete backup of the same data".to_owned(),
        |complete| format!("The last complete backup is {complete}, which lacks everything after that time"),
    );
    StorageError::permanent(format!(
        "the newest backup in {} is {newest}, which lacks some messages because the room's history was \
         damaged. {alternative}. Choose a backup by its file name, in spec.restore.backup or at the end of --from",
        folder.location("")
    ))
}

/// The location of a backup that was selected for reading.
pub struct BackupSource {
    pub(crate) folder: Box<dyn BackupStorage>,
    pub(crate) file: String,
    /// The newest backup of each other room that uses the same directory. A room that was recreated with
    /// empty data counts as another room.
    ///
    /// Empty if this backup was selected by file name.
    pub alternatives: Vec<ListedBackup>,
}

impl BackupSource {
    /// Selects the backup at `location`, or the newest backup if `location` is a directory.
    ///
    /// Returns `None` only if the directory is empty. A directory with only unrecognized files is an error,
    /// because those files may be backups that were renamed or have a newer format. It is also an error
    /// if the newest backup is incomplete, because only an administrator can decide which loss is smaller.
    pub fn find(location: &str) -> Result<Option<Self>, StorageError> {
        let (folder, file) = resolve_location(location)?;
        if let Some(file) = file {
            return Ok(Some(Self { folder, file: file.to_owned(), alternatives: Vec::new() }));
        }
        let listing = folder.listing()?;
        if let Some(newest) = listing.names().next_back() {
            if newest.is_incomplete {
                return Err(incomplete_backup_error(&*folder, &listing, newest));
            }
            let alternatives = listing.newest_of_other_rooms(newest);
            return Ok(Some(Self { folder, file: newest.to_string(), alternatives }));
        }
        if listing.other_files.is_empty() {
            return Ok(None);
        }
        if listing.other_files == [contract::log_archive::DIRECTORY] {
            return Err(StorageError::permanent(format!(
                "{} contains a log archive, but no backup from which to replay it. Put a backup of the room \
                 back there, or use another location",
                folder.location("")
            )));
        }
        let named: Vec<_> = listing.other_files.into_iter().take(MAX_LISTED_FILES).collect();
        Err(StorageError::permanent(format!(
            "there is no backup in {}, but it is not empty: it has {}. Specify the backup file or its directory, or remove these files",
            folder.location(""),
            named.join(", ")
        )))
    }

    pub fn file(&self) -> &str {
        &self.file
    }

    pub fn location(&self) -> String {
        self.folder.location(&self.file)
    }

    pub fn open(&self) -> Result<Box<dyn Read + '_>, StorageError> {
        let opened = self.folder.open(&self.file)?;
        opened.ok_or_else(|| {
            StorageError::permanent(format!(
                "{} does not exist{}",
                self.location(),
                self.other_backups_hint()
            ))
        })
    }

    /// Returns a sentence that lists the newest other backups in the directory, for appending to an error
    /// message. Returns an empty string if there are no other backups.
    pub fn other_backups_hint(&self) -> String {
        let names = self.folder.backups().unwrap_or_default();
        let others = names.iter().rev().map(BackupName::to_string).filter(|name| *name != self.file);
        match others.take(MAX_LISTED_FILES).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => none,
            others => format!(". The newest other backups there are {others}"),
        }
    }
}
