//! Commands of a connection that wait for the log.

use std::collections::VecDeque;

use chat_state::ids::ShardId;

use crate::{connection::credential_check::Via, token::Token, types::ConnectionId};

/// A proposal of this session that is in flight in the log.
pub(crate) struct Pending {
    pub(crate) shard: ShardId,
    pub(crate) request: u32,
    pub(crate) kind: PendingKind,
    /// The number of the command's label, if it has one.
    pub(crate) label: Option<u32>,
}

/// Why the confirmation of a new resume token has yet to be proposed.
///
/// A client forgets its previous token when a command after its PONG is answered. Until the confirmation is committed,
/// an abandoned attempt with that token can still replace the new one, so those commands wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenConfirmation {
    /// The token was sent before a PING, so a PONG confirms it.
    AwaitsPong,
    /// The proposal had no effect. The connection's next tick repeats it.
    Refused,
}

/// Channels of one JOIN, with their keys.
pub(crate) type JoinTargets = VecDeque<(String, Option<String>)>;

/// The requested command, as far as a reply needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PendingKind {
    Message {
        verb: &'static str,
        target: String,
        id: Option<u64>,
        away: Option<String>,
    },
    /// `rest` are the channels to join next, with their keys.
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
    SignIn(Via),
    Register(Via),
    /// Of the own account, or of this one.
    SetPassword {
        of: Option<String>,
    },
    /// A change by a message to `NickServ`, which says when it is done.
    AccountSetting,
    Announce,
    MarkRead {
        target: String,
    },
    /// A change of a channel's registration, and the answer when it has taken effect.
    Registration {
        name: String,
        done: String,
    },
    DeleteAccount {
        of: Option<String>,
    },
    RememberDevice(Token),
    SignOut,
    /// The message that needs it runs again afterwards.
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
    /// `subject` is the nick, mask or conversation.
    Preference {
        verb: &'static str,
        subject: String,
    },
}

/// The connection that requested a proposal, if this worker serves it, and the pending command.
pub(crate) struct Requester {
    pub(crate) id: ConnectionId,
    pub(crate) pending: Option<Pending>,
}

impl Requester {
    pub(crate) fn asker(&self) -> Asker {
        Asker { id: self.id, label: self.pending.as_ref().and_then(|pending| pending.label) }
    }
}

/// The connection that a reply is for, and the label of the command that it answers.
#[derive(Clone, Copy)]
pub(crate) struct Asker {
    pub(crate) id: ConnectionId,
    pub(crate) label: Option<u32>,
}

impl Asker {
    /// One of several connections that get a line: for the one that asked, it is the reply.
    pub(crate) fn among(id: ConnectionId, own: Option<Self>) -> Self {
        own.filter(|own| own.id == id).unwrap_or(Self { id, label: None })
    }
}
