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

/// Number of bytes to read at a time from the disk or store for a lagging subscriber.
pub(crate) const CATCH_UP_BYTES: usize = 1 << 20;

/// Identifies a subscriber of a log. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriberId(pub u64);

/// The receiving end of a log subscription. Dropping it cancels the subscription.
///
/// The log buffers a limited number of bytes for each subscriber. A subscriber that lags further catches up
/// from disk after it has drained its buffer. It thus misses no entries and never blocks the log.
#[derive(Debug)]
pub struct Subscriber {
    id: SubscriberId,
    deliveries: mpsc::UnboundedReceiver<QueuedDelivery>,
    backlog: Arc<Backlog>,
}

/// Tracks the size of a subscriber's unread deliveries. Shared by both ends of the channel.
///
/// The channel is unbounded, so the log uses this size to limit what it sends.
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    /// Whether the log has paused sending and must be notified when the buffer is empty.
    notify_drained: AtomicBool,
    on_drained: Box<dyn Fn() + Send + Sync>,
}

impl std::fmt::Debug for Backlog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backlog").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(crate) struct QueuedDelivery {
    delivery: Delivery,
    weight: usize,
}

/// The sending end of a log subscription.
#[derive(Debug)]
pub(crate) struct Sender {
    deliveries: mpsc::UnboundedSender<QueuedDelivery>,
    backlog: Arc<Backlog>,
}

/// Error returned when sending to a subscriber that was dropped.
#[derive(Debug)]
pub(crate) struct Closed;

/// Creates the channel for a log subscription.
///
/// `on_drained` is called when the subscriber has emptied a full buffer, so that sending can resume.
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

    /// Receives the next delivery, or `None` if the log has stopped. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Delivery> {
        let queued = self.deliveries.recv().await;
        self.record_dequeued(queued)
    }

    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Delivery>> {
        self.deliveries.poll_recv(context).map(|queued| self.record_dequeued(queued))
    }

    /// Returns the next delivery without waiting, or `None` if none is queued.
    pub fn try_next(&mut self) -> Option<Delivery> {
        let queued = self.deliveries.try_recv().ok();
        self.record_dequeued(queued)
    }

    /// Returns whether no delivery is queued.
    pub fn is_empty(&self) -> bool {
        self.deliveries.is_empty()
    }

    fn record_dequeued(&self, queued: Option<QueuedDelivery>) -> Option<Delivery> {
        let QueuedDelivery { delivery, weight } = queued?;
        let before = self.backlog.bytes.fetch_sub(weight, Ordering::SeqCst);
        // Notify only when the buffer is empty. That is cheaper than notifying at every delivery, and early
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
        self.deliveries.send(QueuedDelivery { delivery, weight }).map_err(|_| Closed)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.deliveries.is_closed()
    }

    /// Returns the number of bytes that the subscriber has not read yet.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.backlog.bytes.load(Ordering::SeqCst)
    }

    /// Arranges for the `on_drained` callback to be called once the subscriber's buffer is empty.
    ///
    /// Returns `false` and arranges nothing if the buffer is already empty.
    pub(crate) fn notify_when_drained(&self) -> bool {
        self.backlog.notify_drained.store(true, Ordering::SeqCst);
        if self.backlog_bytes() == 0 {
            self.backlog.notify_drained.store(false, Ordering::SeqCst);
            return false;
        }
        true
    }
}
