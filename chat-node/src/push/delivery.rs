//! Sends the queued notifications of one push service, in order for each subscription, with exponential backoff.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use chat_log::{clock::Clock, log::RejectReason};
use chat_state::command::PushCommand;
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep, sleep_until},
};

use super::{
    client::{PushClient, SendError},
    queue::{Enqueued, Notification, Queues, SubscriptionId},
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
    request_slots: Semaphore,
    warned_at: Mutex<Option<Instant>>,
}

impl PushService {
    pub(super) fn new(name: &str, shared_state: Arc<SharedState>, client: ClientWatch) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            shared_state,
            client,
            queues: Mutex::default(),
            request_slots: Semaphore::new(MAX_CONCURRENT_REQUESTS),
            warned_at: Mutex::default(),
        })
    }

    pub(super) fn enqueue(self: &Arc<Self>, subscription: SubscriptionId, notification: Notification) {
        let enqueued = self.queues().push(&subscription, notification);
        match enqueued {
            Enqueued::InNewQueue => _ = tokio::spawn(Arc::clone(self).empty_queue(subscription)),
            Enqueued::Appended => {}
            Enqueued::DisplacedAnother => self.shared_state.push_stats.record(PushResult::QueueFull),
        }
    }

    async fn empty_queue(self: Arc<Self>, subscription: SubscriptionId) {
        // The retry delay carries over to the next notification, and is reset only after a successful push.
        let mut retry_delay = FIRST_RETRY_DELAY;
        let mut is_gone = false;
        loop {
            let Some(notification) = self.queues().pop(&subscription) else { return };
            let result = if is_gone {
                PushResult::Cancelled
            } else {
                self.deliver(&subscription, &notification, &mut retry_delay).await
            };
            self.shared_state.push_stats.record(result);
            match result {
                PushResult::Sent => retry_delay = FIRST_RETRY_DELAY,
                PushResult::Gone => {
                    is_gone = true;
                    let SubscriptionId { account, endpoint } = subscription.clone();
                    let command = PushCommand::Unsubscribe { account, endpoint };
                    self.shared_state
                        .worker_pool
                        .call(|worker, _| worker.propose_push_command(command))
                        .await;
                }
                _ => {}
            }
        }
    }

    /// Sends a notification, and retries after temporary failures until it is too old.
    async fn deliver(
        &self,
        subscription: &SubscriptionId,
        notification: &Notification,
        retry_delay: &mut Duration,
    ) -> PushResult {
        sleep_until(notification.due_at).await;
        while notification.due_at.elapsed() < MAX_AGE {
            let retry_after = match self.attempt(subscription, notification).await {
                None => return PushResult::Cancelled,
                Some(Ok(())) => return PushResult::Sent,
                Some(Err(SendError::Gone)) => return PushResult::Gone,
                Some(Err(SendError::Blocked(cause))) => {
                    self.warn(&cause);
                    return PushResult::Blocked;
                }
                Some(Err(SendError::Rejected(cause))) => {
                    self.warn(&cause);
                    return PushResult::Failed;
                }
                Some(Err(SendError::Temporary { cause, retry_after })) => {
                    self.warn(&cause);
                    retry_after.unwrap_or_default()
                }
            };
            self.shared_state.push_stats.retries.fetch_add(1, Ordering::Relaxed);
            let jitter = *retry_delay * (random_number() % 25) as u32 / 100;
            sleep(retry_after.clamp(*retry_delay, MAX_AGE) + jitter).await;
            *retry_delay = (*retry_delay * 2).min(MAX_RETRY_DELAY);
        }
        PushResult::Failed
    }

    /// Makes one attempt. Returns `None` if the notification is no longer wanted or allowed.
    async fn attempt(
        &self,
        subscription: &SubscriptionId,
        notification: &Notification,
    ) -> Option<Result<(), SendError>> {
        let _slot = self.request_slots.acquire().await.ok()?;
        // A node that is cut off from the log would miss the read markers, bans and deletions that cancel a push.
        if let Some(reason @ (RejectReason::NoQuorum | RejectReason::StoreUnreachable)) =
            self.shared_state.log.status().read_only
        {
            return Some(Err(SendError::Temporary { cause: reason.to_string(), retry_after: None }));
        }
        let SubscriptionId { account, endpoint } = subscription.clone();
        let (message, unread_at_ms) = (Arc::clone(&notification.message), notification.unread_at_ms);
        let workers = &self.shared_state.worker_pool;
        let target = workers
            .call(move |worker, _| worker.authorize_push(account, &endpoint, &message, unread_at_ms))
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
