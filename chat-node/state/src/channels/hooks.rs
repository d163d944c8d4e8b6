//! Applies the messages of incoming webhooks.
//!
//! Each webhook's rate limit and idempotency keys are replicated state. They therefore apply to the whole room,
//! whichever chat node receives a request, and they survive restarts.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use chat_protocol::wire_sizes::MAX_CLIENT_TAG_DATA_BYTES;
use serde::{Deserialize, Serialize};

use crate::{
    channels::ChannelShard,
    command::{Attribution, HookMessage, HookRate, IdempotencyKey, Message, MessageKind, Target},
    event::EventKind,
    ids::{SessionId, UserId, fnv1a},
    outcome::Refusal,
};

/// Maximum number of idempotency keys that are stored per webhook. The oldest key is dropped first.
pub const MAX_IDEMPOTENCY_KEYS: usize = 10_000;
/// How long an idempotency key is stored.
const KEY_RETENTION_MS: u64 = 24 * 3_600_000;
/// Amount that one message adds to a webhook's leaky bucket. It equals the milliseconds in a minute, so that
/// the bucket drains by [`HookRate::per_minute`] each millisecond.
const MESSAGE_COST: u64 = 60_000;

/// The state of each webhook that has posted to this shard within the last day, keyed by the webhook's name.
pub(super) type Hooks = BTreeMap<Arc<str>, Arc<HookState>>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct HookState {
    last_post_ms: u64,
    /// Level of the rate limiter's leaky bucket at `last_post_ms`.
    bucket_level: u64,
    /// The idempotency keys of posted messages, oldest first.
    used_keys: VecDeque<UsedKey>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct UsedKey {
    key: IdempotencyKey,
    /// Hash of the posted text, which distinguishes a retry from a different message with the same key.
    text_hash: u64,
    posted_ms: u64,
}

impl HookState {
    /// Counts one message against the rate limit. A rejected message is not counted.
    fn charge_message(&mut self, rate: HookRate, now_ms: u64) -> Result<(), Refusal> {
        let drain_per_ms = u64::from(rate.per_minute);
        let capacity = u64::from(rate.burst) * MESSAGE_COST;
        // If the clock was set back, empty the bucket instead of blocking alerts until the clock catches up.
        let elapsed_ms = now_ms.checked_sub(self.last_post_ms).unwrap_or(u64::MAX);
        let drained = elapsed_ms.saturating_mul(drain_per_ms);
        // The stored level exceeds the capacity if `burst` has been lowered.
        let level = self.bucket_level.min(capacity).saturating_sub(drained) + MESSAGE_COST;
        if level > capacity {
            return Err(Refusal::HookRateExceeded {
                retry_after_ms: (level - capacity).div_ceil(drain_per_ms),
            });
        }
        self.bucket_level = level;
        self.last_post_ms = now_ms;
        Ok(())
    }
}

impl ChannelShard {
    /// Checks that the message's idempotency key, if it has one, is unused.
    ///
    /// Returns [`Refusal::NoChange`] for a retry of a posted message, and [`Refusal::IdReused`] if the key
    /// was used for a different text.
    pub fn check_idempotency_key(&self, post: &HookMessage) -> Result<(), Refusal> {
        let (Some(key), Some(hook)) = (post.idempotency_key, self.tables.hooks.get(&post.hook)) else {
            return Ok(());
        };
        match hook.used_keys.iter().rfind(|used| used.key == key) {
            None => Ok(()),
            Some(used) if used.text_hash == fnv1a(post.text.as_bytes()) => Err(Refusal::NoChange),
            Some(_) => Err(Refusal::IdReused),
        }
    }

    /// Posts a webhook's message. Channel modes and bans do not apply, because an administrator has
    /// configured the webhook for this channel.
    pub(super) fn post_hook_message(&mut self, post: &HookMessage, tags: &str) -> Result<EventKind, Refusal> {
        let has_valid_rate = post.rate.per_minute > 0 && post.rate.burst > 0;
        if post.text.is_empty() || !has_valid_rate || tags.len() > MAX_CLIENT_TAG_DATA_BYTES {
            return Err(Refusal::Malformed);
        }
        self.check_idempotency_key(post)?;
        let channel = self.channel(post.channel).filter(|channel| channel.declared_topic.is_some());
        let name = Arc::clone(&channel.ok_or(Refusal::NoSuchChannel)?.name);

        let now_ms = self.expiry_time_ms();
        let hook = Arc::make_mut(self.tables.hooks.entry(Arc::clone(&post.hook)).or_default());
        hook.charge_message(post.rate, now_ms)?;
        if let Some(key) = post.idempotency_key {
            if hook.used_keys.len() >= MAX_IDEMPOTENCY_KEYS {
                hook.used_keys.pop_front();
            }
            hook.used_keys.push_back(UsedKey {
                key,
                text_hash: fnv1a(post.text.as_bytes()),
                posted_ms: now_ms,
            });
        }

        let target = Target::Channel { channel: post.channel, min_rank: None };
        let message = Arc::new(Message {
            kind: MessageKind::Privmsg,
            prefix: HookMessage::sender_prefix(&post.hook).into(),
            to_nick: String::new(),
            text: post.text.clone(),
            tags: tags.to_owned(),
            id: None,
            attribution: Some(Attribution { is_bot: true, ..Attribution::default() }),
        });
        let number = self.next_message_number(UserId::HOOK, &target, &message);
        // No session has the ID 0.
        Ok(EventKind::Message { target, name, message, number, session: SessionId(0) })
    }

    /// Drops expired idempotency keys, and the state of webhooks that have not posted for a day.
    pub(super) fn expire_hook_state(&mut self) {
        let oldest_ms = self.expiry_time_ms().saturating_sub(KEY_RETENTION_MS);
        self.tables.hooks.retain(|_, hook| hook.last_post_ms >= oldest_ms);
        for hook in self.tables.hooks.values_mut() {
            while hook.used_keys.front().is_some_and(|used| used.posted_ms < oldest_ms) {
                Arc::make_mut(hook).used_keys.pop_front();
            }
        }
    }
}
