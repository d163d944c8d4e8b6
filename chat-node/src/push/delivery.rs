//! Sends the queued notifications of one push service, in order for each subscription, with exponential backoff.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use chat_log::{clock::Clock, log::RejectReason};
use chat_state::command::PushCommand;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, timeout_at},
};

use super::{
    client::{PushClient, SendError},
    queue::{Attempt, Enqueued, Notification, Queues, SubscriptionId},
    stats::PushResult,
};
use crate::{admin::shared_state::SharedState, startup::node::random_number};

/// Time after which a message is no longer pushed.
pub(super) const MAX_AGE: Duration = Duration::from_secs(15 * 60);
/// Maximum number of concurrent requests to one push service.
const MAX_CONCURRENT_REQUESTS: usize = 32;
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(120);
/// Minimum interval between warnings about one push service.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The current HTTP client, or `None` while push notifications are off.
pub(super) type ClientWatch = watch::Receiver<Option<Arc<PushClient>>>;

pub(super) struct PushService {
    /// The entry in the host allowlist that matches this service's endpoints, such as `*.push.apple.com`.
    name: String,
    shared_state: Arc<SharedState>,
    client: ClientWatch,
    queues: Mutex<Queues>,
    /// Signalled after a change to `queues` that may have scheduled an attempt.
    schedule_changed: Notify,
    warned_at: Mutex<Option<Instant>>,
}

impl PushService {
    /// Creates a service, and spawns the task that sends its notifications.
    pub(super) fn start(name: &str, shared_state: Arc<SharedState>, client: ClientWatch) -> Arc<Self> {
        let service = Arc::new(Self {
            name: name.to_owned(),
            shared_state,
            client,
            queues: Mutex::default(),
            schedule_changed: Notify::new(),
            warned_at: Mutex::default(),
        });
        tokio::spawn(Arc::clone(&service).run());
        service
    }

    pub(super) fn enqueue(&self, subscription: SubscriptionId, notification: Notification) {
        if self.queues().push(subscription, notification) == Enqueued::DisplacedAnother {
            self.shared_state.push_stats.record(PushResult::QueueFull);
        }
        self.schedule_changed.notify_one();
    }

    /// Spawns a task for each attempt. A notification that is not being sent has no task, because a broadcast can
    /// queue one for every subscription of the room.
    async fn run(self: Arc<Self>) {
        let request_slots = Arc::new(Semaphore::new(MAX_CONCURRENT_REQUESTS));
        while let Ok(slot) = Arc::clone(&request_slots).acquire_owned().await {
            let attempt = self.next_attempt().await;
            tokio::spawn(Arc::clone(&self).deliver(attempt, slot));
        }
    }

    async fn next_attempt(&self) -> Attempt {
        loop {
            if let Some(attempt) = self.queues().start_attempt(Instant::now()) {
                return attempt;
            }
            let next_attempt_at = self.queues().next_attempt_at();
            match next_attempt_at {
                Some(at) => _ = timeout_at(at, self.schedule_changed.notified()).await,
                None => self.schedule_changed.notified().await,
            }
        }
    }

    /// Makes an attempt unless its notification is too old, and reports the outcome to the queues.
    async fn deliver(self: Arc<Self>, attempt: Attempt, _slot: OwnedSemaphorePermit) {
        if attempt.scheduled_at - attempt.notification.due_at >= MAX_AGE {
            return self.complete(attempt, PushResult::Failed);
        }
        match self.send(&attempt.subscription, &attempt.notification).await {
            None => self.complete(attempt, PushResult::Cancelled),
            Some(Ok(())) => self.complete(Attempt { retry_count: 0, ..attempt }, PushResult::Sent),
            Some(Err(SendError::Gone)) => self.unsubscribe(&attempt).await,
            Some(Err(SendError::Blocked(cause))) => {
                self.warn(&cause);
                self.complete(attempt, PushResult::Blocked);
            }
            Some(Err(SendError::Rejected(cause))) => {
                self.warn(&cause);
                self.complete(attempt, PushResult::Failed);
            }
            Some(Err(SendError::Temporary { cause, retry_after })) => {
                self.warn(&cause);
                self.retry(attempt, retry_after.unwrap_or_default());
            }
        }
    }

    fn complete(&self, attempt: Attempt, result: PushResult) {
        self.shared_state.push_stats.record(result);
        self.queues().complete(attempt, Instant::now());
        self.schedule_changed.notify_one();
    }

    fn retry(&self, attempt: Attempt, retry_after: Duration) {
        self.shared_state.push_stats.retries.fetch_add(1, Ordering::Relaxed);
        let backoff =
            FIRST_RETRY_DELAY.saturating_mul(2_u32.saturating_pow(attempt.retry_count)).min(MAX_RETRY_DELAY);
        let jitter = backoff * (random_number() % 25) as u32 / 100;
        self.queues().retry(attempt, Instant::now(), retry_after.clamp(backoff, MAX_AGE) + jitter);
        self.schedule_changed.notify_one();
    }

    /// Ends a subscription that the push service no longer knows, and cancels its waiting notifications.
    async fn unsubscribe(&self, attempt: &Attempt) {
        self.shared_state.push_stats.record(PushResult::Gone);
        let SubscriptionId { account, target } = &attempt.subscription;
        let command = PushCommand::Unsubscribe { account: *account, endpoint: target.endpoint.clone() };
        self.shared_state.worker_pool.call(|worker, _| worker.propose_push_command(command)).await;
        let waiting_count = self.queues().remove(attempt);
        for _ in 0..waiting_count {
            self.shared_state.push_stats.record(PushResult::Cancelled);
        }
    }

    /// Sends a notification once. Returns `None` if the notification is no longer wanted or allowed.
    async fn send(
        &self,
        subscription: &SubscriptionId,
        notification: &Notification,
    ) -> Option<Result<(), SendError>> {
        // A node that is cut off from the log would miss the read markers, bans and deletions that cancel a push.
        if let Some(reason @ (RejectReason::NoQuorum | RejectReason::StoreUnreachable)) =
            self.shared_state.log.status().read_only
        {
            return Some(Err(SendError::Temporary { cause: reason.to_string(), retry_after: None }));
        }
        let SubscriptionId { account, target } = subscription.clone();
        let (message, unread_at_ms) = (Arc::clone(&notification.message), notification.unread_at_ms);
        let workers = &self.shared_state.worker_pool;
        let target = workers
            .call(move |worker, _| worker.authorize_push(account, &target.endpoint, &message, unread_at_ms))
            .await??;
        let client = self.client.borrow().clone()?;
        Some(client.send(&target, &notification.payload, self.shared_state.clock.now_ms()).await)
    }

    fn warn(&self, cause: &str) {
        let mut warned_at = self.warned_at.lock().unwrap_or_else(PoisonError::into_inner);
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(service = self.name, cause, "cannot send a notification to a push service");
        }
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
