//! Configures the allocator to return unused memory to the kernel promptly.

use std::{env, ffi::c_long};

use mimalloc::sys::{mi_option_arena_purge_mult, mi_option_purge_delay};

use super::budget::{MAX_USEFUL_MEMORY_BYTES, capped_limit_bytes};

/// Delay before mimalloc returns free pages to the kernel, if the memory limit is low.
///
/// With the default of one second, a busy node would hold on to tens of megabytes of freed memory.
const PURGE_DELAY_MS: c_long = 10;

/// Configures mimalloc to return free memory to the kernel sooner. Options set by `MIMALLOC_*` environment
/// variables take precedence.
pub fn configure() {
    let set = |variable, option, value| {
        if env::var_os(variable).is_none() {
            mimalloc::option_set(option, value);
        }
    };
    // Most free memory is in arenas, whose purge delay is four times as long by default.
    set("MIMALLOC_ARENA_PURGE_MULT", mi_option_arena_purge_mult, 1);
    if capped_limit_bytes() < MAX_USEFUL_MEMORY_BYTES {
        set("MIMALLOC_PURGE_DELAY", mi_option_purge_delay, PURGE_DELAY_MS);
    }
}
