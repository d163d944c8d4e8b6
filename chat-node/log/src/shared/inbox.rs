//! The message queue of the log thread. Append requests are bounded in number and size, while control
//! messages are not.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use chat_entry::{
    hint::Hint,
    ids::{Incarnation, Index, ShardId},
};
use tokio::sync::{mpsc, oneshot};

use crate::{
    log::{AppendError, Request, SubscribeError},
    snapshot::{NewSnapshot, Snapshot, SnapshotError},
    subscriber::{Subscriber, SubscriberId},
};

pub(super) enum Item {
    Append {
        from: SubscriberId,
        shard: ShardId,
        requests: Vec<Request>,
        hint: Hint,
        bytes: usize,
    },
    SetIncarnation(Incarnation),
    Subscribe {
        from: std::collections::BTreeMap<ShardId, Index>,
        reply: std::sync::mpsc::SyncSender<Result<Subscriber, SubscribeError>>,
    },
    Save {
        snapshot: Box<NewSnapshot>,
        reply: oneshot::Sender<Result<Snapshot, SnapshotError>>,
    },
    /// Requests the index of the last entry of each shard from the store.
    LastIndexes(oneshot::Sender<Vec<Index>>),
    /// A slow subscriber has drained its buffer and can receive more entries.
    Drained,
    Stop,
}

/// The sending half of the log thread's queue. Cheap to clone.
#[derive(Clone)]
pub(super) struct Inbox {
    items: mpsc::UnboundedSender<Item>,
    usage: Arc<QueueUsage>,
}

/// The number and total size of the queued requests, used to enforce the queue's limits.
#[derive(Default)]
pub(super) struct QueueUsage {
    requests: AtomicUsize,
    bytes: AtomicUsize,
    closed: AtomicBool,
}

pub(super) fn inbox() -> (Inbox, mpsc::UnboundedReceiver<Item>) {
    let (items, receiver) = mpsc::unbounded_channel();
    (Inbox { items, usage: Arc::default() }, receiver)
}

impl Inbox {
    pub(super) fn enqueue(
        &self,
        from: SubscriberId,
        shard: ShardId,
        requests: Vec<Request>,
        hint: Hint,
        (max_requests, max_bytes): (usize, usize),
    ) -> Result<(), AppendError> {
        if requests.is_empty() {
            return Ok(());
        }
        if self.usage.closed.load(Ordering::Acquire) {
            return Err(AppendError::Stopped(requests));
        }
        let bytes: usize = requests.iter().map(Request::estimated_bytes).sum();
        let waiting = self.usage.requests.load(Ordering::Relaxed);
        let fits = waiting + requests.len() <= max_requests
            && self.usage.bytes.load(Ordering::Relaxed) + bytes <= max_bytes;
        // An empty queue accepts even requests that exceed its limits. The append pipeline rejects those that
        // are too large.
        if !fits && waiting > 0 {
            return Err(AppendError::Overloaded(requests));
        }
        self.usage.requests.fetch_add(requests.len(), Ordering::Relaxed);
        self.usage.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.items.send(Item::Append { from, shard, requests, hint, bytes }).map_err(|error| match error.0 {
            Item::Append { requests, .. } => AppendError::Stopped(requests),
            _ => AppendError::Stopped(Vec::new()),
        })
    }

    /// Sends an item to the log thread. Returns `false` if the thread has stopped.
    pub(super) fn push(&self, item: Item) -> bool {
        self.items.send(item).is_ok()
    }

    /// Releases the queue capacity used by requests that the log thread has dequeued.
    pub(super) fn record_dequeued(&self, requests: usize, bytes: usize) {
        self.usage.requests.fetch_sub(requests, Ordering::Relaxed);
        self.usage.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(super) fn close(&self) {
        self.usage.closed.store(true, Ordering::Release);
    }

    pub(super) fn queued_request_count(&self) -> usize {
        self.usage.requests.load(Ordering::Relaxed)
    }
}
