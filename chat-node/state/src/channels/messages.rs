//! PRIVMSG, NOTICE and TAGMSG to channels and users, and TOPIC. A message that has an ID is stored exactly
//! once.

use std::{collections::BTreeSet, sync::Arc};

use chat_entry::planted_bug;
use chat_features::Feature;
use chat_protocol::wire_sizes::{MAX_BODY_TEXT_BYTES, MAX_CLIENT_TAG_DATA_BYTES};

use crate::{
    channels::{
        Authority, ChannelShard,
        channel::MaskSubject,
        history::{ConversationKey, Lane, NewMessage, Record},
        sender_sessions::message_digest,
    },
    command::{ChannelFlag, Message, MessageKind, Target},
    entry::Origin,
    event::{Event, EventKind},
    ids::{ChannelId, PersonId, Position, UserId, home_shard},
    outcome::Refusal,
    replay_buffer::estimated_message_size,
};

/// Maximum time by which a message's timestamp may be ahead of the log's clock.
///
/// Clients paginate by time, so each message in a conversation is timestamped at least 1 ms after the
/// previous message. Without this limit, a flood could push timestamps far into the future.
pub const MAX_TIMESTAMP_LEAD_MS: u64 = 60_000;

/// Message tag that tells clients not to notify anyone because of `@here` or `@channel` in the text.
///
/// It is a client-only tag, so senders can also set it themselves.
pub const NO_BROADCAST_TAG: &str = "+chatroom.dev/no-broadcast";

impl ChannelShard {
    pub(super) fn apply_message(
        &mut self,
        origin: Origin,
        directory_position: Position,
        target: &Target,
        message: &Arc<Message>,
    ) -> Result<EventKind, Refusal> {
        let has_own_command = matches!(message.kind, MessageKind::Redact | MessageKind::Topic);
        if has_own_command || (message.kind.is_text() && message.text.is_empty()) {
            return Err(Refusal::Malformed);
        }
        // Check for a duplicate first, because the other checks may have different results than when the
        // original was stored.
        if let Some(id) = message.id {
            self.state.ids(origin).map_or(Ok(()), |ids| ids.check(id, message_digest(target, message)))?;
        }
        // The message was in flight when its author's account was deleted and erased.
        if message.author().is_some_and(|author| self.is_account_erased(author.number)) {
            return Err(Refusal::CannotSend);
        }
        let mut restricts_broadcasts = false;
        let (name, is_ranked) = match target {
            Target::Channel { channel, .. } => {
                self.reject_archived(*channel)?;
                let channel = self.require_channel(*channel)?;
                channel.check_can_speak(origin.user, &self.sender_mask_subject(origin.user, message))?;
                if is_statusmsg(target) {
                    channel.require_member(origin.user)?;
                }
                if channel.has(ChannelFlag::NoCtcp) && message.is_ctcp() {
                    return Err(Refusal::NoCtcp);
                }
                restricts_broadcasts = channel.has(ChannelFlag::RestrictedBroadcasts);
                (Arc::clone(&channel.name), channel.rank(origin.user).is_some())
            }
            Target::User { user } => {
                self.check_recipient(*user, directory_position)?;
                self.state.participant_mut(*user);
                (Arc::from(""), false)
            }
        };
        let mut stored = truncate_message(message, target, &name);
        if restricts_broadcasts && !is_ranked {
            suppress_broadcast(&mut stored);
        }
        if stored.kind.is_text() && stored.text.is_empty() {
            // The prefix and the target leave no space for any text.
            return Err(Refusal::Malformed);
        }
        if let Target::Channel { channel, .. } = target
            && message.is_persistent()
            && !is_ranked
        {
            self.tables.flood_limits.check_and_count(
                *channel,
                origin.user,
                message,
                self.state.common.expiry_time_ms(),
            )?;
        }
        if let Some(id) = message.id {
            let position = self.state.common.next_position();
            if let Some(ids) = self.state.ids_mut(origin) {
                ids.store(id, message_digest(target, message), position);
            }
        }
        let number = self.next_message_number(origin.user, target, &stored);
        Ok(EventKind::Message {
            target: target.clone(),
            name,
            message: stored,
            number,
            session: origin.session,
        })
    }

    /// Returns the attributes of a message's sender that ban masks are matched against.
    pub(super) fn sender_mask_subject<'a>(&'a self, user: UserId, message: &'a Message) -> MaskSubject<'a> {
        let mut person = self.mask_subject(&message.prefix, self.tables.identities.get(&user));
        if message.attribution.is_some() {
            person.account = message.author().map(|author| &*author.name);
        }
        person
    }

    fn check_recipient(&self, recipient: UserId, directory_position: Position) -> Result<(), Refusal> {
        if home_shard(recipient, self.state.shards) != self.shard() {
            return Err(Refusal::Malformed);
        }
        self.state.reject_forgotten_user(recipient, directory_position).map_err(|_| Refusal::NoSuchNick)
    }

    /// Returns the sequence number that the message gets in its conversation, or 0 if the message is not
    /// stored in history. Counts the message against its sender's share of history.
    pub(super) fn next_message_number(&mut self, sender: UserId, target: &Target, message: &Message) -> u64 {
        if !is_stored_in_history(target, message) {
            return 0;
        }
        self.assign_message_number(NewMessage {
            conversation: self.conversation_of(sender, target, message),
            author: PersonId::new(sender, message.author().map(|account| account.number)),
            message,
            bytes: estimated_message_size(message) as u64,
        })
    }

    /// Returns the timestamp for the next event, in Unix milliseconds.
    ///
    /// To keep a conversation's timestamps increasing, a message's timestamp may be up to
    /// [`MAX_TIMESTAMP_LEAD_MS`] ahead of the log's clock.
    pub(super) fn next_event_time_ms(&self, actor: Option<UserId>, kind: &EventKind) -> u64 {
        let now_ms = self.time_ms();
        let (Some(sender), EventKind::Message { target, message, number: 1.., .. }) = (actor, kind) else {
            return now_ms;
        };
        let Some(attribution) = &message.attribution else { return now_ms };
        let newest = self.conversation_part(self.conversation_of(sender, target, message)).latest_message();
        let last_ms = newest.map_or(0, |newest| newest.time_ms);
        let latest_ms = now_ms.saturating_add(MAX_TIMESTAMP_LEAD_MS);
        // Ignore timestamps beyond the limit, which must have come from a wrong clock.
        let earlier =
            [last_ms, attribution.previous_message_ms].into_iter().filter(|time_ms| *time_ms <= latest_ms);
        earlier.map(|time_ms| time_ms.saturating_add(1)).fold(now_ms, u64::max).min(latest_ms)
    }

    /// Adds a new message event to the history of its conversation. Ignores other events.
    pub(super) fn store_message(&mut self, event: &Arc<Event>) {
        let EventKind::Message { target, number, message, .. } = &event.kind else { return };
        let Some(sender) = event.actor else { return };
        if self.level().supports(Feature::AccountOwnership)
            && message.author().is_none()
            && sender != UserId::HOOK
        {
            self.tables.user_accounts.wrote_as_guest.insert(sender, ());
        }
        if *number == 0 {
            return;
        }
        let record =
            Record { source: self.shard(), at: event.position, number: *number, event: Arc::clone(event) };
        let key = self.conversation_of(sender, target, message).in_lane(Lane::of_number(*number));
        let owners = match key {
            ConversationKey::Channel(_) | ConversationKey::ChannelLane(..) | ConversationKey::Copied(..) => {
                Default::default()
            }
            ConversationKey::Direct(one, other) => {
                self.record_pending_copy(sender, event.position);
                self.local_conversation_owners(one, other)
            }
            ConversationKey::Between(one, other) => guests_among(one, other),
            // A redaction notice can start a lane after its recipient has left. That guest must not become an
            // owner, because nothing would remove the guest again.
            ConversationKey::BetweenLane(one, other, _) => {
                self.history.conversation_owners(key).unwrap_or_else(|| guests_among(one, other))
            }
        };
        self.add_to_history(key, record, owners);
    }

    pub(super) fn conversation_of(
        &self,
        sender: UserId,
        target: &Target,
        message: &Message,
    ) -> ConversationKey {
        match target {
            Target::User { user } if !self.level().supports(Feature::AccountOwnership) => {
                ConversationKey::direct(sender, *user)
            }
            _ => ConversationKey::for_message(sender, target, message),
        }
    }

    /// Sets the topic like [`Self::apply_topic`], but reports the change as a message. The change is therefore
    /// stored, limited and erased like any other message.
    pub(super) fn apply_stored_topic(
        &mut self,
        Origin { user, session, .. }: Origin,
        channel: ChannelId,
        message: &Message,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        if message.kind != MessageKind::Topic {
            return Err(Refusal::Malformed);
        }
        if message.author().is_some_and(|author| self.is_account_erased(author.number)) {
            return Err(Refusal::CannotSend);
        }
        let changed = self.apply_topic(user, channel, &message.text, &message.prefix, authority)?;
        let EventKind::TopicChanged { name, topic, .. } = changed else { return Ok(changed) };
        let target = Target::Channel { channel, min_rank: None };
        let message = Arc::new(Message { text: topic, ..message.clone() });
        let number = self.next_message_number(user, &target, &message);
        Ok(EventKind::Message { target, name, message, number, session })
    }

    pub(super) fn apply_topic(
        &mut self,
        user: UserId,
        channel: ChannelId,
        topic: &str,
        prefix: &Arc<str>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let mut limit = self.state.common.settings.limits.topic_length;
        planted_bug!(NodeLocalSetting => limit = chat_entry::known_bugs::divergent_setting());
        let at_ms = self.state.common.time_ms;
        self.require_channel(channel)?.check_can_set_topic(user, authority)?;
        let channel_id = channel;
        let channel = self.channel_mut(channel);
        let text = channel.set_topic(crate::names::truncate(topic, limit), prefix, at_ms);
        Ok(EventKind::TopicChanged {
            channel: channel_id,
            name: Arc::clone(&channel.name),
            prefix: Arc::clone(prefix),
            topic: text,
        })
    }
}

/// Adds [`NO_BROADCAST_TAG`] to a message that contains an at sign, in any of its Unicode forms.
///
/// The text is not parsed further, so that the rules for mentions can change without a new feature level.
fn suppress_broadcast(message: &mut Arc<Message>) {
    if !message.text.contains(['@', '＠', '﹫']) {
        return;
    }
    // Client tags that exceed the size limit are not delivered at all, so the sender's tags must make room.
    let mut tags = NO_BROADCAST_TAG.to_owned();
    for tag in message.tags.split_terminator(';') {
        let is_duplicate = tag.split('=').next() == Some(NO_BROADCAST_TAG);
        if !is_duplicate && tags.len() + ";".len() + tag.len() <= MAX_CLIENT_TAG_DATA_BYTES {
            tags.extend([";", tag]);
        }
    }
    Arc::make_mut(message).tags = tags;
}

fn guests_among(one: PersonId, other: PersonId) -> BTreeSet<UserId> {
    [one, other].into_iter().filter_map(PersonId::guest).collect()
}

/// Truncates the message text so that the IRC line fits the length limit for every recipient. All recipients
/// and the history then have the same text.
///
/// Messages are truncated only here, when they are applied. The log holds the original text, so that a
/// duplicate is recognized even after the sender or the recipient has changed nick.
fn truncate_message(message: &Arc<Message>, target: &Target, name: &str) -> Arc<Message> {
    // ":" prefix " PRIVMSG " target " :" text
    let status = usize::from(is_statusmsg(target));
    let around = 1
        + message.prefix.len()
        + " PRIVMSG ".len()
        + status
        + name.len().max(message.to_nick.len())
        + " :".len();
    let text_bytes = message.text.floor_char_boundary(MAX_BODY_TEXT_BYTES.saturating_sub(around));
    if text_bytes == message.text.len() || message.is_multiline() {
        return Arc::clone(message);
    }
    Arc::new(Message { text: message.text[..text_bytes].to_owned(), ..Message::clone(message) })
}

/// Returns whether the target is a STATUSMSG target, which addresses only members with a minimum rank.
fn is_statusmsg(target: &Target) -> bool {
    matches!(target, Target::Channel { min_rank: Some(_), .. })
}

/// Returns whether the message is stored in history. A STATUSMSG is not stored, because members below its
/// minimum rank could then read it.
fn is_stored_in_history(target: &Target, message: &Message) -> bool {
    message.is_persistent() && !is_statusmsg(target)
}
