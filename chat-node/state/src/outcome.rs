//! Outcomes: the result of each proposal.

use std::sync::Arc;

use crate::{command::FloodLimit, event::Event, ids::Position};

/// Result of a proposal. Each proposal has exactly one, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Applied(Arc<Event>),
    Refused(Refusal),
    /// A duplicate in the node's own stream. The first copy had the outcome.
    Repeated,
}

/// Reason why a proposal had no effect. The session turns it into a numeric or a FAIL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    // Rules of the log.
    /// The node skipped a sequence number; it must resend from `expected`.
    Gap {
        expected: u64,
    },
    /// The node's incarnation has ended for this shard; the node must register again.
    UnknownNode,
    /// The session has a later generation, or has ended.
    StaleSession,
    /// The shard has forgotten the user, or cannot rule that out.
    UnknownUser,
    /// The command is invalid, or invalid for this shard.
    Malformed,
    /// Nothing would change: for example a late expiry, a revision that is already in force, or a
    /// mode that is already set.
    NoChange,

    // Directory.
    NickInUse,
    InvalidNick,
    /// No session has this token, or the token is not valid on this connection.
    InvalidToken,
    /// The nick belongs to an account in which the user is not signed in.
    NickOwned,
    /// The account exists already.
    AccountExists,
    /// The account is gone, or its password has changed since it was verified.
    SignInOutdated,
    NotSignedIn,
    /// The user is signed in to another account, and its past would move with it.
    OtherAccount,
    NoSuchAccount,
    /// Only administrators may change this account.
    AccountManaged,
    NotServerOperator,
    BannedFromServer {
        reason: String,
    },

    // Channels, with the numeric that reports each refusal.
    /// 403
    NoSuchChannel,
    /// 401
    NoSuchNick,
    /// 404
    CannotSend,
    /// 404, because the message is CTCP
    NoCtcp,
    /// 404, because the user has written too much
    TooFast(FloodLimit),
    /// 477
    NeedsAccount,
    /// 405
    TooManyChannels,
    /// 441
    UserNotInChannel,
    /// 442
    NotOnChannel,
    /// 443
    UserOnChannel,
    /// 471
    ChannelFull,
    /// 473
    InviteOnly,
    /// 474
    Banned,
    /// 475
    BadKey,
    /// 478
    ListFull,
    /// 482
    NotOperator,
    /// 482, because the other member has a higher rank
    HigherRank,
    /// 479 / 476
    BadChannelName,
    /// JOIN of a channel that the user is already in. The client gets no reply.
    AlreadyJoined,

    // Messages with an id.
    /// The message is already stored, at this position.
    Duplicate {
        position: Position,
    },
    /// The id is below the window within which duplicates are recognised.
    DuplicateWindow,
    /// The id was already used for another message.
    IdReused,

    /// The message to delete is not in history any more.
    NoSuchMessage,
}
