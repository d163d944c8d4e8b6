//! Keeps the allocator from holding memory that the process does not use.

use std::{env, os::unix::process::CommandExt, process::Command};

use super::budget::{PLENTY, limit};

/// Milliseconds after which mimalloc returns free pages to the kernel. In its default second, a busy node frees tens of
/// megabytes.
const PURGE_DELAY: (&str, &str) = ("MIMALLOC_PURGE_DELAY", "10");

/// Must be the first call of the program. Under a low memory limit, the process starts the program once more, since the
/// allocator reads its settings before `main`. Whatever fails here only costs memory.
pub fn configure() {
    // The allocator does not ask for huge pages, but many hosts give them unasked.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    if env::var_os(PURGE_DELAY.0).is_none()
        && limit() < PLENTY
        && let (Ok(program), Some(name)) = (env::current_exe(), env::args_os().next())
        && program.exists()
    {
        let _ = Command::new(program).arg0(name).args(env::args_os().skip(1)).envs([PURGE_DELAY]).exec();
    }
}
