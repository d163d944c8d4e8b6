//! An in-memory disk with fault injection.

use std::sync::Arc;

use chat_log::disk::{
    Disk,
    memory::{MemoryDisk, WriteLoss},
};

use crate::rng::Rng;

#[derive(Default)]
pub(crate) struct FaultyDisk {
    disk: MemoryDisk,
    /// Value of the disk's I/O operation counter at which the power fails, or `None` if no power failure is
    /// scheduled.
    power_fails_at: Option<u64>,
    syncs_fail: bool,
    full: bool,
}

impl FaultyDisk {
    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    pub(crate) fn cut_power_after(&mut self, operations: u64) {
        self.disk.cut_power_after(operations);
        self.power_fails_at = Some(self.disk.operation_count() + operations);
    }

    pub(crate) fn fail_syncs(&mut self) {
        self.disk.fail_syncs();
        self.syncs_fail = true;
    }

    /// Returns whether a power failure or fsync failure has been injected, so that I/O errors are expected.
    pub(crate) fn is_failure_expected(&self) -> bool {
        self.syncs_fail || self.has_no_power()
    }

    pub(crate) fn has_no_power(&self) -> bool {
        self.power_fails_at.is_some_and(|at| self.disk.operation_count() >= at)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full
    }

    /// Limits the disk's capacity so that only `free_bytes` remain free.
    ///
    /// If `fail_preallocated_writes` is `true`, writes also fail in space that was preallocated for a file.
    pub(crate) fn fill(&mut self, free_bytes: u64, fail_preallocated_writes: bool) {
        let used: u64 = self
            .disk
            .list()
            .map(|files| files.iter().map(|file| file.length).sum())
            .expect("listing does not fail");
        self.disk.set_capacity(Some(used + free_bytes));
        self.disk.fail_writes_with_disk_full(fail_preallocated_writes);
        self.full = true;
    }

    pub(crate) fn make_space(&mut self) {
        self.disk.set_capacity(None);
        self.disk.fail_writes_with_disk_full(false);
        self.full = false;
    }

    /// Simulates a crash and clears injected power and fsync failures. `loss` determines which unflushed
    /// writes are lost.
    pub(crate) fn crash(&mut self, loss: WriteLoss) {
        self.disk.crash(loss);
        self.power_fails_at = None;
        self.syncs_fail = false;
    }

    /// Returns a copy of the disk without the injected faults, for use on another host.
    pub(crate) fn copy_without_faults(&self) -> Self {
        Self { disk: self.disk.copy(), ..Self::default() }
    }

    /// Returns a copy of the disk that contains only flushed data and has no capacity limit.
    pub(crate) fn flushed_copy(&self) -> Self {
        let mut copy = self.copy_without_faults();
        copy.crash(WriteLoss::All);
        copy.make_space();
        copy
    }

    /// Returns the name and contents of every file on the disk.
    pub(crate) fn contents(&self) -> Vec<(String, Vec<u8>)> {
        let files = self.disk.list().unwrap_or_default().into_iter();
        files.filter_map(|file| Some((file.name.clone(), self.disk.read(&file.name).ok()?))).collect()
    }

    /// Flips a random bit within the first `length` bytes of `file`.
    pub(crate) fn flip_bit(&mut self, file: &str, length: u64, rng: &mut Rng) {
        self.disk.flip_bit(file, rng.below(length * 8));
    }
}

/// Randomly chooses which unflushed writes are lost in a crash.
pub(crate) fn random_crash_loss(rng: &mut Rng) -> WriteLoss {
    match rng.below(6) {
        // Only the process crashed, not the host.
        0 | 1 => WriteLoss::Nothing,
        2 => WriteLoss::All,
        3 => WriteLoss::TornAt(rng.index(4096)),
        _ => WriteLoss::Random(rng.next()),
    }
}
