//! Settings that `apply` reads. They arrive as entries, never from a node's own file.

use serde::{Deserialize, Serialize};

/// Settings of the chat service, the same in every shard. Only a higher revision replaces them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub revision: u64,
    pub motd: String,
    /// Channels that exist without members.
    pub channels: Vec<DeclaredChannel>,
    pub history_max_age_ms: u64,
    /// Number of messages kept for each channel and for each pair of users.
    pub history_max_messages: u32,
    /// How long events are kept for clients that resume.
    pub resume_window_ms: u64,
    pub limits: Limits,
    pub bounds: Bounds,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredChannel {
    pub name: String,
    pub topic: String,
}

/// Maximum lengths in bytes, and maximum counts. Each field names its ISUPPORT token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// NICKLEN
    pub nick_length: u16,
    /// CHANLIMIT
    pub channels_per_user: u16,
    /// CHANNELLEN
    pub channel_length: u16,
    /// TOPICLEN
    pub topic_length: u16,
    /// KICKLEN
    pub kick_length: u16,
    /// AWAYLEN
    pub away_length: u16,
    /// KEYLEN
    pub key_length: u16,
    /// MAXLIST
    pub list_entries: u16,
}

/// Limits on data that accumulates without being used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// Detached sessions (without a connection) of one address; loopback is exempt. Over this
    /// limit, a session ends with its connection.
    pub detached_per_address: u32,
    /// Detached sessions of the whole room. The fewer slots are left, the fewer of them one address
    /// may use.
    pub detached_sessions: u32,
    /// Bytes of messages kept for each channel and for each pair of users, including the overhead
    /// of each message. The oldest are removed first. Without effect from feature level 5 on.
    pub history_bytes: u64,
    /// The same for all conversations of a shard. The oldest messages of the largest conversation
    /// are removed first.
    pub history_bytes_per_shard: u64,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            detached_per_address: 128,
            detached_sessions: 10_000,
            history_bytes: 8 << 20,
            history_bytes_per_shard: 64 << 20,
        }
    }
}

/// The settings of a state before its first settings entry, with revision 0. Nodes of all versions
/// must agree on them, so they never change, even if the defaults in `contract::config` do.
impl Default for Settings {
    fn default() -> Self {
        Self {
            revision: 0,
            motd: String::new(),
            channels: Vec::new(),
            history_max_age_ms: 7 * 86_400_000,
            history_max_messages: 10_000,
            resume_window_ms: 300_000,
            limits: Limits {
                nick_length: 30,
                channels_per_user: 100,
                channel_length: 64,
                topic_length: 390,
                kick_length: 390,
                away_length: 200,
                key_length: 23,
                list_entries: 100,
            },
            bounds: Bounds::default(),
        }
    }
}
