//! Commands of the channel shards.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    ChannelFlag, EndedAccount, Entrant, FloodLimit, Identity, Invitee, MemberPrefix, Message, ModeChange,
    nested,
};
use crate::{
    conversation::{ConversationKey, Stamp},
    ids::{AccountNumber, ChannelId, Lineage, Position, ShardId, UserId},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ChannelCommand {
    Join {
        /// As the client typed it.
        name: String,
        key: Option<String>,
        prefix: Arc<str>,
        real_name: String,
    },
    Part {
        channel: ChannelId,
        reason: Option<String>,
        prefix: Arc<str>,
    },
    Message {
        target: Target,
        message: Arc<Message>,
    },
    Topic {
        channel: ChannelId,
        topic: String,
        prefix: Arc<str>,
    },
    Kick {
        channel: ChannelId,
        target: UserId,
        target_nick: String,
        reason: String,
        prefix: Arc<str>,
    },
    Mode {
        channel: ChannelId,
        changes: Vec<ModeChange>,
        prefix: Arc<str>,
    },
    Invite {
        channel: ChannelId,
        target: UserId,
        target_nick: String,
        prefix: Arc<str>,
    },
    /// Removes a user that the directory marked as closing at position `closing`. The shard accepts
    /// nothing from this user any more.
    Forget {
        user: UserId,
        closing: Position,
        prefix: Arc<str>,
        reason: String,
    },
    /// Adds a copy of a direct message without an attribution to its sender's own history. `source`, `lineage` and
    /// `position` are its msgid: they say where it was first stored.
    Copy {
        source: ShardId,
        lineage: Lineage,
        position: Position,
        sender: UserId,
        recipient: UserId,
        time_ms: u64,
        message: Arc<Message>,
    },
    /// A command of a server operator, who may do in every channel what its operators may.
    AsServerOperator(#[serde(deserialize_with = "nested::deserialize")] Box<ChannelCommand>),
    /// Gives a member a rank on behalf of the room. Its node found that the member has a right to
    /// it: the settings name its account, or it had the rank before its connection was lost.
    Grant {
        channel: ChannelId,
        user: UserId,
        nick: String,
        rank: MemberPrefix,
        /// The server's name.
        by: Arc<str>,
    },
    /// Turns on modes of a declared channel on behalf of the room, and sets its key and its limit on
    /// messages if there are any.
    SetModes {
        channel: ChannelId,
        flags: Vec<ChannelFlag>,
        key: Option<String>,
        flood: Option<FloodLimit>,
        /// The server's name.
        by: Arc<str>,
    },
    /// Registers a channel for the account of the origin's user, who is its operator.
    Register {
        channel: ChannelId,
        founder: AccountId,
    },
    /// Gives an account a right to a rank in a registered channel, or takes it away. Only the founder
    /// may.
    SetAccess {
        channel: ChannelId,
        by: AccountId,
        account: AccountId,
        rank: Option<MemberPrefix>,
    },
    /// Ends the registration of a channel. Only the founder may.
    Unregister {
        channel: ChannelId,
        by: AccountId,
    },
    /// Ends the registration of a channel whose founder's account is gone.
    Abandon {
        channel: ChannelId,
    },
    /// Like `Forget`, for somebody with an account: the direct conversations stay, for the next user of
    /// the account.
    ForgetSignedIn {
        user: UserId,
        closing: Position,
        prefix: Arc<str>,
        reason: String,
    },
    /// Removes the messages of these users from history.
    Erase {
        users: BTreeSet<UserId>,
    },
    /// A `Join` by somebody of whom more is known. Bans of that apply, too.
    JoinAs {
        identity: Identity,
        #[serde(deserialize_with = "nested::deserialize")]
        join: Box<ChannelCommand>,
    },
    /// Makes a member an operator for as long as its account of the identity provider has a right to that, or takes
    /// that rank back.
    LendRank {
        channel: ChannelId,
        user: UserId,
        nick: String,
        set: bool,
        /// The server's name.
        by: Arc<str>,
    },
    /// Removes the messages up to a position that lowered history limits will remove anyway. Refused after
    /// `until_ms`: it has waited for space then, and is no longer needed.
    ShedHistory {
        through: Position,
        until_ms: u64,
    },
    /// A `JoinAs` by an account.
    JoinAsAccount {
        entrant: Entrant,
        #[serde(deserialize_with = "nested::deserialize")]
        join: Box<ChannelCommand>,
    },
    /// An `Invite` of somebody of whom more is known.
    InviteAs {
        invitee: Invitee,
        #[serde(deserialize_with = "nested::deserialize")]
        invite: Box<ChannelCommand>,
    },
    /// A member has signed in since it joined. Precedes the commands whose effect depends on that.
    Introduce {
        user: UserId,
        account: AccountNumber,
    },
    /// Like `Kick`, for an account that is not in the channel: it ends its invitation and its passes.
    Dismiss {
        channel: ChannelId,
        account: AccountNumber,
    },
    /// Like `ForgetSignedIn`: the user's channels, and what it wrote before it signed in, stay with this account.
    ForgetAs {
        account: AccountNumber,
        user: UserId,
        closing: Position,
        prefix: Arc<str>,
        reason: String,
    },
    /// Ends the rights of a deleted account, and erases its messages if its owner has asked for that.
    EndAccount {
        account: AccountNumber,
        ended: EndedAccount,
    },
    /// Like `Part`, by an account that is not in the channel: it leaves the account's list.
    Unlist {
        account: AccountNumber,
        name: String,
    },
    /// Deletes a message, and sends `message` to tell of that. The state has no messages, so the node has read the
    /// original, and found whether the origin's person wrote it.
    Redact {
        original: Box<(ConversationKey, Stamp)>,
        is_own: bool,
        target: Target,
        message: Arc<Message>,
    },
}

impl ChannelCommand {
    /// Whether the command needs feature level [`AccountNumber::SINCE`].
    pub(super) fn names_accounts(&self) -> bool {
        match self {
            Self::Message { message, .. } => message.attribution.is_some(),
            Self::AsServerOperator(command) => command.names_accounts(),
            Self::JoinAsAccount { .. }
            | Self::InviteAs { .. }
            | Self::Introduce { .. }
            | Self::Dismiss { .. }
            | Self::ForgetAs { .. }
            | Self::Unlist { .. }
            | Self::Redact { .. }
            | Self::EndAccount { .. } => true,
            _ => false,
        }
    }
}

/// An account, and not a later one with the same name, as registered channels know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountId {
    pub name: Arc<str>,
    pub registered_at_ms: u64,
}

/// Recipient of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Target {
    Channel {
        channel: ChannelId,
        /// Only members with this rank or a higher one receive the message (STATUSMSG).
        at_least: Option<MemberPrefix>,
    },
    User {
        user: UserId,
    },
}
