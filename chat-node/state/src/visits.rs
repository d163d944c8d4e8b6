//! Counts the items that the current thread visits in collections that grow with a channel or with the room.
//!
//! Tests compare the counts for rooms of two sizes, and so detect quadratic behaviour without timing anything. Only
//! builds with debug assertions count. The count never affects the state.

use std::cell::Cell;

thread_local! {
    static VISITED_ITEMS: Cell<u64> = const { Cell::new(0) };
}

/// Records that the current thread visits `items` members, connections, accounts or events.
#[inline]
pub fn record(items: usize) {
    if cfg!(debug_assertions) {
        VISITED_ITEMS.set(VISITED_ITEMS.get() + items as u64);
    }
}

/// Returns the number of items that the current thread has visited since the previous call.
pub fn take() -> u64 {
    VISITED_ITEMS.take()
}
