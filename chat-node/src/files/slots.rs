//! Limits the number of concurrent transfers, in total and for each account or address.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// Maximum time that a request waits for a slot.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Slots<Key> {
    total: Arc<Semaphore>,
    max_total: usize,
    /// The semaphores of the keys that hold or wait for a slot.
    by_key: Mutex<BTreeMap<Key, Weak<Semaphore>>>,
    max_per_key: usize,
}

/// Permission for one transfer. Dropping it frees the slot.
pub(super) struct Slot {
    _permits: [OwnedSemaphorePermit; 2],
}

impl<Key: Ord> Slots<Key> {
    pub(super) fn new(max_total: usize, max_per_key: usize) -> Self {
        Self { total: Arc::new(Semaphore::new(max_total)), max_total, by_key: Mutex::default(), max_per_key }
    }

    /// Waits for a free slot. Returns `None` after [`WAIT_TIMEOUT`].
    pub(super) async fn acquire(&self, key: Key) -> Option<Slot> {
        let of_key = self.semaphore_of(key);
        let acquire_both = async {
            let key_permit = of_key.acquire_owned().await.ok()?;
            let total_permit = Arc::clone(&self.total).acquire_owned().await.ok()?;
            Some(Slot { _permits: [key_permit, total_permit] })
        };
        timeout(WAIT_TIMEOUT, acquire_both).await.ok()?
    }

    pub(super) fn is_idle(&self) -> bool {
        self.total.available_permits() == self.max_total
    }

    fn semaphore_of(&self, key: Key) -> Arc<Semaphore> {
        let mut by_key = self.by_key.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = by_key.get(&key).and_then(Weak::upgrade) {
            return semaphore;
        }
        by_key.retain(|_, semaphore| semaphore.strong_count() > 0);
        let semaphore = Arc::new(Semaphore::new(self.max_per_key));
        by_key.insert(key, Arc::downgrade(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn one_key_cannot_take_all_slots() {
        let slots = Slots::new(3, 2);
        let try_acquire = |key| slots.acquire(key).now_or_never().flatten();
        let held = ["ann", "ann", "ann", "bob", "cem"].map(try_acquire);
        assert_eq!(held.each_ref().map(Option::is_some), [true, true, false, true, false]);
        drop(held);
        assert!(slots.is_idle() && try_acquire("cem").is_some());
    }
}
