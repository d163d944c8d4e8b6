//! Keeps the allocator from holding memory that the process does not use.

use std::{env, ffi::c_long};

use mimalloc::sys::{mi_option_arena_purge_mult, mi_option_purge_delay};

use super::budget::{PLENTY, limit};

/// Time after which free pages return to the kernel under a low limit. In the default second, a busy node frees tens of
/// megabytes.
const PURGE_DELAY_MS: c_long = 10;

/// Leaves alone what the allocator's own variables have set.
pub fn configure() {
    let set = |variable, option, value| {
        if env::var_os(variable).is_none() {
            mimalloc::option_set(option, value);
        }
    };
    // Most free memory is in arenas, which would wait four times as long.
    set("MIMALLOC_ARENA_PURGE_MULT", mi_option_arena_purge_mult, 1);
    if limit() < PLENTY {
        set("MIMALLOC_PURGE_DELAY", mi_option_purge_delay, PURGE_DELAY_MS);
    }
}
