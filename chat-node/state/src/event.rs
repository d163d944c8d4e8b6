//! Events: the numbered results of `apply`, with enough data to tell clients what happened.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    command::{Message, ModeChange, Target, UserModes},
    ids::{
        ChannelId, FeatureLevel, Generation, Incarnation, Lineage, PersonId, Position, SessionId, ShardId,
        UserId,
    },
};

/// One event of a shard.
///
/// Events are kept for the resume window, so they carry the prefix that their actor had at that
/// point. Lines for connected clients are rendered from the receiver's own directory instead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// Number of the event in its shard: 1..n without gaps.
    pub position: Position,
    /// Unix time in milliseconds; never goes back within a shard. A message may be up to
    /// [`MAX_LEAD_MS`](crate::channels::MAX_LEAD_MS) ahead of that, so that its conversation has no two of the same time.
    pub time_ms: u64,
    /// Directory position that must be delivered before this event.
    pub directory_position: Position,
    /// The user who caused the event; none for background jobs.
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
    /// A session ended, and its user has others.
    SessionClosed {
        user: UserId,
        session: SessionId,
    },
    /// The user's last session ended. Its nick is still taken, and the shards in `reach` have yet
    /// to forget it.
    Closing {
        user: UserId,
        sessions: Vec<SessionId>,
        prefix: Arc<str>,
        reason: String,
        reach: Vec<ShardId>,
    },
    /// The nick is free. This event is the QUIT; it is delivered only after the events in
    /// `forgotten`.
    NickReleased {
        user: UserId,
        prefix: Arc<str>,
        reason: String,
        forgotten: Vec<(ShardId, Position)>,
    },

    // Channel shards. `prefix` is that of the actor at the time.
    Joined {
        channel: ChannelId,
        /// As the creator typed it.
        name: Arc<str>,
        prefix: Arc<str>,
        real_name: String,
        /// Whether this join created the channel. The member is then an operator, and `+nt` is set.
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
        /// Name of the channel; empty for direct messages.
        #[serde(deserialize_with = "crate::shared_text::deserialize")]
        name: Arc<str>,
        message: Arc<Message>,
        /// Number in its conversation, 1..n; 0 for STATUSMSG and most TAGMSG, which are not in any
        /// history.
        number: u64,
        session: SessionId,
    },
    /// The shard forgot the user, which left these channels for good.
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
    /// A client of an account got a further session of its user.
    SessionOpened {
        user: UserId,
        session: SessionId,
        request: u64,
        /// Since when the user had no client, if it had none.
        absent_since_ms: Option<u64>,
    },
    /// The user signed in, or is not signed in any more.
    AccountChanged {
        user: UserId,
        prefix: Arc<str>,
        account: Option<String>,
    },
    PasswordChanged {
        account: String,
    },
    /// The account is gone. These users were signed in.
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
    /// A channel was registered, or is not registered any more, or its access list has changed.
    RegistrationChanged {
        channel: ChannelId,
    },
    /// Of interest to this user alone.
    ReadMarked {
        user: UserId,
        target: String,
    },
    AlwaysOnChanged {
        account: String,
        is_on: bool,
    },
    /// A certificate signs in to this account from now on, or not any more.
    CertificateChanged {
        account: String,
        signs_in: bool,
    },
    /// Messages of deleted accounts are removed: from a channel shard, or, says the directory, from all. In a
    /// replay buffer, this also takes the place of an erased message.
    Erased,
    /// For everybody who is connected.
    Announced {
        prefix: Arc<str>,
        text: String,
    },
    /// A token signs in to an account from now on, or not any more.
    DevicesChanged,
    /// The owner of an account has signed out everywhere. These sessions have ended.
    SignedOut {
        sessions: Vec<SessionId>,
    },
    MailboxOpened {
        user: UserId,
    },
    /// A client without a session has registered an account.
    AccountRegistered {
        account: String,
        request: u64,
    },
    /// The identity provider has said something new about the owner of an account.
    Attested,
    /// The administrators' entry of an account is gone. These sessions have ended.
    AccountLocked {
        account: String,
        sessions: Vec<SessionId>,
    },

    // Every shard.
    /// The grace period has changed, or something that waited for it was deleted. No client is told.
    DeletionsChanged,
    /// The state has changed in a way that no other client is told of.
    Noted,

    // Channel shards.
    /// The messages of an account are gone from these channels, and from the direct conversations of these people,
    /// who knew it by this nick.
    MessagesErased {
        channels: Vec<ChannelId>,
        readers: Vec<(PersonId, Arc<str>)>,
    },

    // Directory.
    /// Those of the actor's person.
    PreferencesChanged,
}

impl Event {
    /// The sender, if this is a message.
    pub fn author(&self) -> Option<PersonId> {
        let EventKind::Message { message, .. } = &self.kind else { return None };
        Some(PersonId::of(self.actor?, message.author().map(|account| account.number)))
    }
}

impl EventKind {
    /// The user whose change everybody sees who shares a channel with it, if the event is such a change.
    pub fn changes_user(&self) -> Option<UserId> {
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
