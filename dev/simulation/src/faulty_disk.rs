//! The disk of a host, with injected faults.

use std::sync::Arc;

use chat_log::disk::{
    Disk,
    memory::{Loss, MemoryDisk},
};

use crate::rng::Rng;

#[derive(Default)]
pub(crate) struct FaultyDisk {
    disk: MemoryDisk,
    /// Number of the disk operation at which the power fails.
    cut_at: Option<u64>,
    syncs_fail: bool,
    full: bool,
}

impl FaultyDisk {
    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    pub(crate) fn cut_power_after(&mut self, operations: u64) {
        self.disk.cut_power_after(operations);
        self.cut_at = Some(self.disk.operations() + operations);
    }

    pub(crate) fn fail_syncs(&mut self) {
        self.disk.fail_syncs();
        self.syncs_fail = true;
    }

    /// Whether an injected fault explains an error of the disk.
    pub(crate) fn excuses_failure(&self) -> bool {
        self.syncs_fail || self.has_no_power()
    }

    pub(crate) fn has_no_power(&self) -> bool {
        self.cut_at.is_some_and(|at| self.disk.operations() >= at)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full
    }

    /// Leaves this many bytes free. With `kept_space_too`, even space that was reserved for a file
    /// is gone.
    pub(crate) fn fill(&mut self, free: u64, kept_space_too: bool) {
        let used: u64 = self
            .disk
            .list()
            .map(|files| files.iter().map(|file| file.length).sum())
            .expect("listing does not fail");
        self.disk.set_capacity(Some(used + free));
        self.disk.fail_writes_full(kept_space_too);
        self.full = true;
    }

    pub(crate) fn make_space(&mut self) {
        self.disk.set_capacity(None);
        self.disk.fail_writes_full(false);
        self.full = false;
    }

    /// Ends the process. If there is a loss, the host loses its power too.
    pub(crate) fn crash(&mut self, loss: Loss) {
        self.disk.crash(loss);
        self.cut_at = None;
        self.syncs_fail = false;
    }

    /// A copy of the disk for another host, without faults.
    pub(crate) fn copy_without_faults(&self) -> Self {
        Self { disk: self.disk.copy(), ..Self::default() }
    }

    /// A copy with only what was flushed, and with free space.
    pub(crate) fn flushed_copy(&self) -> Self {
        let mut copy = self.copy_without_faults();
        copy.crash(Loss::All);
        copy.make_space();
        copy
    }

    /// Its files by name.
    pub(crate) fn contents(&self) -> Vec<(String, Vec<u8>)> {
        let files = self.disk.list().unwrap_or_default().into_iter();
        files.filter_map(|file| Some((file.name.clone(), self.disk.read(&file.name).ok()?))).collect()
    }

    /// Flips a bit within the first bytes of a file.
    pub(crate) fn flip_bit(&mut self, file: &str, bytes: u64, rng: &mut Rng) {
        self.disk.flip_bit(file, rng.below(bytes * 8));
    }
}

/// Chooses what a crash does to writes that were not synced.
pub(crate) fn loss(rng: &mut Rng) -> Loss {
    match rng.below(6) {
        // The process died, but not the host.
        0 | 1 => Loss::Nothing,
        2 => Loss::All,
        3 => Loss::TornAt(rng.index(4096)),
        _ => Loss::Random(rng.next()),
    }
}
