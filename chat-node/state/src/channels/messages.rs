//! PRIVMSG, NOTICE and TAGMSG to channels and users. A message with an id is stored exactly once.

use std::sync::Arc;

use chat_protocol::wire_sizes::BODY_TEXT_BYTES;

use crate::{
    channels::{
        Authority, ChannelShard,
        channel::Person,
        history::{ConversationKey, Record, SEGMENTS_SINCE},
        sender::digest,
    },
    command::{ChannelFlag, Message, MessageKind, Target},
    entry::Origin,
    event::{Event, EventKind},
    ids::{AccountNumber, ChannelId, PersonId, Position, UserId, home_shard},
    outcome::Refusal,
};

/// How far the time of a message may be ahead of the log's. Clients page by time, so each message of a conversation is
/// a millisecond later than the one before; a flood must not carry its channel into the future.
pub const MAX_LEAD_MS: u64 = 60_000;

impl ChannelShard {
    pub(super) fn message(
        &mut self,
        origin: Origin,
        directory_position: Position,
        target: &Target,
        message: &Arc<Message>,
    ) -> Result<EventKind, Refusal> {
        if message.kind == MessageKind::Redact || (message.kind.is_text() && message.text.is_empty()) {
            return Err(Refusal::Malformed);
        }
        // Check the id first: everything else may have changed since the first copy was stored.
        if let Some(id) = message.id {
            self.state.ids(origin).map_or(Ok(()), |ids| ids.check(id, digest(target, message)))?;
        }
        // It was under way when its account was deleted.
        if message.author().is_some_and(|author| self.is_erased(author.number)) {
            return Err(Refusal::CannotSend);
        }
        let (name, is_ranked) = match target {
            Target::Channel { channel, .. } => {
                let channel = self.known_channel(*channel)?;
                channel.can_speak(origin.user, &self.sender_of(origin.user, message))?;
                if is_statusmsg(target) {
                    channel.as_member(origin.user)?;
                }
                if channel.has(ChannelFlag::NoCtcp) && message.is_ctcp() {
                    return Err(Refusal::NoCtcp);
                }
                (Arc::clone(&channel.name), channel.rank(origin.user).is_some())
            }
            Target::User { user } => {
                self.check_recipient(*user, directory_position)?;
                self.state.participant_mut(*user);
                (Arc::from(""), false)
            }
        };
        let stored = truncated(message, target, &name);
        if stored.kind.is_text() && stored.text.is_empty() {
            // The prefix and the target leave no space for any text.
            return Err(Refusal::Malformed);
        }
        if let Target::Channel { channel, .. } = target
            && message.is_lasting()
            && !is_ranked
        {
            self.flood_limits.count(*channel, origin.user, message, self.state.common.age_ms())?;
        }
        if let Some(id) = message.id {
            let position = self.state.common.next_position();
            if let Some(ids) = self.state.ids_mut(origin) {
                ids.store(id, digest(target, message), position);
            }
        }
        let number = self.next_number(origin.user, target, message);
        Ok(EventKind::Message {
            target: target.clone(),
            name,
            message: stored,
            number,
            session: origin.session,
        })
    }

    /// The sender of a message, as masks see it.
    pub(super) fn sender_of<'a>(&'a self, user: UserId, message: &'a Message) -> Person<'a> {
        let mut person = self.person(&message.prefix, self.identities.get(&user));
        if message.attribution.is_some() {
            person.account = message.author().map(|author| &*author.name);
        }
        person
    }

    fn check_recipient(&self, recipient: UserId, directory_position: Position) -> Result<(), Refusal> {
        if home_shard(recipient, self.state.shards) != self.shard() {
            return Err(Refusal::Malformed);
        }
        self.state.refuse_forgotten(recipient, directory_position).map_err(|_| Refusal::NoSuchNick)
    }

    /// The message's number in its conversation; 0 if it is not stored in history.
    pub(super) fn next_number(&self, sender: UserId, target: &Target, message: &Message) -> u64 {
        if !is_for_history(target, message) {
            return 0;
        }
        1 + self.history.last_number(self.conversation_of(sender, target, message))
    }

    /// The time of the next event. See [`MAX_LEAD_MS`].
    pub(super) fn time_of(&self, actor: Option<UserId>, kind: &EventKind) -> u64 {
        let now_ms = self.time_ms();
        let (Some(sender), EventKind::Message { target, message, number: 1.., .. }) = (actor, kind) else {
            return now_ms;
        };
        let Some(attribution) = &message.attribution else { return now_ms };
        let newest = self.part_of(self.conversation_of(sender, target, message)).newest();
        let last_ms = newest.map_or(0, |newest| newest.time_ms);
        let latest_ms = now_ms.saturating_add(MAX_LEAD_MS);
        // A later time is that of a clock that was wrong.
        let earlier = [last_ms, attribution.follows_ms].into_iter().filter(|time_ms| *time_ms <= latest_ms);
        earlier.map(|time_ms| time_ms.saturating_add(1)).fold(now_ms, u64::max).min(latest_ms)
    }

    /// Adds a message that was just numbered to its conversation.
    pub(super) fn keep_message(&mut self, event: &Arc<Event>) {
        let EventKind::Message { target, number, message, .. } = &event.kind else { return };
        let Some(sender) = event.actor else { return };
        if self.level() >= AccountNumber::SINCE && message.author().is_none() {
            self.people.wrote_as_guest.insert(sender);
        }
        if *number == 0 {
            return;
        }
        let record =
            Record { source: self.shard(), at: event.position, number: *number, event: Arc::clone(event) };
        let key = self.conversation_of(sender, target, message);
        let owners = match key {
            ConversationKey::Channel(_) | ConversationKey::Copied(..) => Default::default(),
            ConversationKey::Direct(one, other) => {
                self.record_pending_copy(sender, event.position);
                self.at_home(one, other)
            }
            ConversationKey::Between(one, other) => {
                [one, other].into_iter().filter_map(PersonId::guest).collect()
            }
        };
        self.add_to_history(key, record, owners);
    }

    fn conversation_of(&self, sender: UserId, target: &Target, message: &Message) -> ConversationKey {
        match target {
            Target::User { user } if self.level() < SEGMENTS_SINCE => ConversationKey::direct(sender, *user),
            _ => ConversationKey::of(sender, target, message),
        }
    }

    pub(super) fn topic(
        &mut self,
        user: UserId,
        channel: ChannelId,
        topic: &str,
        prefix: &Arc<str>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let limit = self.state.common.settings.limits.topic_length;
        #[cfg(feature = "mutations")]
        let limit = if crate::known_bugs::is_active(crate::known_bugs::Mutation::NodeLocalSetting) {
            crate::known_bugs::local_setting()
        } else {
            limit
        };
        let at_ms = self.state.common.time_ms;
        self.known_channel(channel)?.can_set_topic(user, authority)?;
        let channel_id = channel;
        let channel = self.channel_mut(channel);
        let text = channel.set_topic(crate::names::cut(topic, limit), prefix, at_ms);
        Ok(EventKind::TopicChanged {
            channel: channel_id,
            name: Arc::clone(&channel.name),
            prefix: Arc::clone(prefix),
            topic: text,
        })
    }
}

/// Truncates the text so that the line fits for every receiver and is the same in history.
///
/// This happens only here: proposals have the text as the client sent it. That is how a duplicate
/// is recognised, even if the sender or the recipient has changed its nick meanwhile.
fn truncated(message: &Arc<Message>, target: &Target, name: &str) -> Arc<Message> {
    // ":" prefix " PRIVMSG " target " :" text
    let status = usize::from(is_statusmsg(target));
    let around = 1
        + message.prefix.len()
        + " PRIVMSG ".len()
        + status
        + name.len().max(message.to_nick.len())
        + " :".len();
    let text_bytes = message.text.floor_char_boundary(BODY_TEXT_BYTES.saturating_sub(around));
    if text_bytes == message.text.len() || message.is_multiline() {
        return Arc::clone(message);
    }
    Arc::new(Message { text: message.text[..text_bytes].to_owned(), ..Message::clone(message) })
}

/// Whether the message is a STATUSMSG, which only a part of the channel receives.
fn is_statusmsg(target: &Target) -> bool {
    matches!(target, Target::Channel { at_least: Some(_), .. })
}

/// Whether the message is stored in history. A STATUSMSG would be shown to readers for whom it was not meant.
fn is_for_history(target: &Target, message: &Message) -> bool {
    message.is_lasting() && !is_statusmsg(target)
}
