//! Commands of the channel shards.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    ChannelFlag, DeletedAccount, FloodLimit, Identity, Invitee, JoiningAccount, MemberRank, Message,
    ModeChange, nested,
};
use crate::{
    conversation::{ConversationKey, MessageStamp},
    ids::{AccountNumber, ChannelId, Lineage, Position, ShardId, UserId},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ChannelCommand {
    Join {
        /// The channel name as the client typed it.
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
    /// Removes a closing user from the shard, which then rejects all further proposals from that user.
    ///
    /// `closing` is the position at which the directory shard marked the user as closing.
    ForgetUser {
        user: UserId,
        closing: Position,
        prefix: Arc<str>,
        reason: String,
    },
    /// Copies a direct message into its sender's own history. Used only for messages without an
    /// `Attribution`.
    ///
    /// `source`, `lineage` and `position` form the msgid of the original message.
    CopyDirectMessage {
        source: ShardId,
        lineage: Lineage,
        position: Position,
        sender: UserId,
        recipient: UserId,
        time_ms: u64,
        message: Arc<Message>,
    },
    /// Runs the wrapped command as a server operator, who has channel operator privileges in every channel.
    AsServerOperator(#[serde(deserialize_with = "nested::deserialize")] Box<ChannelCommand>),
    /// Grants a rank to a channel member on behalf of the server.
    ///
    /// The proposing chat node has checked that the member is entitled to the rank. Either the settings list
    /// the member's account, or the member had the rank before losing its connection.
    GrantRank {
        channel: ChannelId,
        user: UserId,
        nick: String,
        rank: MemberRank,
        /// Name of the server, shown as the source of the mode change.
        by: Arc<str>,
    },
    /// Applies the configured modes to a channel that is declared in the settings. Also sets the key and the
    /// flood limit, if they are given.
    SetModes {
        channel: ChannelId,
        flags: Vec<ChannelFlag>,
        key: Option<String>,
        flood: Option<FloodLimit>,
        /// Name of the server, shown as the source of the mode change.
        by: Arc<str>,
    },
    /// Registers a channel with the requesting user's account as its founder. The user must be an operator of
    /// the channel.
    Register {
        channel: ChannelId,
        founder: AccountId,
    },
    /// Sets the rank that an account is entitled to in a registered channel, or revokes it if `rank` is
    /// `None`. Only the founder may do this.
    SetAccess {
        channel: ChannelId,
        by: AccountId,
        account: AccountId,
        rank: Option<MemberRank>,
    },
    /// Removes a channel's registration. Only the founder may do this.
    Unregister {
        channel: ChannelId,
        by: AccountId,
    },
    /// Removes the registration of a channel whose founder's account has been deleted.
    UnregisterOrphaned {
        channel: ChannelId,
    },
    /// Removes a closing, signed-in user from the shard. Unlike `ForgetUser`, this retains the user's direct
    /// conversations for the account's next user.
    ForgetSignedInUser {
        user: UserId,
        closing: Position,
        prefix: Arc<str>,
        reason: String,
    },
    /// Removes all messages of the given users from history.
    Erase {
        users: BTreeSet<UserId>,
    },
    /// Wraps a `Join` with the user's real address and account name, so that bans on those apply too.
    JoinWithIdentity {
        identity: Identity,
        #[serde(deserialize_with = "nested::deserialize")]
        join: Box<ChannelCommand>,
    },
    /// Grants or revokes channel operator status that is based on the identity provider's claims.
    ///
    /// The member keeps the status only while its account is entitled to it.
    SetProviderRank {
        channel: ChannelId,
        user: UserId,
        nick: String,
        set: bool,
        /// Name of the server, shown as the source of the mode change.
        by: Arc<str>,
    },
    /// Frees space by removing messages early that lowered history limits would remove anyway.
    ///
    /// Only messages up to position `through` are removed. The command is rejected after `until_ms`, because
    /// by then it has waited for free space and is no longer needed.
    ShedHistory {
        through: Position,
        until_ms: u64,
    },
    /// Wraps a `JoinWithIdentity` with the account of the joining user.
    JoinAsAccount {
        entrant: JoiningAccount,
        #[serde(deserialize_with = "nested::deserialize")]
        join: Box<ChannelCommand>,
    },
    /// Wraps an `Invite` with the invited user's `nick!user@host` and account.
    InviteWithIdentity {
        invitee: Invitee,
        #[serde(deserialize_with = "nested::deserialize")]
        invite: Box<ChannelCommand>,
    },
    /// Tells the shard the account of a user who signed in after joining a channel. It is proposed before any
    /// command that depends on the account.
    LinkAccount {
        user: UserId,
        account: AccountNumber,
    },
    /// Kicks an account that is not currently in the channel. This revokes its invitation and its right to
    /// rejoin despite `+i` or `+k`.
    KickAccount {
        channel: ChannelId,
        account: AccountNumber,
    },
    /// Removes a closing user from the shard, like `ForgetSignedInUser`. The account keeps the user's
    /// channels, and the messages that the user sent before signing in.
    ForgetUserOfAccount {
        account: AccountNumber,
        user: UserId,
        closing: Position,
        prefix: Arc<str>,
        reason: String,
    },
    /// Revokes the permissions of a deleted account, and erases its messages if its owner requested that.
    RemoveAccount {
        account: AccountNumber,
        ended: DeletedAccount,
    },
    /// Removes a channel from an account's channel list. This is the equivalent of `Part` for an account that
    /// is not currently in the channel.
    PartAccount {
        account: AccountNumber,
        name: String,
    },
    /// Deletes the message `original`, and sends `message` to announce the deletion.
    ///
    /// The state machine cannot read messages. The proposing chat node therefore looks up the original, and
    /// sets `is_own` if the requester wrote it.
    Redact {
        original: Box<(ConversationKey, MessageStamp)>,
        is_own: bool,
        target: Target,
        message: Arc<Message>,
    },
}

impl ChannelCommand {
    /// Returns whether the command refers to account numbers, and therefore requires feature level
    /// [`AccountNumber::SINCE`].
    pub(super) fn uses_account_numbers(&self) -> bool {
        match self {
            Self::Message { message, .. } => message.attribution.is_some(),
            Self::AsServerOperator(command) => command.uses_account_numbers(),
            Self::JoinAsAccount { .. }
            | Self::InviteWithIdentity { .. }
            | Self::LinkAccount { .. }
            | Self::KickAccount { .. }
            | Self::ForgetUserOfAccount { .. }
            | Self::PartAccount { .. }
            | Self::Redact { .. }
            | Self::RemoveAccount { .. } => true,
            _ => false,
        }
    }
}

/// Identifies an account in a channel's registration. The registration time distinguishes it from later
/// accounts with the same name.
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
        /// Minimum rank that a member needs to receive the message (STATUSMSG). `None` sends it to all
        /// members.
        min_rank: Option<MemberRank>,
    },
    User {
        user: UserId,
    },
}
