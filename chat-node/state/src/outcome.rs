//! Outcomes: the result of each proposal.

use std::sync::Arc;

use crate::{command::FloodLimit, event::Event, ids::Position};

/// The result of applying a proposal. Every proposal has exactly one outcome, and outcomes are reported in
/// log order.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Applied(Arc<Event>),
    Refused(Refusal),
    /// The proposal is a retry of one that was already processed, and was ignored. The outcome was reported
    /// for the first copy.
    Repeated,
}

/// The reason why a proposal was rejected. The session layer reports it to the client as an IRC numeric or a
/// `FAIL` reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    // Log-level checks.
    /// The node skipped a sequence number and must resend its proposals starting at `expected`.
    Gap {
        expected: u64,
    },
    /// The proposal comes from a node process that is not registered, or whose registration was dropped. The
    /// node must register again.
    UnknownNode,
    /// The session was closed, or has since been resumed on another connection.
    StaleSession,
    /// The user is unknown to this shard, usually because the user has quit.
    ///
    /// Also returned if the proposal is so old that the shard can no longer tell whether the user has quit.
    UnknownUser,
    /// The command is invalid, or was sent to the wrong kind of shard.
    Malformed,
    /// The command has no effect, for example because it sets a mode that is already set.
    ///
    /// Also returned for an expiry command that is outdated, and for settings with an outdated revision.
    NoChange,

    // Directory.
    NickInUse,
    InvalidNick,
    /// The resume token is unknown, or is not valid on this connection.
    InvalidToken,
    /// The nick belongs to an account that the user is not signed in to.
    NickOwned,
    /// An account with this name already exists.
    AccountExists,
    /// The account was deleted or its credentials changed after the sign-in was verified.
    SignInOutdated,
    NotSignedIn,
    /// The user is already signed in to a different account. Switching is not allowed, because the user's
    /// history would move to the new account.
    OtherAccount,
    NoSuchAccount,
    /// The account is managed by administrators, so users cannot change it.
    AccountManaged,
    AccountSuspended,
    /// The identity provider issued the token before its user was signed out, suspended or deleted.
    TokenRevoked,
    NotServerOperator,
    BannedFromServer {
        reason: String,
    },

    // Channels. Each comment gives the IRC numeric that reports the rejection.
    /// The channel does not exist (`ERR_NOSUCHCHANNEL`, 403).
    NoSuchChannel,
    /// No user has this nick (`ERR_NOSUCHNICK`, 401).
    NoSuchNick,
    /// The user may not send to the channel (`ERR_CANNOTSENDTOCHAN`, 404).
    CannotSend,
    /// The channel does not allow CTCP messages (`ERR_CANNOTSENDTOCHAN`, 404).
    NoCtcp,
    /// The user exceeded the channel's flood limit (`ERR_CANNOTSENDTOCHAN`, 404).
    TooFast(FloodLimit),
    /// The user must be signed in to an account (`ERR_NEEDREGGEDNICK`, 477).
    NeedsAccount,
    /// The user has joined the maximum number of channels (`ERR_TOOMANYCHANNELS`, 405).
    TooManyChannels,
    /// The target user is not in the channel (`ERR_USERNOTINCHANNEL`, 441).
    UserNotInChannel,
    /// The requesting user is not in the channel (`ERR_NOTONCHANNEL`, 442).
    NotOnChannel,
    /// The invited user is already in the channel (`ERR_USERONCHANNEL`, 443).
    UserOnChannel,
    /// The channel has reached its member limit (`ERR_CHANNELISFULL`, 471).
    ChannelFull,
    /// The channel is invite-only (`ERR_INVITEONLYCHAN`, 473).
    InviteOnly,
    /// The user is banned from the channel (`ERR_BANNEDFROMCHAN`, 474).
    Banned,
    /// The channel key is missing or wrong (`ERR_BADCHANNELKEY`, 475).
    BadKey,
    /// A list, such as a channel's ban list, has reached its maximum size (`ERR_BANLISTFULL`, 478).
    ListFull,
    /// The user is not a channel operator (`ERR_CHANOPRIVSNEEDED`, 482).
    NotOperator,
    /// The target member has a higher rank than the requesting user (`ERR_CHANOPRIVSNEEDED`, 482).
    HigherRank,
    /// The channel name is invalid (`ERR_BADCHANMASK`, 476).
    BadChannelName,
    /// The user sent JOIN for a channel that it is already in. The client gets no reply.
    AlreadyJoined,
    /// The channel is archived, and therefore read-only.
    ChannelArchived,
    /// The channel cannot be archived, because the room's settings declare it.
    ChannelDeclared,

    // Messages with a client-assigned ID.
    /// A message with this ID was already stored, at `position`.
    Duplicate {
        position: Position,
    },
    /// The message ID is older than the deduplication window, so the message cannot be checked for being a
    /// duplicate.
    DuplicateWindow,
    /// The message ID was already used for a different message.
    IdReused,

    /// The message to delete is no longer in the history.
    NoSuchMessage,
    /// A webhook has exceeded its rate limit, and may post again after `retry_after_ms`.
    HookRateExceeded {
        retry_after_ms: u64,
    },
    /// The file would exceed its uploader's quota.
    AccountFileQuota,
    /// The file would exceed the room's quota.
    RoomFileQuota,
}
