//! A place that keeps backups: a folder on a disk, or in a bucket of S3.

use std::{
    io::{Read, Write},
    path::Path,
};

use contract::backup::{EXTENSION, S3_SCHEME};

use crate::name::Name;

mod disk;
mod s3;
mod s3_client;

/// Number of backups that a message names.
const NAMED_BACKUPS: usize = 5;

/// The text names the place, the cause, and what helps.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct FolderError(String);

pub trait Folder {
    /// The path or URL of a file, or of the folder itself for an empty name.
    fn location(&self, file: &str) -> String;

    /// The names of all files; none if the folder does not exist.
    fn files(&self) -> Result<Vec<String>, FolderError>;

    /// Returns `None` if there is no such file.
    fn open(&self, file: &str) -> Result<Option<Box<dyn Read + '_>>, FolderError>;

    fn create(&self, file: &str) -> Result<Box<dyn NewFile + '_>, FolderError>;

    fn delete(&self, file: &str) -> Result<(), FolderError>;

    /// The backups among the files, oldest first.
    fn backups(&self) -> Result<Vec<Name>, FolderError> {
        let mut names: Vec<_> = self.files()?.iter().filter_map(|file| Name::parse(file)).collect();
        names.sort();
        Ok(names)
    }
}

/// A file that nobody sees before it is finished. Dropping it leaves nothing. The errors of its writes have the text
/// of a [`FolderError`].
pub trait NewFile: Write {
    /// Makes the file durable and visible.
    fn finish(self: Box<Self>) -> Result<(), FolderError>;
}

/// Opens a folder by its path, or by `s3://BUCKET/PREFIX`.
pub fn open(location: &str) -> Result<Box<dyn Folder>, FolderError> {
    if let Some(bucket_and_prefix) = location.strip_prefix(S3_SCHEME) {
        return Ok(Box::new(s3::S3Folder::new(bucket_and_prefix)?));
    }
    if location.contains("://") {
        return Err(FolderError(format!(
            "{location} is neither a path nor {S3_SCHEME}BUCKET/FOLDER. The address of a server belongs in \
             AWS_ENDPOINT_URL"
        )));
    }
    Ok(Box::new(disk::DiskFolder::new(location.into())))
}

/// A backup that is to be read.
pub struct Source {
    folder: Box<dyn Folder>,
    file: String,
}

impl Source {
    /// `location` names a backup, or a folder for its newest one.
    pub fn find(location: &str) -> Result<Self, FolderError> {
        if location.ends_with(EXTENSION) || Path::new(location).is_file() {
            let (folder, file) = match location.rfind('/') {
                Some(slash) => location.split_at(slash + 1),
                None => (".", location),
            };
            return Ok(Self { folder: open(folder)?, file: file.to_owned() });
        }
        let folder = open(location)?;
        let Some(newest) = folder.backups()?.pop() else {
            return Err(FolderError(format!("there is no backup in {}", folder.location(""))));
        };
        Ok(Self { folder, file: newest.to_string() })
    }

    pub fn file(&self) -> &str {
        &self.file
    }

    pub fn location(&self) -> String {
        self.folder.location(&self.file)
    }

    pub fn open(&self) -> Result<Box<dyn Read + '_>, FolderError> {
        let opened = self.folder.open(&self.file)?;
        opened.ok_or_else(|| FolderError(format!("{} does not exist{}", self.location(), self.others())))
    }

    /// A sentence that names the newest other backups of the folder, to be appended to an error.
    pub fn others(&self) -> String {
        let names = self.folder.backups().unwrap_or_default();
        let others = names.iter().rev().map(Name::to_string).filter(|name| *name != self.file);
        match others.take(NAMED_BACKUPS).collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => none,
            others => format!(". The newest other backups there are {others}"),
        }
    }
}
