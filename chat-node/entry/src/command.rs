//! Commands that clients and nodes propose to a shard.

mod accounts;
mod channel;
mod credentials;
mod message;
mod modes;
mod nested;
mod preference;
mod provider;

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

pub use self::{
    accounts::{EndedAccount, Entrant, Invitee, NamedAccount, Period},
    channel::{AccountId, ChannelCommand, Target},
    credentials::{Credentials, Fingerprint, HostKey, Identity, IdentityHash, PasswordKeys, Proof, SignedIn},
    message::{Attribution, MAX_REACTION_BYTES, Message, MessageKind, reaction_bytes},
    modes::{ChannelFlag, FloodLimit, ListKind, MemberPrefix, ModeChange},
    preference::Preference,
    provider::{Attestation, AttestedPerson, Fact, NameSource, ProviderCommand},
};
use crate::{
    deletions::{self, Deletion, GracePeriod},
    ids::{
        AccountNumber, FeatureLevel, Generation, Incarnation, Lineage, MemberId, Position, SessionId,
        ShardId, UserId,
    },
    replay_budget::ReplayBudget,
    settings::Settings,
};

/// A command, by the shards that accept it.
///
/// Every proposal has exactly one outcome (see `chat_state::outcome`): one event or one refusal. The
/// session splits commands with several targets. Add variants only at the end, since their numbers
/// are part of the log format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Accepted by every shard.
    Common(CommonCommand),
    /// Accepted by shard 0, the directory.
    Directory(DirectoryCommand),
    /// Accepted by the channel shards, 1..=S.
    Channel(ChannelCommand),
}

impl Command {
    /// The lowest feature level of a shard at which it accepts the command: what the command changes is
    /// part of the state from then on.
    pub fn since(&self) -> FeatureLevel {
        let is_first = match self {
            Self::Common(
                CommonCommand::SetGracePeriod(_) | CommonCommand::Delete(_) | CommonCommand::Sweep,
            )
            | Self::Channel(ChannelCommand::ShedHistory { .. }) => return deletions::SINCE,
            Self::Common(CommonCommand::SetReplayBudget(_)) => return ReplayBudget::SINCE,
            Self::Common(_) => true,
            Self::Directory(DirectoryCommand::SetPreference { .. }) => return Preference::SINCE,
            Self::Directory(
                DirectoryCommand::ForgetAccount { .. } | DirectoryCommand::AnnounceAway { .. },
            ) => {
                return AccountNumber::SINCE;
            }
            Self::Channel(command) if command.names_accounts() => return AccountNumber::SINCE,
            Self::Directory(
                DirectoryCommand::Provider(_)
                | DirectoryCommand::SignIn(SignedIn { proof: Proof::Attested(_), .. })
                | DirectoryCommand::OpenAs {
                    signed_in: Some(SignedIn { proof: Proof::Attested(_), .. }), ..
                },
            )
            | Self::Channel(ChannelCommand::LendRank { .. }) => return Attestation::SINCE,
            Self::Directory(
                DirectoryCommand::RememberDevice { .. }
                | DirectoryCommand::ForgetDevice { .. }
                | DirectoryCommand::SignOutEverywhere
                | DirectoryCommand::OpenMailbox { .. }
                | DirectoryCommand::RegisterBeforeOpen { .. },
            ) => return DirectoryCommand::DEVICES_SINCE,
            Self::Directory(command) => matches!(
                command,
                DirectoryCommand::RegisterNode { .. }
                    | DirectoryCommand::Open(_)
                    | DirectoryCommand::Nick { .. }
                    | DirectoryCommand::Away { .. }
                    | DirectoryCommand::RealName { .. }
                    | DirectoryCommand::UserModes { .. }
                    | DirectoryCommand::Reach { .. }
                    | DirectoryCommand::Detach { .. }
                    | DirectoryCommand::Attach(_)
                    | DirectoryCommand::ConfirmToken { .. }
                    | DirectoryCommand::Close { .. }
                    | DirectoryCommand::Expire { .. }
                    | DirectoryCommand::ReleaseNick { .. }
            ),
            Self::Channel(ChannelCommand::Message {
                target: Target::Channel { at_least: Some(rank), .. },
                ..
            }) => return rank.since(),
            Self::Channel(command) => matches!(
                command,
                ChannelCommand::Join { .. }
                    | ChannelCommand::Part { .. }
                    | ChannelCommand::Message { .. }
                    | ChannelCommand::Topic { .. }
                    | ChannelCommand::Kick { .. }
                    | ChannelCommand::Mode { .. }
                    | ChannelCommand::Invite { .. }
                    | ChannelCommand::Forget { .. }
                    | ChannelCommand::Copy { .. }
            ),
        };
        if is_first { FeatureLevel::FIRST } else { FeatureLevel(3) }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CommonCommand {
    /// Replaces the settings if its revision is higher than the current one.
    Settings(Arc<Settings>),
    /// Raises the feature level if it is higher than the current one.
    RaiseLevel(FeatureLevel),
    /// Ends an incarnation of a node: the shard accepts no more proposals from it. The directory
    /// also detaches its sessions.
    DropNode(Incarnation),
    /// Continues the log under a new lineage. The store is not the process it was, so whatever
    /// followed the entries that it still holds may be lost. Has no sequence number (stamp 0/0):
    /// the node that opens the lineage in the store appends this in the same step.
    BeginLineage(Lineage),
    SetGracePeriod(GracePeriod),
    /// Deletes something that has waited for its grace period.
    Delete(Deletion),
    /// Has no event. Nodes answer it with a snapshot, so that removed text leaves logs and segments in an idle room too.
    Sweep,
    SetReplayBudget(ReplayBudget),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum DirectoryCommand {
    /// Registers a node and starts its incarnation. Has no sequence number (stamp 0/0); idempotent
    /// by `nonce`. Earlier incarnations of the same member end, and their sessions are detached.
    RegisterNode {
        member: MemberId,
        nonce: u64,
        level: FeatureLevel,
    },
    /// Registers a new client: opens a user and its first session. There is no origin yet, so the
    /// node finds the outcome by `request`.
    ///
    /// If the nick belongs to a user that can be displaced (all its sessions are detached, and none
    /// can resume), that user closes and *its* `Closing` is the outcome. The proposer then waits
    /// for the matching `NickReleased` and proposes again.
    Open(Box<OpenSession>),
    /// Changes the nick of the origin's user. If the owner of the nick can be displaced, this works
    /// as in `Open`.
    Nick {
        nick: String,
    },
    /// Marks the origin's session as away; `None` marks it as back.
    Away {
        message: Option<String>,
    },
    /// Changes the real name (SETNAME).
    RealName {
        real_name: String,
    },
    /// Changes the user's own modes.
    UserModes {
        set: UserModes,
        clear: UserModes,
    },
    /// Allows the user to propose to these shards from now on.
    Reach {
        shards: Vec<ShardId>,
    },
    /// Reports that the connection of this session is gone. The resume window begins; a session
    /// that cannot resume ends at once. Refused as stale unless `generation` is the current one.
    Detach {
        session: SessionId,
        generation: Generation,
        reason: String,
    },
    /// Resumes a session: attaches it to a new connection and rotates its token.
    Attach(Box<AttachSession>),
    /// Reports that the session's new token has reached its client, which invalidates the previous
    /// one.
    ConfirmToken {
        session: SessionId,
        generation: Generation,
    },
    /// Ends a session after a QUIT or because the server closed it. The last session of a user
    /// closes the user.
    Close {
        session: SessionId,
        generation: Generation,
        reason: String,
    },
    /// Ends a detached session whose resume window has passed. Refused if the session was resumed
    /// meanwhile.
    Expire {
        session: SessionId,
        generation: Generation,
    },
    /// Releases the nick of a closing user. Every shard that the user could reach has forgotten it,
    /// at these positions.
    ReleaseNick {
        user: UserId,
        forgotten: Vec<(ShardId, Position)>,
    },
    /// Sets how many nodes may fail at the same time; see `chat_state::directory::Tolerance`.
    /// `revision` is that of the settings in the node's configuration file, or 0.
    SetTolerance {
        revision: u64,
        node_failures: u16,
    },
    /// Like `Detach`, but the node itself has closed the connection, and the client is to resume on
    /// another node. A session that can resume is kept beyond the limits on detached sessions, since
    /// the client did not cause this.
    SendAway {
        session: SessionId,
        generation: Generation,
        reason: String,
    },
    /// Registers an account with the name of the origin's nick, and signs the user in.
    RegisterAccount {
        password: PasswordKeys,
    },
    /// Signs the origin's user in. Its node has verified that it may.
    SignIn(SignedIn),
    /// Like `Open`, by somebody who signed in as in `SignIn`, or whose address others do not see. If a
    /// user of the same account has the nick, the client gets a further session of that user.
    OpenAs {
        signed_in: Option<SignedIn>,
        /// The key for hidden hosts, if the room has none yet; none if the host is not to be hidden.
        host_key: Option<HostKey>,
        open: Box<OpenSession>,
    },
    /// Changes the password of the account in which the origin's user is signed in.
    SetPassword {
        password: PasswordKeys,
    },
    /// Deletes the account in which the origin's user is signed in, and if asked to, everything that
    /// its users wrote, as far as there is history of it.
    DeleteAccount {
        with_messages: bool,
    },
    /// Creates or changes an account that administrators manage. People cannot change it themselves. Without
    /// credentials, locks it for the grace period; below [`deletions::SINCE`], deletes it.
    ManageAccount {
        account: String,
        credentials: Option<Credentials>,
    },
    /// Makes the origin's user a server operator, or an ordinary user again. Its node has verified
    /// that the user may be one.
    ServerOperator {
        is_operator: bool,
    },
    /// Ends all sessions of a user; only server operators may.
    Kill {
        user: UserId,
        reason: String,
    },
    /// Refuses new users that match the mask, for this time or until it is removed; only server
    /// operators may.
    BanFromServer {
        mask: String,
        seconds: Option<u64>,
        reason: String,
    },
    UnbanFromServer {
        mask: String,
    },
    /// Whether the user of the origin's account stays in its channels without a client.
    SetAlwaysOn {
        is_on: bool,
    },
    /// Ends a user that has had no client for 30 days, or whose account is gone.
    EndAbsence {
        user: UserId,
    },
    /// Gives somebody else's account a new password, or deletes it if there is none; only server
    /// operators may.
    ModerateAccount {
        account: String,
        password: Option<PasswordKeys>,
    },
    /// The origin's user has read a conversation up to this time.
    MarkRead {
        target: String,
        at_ms: u64,
    },
    /// Tells everybody something; only server operators may.
    Announce {
        text: String,
    },
    /// No shard has messages of these users any more.
    Erased {
        users: BTreeSet<UserId>,
    },
    /// Whether a TLS certificate signs in to the account of the origin's user. Its node has verified
    /// that the client has the certificate's key.
    SetCertificate {
        certificate: Fingerprint,
        signs_in: bool,
    },
    /// A token signs in to the account from now on. Of more than `most`, the oldest go.
    RememberDevice {
        signed_in: SignedIn,
        token: TokenHash,
        most: u16,
    },
    ForgetDevice {
        account: String,
        token: TokenHash,
    },
    /// Ends all sessions of the origin's account, and makes its tokens void.
    SignOutEverywhere,
    /// Opens a user that keeps direct messages for the owner of an account, whose nick nobody has. If its last owner
    /// is closing, the proposer waits as for an `Open`.
    OpenMailbox {
        account: String,
        /// As in [`OpenSession`].
        shards: u16,
    },
    /// Registers an account for a client that has no session yet. The node finds the outcome by `request`.
    RegisterBeforeOpen {
        request: u64,
        account: String,
        password: PasswordKeys,
    },
    Provider(ProviderCommand),
    /// Every channel shard knows that this account was deleted.
    ForgetAccount {
        account: AccountNumber,
    },
    /// Marks a user as away whose remaining sessions are.
    AnnounceAway {
        user: UserId,
    },
    /// Adds a preference of the origin's person, or removes it.
    SetPreference {
        preference: Preference,
        is_set: bool,
    },
}

impl DirectoryCommand {
    /// The lowest feature level at which the log may contain `SendAway`, and everything about
    /// accounts and server operators.
    pub const SEND_AWAY_SINCE: FeatureLevel = FeatureLevel(3);

    /// The same for the commands from `RememberDevice` on.
    pub const DEVICES_SINCE: FeatureLevel = FeatureLevel(4);

    /// The client that wants to be registered, if the command asks for that.
    pub fn opens(&self) -> Option<&OpenSession> {
        match self {
            Self::Open(open) | Self::OpenAs { open, .. } => Some(open),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenSession {
    /// Node-local number of the connection that waits for the outcome.
    pub request: u64,
    pub nick: String,
    pub username: String,
    pub host: String,
    pub real_name: String,
    /// Whether the connection uses TLS. If so, the token is valid over TLS only.
    pub secure: bool,
    /// Present if the client has the resume capability.
    pub token: Option<TokenHash>,
    /// Number of channel shards in the room, so that the user's home shard is reachable from the
    /// start.
    pub shards: u16,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttachSession {
    /// Node-local number of the connection that waits for the outcome.
    pub request: u64,
    /// Hash of the token that the client presented.
    pub shown: TokenHash,
    /// Hash of the new token that the client gets in return.
    pub token: TokenHash,
    pub secure: bool,
}

/// SHA-256 of a token that resumes a session or signs in. The log never contains the token itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenHash(pub [u8; 32]);

impl std::fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenHash(…)")
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserModes {
    /// `i`: hidden from strangers in WHO.
    pub invisible: bool,
    /// `B`: a bot.
    pub bot: bool,
}
