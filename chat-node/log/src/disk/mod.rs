//! Storage access: one flat directory of files.
//!
//! All code above uses these traits, so that the same code runs on a real disk and is tested
//! against power cuts, torn writes and full disks on the simulated one, [`memory::MemoryDisk`].

use std::io;

pub mod file;
pub mod memory;

pub use file::FileDisk;

/// A directory. Names are plain file names, without a path.
///
/// Creating, renaming and removing files is durable only after [`Disk::sync_dir`]; the contents of
/// files only after [`DiskFile::sync_data`].
pub trait Disk: Send + Sync {
    /// The path of the directory, for messages.
    fn location(&self) -> String;

    /// Locks the directory for this process. `WouldBlock` when another one has locked it.
    fn lock(&self) -> io::Result<Box<dyn DirectoryLock>>;

    /// Creates an empty file; `AlreadyExists` if there is one.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file for writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Reads up to `length` bytes from `offset` on; fewer at the end of the file.
    fn read_range(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>>;

    /// All files, sorted by name.
    fn list(&self) -> io::Result<Vec<FileInfo>>;

    /// Renames a file, replacing any existing one.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&self, name: &str) -> io::Result<()>;

    fn sync_dir(&self) -> io::Result<()>;

    fn free_bytes(&self) -> io::Result<u64>;

    /// Lets other users of the disk run, if they take turns as in the simulation, where one that blocks on a lock would
    /// stop all. Returns false if they run by themselves.
    fn yield_turn(&self) -> bool {
        false
    }
}

/// A file opened for writing.
pub trait DiskFile: Send {
    /// Writes all bytes, or returns an error; after an error any part of them may be in the file.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes durable. After an error **nothing** is known about anything written
    /// since the last success, and a retry proves nothing: the kernel drops the pages it could not
    /// write.
    fn sync_data(&mut self) -> io::Result<()>;

    /// Extends the file to `length` bytes, zeros where nothing was written, and reserves the space.
    /// Growing the file at every write instead would make syncs slower. `StorageFull` when there is
    /// no space.
    fn allocate(&mut self, length: u64) -> io::Result<()>;

    /// Overwrites all bytes from `offset` to the end of the file with zeros; the length stays.
    fn zero_from(&mut self, offset: u64) -> io::Result<()>;
}

/// Unlocks the directory when dropped.
pub trait DirectoryLock: Send + Sync {}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileInfo {
    pub name: String,
    pub length: u64,
}

/// Whether an error means that there is no space, on the disk or in a quota.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
