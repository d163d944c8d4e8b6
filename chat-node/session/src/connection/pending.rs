//! A connection's commands that are waiting to be committed to the log.

use std::collections::VecDeque;

use chat_state::ids::ShardId;

use crate::{connection::credential_check::AuthMethod, token::Token, types::ConnectionId};

/// A session's proposal that has been sent to the log but not applied yet.
pub(crate) struct Pending {
    pub(crate) shard: ShardId,
    pub(crate) request: u32,
    pub(crate) kind: PendingKind,
    /// The ID of the command's IRCv3 label, if it has one.
    pub(crate) label: Option<u32>,
}

/// The state of a new resume token whose confirmation has not been proposed yet.
///
/// A client discards its previous token once it gets a reply to a command sent after its PONG. Such commands
/// wait until the confirmation is committed. Before that, an abandoned resume attempt with the previous token
/// could still replace the new token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenConfirmation {
    /// The token was sent, followed by a PING. The client's PONG will confirm receipt.
    AwaitsPong,
    /// The confirmation had no effect in the log. It is retried on the connection's next tick.
    Rejected,
}

/// The channels of one JOIN command, each with its optional key.
pub(crate) type JoinTargets = VecDeque<(String, Option<String>)>;

/// The kind of a pending command, with the details needed for its reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PendingKind {
    Message {
        verb: &'static str,
        target: String,
        id: Option<u64>,
        away: Option<String>,
    },
    /// A JOIN of the channel `name`. `rest` holds the remaining channels of the same command.
    Join {
        name: String,
        rest: JoinTargets,
    },
    Part {
        name: String,
    },
    Topic {
        name: String,
    },
    Kick {
        name: String,
        nick: String,
    },
    Mode {
        name: String,
    },
    Invite {
        name: String,
        nick: String,
    },
    Nick {
        nick: String,
    },
    Away,
    RealName,
    UserModes,
    Reach,
    ConfirmToken,
    Quit,
    SignIn(AuthMethod),
    Register(AuthMethod),
    /// A password change. `of` is the target account, or `None` for the client's own account.
    SetPassword {
        of: Option<String>,
    },
    /// A change of an account setting through `NickServ`, which confirms it with a notice.
    AccountSetting,
    Announce,
    MarkRead {
        target: String,
    },
    /// A change to the registration of channel `name`. `done` is the notice to send on success.
    Registration {
        name: String,
        done: String,
    },
    DeleteAccount {
        of: Option<String>,
    },
    RememberDevice(Token),
    SignOut,
    /// Creates a mailbox (a placeholder user) for an offline recipient. The message command is retried
    /// afterwards.
    OpenMailbox,
    ServerOperator,
    Kill {
        nick: String,
    },
    ServerBan {
        mask: String,
    },
    Redact {
        target: String,
        msgid: String,
    },
    /// A change of a user preference. `subject` is the affected nick, mask or conversation.
    Preference {
        verb: &'static str,
        subject: String,
    },
}

/// The local connection that submitted a proposal, along with its pending command.
pub(crate) struct Requester {
    pub(crate) id: ConnectionId,
    pub(crate) pending: Option<Pending>,
}

impl Requester {
    pub(crate) fn reply_target(&self) -> ReplyTarget {
        ReplyTarget { id: self.id, label: self.pending.as_ref().and_then(|pending| pending.label) }
    }
}

/// The destination of a reply: a connection, and the label of the command being replied to.
#[derive(Clone, Copy)]
pub(crate) struct ReplyTarget {
    pub(crate) id: ConnectionId,
    pub(crate) label: Option<u32>,
}

impl ReplyTarget {
    /// Returns the reply target for connection `id`. It has a label only if `id` is the connection of
    /// `requester`.
    pub(crate) fn for_recipient(id: ConnectionId, requester: Option<Self>) -> Self {
        requester.filter(|own| own.id == id).unwrap_or(Self { id, label: None })
    }
}
