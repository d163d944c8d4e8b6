//! Events: the numbered state changes that `apply` produces, with the data needed to notify clients.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    command::{Message, ModeChange, Target, UserModes},
    ids::{
        ChannelId, FeatureLevel, Generation, Incarnation, Lineage, PersonId, Position, SessionId, ShardId,
        UserId,
    },
};

/// A state change in a shard, produced by applying a proposal.
///
/// Events are retained for clients that resume, so they include the actor's `nick!user@host` prefix at the
/// time of the event. Lines for connected clients take the prefix from the receiver's replica of the
/// directory instead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Sequence number of the event within its shard. Starts at 1 and has no gaps.
    pub position: Position,
    /// Time of the event, in Unix milliseconds. It does not decrease within a shard, except when a clock jump
    /// is corrected.
    ///
    /// A message may be up to [`MAX_TIMESTAMP_LEAD_MS`](crate::channels::MAX_TIMESTAMP_LEAD_MS) ahead of the
    /// log time, so that timestamps are unique within its conversation.
    pub time_ms: u64,
    /// Position in the directory shard up to which events must be delivered before this event.
    pub directory_position: Position,
    /// The user who caused the event, or `None` if a background job caused it.
    pub actor: Option<UserId>,
    pub kind: EventKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EventKind {
    // Every shard.
    Settings {
        revision: u64,
        topics: Vec<(ChannelId, String)>,
    },
    LevelRaised {
        level: FeatureLevel,
    },
    NodeDropped {
        incarnation: Incarnation,
        detached: Vec<SessionId>,
    },

    // Directory. `prefix` is `nick!user@host` before the event.
    NodeRegistered {
        incarnation: Incarnation,
        detached: Vec<SessionId>,
    },
    Opened {
        user: UserId,
        session: SessionId,
        request: u64,
        nick: String,
    },
    NickChanged {
        user: UserId,
        prefix: Arc<str>,
        nick: String,
    },
    AwayChanged {
        user: UserId,
        prefix: Arc<str>,
        message: Option<String>,
    },
    RealNameChanged {
        user: UserId,
        prefix: Arc<str>,
        real_name: String,
    },
    UserModesChanged {
        user: UserId,
        modes: UserModes,
    },
    Reached {
        user: UserId,
        shards: Vec<ShardId>,
    },
    Detached {
        user: UserId,
        session: SessionId,
    },
    Attached {
        user: UserId,
        session: SessionId,
        generation: Generation,
        request: u64,
    },
    TokenConfirmed {
        session: SessionId,
    },
    /// A session was closed, but its user remains in the room.
    SessionClosed {
        user: UserId,
        session: SessionId,
    },
    /// The user's last session was closed. The nick stays reserved until all shards in `reach` have removed
    /// the user.
    Closing {
        user: UserId,
        sessions: Vec<SessionId>,
        prefix: Arc<str>,
        reason: String,
        reach: Vec<ShardId>,
    },
    /// The nick of a departed user was released. Clients see this event as the user's QUIT.
    ///
    /// It is delivered only after the shard events listed in `forgotten`, which removed the user from its
    /// channels.
    NickReleased {
        user: UserId,
        prefix: Arc<str>,
        reason: String,
        forgotten: Vec<(ShardId, Position)>,
    },

    // Channel shards. `prefix` is that of the actor at the time.
    Joined {
        channel: ChannelId,
        /// Name of the channel, spelled as its creator typed it.
        name: Arc<str>,
        prefix: Arc<str>,
        real_name: String,
        /// Whether this join created the channel. If so, the user becomes a channel operator and `+nt` is
        /// set.
        created: bool,
    },
    Parted {
        channel: ChannelId,
        name: Arc<str>,
        prefix: Arc<str>,
        reason: Option<String>,
    },
    Kicked {
        channel: ChannelId,
        name: Arc<str>,
        prefix: Arc<str>,
        target: UserId,
        target_nick: String,
        reason: String,
    },
    TopicChanged {
        channel: ChannelId,
        name: Arc<str>,
        prefix: Arc<str>,
        topic: String,
    },
    ModeChanged {
        channel: ChannelId,
        name: Arc<str>,
        prefix: Arc<str>,
        changes: Vec<ModeChange>,
    },
    Invited {
        channel: ChannelId,
        name: Arc<str>,
        prefix: Arc<str>,
        target: UserId,
        target_nick: String,
    },
    Message {
        target: Target,
        /// Name of the channel. Empty for direct messages.
        #[serde(deserialize_with = "crate::shared_text::deserialize")]
        name: Arc<str>,
        message: Arc<Message>,
        /// Sequence number of the message within its conversation, starting at 1. It is 0 for STATUSMSG and
        /// most TAGMSG, which are not stored in history.
        number: u64,
        session: SessionId,
    },
    /// The shard removed a departed user from its state, including from the listed channels.
    Forgotten {
        user: UserId,
        channels: Vec<ChannelId>,
    },
    Copied {
        source: ShardId,
        position: Position,
    },

    // Every shard.
    LineageBegun {
        lineage: Lineage,
    },

    // Directory.
    ToleranceChanged {
        node_failures: u16,
    },
    /// An additional session was opened for an existing signed-in user.
    SessionOpened {
        user: UserId,
        session: SessionId,
        request: u64,
        /// Time since which the user had been without a session, or `None` if the user already had a session.
        /// It is 0 if the user was a mailbox, the placeholder for an offline account.
        absent_since_ms: Option<u64>,
    },
    /// The user signed in to an account, or was signed out if `account` is `None`.
    AccountChanged {
        user: UserId,
        prefix: Arc<str>,
        account: Option<String>,
    },
    PasswordChanged {
        account: String,
    },
    /// An account was deleted. `users` lists the users who were signed in to it.
    AccountDeleted {
        account: String,
        users: Vec<UserId>,
    },
    ServerOperatorChanged {
        user: UserId,
        is_operator: bool,
    },
    ServerBanChanged {
        mask: String,
        is_banned: bool,
    },
    /// A channel was registered or unregistered, or its access list changed.
    RegistrationChanged {
        channel: ChannelId,
    },
    /// The user's read marker for `target` was updated. Only that user is notified.
    ReadMarked {
        user: UserId,
        target: String,
    },
    AlwaysOnChanged {
        account: String,
        is_on: bool,
    },
    /// A TLS client certificate was added to or removed from an account.
    CertificateChanged {
        account: String,
        signs_in: bool,
    },
    /// Messages of deleted accounts were erased.
    ///
    /// In a channel shard, the event covers that shard. In the directory, it confirms that all shards are
    /// done. Replay buffers also use it as the placeholder for an erased message.
    Erased,
    /// A server operator sent an announcement to all connected users.
    Announced {
        prefix: Arc<str>,
        text: String,
    },
    /// A device token was added to or removed from an account.
    DevicesChanged,
    /// The owner of an account signed out on all devices, which closed the listed sessions.
    SignedOut {
        sessions: Vec<SessionId>,
    },
    MailboxOpened {
        user: UserId,
    },
    /// An account was registered by a client that has no session yet.
    AccountRegistered {
        account: String,
        request: u64,
    },
    /// New claims from the identity provider about an account's owner were recorded.
    Attested,
    /// A managed account was locked because administrators removed it from the configuration. The listed
    /// sessions were closed.
    AccountLocked {
        account: String,
        sessions: Vec<SessionId>,
    },

    // Every shard.
    /// The grace period changed, or a pending deletion was carried out. Clients are not notified.
    DeletionsChanged,
    /// The state changed in a way that other clients are not notified of.
    Noted,

    // Channel shards.
    /// An account's messages were erased from the listed channels and from its direct conversations.
    ///
    /// `readers` lists the other party of each direct conversation, with the nick under which that party knew
    /// the account.
    MessagesErased {
        channels: Vec<ChannelId>,
        readers: Vec<(PersonId, Arc<str>)>,
    },

    // Directory.
    /// The preferences of the acting user changed.
    PreferencesChanged,
}

impl Event {
    /// Returns the sender if this event is a message.
    pub fn author(&self) -> Option<PersonId> {
        let EventKind::Message { message, .. } = &self.kind else { return None };
        Some(PersonId::new(self.actor?, message.author().map(|account| account.number)))
    }
}

impl EventKind {
    /// Returns the affected user if this event is a QUIT or a change of nick, away status, real name or
    /// account.
    ///
    /// These events are shown to everyone who shares a channel with that user.
    pub fn changed_user(&self) -> Option<UserId> {
        match self {
            Self::NickChanged { user, .. }
            | Self::AwayChanged { user, .. }
            | Self::RealNameChanged { user, .. }
            | Self::AccountChanged { user, .. }
            | Self::NickReleased { user, .. } => Some(*user),
            _ => None,
        }
    }
}
