//! The REDACT command, which deletes one message from history and from the replay buffer.
//!
//! The REDACT notification is itself a message in the same conversation. It is replayed, stored and erased
//! like any other message.

use std::sync::Arc;

use crate::{
    channels::{
        Authority, ChannelShard,
        action::Redact,
        history::{ConversationKey, History},
    },
    command::{MemberRank, Message, MessageKind, Target},
    entry::Origin,
    event::EventKind,
    outcome::Refusal,
};

impl ChannelShard {
    pub(super) fn redact(
        &mut self,
        Origin { user, session, .. }: Origin,
        Redact { original, is_own, target, message, account }: Redact<'_>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        if message.kind != MessageKind::Redact {
            return Err(Refusal::Malformed);
        }
        let (key, stamp) = *original;
        let (name, may_write, rate_limited_channel) = match (target, key) {
            (Target::Channel { channel, min_rank: None }, ConversationKey::Channel(of))
                if *channel == of && self.is_archived(of) =>
            {
                let channel = self.require_channel(of)?;
                if !is_own {
                    self.require_effective_rank(
                        channel,
                        (user, account),
                        MemberRank::HalfOperator,
                        authority,
                    )?;
                }
                (Arc::clone(&channel.name), false, None)
            }
            (Target::Channel { channel, min_rank: None }, ConversationKey::Channel(of)) if *channel == of => {
                let channel = self.require_channel(of)?;
                if !is_own {
                    channel.require_rank(user, MemberRank::HalfOperator, authority)?;
                }
                let may_speak =
                    channel.check_can_speak(user, &self.sender_mask_subject(user, message)).is_ok();
                let is_operator = authority == Authority::ServerOperator;
                let is_limited = !is_operator && channel.rank(user).is_none();
                (Arc::clone(&channel.name), may_speak || is_operator, is_limited.then_some(of))
            }
            (Target::User { .. }, ConversationKey::Between(..)) if is_own => (Arc::from(""), true, None),
            _ => return Err(Refusal::Malformed),
        };
        let is_erased = message.author().is_some_and(|author| self.is_account_erased(author.number));
        let is_kept = self.conversation_part(key).retains(&stamp);
        let at = self.state.common.next_position();
        match &mut self.history {
            History::Summarized(summaries) if is_kept && !is_erased => summaries.redact(key, &stamp, at),
            _ => return Err(Refusal::NoSuchMessage),
        }
        self.replay_buffer.erase_at(stamp.at);
        // Other users see the reason, so it is subject to the same checks as a message. If a check fails,
        // only the reason is dropped, and the deletion still takes effect.
        let now_ms = self.state.common.expiry_time_ms();
        let keeps_reason = may_write
            && !message.text.is_empty()
            && rate_limited_channel.is_none_or(|channel| {
                self.tables.flood_limits.check_and_count(channel, user, message, now_ms).is_ok()
            });
        let message = if keeps_reason {
            Arc::clone(message)
        } else {
            Arc::new(Message { text: String::new(), ..Message::clone(message) })
        };
        let number = self.next_message_number(user, target, &message);
        Ok(EventKind::Message { target: target.clone(), name, message, number, session })
    }
}
