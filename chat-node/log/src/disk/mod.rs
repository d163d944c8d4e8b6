//! File system abstraction: one flat directory of files.
//!
//! All higher layers use these traits. The same code thus runs on a real disk and on [`memory::MemoryDisk`],
//! which simulates power failures, torn writes and full disks.

use std::io;

pub mod file;
pub mod memory;
pub mod permissions;
mod space;

pub use file::FileDisk;

/// A flat directory of files, real or simulated. All names are plain file names without a path.
///
/// Creating, renaming or removing a file is durable only after [`Disk::sync_dir`]. File contents are durable
/// only after [`DiskFile::sync_data`].
pub trait Disk: Send + Sync {
    /// Returns the path of the directory, for use in error messages.
    fn location(&self) -> String;

    /// Locks the directory exclusively. Fails with `WouldBlock` if another process holds the lock.
    fn lock(&self) -> io::Result<Box<dyn DirectoryLock>>;

    /// Creates an empty file. Fails with `AlreadyExists` if the file exists.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file for writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Reads up to `length` bytes starting at `offset`. Returns fewer bytes if the file ends first.
    fn read_range(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// Opens a file for reading from its start. The reader still works after the file is removed.
    ///
    /// The default implementation, which is meant for simulated disks, reads the whole file into memory.
    fn open_reader(&self, name: &str) -> io::Result<Box<dyn io::Read + Send>> {
        Ok(Box::new(io::Cursor::new(self.read(name)?)))
    }

    /// Returns all files in the directory, sorted by name.
    fn list(&self) -> io::Result<Vec<FileInfo>>;

    /// Renames a file, replacing any existing one.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&self, name: &str) -> io::Result<()>;

    fn sync_dir(&self) -> io::Result<()>;

    fn free_bytes(&self) -> io::Result<u64>;

    /// Yields to other threads when running on the simulated disk, which schedules threads cooperatively.
    /// Returns `false` on a real disk.
    ///
    /// Call this while waiting for a lock, because blocking would stall all simulated threads.
    fn yield_now(&self) -> bool {
        false
    }
}

/// A file opened for writing.
pub trait DiskFile: Send {
    /// Writes all of `bytes` at `offset`. After an error, any part of the bytes may have been written.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes durable.
    ///
    /// After an error, the state of **all** writes since the last successful sync is unknown. Retrying does
    /// not help, because the kernel drops the pages that it could not write.
    fn sync_data(&mut self) -> io::Result<()>;

    /// Extends the file with zeros to `length` bytes and reserves the space. Fails with `StorageFull` if
    /// there is not enough space.
    ///
    /// Preallocating makes fsyncs faster than growing the file with every write.
    fn allocate(&mut self, length: u64) -> io::Result<()>;

    /// Zeroes all bytes from `offset` to the end of the file, without changing its length.
    fn zero_from(&mut self, offset: u64) -> io::Result<()>;
}

/// A guard that unlocks the directory when it is dropped.
pub trait DirectoryLock: Send + Sync {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileInfo {
    pub name: String,
    pub length: u64,
}

/// Returns whether the error means that the disk is full or a quota is exceeded.
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
