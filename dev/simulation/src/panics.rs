//! Detects panics in the code under test. Tokio catches panics in its tasks, but in the real binary any panic
//! terminates the process.

use std::{cell::RefCell, panic, sync::Once};

use crate::violation::{Checker, Violation};

thread_local! {
    /// Message of the first panic on this thread that has not been reported yet.
    static FIRST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Starts recording panics on this thread, and discards any panic recorded earlier.
pub(crate) fn start_recording() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            FIRST_PANIC.set(FIRST_PANIC.take().or_else(|| Some(panic.to_string())));
            previous_hook(panic);
        }));
    });
    FIRST_PANIC.take();
}

pub(crate) fn check() -> Result<(), Violation> {
    FIRST_PANIC.take().map_or(Ok(()), |message| Err(Violation::new(Checker::Panic, message)))
}
