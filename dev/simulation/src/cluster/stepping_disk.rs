//! A disk wrapper that pauses background jobs at disk operations, so that other work can run or the power can
//! fail in between.

use std::{io, sync::Arc};

use chat_log::disk::{DirectoryLock, Disk, DiskFile, FileInfo};

use super::threads::{WaitReason, yield_to_simulation};

pub(super) struct SteppingDisk(pub(super) Arc<dyn Disk>);

impl Disk for SteppingDisk {
    fn location(&self) -> String {
        self.0.location()
    }

    fn lock(&self) -> io::Result<Box<dyn DirectoryLock>> {
        self.0.lock()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.0.create(name)?;
        yield_to_simulation(WaitReason::Other);
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.0.open(name)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.0.read(name)
    }

    fn read_range(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.0.read_range(name, offset, length)
    }

    fn list(&self) -> io::Result<Vec<FileInfo>> {
        self.0.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        // The file was flushed just before the rename, so the job pauses here to simulate that flush.
        yield_to_simulation(match to.strip_prefix("snapshot-") {
            Some(shard) if shard.starts_with("00000") => WaitReason::DirectorySnapshot,
            Some(_) => WaitReason::ChannelSnapshot,
            None => WaitReason::Other,
        });
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        yield_to_simulation(WaitReason::Other);
        self.0.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn yield_now(&self) -> bool {
        yield_to_simulation(WaitReason::Lock)
    }
}
