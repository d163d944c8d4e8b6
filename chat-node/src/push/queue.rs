//! The bounded queues of notifications, and the order in which they are sent. Each subscription has a queue, and each
//! push service has its own limits, so that a slow service does not delay the other services.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use chat_session::PushMessage;
use chat_state::{command::PushTarget, ids::AccountNumber};
use tokio::time::Instant;

use super::checkpoint::CheckpointHold;

/// Maximum number of notifications that wait behind a subscription's current notification.
pub(super) const MAX_PER_SUBSCRIPTION: usize = 100;
/// Soft limit on the number of waiting notifications per push service. At the limit, a new notification replaces an
/// older notification of the same subscription. A subscription without waiting notifications still accepts one.
const MAX_PER_SERVICE: usize = 4_096;

/// The class of a notification. The classes take turns, so that a broadcast does not delay a direct message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Priority {
    #[default]
    Normal,
    /// A notification from a deferred scan of many accounts, such as the scan for a broadcast in a large channel.
    Bulk,
}

/// A message that is to be pushed to one account.
#[derive(Clone)]
pub(super) struct Notification {
    pub(super) message: Arc<PushMessage>,
    pub(super) payload: Arc<[u8]>,
    /// The timestamp that is compared with the account's read marker to decide whether the message is unread. For an
    /// edit, this can be the time of an earlier version of the message.
    pub(super) unread_at_ms: u64,
    /// The earliest time for the first attempt.
    pub(super) due_at: Instant,
    pub(super) priority: Priority,
    pub(super) _hold: CheckpointHold,
}

/// Identifies a subscription by its account and endpoint.
#[derive(Clone)]
pub(super) struct SubscriptionId {
    pub(super) account: AccountNumber,
    /// Shares the endpoint with the room's state. The keys are ignored, because they may be outdated.
    pub(super) target: Arc<PushTarget>,
}

impl Ord for SubscriptionId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.account.cmp(&other.account).then_with(|| self.target.endpoint.cmp(&other.target.endpoint))
    }
}

impl PartialOrd for SubscriptionId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SubscriptionId {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for SubscriptionId {}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Enqueued {
    Appended,
    /// The queue was full, so a notification was dropped.
    DisplacedAnother,
}

/// An attempt that is due. The subscription has no other attempt until the caller reports the outcome, with
/// [`Queues::complete`], [`Queues::retry`] or [`Queues::remove`].
pub(super) struct Attempt {
    pub(super) subscription: SubscriptionId,
    pub(super) notification: Notification,
    /// When the attempt became due.
    pub(super) scheduled_at: Instant,
    /// Number of the subscription's retries since its last successful push, including those of earlier notifications.
    pub(super) retry_count: u32,
}

/// The notifications of one subscription.
struct Queue {
    /// The notification that is being sent, or is sent next. It is never displaced.
    current: Notification,
    waiting: VecDeque<Notification>,
    /// The time of the next attempt, or `None` during an attempt.
    scheduled_at: Option<Instant>,
    retry_count: u32,
}

impl Queue {
    /// Returns the highest priority in the queue, because a notification cannot overtake the earlier notifications.
    fn priority(&self) -> Priority {
        let is_bulk = |notification: &Notification| notification.priority == Priority::Bulk;
        if is_bulk(&self.current) && self.waiting.iter().all(is_bulk) {
            Priority::Bulk
        } else {
            Priority::Normal
        }
    }
}

/// Drops one of the `waiting` notifications, the last of which has just arrived.
///
/// The first choice is the oldest notification of the same conversation, so that a flood in one conversation does not
/// evict the notifications of other conversations. The second choice is the oldest bulk notification.
fn drop_least_important(waiting: &mut VecDeque<Notification>) {
    let Some(conversation) = waiting.back().map(|newest| newest.message.conversation) else { return };
    let mut earlier = waiting.range(..waiting.len() - 1);
    let of_same_conversation = earlier.position(|queued| queued.message.conversation == conversation);
    let bulk = || waiting.iter().position(|queued| queued.priority == Priority::Bulk);
    waiting.remove(of_same_conversation.or_else(bulk).unwrap_or(0));
}

/// The subscriptions that wait for their next attempt, by priority and time.
#[derive(Default)]
struct Schedule {
    by_priority: [BTreeSet<(Instant, SubscriptionId)>; 2],
    /// The priority of the latest attempt.
    last_priority: Priority,
}

impl Schedule {
    fn insert(&mut self, subscription: SubscriptionId, queue: &mut Queue, at: Instant) {
        queue.scheduled_at = Some(at);
        self.by_priority[queue.priority() as usize].insert((at, subscription));
    }

    /// Removes a subscription, and returns the time for which it was scheduled.
    fn remove(&mut self, subscription: &SubscriptionId, queue: &mut Queue) -> Option<Instant> {
        let at = queue.scheduled_at.take()?;
        self.by_priority[queue.priority() as usize].remove(&(at, subscription.clone()));
        Some(at)
    }

    fn pop_due(&mut self, now: Instant) -> Option<(Instant, SubscriptionId)> {
        let priorities = match self.last_priority {
            Priority::Normal => [Priority::Bulk, Priority::Normal],
            Priority::Bulk => [Priority::Normal, Priority::Bulk],
        };
        let is_due = |priority: &Priority| {
            self.by_priority[*priority as usize].first().is_some_and(|(at, _)| *at <= now)
        };
        self.last_priority = priorities.into_iter().find(is_due)?;
        self.by_priority[self.last_priority as usize].pop_first()
    }
}

/// The queues of the subscriptions at one push service.
#[derive(Default)]
pub(super) struct Queues {
    /// The queues are boxed to save memory, because the B-tree's nodes are only half full after a broadcast.
    by_subscription: BTreeMap<SubscriptionId, Box<Queue>>,
    schedule: Schedule,
    waiting_count: usize,
}

impl Queues {
    pub(super) fn push(&mut self, subscription: SubscriptionId, notification: Notification) -> Enqueued {
        let Some(queue) = self.by_subscription.get_mut(&subscription) else {
            let due_at = notification.due_at;
            let mut queue =
                Queue { current: notification, waiting: VecDeque::new(), scheduled_at: None, retry_count: 0 };
            self.schedule.insert(subscription.clone(), &mut queue, due_at);
            self.by_subscription.insert(subscription, Box::new(queue));
            return Enqueued::Appended;
        };
        // Unschedule the queue first, because the new notification may change the queue's priority.
        let scheduled_at = self.schedule.remove(&subscription, queue);
        let waiting = &mut queue.waiting;
        let is_full = waiting.len() >= MAX_PER_SUBSCRIPTION
            || (self.waiting_count >= MAX_PER_SERVICE && !waiting.is_empty());
        // Avoid spare capacity: after two broadcasts, most queues have exactly one waiting notification.
        waiting.reserve_exact(1);
        waiting.push_back(notification);
        if is_full {
            drop_least_important(waiting);
        } else {
            self.waiting_count += 1;
        }
        if let Some(at) = scheduled_at {
            self.schedule.insert(subscription, queue, at);
        }
        if is_full { Enqueued::DisplacedAnother } else { Enqueued::Appended }
    }

    /// Returns the time at which the next attempt is due.
    pub(super) fn next_attempt_at(&self) -> Option<Instant> {
        self.schedule.by_priority.iter().filter_map(|scheduled| Some(scheduled.first()?.0)).min()
    }

    pub(super) fn start_attempt(&mut self, now: Instant) -> Option<Attempt> {
        let (scheduled_at, subscription) = self.schedule.pop_due(now)?;
        let queue =
            self.by_subscription.get_mut(&subscription).expect("a scheduled subscription has a queue");
        queue.scheduled_at = None;
        let notification = queue.current.clone();
        Some(Attempt { subscription, notification, scheduled_at, retry_count: queue.retry_count })
    }

    /// Drops the notification of an attempt, and schedules the subscription's next notification.
    pub(super) fn complete(&mut self, attempt: Attempt, now: Instant) {
        let Some(queue) = self.by_subscription.get_mut(&attempt.subscription) else { return };
        let Some(next) = queue.waiting.pop_front() else {
            self.by_subscription.remove(&attempt.subscription);
            return;
        };
        self.waiting_count -= 1;
        let due_at = next.due_at.max(now);
        queue.current = next;
        queue.retry_count = attempt.retry_count;
        self.schedule.insert(attempt.subscription, queue, due_at);
    }

    /// Schedules another attempt for the same notification.
    pub(super) fn retry(&mut self, attempt: Attempt, now: Instant, delay: Duration) {
        let Some(queue) = self.by_subscription.get_mut(&attempt.subscription) else { return };
        queue.retry_count = attempt.retry_count.saturating_add(1);
        self.schedule.insert(attempt.subscription, queue, now + delay);
    }

    /// Drops all notifications of an attempt's subscription, and returns how many were waiting.
    pub(super) fn remove(&mut self, attempt: &Attempt) -> usize {
        let count = self.by_subscription.remove(&attempt.subscription).map_or(0, |queue| queue.waiting.len());
        self.waiting_count -= count;
        count
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::push::testing::{channel_message, direct_message, privmsg};

    fn subscription(account: usize) -> SubscriptionId {
        let endpoint = "https://push.invalid/".to_owned();
        let target = PushTarget { endpoint, public_key: Vec::new(), auth_secret: [0; 16] };
        SubscriptionId { account: AccountNumber(account as u64), target: Arc::new(target) }
    }

    fn notification(message: PushMessage) -> Notification {
        Notification {
            unread_at_ms: message.time_ms,
            message: Arc::new(message),
            payload: Arc::default(),
            due_at: Instant::now(),
            priority: Priority::Normal,
            _hold: CheckpointHold::default(),
        }
    }

    fn channel_notification(position: usize) -> Notification {
        notification(channel_message(position as u64, privmsg("")))
    }

    /// Completes all attempts that are due. Returns the account and the message's position for each.
    fn drain(queues: &mut Queues) -> Vec<(usize, usize)> {
        let mut sent = Vec::new();
        while let Some(attempt) = queues.start_attempt(Instant::now()) {
            let position = attempt.notification.message.position;
            sent.push((attempt.subscription.account.0 as usize, position.0 as usize));
            queues.complete(attempt, Instant::now());
        }
        sent
    }

    fn positions_of(account: usize, sent: &[(usize, usize)]) -> Vec<usize> {
        sent.iter().filter(|(other, _)| *other == account).map(|(_, position)| *position).collect()
    }

    #[test]
    fn a_subscription_has_one_attempt_at_a_time() {
        let mut queues = Queues::default();
        queues.push(subscription(0), channel_notification(1));
        let first = queues.start_attempt(Instant::now()).expect("an attempt");
        queues.push(subscription(0), channel_notification(2));
        assert_eq!(drain(&mut queues), []);
        queues.complete(first, Instant::now());
        assert_eq!(drain(&mut queues), [(0, 2)]);
        assert_eq!(queues.next_attempt_at(), None);
    }

    #[test]
    fn a_retry_delays_only_its_own_subscription() {
        let mut queues = Queues::default();
        queues.push(subscription(0), channel_notification(1));
        let (now, delay) = (Instant::now(), Duration::from_secs(3_600));
        let failed = queues.start_attempt(now).expect("an attempt");
        queues.retry(failed, now, delay);
        for account in [0, 1] {
            queues.push(subscription(account), channel_notification(2));
        }
        assert_eq!(drain(&mut queues), [(1, 2)]);
        assert_eq!(queues.next_attempt_at(), Some(now + delay));
        let retry = queues.start_attempt(now + delay).expect("an attempt");
        assert_eq!((retry.notification.message.position.0, retry.retry_count), (1, 1));
    }

    #[test]
    fn a_direct_message_does_not_wait_for_a_broadcast_to_other_accounts() {
        const ACCOUNTS: usize = 2 * MAX_PER_SERVICE;
        let mut queues = Queues::default();
        let broadcast = Notification { priority: Priority::Bulk, ..channel_notification(1) };
        for account in 1..=ACCOUNTS {
            assert_eq!(queues.push(subscription(account), broadcast.clone()), Enqueued::Appended);
        }
        queues.push(subscription(ACCOUNTS), notification(direct_message(2, privmsg(""))));
        let sent = drain(&mut queues);
        assert_eq!(sent[..4], [(1, 1), (ACCOUNTS, 1), (2, 1), (ACCOUNTS, 2)]);
        assert_eq!(sent.len(), ACCOUNTS + 1);
    }

    #[test]
    fn a_flood_displaces_the_oldest_notifications_of_its_own_conversation() {
        let mut queues = Queues::default();
        queues.push(subscription(0), channel_notification(0));
        queues.push(subscription(0), notification(direct_message(0, privmsg(""))));
        let flood_end = 2 * MAX_PER_SUBSCRIPTION;
        for position in 1..flood_end {
            let expected =
                if position < MAX_PER_SUBSCRIPTION { Enqueued::Appended } else { Enqueued::DisplacedAnother };
            assert_eq!(queues.push(subscription(0), channel_notification(position)), expected);
        }
        let expected: Vec<_> = iter::repeat_n(0, 2).chain(MAX_PER_SUBSCRIPTION + 1..flood_end).collect();
        assert_eq!(positions_of(0, &drain(&mut queues)), expected);
    }

    #[test]
    fn a_broadcast_does_not_displace_a_direct_message() {
        let mut queues = Queues::default();
        for position in 0..=MAX_PER_SUBSCRIPTION {
            queues.push(subscription(0), notification(direct_message(position as u64, privmsg(""))));
        }
        queues.push(subscription(0), Notification { priority: Priority::Bulk, ..channel_notification(999) });
        assert_eq!(positions_of(0, &drain(&mut queues)), Vec::from_iter(0..=MAX_PER_SUBSCRIPTION));
    }

    #[test]
    fn a_full_service_retains_one_waiting_notification_per_subscription_until_it_has_capacity() {
        let mut queues = Queues::default();
        for account in 1..=MAX_PER_SERVICE {
            for position in [1, 2] {
                queues.push(subscription(account), channel_notification(position));
            }
        }
        for position in [3, 4] {
            assert_eq!(queues.push(subscription(0), channel_notification(position)), Enqueued::Appended);
        }
        assert_eq!(queues.push(subscription(0), channel_notification(5)), Enqueued::DisplacedAnother);

        let attempts: Vec<_> = iter::from_fn(|| queues.start_attempt(Instant::now())).collect();
        let (own, others): (Vec<_>, Vec<_>) =
            attempts.into_iter().partition(|attempt| attempt.subscription.account.0 == 0);
        for gone in &others[..2] {
            assert_eq!(queues.remove(gone), 1);
        }
        assert_eq!(queues.push(subscription(0), channel_notification(6)), Enqueued::Appended);
        for attempt in own {
            queues.complete(attempt, Instant::now());
        }
        assert_eq!(drain(&mut queues), [(0, 5), (0, 6)]);
    }
}
