//! Panics of the code under test. Tokio catches those of its tasks, but in the real program each ends the process.

use std::{cell::RefCell, panic, sync::Once};

use crate::violation::{Checker, Violation};

thread_local! {
    /// The first panic on this thread since the last check.
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Begins to record the panics of this thread.
pub(crate) fn record() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            FIRST.set(FIRST.take().or_else(|| Some(panic.to_string())));
            report(panic);
        }));
    });
    FIRST.take();
}

pub(crate) fn check() -> Result<(), Violation> {
    FIRST.take().map_or(Ok(()), |message| Err(Violation::new(Checker::Panic, message)))
}
