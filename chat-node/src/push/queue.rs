//! The bounded queues of notifications. Each subscription has a queue, and each push service has its own limits,
//! so that a slow service does not delay the other services.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use chat_session::PushMessage;
use chat_state::ids::AccountNumber;
use tokio::time::Instant;

use super::checkpoint::CheckpointHold;

/// Maximum number of queued notifications per subscription.
const MAX_PER_SUBSCRIPTION: usize = 100;
/// Soft limit on the number of queued notifications per push service. At the limit, a new notification replaces an
/// older notification of the same subscription. An empty queue still accepts one notification.
const MAX_PER_SERVICE: usize = 4_096;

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
    pub(super) _hold: CheckpointHold,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SubscriptionId {
    pub(super) account: AccountNumber,
    pub(super) endpoint: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Enqueued {
    /// The subscription had no queue. The caller must start a task that empties the new queue.
    InNewQueue,
    Appended,
    /// The queue was full, so an older notification was dropped.
    DisplacedAnother,
}

/// The queues of the subscriptions at one push service.
#[derive(Default)]
pub(super) struct Queues {
    by_subscription: BTreeMap<SubscriptionId, VecDeque<Notification>>,
    total: usize,
}

impl Queues {
    pub(super) fn push(&mut self, subscription: &SubscriptionId, notification: Notification) -> Enqueued {
        let Some(queue) = self.by_subscription.get_mut(subscription) else {
            self.by_subscription.insert(subscription.clone(), [notification].into());
            self.total += 1;
            return Enqueued::InNewQueue;
        };
        let is_full =
            queue.len() >= MAX_PER_SUBSCRIPTION || (self.total >= MAX_PER_SERVICE && !queue.is_empty());
        if is_full {
            // Prefer to drop the oldest notification of the same conversation, so that a flood in one conversation
            // does not evict the notifications of other conversations.
            let conversation = notification.message.conversation;
            queue.remove(
                queue.iter().position(|queued| queued.message.conversation == conversation).unwrap_or(0),
            );
        } else {
            self.total += 1;
        }
        queue.push_back(notification);
        if is_full { Enqueued::DisplacedAnother } else { Enqueued::Appended }
    }

    /// Returns a subscription's oldest notification. If there is none, removes the subscription's queue.
    pub(super) fn pop(&mut self, subscription: &SubscriptionId) -> Option<Notification> {
        let notification = self.by_subscription.get_mut(subscription)?.pop_front();
        match notification {
            Some(_) => self.total -= 1,
            None => _ = self.by_subscription.remove(subscription),
        }
        notification
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::push::testing::{channel_message, direct_message, privmsg};

    fn subscription(account: usize) -> SubscriptionId {
        SubscriptionId {
            account: AccountNumber(account as u64),
            endpoint: "https://push.invalid/".to_owned(),
        }
    }

    fn notification(message: PushMessage) -> Notification {
        Notification {
            unread_at_ms: message.time_ms,
            message: Arc::new(message),
            payload: Arc::default(),
            due_at: Instant::now(),
            _hold: CheckpointHold::default(),
        }
    }

    fn channel_notification(position: usize) -> Notification {
        notification(channel_message(position as u64, privmsg("")))
    }

    /// Empties a subscription's queue, and returns the positions of its messages.
    fn drain(queues: &mut Queues, subscription: &SubscriptionId) -> Vec<usize> {
        iter::from_fn(|| queues.pop(subscription)).map(|queued| queued.message.position.0 as usize).collect()
    }

    #[test]
    fn a_subscription_has_one_sending_task_at_a_time() {
        let mut queues = Queues::default();
        let phone = subscription(0);
        assert_eq!(queues.push(&phone, channel_notification(1)), Enqueued::InNewQueue);
        assert!(queues.pop(&phone).is_some());
        // The queue is empty, but its task is still sending the first notification.
        assert_eq!(queues.push(&phone, channel_notification(2)), Enqueued::Appended);
        assert_eq!(drain(&mut queues, &phone), [2]);
        assert_eq!(queues.push(&phone, channel_notification(3)), Enqueued::InNewQueue);
    }

    #[test]
    fn a_flood_displaces_the_oldest_notifications_of_its_own_conversation() {
        let mut queues = Queues::default();
        let phone = subscription(0);
        queues.push(&phone, notification(direct_message(0, privmsg(""))));
        let flood_end = 2 * MAX_PER_SUBSCRIPTION;
        for position in 1..flood_end {
            let expected =
                if position < MAX_PER_SUBSCRIPTION { Enqueued::Appended } else { Enqueued::DisplacedAnother };
            assert_eq!(queues.push(&phone, channel_notification(position)), expected);
        }
        let expected: Vec<_> = iter::once(0).chain(MAX_PER_SUBSCRIPTION + 1..flood_end).collect();
        assert_eq!(drain(&mut queues, &phone), expected);
    }

    #[test]
    fn a_full_service_retains_one_notification_per_subscription_until_it_has_capacity() {
        let mut queues = Queues::default();
        for account in 1..=MAX_PER_SERVICE {
            queues.push(&subscription(account), channel_notification(1));
        }
        let phone = subscription(0);
        assert_eq!(queues.push(&phone, channel_notification(2)), Enqueued::InNewQueue);
        assert_eq!(queues.push(&phone, channel_notification(3)), Enqueued::DisplacedAnother);

        for account in [1, 2] {
            assert_eq!(drain(&mut queues, &subscription(account)), [1]);
        }
        assert_eq!(queues.push(&phone, channel_notification(4)), Enqueued::Appended);
        assert_eq!(drain(&mut queues, &phone), [3, 4]);
    }
}
