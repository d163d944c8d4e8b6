//! Spreads simulation runs over all CPU cores.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

/// Calls `work` for each item, with one thread per CPU core. Returns the results in no particular order.
pub(crate) fn map_on_all_cores<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next_index = AtomicUsize::new(0);
    let map_remaining_items = || {
        let mut results = Vec::new();
        while let Some(item) = items.get(next_index.fetch_add(1, Ordering::Relaxed)) {
            results.push(work(item));
        }
        results
    };
    let cores = thread::available_parallelism().unwrap().get();
    thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(map_remaining_items)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}
