//! A connection's commands that are waiting to be committed to the log.

use std::collections::VecDeque;

use chat_state::ids::ShardId;

use crate::{connection::credential_check::AuthMethod, token::Token, types::ConnectionId};

/// A client's command that has been submitted to the log but not applied yet.
pub(crate) struct Pending {
    pub(crate) shard: ShardId,
    pub(crate) request: u32,
    pub(crate) kind: PendingKind,
    /// Identifies the command's IRCv3 `label` among the connection's labels. `None` if the command has no
    /// label.
    pub(crate) label: Option<u32>,
}

/// Progress of confirming that a client has received its new resume token.
///
/// Until the confirmation is committed, an abandoned resume attempt that uses the previous token could still
/// replace the new token. Commands that the client sends after its PONG therefore wait for the commit,
/// because a reply to one of them makes the client discard the previous token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenConfirmation {
    /// The server has sent the new token followed by a PING, and is waiting for the PONG that confirms
    /// receipt.
    AwaitsPong,
    /// The log did not apply the confirmation. It is retried on the connection's next timer tick.
    Rejected,
}

/// The channels of one JOIN command.
pub(crate) type JoinTargets = VecDeque<JoinTarget>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinTarget {
    pub(crate) name: String,
    pub(crate) key: Option<String>,
    /// Whether to register the channel permanently if the join creates it and the user has an account.
    pub(crate) keep: bool,
}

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
    /// A password change for `account`, or for the client's own account if `account` is `None`.
    SetPassword {
        account: Option<String>,
    },
    /// A change of an account setting through `NickServ`, which confirms it with a notice.
    AccountSetting,
    Announce,
    MarkRead {
        target: String,
    },
    /// A change to the ChanServ registration of the channel `name`. `success_notice` is sent to the user once
    /// the change is applied.
    Registration {
        name: String,
        success_notice: String,
    },
    DeleteAccount {
        of: Option<String>,
    },
    RememberDevice(Token),
    SignOut,
    /// Creation of a mailbox: a placeholder user that receives direct messages for an offline account. The
    /// client's message is sent again once the mailbox exists.
    OpenMailbox,
    ServerOperator,
    Kill {
        nick: String,
    },
    ServerBan {
        verb: &'static str,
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
    WebPush {
        subcommand: String,
        endpoint: String,
    },
}

/// The connection on this worker that submitted a command to the log, and the details needed to reply.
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
    /// Returns the reply target for connection `id`: `requester` if that is the same connection, and
    /// otherwise a target without a label.
    pub(crate) fn for_recipient(id: ConnectionId, requester: Option<Self>) -> Self {
        requester.filter(|own| own.id == id).unwrap_or(Self { id, label: None })
    }
}
