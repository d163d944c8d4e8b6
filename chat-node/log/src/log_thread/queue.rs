//! The queue of the storage thread.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Condvar, Mutex, MutexGuard, mpsc::SyncSender},
    time::Duration,
};

use chat_entry::ids::{Incarnation, Index, ShardId};
use tokio::sync::oneshot;

use crate::{
    log::{AppendError, Request, SubscribeError},
    snapshot::{Snapshot, SnapshotError},
    subscriber::{Subscriber, SubscriberId},
};

pub(super) enum QueueItem {
    Append {
        from: SubscriberId,
        shard: ShardId,
        requests: Vec<Request>,
        bytes: usize,
    },
    SetIncarnation(Incarnation),
    Subscribe {
        from: BTreeMap<ShardId, Index>,
        reply: SyncSender<Result<Subscriber, SubscribeError>>,
    },
    /// Compacts the entries covered by the durable snapshot `saved`, then sends the snapshot to `reply`.
    Compact {
        saved: Snapshot,
        reply: oneshot::Sender<Result<Snapshot, SnapshotError>>,
    },
}

/// The work queue of the storage thread.
///
/// The number and total size of queued requests are bounded. Other items are rare and need no bound.
pub(super) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
    max_requests: usize,
    max_bytes: usize,
}

#[derive(Default)]
struct State {
    items: VecDeque<QueueItem>,
    requests: usize,
    bytes: usize,
    /// Whether a lagging subscriber has emptied its buffer since the last dequeue. If so, the storage thread
    /// wakes up even if no item is queued.
    subscriber_drained: bool,
    /// Whether the storage thread is waiting on the condition variable.
    is_consumer_waiting: bool,
    closed: bool,
}

/// The items that the storage thread took from the queue.
pub(super) struct Dequeued {
    pub items: Vec<QueueItem>,
    /// Whether the queue is closed and no items remain in it.
    pub closed: bool,
}

impl Queue {
    pub(super) fn new(max_requests: usize, max_bytes: usize) -> Self {
        Self { state: Mutex::default(), changed: Condvar::new(), max_requests, max_bytes }
    }

    pub(super) fn enqueue(
        &self,
        from: SubscriberId,
        shard: ShardId,
        requests: Vec<Request>,
        bytes: usize,
    ) -> Result<(), AppendError> {
        if requests.is_empty() {
            return Ok(());
        }
        let mut state = self.lock();
        if state.closed {
            return Err(AppendError::Stopped(requests));
        }
        let fits =
            state.requests + requests.len() <= self.max_requests && state.bytes + bytes <= self.max_bytes;
        // An empty queue accepts requests that exceed its limits. The committer rejects those that are too
        // large.
        if !fits && state.requests > 0 {
            return Err(AppendError::Overloaded(requests));
        }
        state.requests += requests.len();
        state.bytes += bytes;
        state.items.push_back(QueueItem::Append { from, shard, requests, bytes });
        self.wake(state);
        Ok(())
    }

    /// Adds an item to the queue. Returns `false` if the queue is closed.
    pub(super) fn push(&self, item: QueueItem) -> bool {
        let mut state = self.lock();
        if state.closed {
            return false;
        }
        state.items.push_back(item);
        self.wake(state);
        true
    }

    pub(super) fn notify_subscriber_drained(&self) {
        let mut state = self.lock();
        state.subscriber_drained = true;
        self.wake(state);
    }

    pub(super) fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        self.wake(state);
    }

    /// Closes the queue and drops all queued items. Called after the log has failed.
    pub(super) fn close_and_clear(&self) {
        let mut state = self.lock();
        *state = State { closed: true, ..State::default() };
    }

    pub(super) fn request_count(&self) -> usize {
        self.lock().requests
    }

    /// Removes and returns the queued items, up to `max_bytes` of requests. If the queue is empty, waits for
    /// at most `timeout`.
    pub(super) fn dequeue(&self, max_bytes: usize, timeout: Option<Duration>) -> Dequeued {
        let mut state = self.lock();
        if state.items.is_empty() && !state.closed && !state.subscriber_drained {
            state.is_consumer_waiting = true;
            state = match timeout {
                Some(timeout) => {
                    let waited = self.changed.wait_timeout_while(state, timeout, |state| state.is_idle());
                    waited.expect("no thread panics while it holds the queue").0
                }
                None => {
                    let waited = self.changed.wait_while(state, |state| state.is_idle());
                    waited.expect("no thread panics while it holds the queue")
                }
            };
            state.is_consumer_waiting = false;
        }
        state.subscriber_drained = false;
        let mut items = Vec::new();
        let mut dequeued_bytes = 0;
        while let Some(item) = state.items.pop_front() {
            if let QueueItem::Append { requests, bytes, .. } = &item {
                if dequeued_bytes > 0 && dequeued_bytes + bytes > max_bytes {
                    state.items.push_front(item);
                    break;
                }
                dequeued_bytes += bytes;
                state.requests -= requests.len();
                state.bytes -= bytes;
            }
            items.push(item);
        }
        Dequeued { closed: state.closed && state.items.is_empty(), items }
    }

    fn wake(&self, state: MutexGuard<'_, State>) {
        let asleep = state.is_consumer_waiting;
        drop(state);
        // Waking a thread is a system call, so skip it unless the thread is waiting.
        if asleep {
            self.changed.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the queue")
    }
}

impl State {
    fn is_idle(&self) -> bool {
        self.items.is_empty() && !self.closed && !self.subscriber_drained
    }
}
