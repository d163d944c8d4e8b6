//! Wakes a worker's event loop from other threads. Wake-ups are coalesced into at most one system call per
//! loop iteration.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Wake,
};

use mio::{Registry, Token};

#[derive(Debug)]
pub(crate) struct WorkerWaker {
    waker: mio::Waker,
    notified: AtomicBool,
}

impl WorkerWaker {
    pub(crate) fn new(registry: &Registry, token: Token) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self { waker: mio::Waker::new(registry, token)?, notified: AtomicBool::new(false) }))
    }

    pub(crate) fn notify(&self) {
        if !self.notified.swap(true, Ordering::AcqRel)
            && let Err(error) = self.waker.wake()
        {
            // The loop runs again within one tick anyway.
            tracing::warn!(%error, "cannot wake a worker");
        }
    }

    /// Resets the waker, so that the next notification wakes the event loop again. Call this before the loop
    /// checks its inputs.
    pub(crate) fn rearm(&self) {
        self.notified.store(false, Ordering::Release);
    }
}

/// Lets the log wake the worker when it has something to deliver.
impl Wake for WorkerWaker {
    fn wake(self: Arc<Self>) {
        self.notify();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.notify();
    }
}
