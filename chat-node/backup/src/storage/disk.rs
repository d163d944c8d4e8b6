//! Backup storage in a directory of the local file system.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{BackupStorage, DirEntry, PendingFile, StorageError};
use crate::name::BackupName;

/// Suffix of a backup's file name while the file is being written.
const PARTIAL_SUFFIX: &str = ".partial";
/// Time without a write after which a partial file is assumed to be left over from a killed process.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);
/// Permissions of a backup file. It contains all messages, so it is not world-readable. The group may read
/// it, because pods with different users share a volume through their group.
const FILE_MODE: u32 = 0o640;

pub(super) struct DiskStorage {
    path: PathBuf,
}

impl DiskStorage {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path }
    }

    fn remove_abandoned(&self) -> Result<(), StorageError> {
        for DirEntry { name: file, .. } in self.entries()? {
            let is_partial = file.strip_suffix(PARTIAL_SUFFIX).and_then(BackupName::parse).is_some();
            let idle = || fs::metadata(self.path.join(&file)).ok()?.modified().ok()?.elapsed().ok();
            if is_partial && idle().is_some_and(|idle| idle > ABANDONED_AFTER) {
                self.delete(&file)?;
            }
        }
        Ok(())
    }

    /// Returns whether the path contains a dangling symbolic link, for example to a volume that is not
    /// mounted.
    fn has_broken_link(&self) -> bool {
        self.path.ancestors().any(|path| path.components().as_path().is_symlink() && !path.exists())
    }
}

/// Reads the name and size of a directory entry. Returns `None` if the file was deleted in the meantime.
fn stat_entry(dir_entry: io::Result<fs::DirEntry>) -> io::Result<Option<DirEntry>> {
    let dir_entry = dir_entry?;
    match fs::metadata(dir_entry.path()).or_else(|_| dir_entry.metadata()) {
        Ok(metadata) => Ok(Some(DirEntry {
            name: dir_entry.file_name().to_string_lossy().into_owned(),
            bytes: metadata.len(),
        })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn storage_error(action: &str, path: &Path, error: &io::Error) -> StorageError {
    let remedy = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            ". Make the volume larger, or keep fewer backups"
        }
        io::ErrorKind::PermissionDenied => ". Give the user or group of this process access to the directory",
        _ => "",
    };
    StorageError::permanent(format!("cannot {action} {}: {error}{remedy}", path.display()))
}

impl BackupStorage for DiskStorage {
    fn location(&self, file: &str) -> String {
        self.path.join(file).display().to_string()
    }

    fn entries(&self) -> Result<Vec<DirEntry>, StorageError> {
        let listed = fs::read_dir(&self.path);
        match listed.and_then(|all| all.filter_map(|found| stat_entry(found).transpose()).collect()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !self.has_broken_link() => {
                Ok(Vec::new())
            }
            listed => listed.map_err(|error| storage_error("list", &self.path, &error)),
        }
    }

    fn open(&self, file: &str) -> Result<Option<Box<dyn Read + '_>>, StorageError> {
        let path = self.path.join(file);
        match File::open(&path) {
            Ok(file) => Ok(Some(Box::new(file))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(storage_error("read", &path, &error)),
        }
    }

    fn create(&self, file: &str) -> Result<Box<dyn PendingFile + '_>, StorageError> {
        fs::create_dir_all(&self.path).map_err(|error| storage_error("create", &self.path, &error))?;
        self.remove_abandoned()?;
        let (path, partial) = (self.path.join(file), self.path.join(format!("{file}{PARTIAL_SUFFIX}")));
        let created = OpenOptions::new().write(true).create_new(true).mode(FILE_MODE).open(&partial);
        let file = created.map_err(|error| storage_error("create", &partial, &error))?;
        Ok(Box::new(PartialFile { file, partial, path, directory: &self.path }))
    }

    fn delete(&self, file: &str) -> Result<(), StorageError> {
        let path = self.path.join(file);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(storage_error("delete", &path, &error))
            }
            _ => Ok(()),
        }
    }
}

struct PartialFile<'a> {
    file: File,
    partial: PathBuf,
    path: PathBuf,
    directory: &'a Path,
}

impl Write for PartialFile<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file
            .write_all(bytes)
            .map_err(|error| io::Error::other(storage_error("write", &self.path, &error)))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl PendingFile for PartialFile<'_> {
    fn finish(self: Box<Self>) -> Result<u64, StorageError> {
        let finish = || -> io::Result<u64> {
            self.file.sync_all()?;
            let bytes = self.file.metadata()?.len();
            fs::rename(&self.partial, &self.path)?;
            File::open(self.directory)?.sync_all()?;
            Ok(bytes)
        };
        finish().map_err(|error| storage_error("write", &self.path, &error))
    }
}

impl Drop for PartialFile<'_> {
    fn drop(&mut self) {
        // A finished file was already renamed. If the removal fails, a later backup removes the file.
        let _ = fs::remove_file(&self.partial);
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn unfinished_files_leave_nothing() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = DiskStorage::new(temporary.path().into());
        let [killed, running, other] =
            ["20261223T030000Z.tar.gz.partial", "20261224T030000Z.tar.gz.partial", "video.partial"];
        for (file, idle) in [(killed, 2), (running, 0), (other, 2)] {
            let file = File::create(temporary.path().join(file)).unwrap();
            file.set_modified(SystemTime::now() - ABANDONED_AFTER * idle).unwrap();
        }
        let mut file = folder.create("20261225T030000Z.tar.gz").unwrap();
        file.write_all(b"half").unwrap();
        assert_eq!(folder.backups().unwrap(), []);
        drop(file);
        assert_eq!(folder.listing().unwrap().other_files, [running, other]);
    }
}
