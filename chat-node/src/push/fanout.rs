//! Turns the recipients of one message into notifications, and queues the messages that have many recipients.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use chat_session::{PushMessage, PushRecipient, RecipientScan};
use chat_state::{channels::history::ConversationKey, command::Message};
use tokio::time::Instant;

use super::{
    checkpoint::CheckpointHold,
    payload,
    queue::{MAX_PER_SUBSCRIPTION, Notification, Priority},
    rule::MessageFacts,
};

/// Delay of the pushes to an account that has a connected client. If the user is reading the conversation, the read
/// marker arrives within this time and cancels the push. The web client sends markers every 3 seconds.
const READ_MARKER_DELAY: Duration = Duration::from_secs(5);
/// Maximum number of deferred messages that wait behind a conversation's first deferred message. A subscription's
/// queue could not hold the notifications of more messages.
const MAX_WAITING_PER_CONVERSATION: usize = MAX_PER_SUBSCRIPTION;
/// Number of deferred messages at which no further messages are read.
const MAX_DEFERRED_MESSAGES: usize = 1_000;

/// A message whose recipients are being notified.
pub(super) struct Fanout {
    pub(super) facts: MessageFacts,
    hold: CheckpointHold,
    /// The message and the payload that all notifications share. Created lazily, because most messages have no
    /// notifications.
    content: OnceCell<(Arc<PushMessage>, Arc<[u8]>)>,
}

impl Fanout {
    pub(super) fn new(facts: MessageFacts, hold: CheckpointHold) -> Self {
        Self { facts, hold, content: OnceCell::new() }
    }

    /// Returns the notification for `recipient`, or `None` if the message does not notify them.
    pub(super) fn notification(&self, recipient: &PushRecipient, priority: Priority) -> Option<Notification> {
        let unread_at_ms = self.facts.notifies_at(recipient)?;
        let (message, payload) = self.content.get_or_init(|| {
            let MessageFacts { message, original, .. } = &self.facts;
            // Drop the text to save memory in the queues. The payload already contains a truncated copy.
            let content = Arc::new(Message { text: String::new(), ..Message::clone(&message.content) });
            (Arc::new(PushMessage { content, ..message.clone() }), payload::encode(message, *original))
        });
        Some(Notification {
            message: Arc::clone(message),
            payload: Arc::clone(payload),
            unread_at_ms,
            due_at: Instant::now() + if recipient.is_connected { READ_MARKER_DELAY } else { Duration::ZERO },
            priority,
            _hold: self.hold.clone(),
        })
    }
}

/// A message whose scan still has a long list of accounts to examine.
pub(super) struct DeferredFanout {
    pub(super) fanout: Fanout,
    pub(super) scan: RecipientScan,
}

/// The deferred messages. Conversations take turns, and the messages of one conversation are handled in order.
#[derive(Default)]
pub(super) struct DeferredFanouts {
    by_conversation: BTreeMap<ConversationKey, VecDeque<DeferredFanout>>,
    /// The keys of `by_conversation`, in the order of their next turns.
    turns: VecDeque<ConversationKey>,
    len: usize,
}

impl DeferredFanouts {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn is_full(&self) -> bool {
        self.len >= MAX_DEFERRED_MESSAGES
    }

    /// Adds a new message. If too many messages of its conversation are waiting, removes and returns the oldest of the
    /// messages that address the fewest accounts.
    pub(super) fn push_back(&mut self, mut deferred: DeferredFanout) -> Option<DeferredFanout> {
        deferred.fanout.facts.discard_names();
        let queue = self.queue_of(&deferred);
        queue.push_back(deferred);
        // The first message may have been pushed to some of its recipients already.
        let waiting = 1..queue.len();
        if waiting.len() <= MAX_WAITING_PER_CONVERSATION {
            self.len += 1;
            return None;
        }
        let displaced = waiting.min_by_key(|index| queue[*index].fanout.facts.broadcast())?;
        queue.remove(displaced)
    }

    /// Removes the oldest message of the conversation whose turn it is.
    pub(super) fn pop_front(&mut self) -> Option<DeferredFanout> {
        let conversation = self.turns.pop_front()?;
        let queue = self.by_conversation.get_mut(&conversation)?;
        let deferred = queue.pop_front()?;
        if queue.is_empty() {
            self.by_conversation.remove(&conversation);
        } else {
            self.turns.push_back(conversation);
        }
        self.len -= 1;
        Some(deferred)
    }

    /// Puts back an unfinished message from [`Self::pop_front`]. It continues in its conversation's next turn.
    pub(super) fn put_back(&mut self, deferred: DeferredFanout) {
        self.queue_of(&deferred).push_front(deferred);
        self.len += 1;
    }

    fn queue_of(&mut self, deferred: &DeferredFanout) -> &mut VecDeque<DeferredFanout> {
        let conversation = deferred.fanout.facts.message.conversation;
        if !self.by_conversation.contains_key(&conversation) {
            self.turns.push_back(conversation);
        }
        self.by_conversation.entry(conversation).or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::push::{
        rule::RecentMessages,
        testing::{channel_message, direct_message, privmsg},
    };

    fn deferred(message: PushMessage) -> DeferredFanout {
        let facts = RecentMessages::default().analyze(message, None);
        let scan = RecipientScan::new(&facts.message, facts.addressees());
        DeferredFanout { fanout: Fanout::new(facts, CheckpointHold::default()), scan }
    }

    fn position(deferred: &DeferredFanout) -> u64 {
        deferred.fanout.facts.message.position.0
    }

    #[test]
    fn conversations_take_turns_and_each_keeps_its_order() {
        let mut fanouts = DeferredFanouts::default();
        fanouts.push_back(deferred(channel_message(1, privmsg("@channel"))));
        fanouts.push_back(deferred(channel_message(2, privmsg("@channel"))));
        fanouts.push_back(deferred(direct_message(3, privmsg("another conversation"))));
        let unfinished = fanouts.pop_front().expect("a message");
        assert_eq!(position(&unfinished), 1);
        fanouts.put_back(unfinished);
        let positions: Vec<_> = iter::from_fn(|| fanouts.pop_front()).map(|next| position(&next)).collect();
        assert_eq!(positions, [3, 1, 2]);
        assert!(fanouts.is_empty());
    }

    #[test]
    fn a_flood_displaces_neither_a_broadcast_nor_another_conversation() {
        let mut fanouts = DeferredFanouts::default();
        fanouts.push_back(deferred(direct_message(1, privmsg("another conversation"))));
        let last = 2 * MAX_DEFERRED_MESSAGES as u64;
        for position in 2..=last {
            let text = if position == 3 { "@channel" } else { "flood" };
            fanouts.push_back(deferred(channel_message(position, privmsg(text))));
        }
        assert!(!fanouts.is_full());
        let positions: Vec<_> = iter::from_fn(|| fanouts.pop_front()).map(|next| position(&next)).collect();
        let newest = last + 2 - MAX_WAITING_PER_CONVERSATION as u64..=last;
        assert_eq!(positions, Vec::from_iter((1..=3).chain(newest)));
    }
}
