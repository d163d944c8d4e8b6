//! A disk wrapper that measures the fsync latency of the write-ahead log.

use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
    time::Instant,
};

use chat_log::disk::{DirectoryLock, Disk, DiskFile, FileInfo};

use crate::worker::stats::DurationHistogram;

/// A thread-safe histogram of the write-ahead log's fsync durations.
#[derive(Debug, Default)]
pub(crate) struct FlushHistogram(Mutex<DurationHistogram>);

impl FlushHistogram {
    pub(crate) fn durations(&self) -> DurationHistogram {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn observe(&self, started_at: Instant) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).observe(started_at.elapsed());
    }
}

/// File name prefix of write-ahead log files.
const WAL_FILE_PREFIX: &str = "wal-";

pub(crate) struct MeasuredDisk<D> {
    inner: D,
    flushes: Arc<FlushHistogram>,
}

struct MeasuredFile {
    inner: Box<dyn DiskFile>,
    flushes: Arc<FlushHistogram>,
}

impl<D: Disk> MeasuredDisk<D> {
    pub(crate) fn new(inner: D, flushes: Arc<FlushHistogram>) -> Self {
        Self { inner, flushes }
    }

    /// Wraps a write-ahead log file so that its fsyncs are timed. Returns other files unchanged.
    ///
    /// Snapshots are not timed, because they are written concurrently with the log and their latency is not
    /// critical.
    fn wrap_if_wal(&self, name: &str, inner: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        if name.starts_with(WAL_FILE_PREFIX) {
            Box::new(MeasuredFile { inner, flushes: Arc::clone(&self.flushes) })
        } else {
            inner
        }
    }
}

impl<D: Disk> Disk for MeasuredDisk<D> {
    fn location(&self) -> String {
        self.inner.location()
    }

    fn lock(&self) -> io::Result<Box<dyn DirectoryLock>> {
        self.inner.lock()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap_if_wal(name, self.inner.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap_if_wal(name, self.inner.open(name)?))
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.inner.read(name)
    }

    fn read_range(&self, name: &str, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.inner.read_range(name, offset, length)
    }

    fn open_reader(&self, name: &str) -> io::Result<Box<dyn io::Read + Send>> {
        self.inner.open_reader(name)
    }

    fn list(&self) -> io::Result<Vec<FileInfo>> {
        self.inner.list()
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.inner.remove(name)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.inner.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }
}

impl DiskFile for MeasuredFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.inner.write_at(offset, bytes)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        let started_at = Instant::now();
        let result = self.inner.sync_data();
        self.flushes.observe(started_at);
        result
    }

    fn allocate(&mut self, length: u64) -> io::Result<()> {
        self.inner.allocate(length)
    }

    fn zero_from(&mut self, offset: u64) -> io::Result<()> {
        self.inner.zero_from(offset)
    }
}
