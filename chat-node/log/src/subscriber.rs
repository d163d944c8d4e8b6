//! A worker's stream of deliveries from the log.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
};

use tokio::sync::mpsc;

use crate::log::Delivery;

/// Bytes read from the disk or the store at a time for a subscriber that lags.
pub(crate) const CATCH_UP_BYTES: usize = 1 << 20;

/// Identifies a subscriber of a log; never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriberId(pub u64);

/// The receiving end of a subscription. Dropping it ends the subscription.
///
/// The log buffers a limited number of bytes for each subscriber. A slower subscriber gets the
/// remaining entries from the disk once it has read its buffer: it misses nothing, and nobody waits
/// for it.
#[derive(Debug)]
pub struct Subscriber {
    id: SubscriberId,
    deliveries: mpsc::UnboundedReceiver<Queued>,
    backlog: Arc<Backlog>,
}

/// Size of what waits in the channel, shared by both ends. The channel itself is unbounded; the log
/// limits what it puts in.
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    /// The log stopped sending entries and waits for the buffer to drain.
    notify_drained: AtomicBool,
    on_drained: Box<dyn Fn() + Send + Sync>,
}

impl std::fmt::Debug for Backlog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backlog").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(crate) struct Queued {
    delivery: Delivery,
    weight: usize,
}

/// The log's end of a subscription.
#[derive(Debug)]
pub(crate) struct Sender {
    deliveries: mpsc::UnboundedSender<Queued>,
    backlog: Arc<Backlog>,
}

/// The subscriber was dropped.
#[derive(Debug)]
pub(crate) struct Closed;

/// Creates both ends. `on_drained` is called when a subscriber whose buffer was full has read all
/// of it.
pub(crate) fn channel(
    id: SubscriberId,
    on_drained: impl Fn() + Send + Sync + 'static,
) -> (Sender, Subscriber) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let backlog = Arc::new(Backlog {
        bytes: AtomicUsize::new(0),
        notify_drained: AtomicBool::new(false),
        on_drained: Box::new(on_drained),
    });
    (
        Sender { deliveries: sender, backlog: Arc::clone(&backlog) },
        Subscriber { id, deliveries: receiver, backlog },
    )
}

impl Subscriber {
    pub fn id(&self) -> SubscriberId {
        self.id
    }

    /// The next delivery; `None` when the log has stopped. Cancel-safe.
    pub async fn next(&mut self) -> Option<Delivery> {
        let queued = self.deliveries.recv().await;
        self.record_dequeued(queued)
    }

    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        self.deliveries.poll_recv(context).map(|queued| self.record_dequeued(queued))
    }

    /// The next delivery if there is one, without waiting.
    pub fn try_next(&mut self) -> Option<Delivery> {
        let queued = self.deliveries.try_recv().ok();
        self.record_dequeued(queued)
    }

    /// Whether no delivery is waiting.
    pub fn is_empty(&self) -> bool {
        self.deliveries.is_empty()
    }

    fn record_dequeued(&self, queued: Option<Queued>) -> Option<Delivery> {
        let Queued { delivery, weight } = queued?;
        let before = self.backlog.bytes.fetch_sub(weight, Ordering::SeqCst);
        // Notifies only when the buffer is empty: less often than at every delivery, and early
        // enough to keep the worker busy.
        if before == weight && self.backlog.notify_drained.swap(false, Ordering::SeqCst) {
            (self.backlog.on_drained)();
        }
        Some(delivery)
    }
}

impl Sender {
    pub(crate) fn send(&self, delivery: Delivery, weight: usize) -> Result<(), Closed> {
        self.backlog.bytes.fetch_add(weight, Ordering::SeqCst);
        self.deliveries.send(Queued { delivery, weight }).map_err(|_| Closed)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.deliveries.is_closed()
    }

    /// Bytes that the subscriber has not read yet.
    pub(crate) fn backlog(&self) -> usize {
        self.backlog.bytes.load(Ordering::SeqCst)
    }

    /// Requests a notification when the subscriber has read everything. Returns false when it
    /// already has; then no notification comes.
    pub(crate) fn notify_when_drained(&self) -> bool {
        self.backlog.notify_drained.store(true, Ordering::SeqCst);
        if self.backlog() == 0 {
            self.backlog.notify_drained.store(false, Ordering::SeqCst);
            return false;
        }
        true
    }
}
