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
    accounts::{DeletedAccount, Invitee, JoiningAccount, NamedAccount, Period},
    channel::{AccountId, ChannelCommand, Target},
    credentials::{
        Credentials, Fingerprint, HostKey, Identity, IdentityHash, PasswordKeys, SignInProof, SignedIn,
    },
    message::{Attribution, MAX_REACTION_BYTES, Message, MessageKind, reaction_bytes},
    modes::{ChannelFlag, FloodLimit, ListKind, MemberRank, ModeChange},
    preference::Preference,
    provider::{Attestation, AttestedUser, Fact, NameSource, ProviderCommand},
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

/// A state machine command, grouped by the kind of shard that accepts it.
///
/// Every proposal has exactly one outcome (see `chat_state::outcome`): one event or one rejection. The
/// session layer therefore splits IRC commands that have several targets.
///
/// Add variants only at the end, because their indexes are part of the log format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// A command that every shard accepts.
    Common(CommonCommand),
    /// A command for the directory shard (shard 0).
    Directory(DirectoryCommand),
    /// A command for a channel shard (any shard except shard 0).
    Channel(ChannelCommand),
}

impl Command {
    /// Returns the lowest feature level at which a shard accepts this command.
    ///
    /// The data that the command changes is part of the shard's state from that level on.
    pub fn min_feature_level(&self) -> FeatureLevel {
        let is_in_first_level = match self {
            Self::Common(
                CommonCommand::SetGracePeriod(_) | CommonCommand::Delete(_) | CommonCommand::ForceSnapshot,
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
            Self::Channel(command) if command.uses_account_numbers() => return AccountNumber::SINCE,
            Self::Directory(
                DirectoryCommand::Provider(_)
                | DirectoryCommand::SignIn(SignedIn { proof: SignInProof::Attested(_), .. })
                | DirectoryCommand::OpenWithIdentity {
                    signed_in: Some(SignedIn { proof: SignInProof::Attested(_), .. }),
                    ..
                },
            )
            | Self::Channel(ChannelCommand::SetProviderRank { .. }) => return Attestation::SINCE,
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
                    | DirectoryCommand::AllowShards { .. }
                    | DirectoryCommand::Detach { .. }
                    | DirectoryCommand::Attach(_)
                    | DirectoryCommand::ConfirmToken { .. }
                    | DirectoryCommand::Close { .. }
                    | DirectoryCommand::Expire { .. }
                    | DirectoryCommand::ReleaseNick { .. }
            ),
            Self::Channel(ChannelCommand::Message {
                target: Target::Channel { min_rank: Some(rank), .. },
                ..
            }) => return rank.min_feature_level(),
            Self::Channel(command) => matches!(
                command,
                ChannelCommand::Join { .. }
                    | ChannelCommand::Part { .. }
                    | ChannelCommand::Message { .. }
                    | ChannelCommand::Topic { .. }
                    | ChannelCommand::Kick { .. }
                    | ChannelCommand::Mode { .. }
                    | ChannelCommand::Invite { .. }
                    | ChannelCommand::ForgetUser { .. }
                    | ChannelCommand::CopyDirectMessage { .. }
            ),
        };
        if is_in_first_level { FeatureLevel::FIRST } else { FeatureLevel(3) }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CommonCommand {
    /// Replaces the settings if the new revision is higher than the current revision.
    Settings(Arc<Settings>),
    /// Raises the shard's feature level. Has no effect unless the given level is higher than the current
    /// level.
    RaiseLevel(FeatureLevel),
    /// Ends an incarnation (one process run) of a chat node, so that the shard rejects its further proposals.
    /// The directory shard also detaches its sessions.
    DropNode(Incarnation),
    /// Starts a new lineage (generation) of the log, because the store was restarted or replaced and may have
    /// lost its latest entries.
    ///
    /// The chat node that opens the lineage in the store appends this command in the same step. The proposal
    /// has incarnation 0 and sequence number 0.
    BeginLineage(Lineage),
    SetGracePeriod(GracePeriod),
    /// Carries out a deletion that was delayed by a grace period.
    Delete(Deletion),
    /// Makes the chat nodes write a snapshot, so that deleted text is purged from logs and segments even in
    /// an idle room. Produces no event.
    ForceSnapshot,
    SetReplayBudget(ReplayBudget),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum DirectoryCommand {
    /// Registers a chat node and starts a new incarnation (process run) of it.
    ///
    /// Earlier incarnations of the same member end, and their sessions are detached. The proposal has
    /// incarnation 0 and sequence number 0, so `nonce` makes it idempotent.
    RegisterNode {
        member: MemberId,
        nonce: u64,
        level: FeatureLevel,
    },
    /// Registers a new client by creating a user and its first session.
    ///
    /// The proposal has no origin yet, so the chat node matches the outcome by `request`.
    ///
    /// The nick's current owner is displaced if all its sessions are detached and none can resume. In that
    /// case, the outcome is that user's `Closing` event. The proposer then waits for the matching
    /// `NickReleased` and proposes again.
    Open(Box<OpenSession>),
    /// Changes the requesting user's nick. If another user has the nick, that user may be displaced, as
    /// described for `Open`.
    Nick {
        nick: String,
    },
    /// Marks the requesting session as away, or as back if `message` is `None`.
    Away {
        message: Option<String>,
    },
    /// Changes the requesting user's real name (SETNAME).
    RealName {
        real_name: String,
    },
    /// Sets and clears modes of the requesting user.
    UserModes {
        set: UserModes,
        clear: UserModes,
    },
    /// Allows the requesting user to propose commands to the given shards.
    AllowShards {
        shards: Vec<ShardId>,
    },
    /// Reports that a session has lost its connection, which starts its resume window.
    ///
    /// A session that cannot resume is closed immediately. The command is rejected as stale unless
    /// `generation` is the session's current generation.
    Detach {
        session: SessionId,
        generation: Generation,
        reason: String,
    },
    /// Resumes a session: attaches it to a new connection and rotates its token.
    Attach(Box<AttachSession>),
    /// Reports that the client has received its new resume token, which invalidates the previous token.
    ConfirmToken {
        session: SessionId,
        generation: Generation,
    },
    /// Closes a session after a QUIT or a disconnect by the server. Closing a user's last session also closes
    /// the user.
    Close {
        session: SessionId,
        generation: Generation,
        reason: String,
    },
    /// Closes a detached session whose resume window has expired. Rejected if the session has been resumed in
    /// the meantime.
    Expire {
        session: SessionId,
        generation: Generation,
    },
    /// Releases the nick of a closing user, after every shard that the user had access to has removed the
    /// user.
    ///
    /// `forgotten` lists the position of the removal in each shard.
    ReleaseNick {
        user: UserId,
        forgotten: Vec<(ShardId, Position)>,
    },
    /// Sets how many chat nodes may fail at the same time. See `chat_state::directory::Tolerance`.
    ///
    /// `revision` is the settings revision in the proposing node's configuration file, or 0 if it has none.
    SetFaultTolerance {
        revision: u64,
        node_failures: u16,
    },
    /// Detaches a session whose connection the chat node closed so that the client resumes on another node.
    ///
    /// Unlike with `Detach`, a resumable session is exempt from the limits on detached sessions, because the
    /// client did not cause the disconnect.
    DetachForRelocation {
        session: SessionId,
        generation: Generation,
        reason: String,
    },
    /// Registers an account named after the requesting user's nick, and signs the user in.
    RegisterAccount {
        password: PasswordKeys,
    },
    /// Signs the requesting user in to an account. The proposing chat node has already verified the
    /// credentials.
    SignIn(SignedIn),
    /// Like `Open`, but for a client that has signed in or whose IP address is hidden from other users.
    ///
    /// If the nick belongs to a user of the same account, the client gets an additional session of that user.
    OpenWithIdentity {
        signed_in: Option<SignedIn>,
        /// Key for deriving hidden hosts (cloaks), adopted only if the room has no key yet. `None` if the
        /// client's address is not to be hidden.
        host_key: Option<HostKey>,
        open: Box<OpenSession>,
    },
    /// Changes the password of the requesting user's account.
    SetPassword {
        password: PasswordKeys,
    },
    /// Deletes the requesting user's account. With `with_messages`, also erases the account's messages from
    /// history.
    DeleteAccount {
        with_messages: bool,
    },
    /// Creates or updates an administrator-managed account, which its users cannot change themselves.
    ///
    /// If `credentials` is `None`, the account is locked for the deletion grace period. Below feature level
    /// [`deletions::SINCE`], it is deleted immediately instead.
    ManageAccount {
        account: String,
        credentials: Option<Credentials>,
    },
    /// Grants or revokes the requesting user's server operator status. The proposing chat node has already
    /// checked the authorization.
    SetServerOperator {
        is_operator: bool,
    },
    /// Closes all sessions of a user (KILL). Requires server operator status.
    Kill {
        user: UserId,
        reason: String,
    },
    /// Rejects new users that match `mask`. The ban lasts for `seconds`, or until it is removed if that is
    /// `None`. Requires server operator status.
    BanFromServer {
        mask: String,
        seconds: Option<u64>,
        reason: String,
    },
    UnbanFromServer {
        mask: String,
    },
    /// Sets whether the requesting account's user stays in its channels while no client is connected.
    SetAlwaysOn {
        is_on: bool,
    },
    /// Closes a user that has had no client for 30 days, or whose account has been deleted.
    CloseAbsentUser {
        user: UserId,
    },
    /// Resets the password of another user's account, or deletes the account if `password` is `None`.
    /// Requires server operator status.
    ModerateAccount {
        account: String,
        password: Option<PasswordKeys>,
    },
    /// Records that the requesting user has read the conversation `target` up to the time `at_ms`.
    MarkRead {
        target: String,
        at_ms: u64,
    },
    /// Sends an announcement to all users. Requires server operator status.
    Announce {
        text: String,
    },
    /// Records that the messages of the given users have been erased from every shard.
    ConfirmErasure {
        users: BTreeSet<UserId>,
    },
    /// Adds or removes a TLS client certificate as a credential of the requesting user's account.
    ///
    /// The proposing chat node has verified that the client holds the certificate's private key.
    SetCertificate {
        certificate: Fingerprint,
        signs_in: bool,
    },
    /// Adds a device token that can sign in to the account. If the account then has more than `max_devices`
    /// tokens, the oldest are removed.
    RememberDevice {
        signed_in: SignedIn,
        token: TokenHash,
        max_devices: u16,
    },
    ForgetDevice {
        account: String,
        token: TokenHash,
    },
    /// Closes all sessions of the requesting user's account, and revokes its device tokens.
    SignOutEverywhere,
    /// Creates a user that receives direct messages for an offline account, whose nick is not in use.
    ///
    /// If the nick's previous user is still closing, the proposer waits and retries as for `Open`.
    OpenMailbox {
        account: String,
        /// Number of channel shards in the room.
        shards: u16,
    },
    /// Registers an account for a client that has no session yet. The chat node matches the outcome by
    /// `request`.
    RegisterBeforeOpen {
        request: u64,
        account: String,
        password: PasswordKeys,
    },
    Provider(ProviderCommand),
    /// Discards the record of a deleted account, once every channel shard has processed the deletion.
    ForgetAccount {
        account: AccountNumber,
    },
    /// Marks a user as away because all its remaining sessions are away.
    AnnounceAway {
        user: UserId,
    },
    /// Adds or removes a preference of the requesting account or guest.
    SetPreference {
        preference: Preference,
        is_set: bool,
    },
}

impl DirectoryCommand {
    /// Lowest feature level that supports `DetachForRelocation`, as well as accounts and server operators.
    pub const RELOCATION_SINCE: FeatureLevel = FeatureLevel(3);

    /// Lowest feature level that supports device tokens, mailboxes, and registering an account without a
    /// session.
    pub const DEVICES_SINCE: FeatureLevel = FeatureLevel(4);

    /// Returns the session to open if this is an `Open` or `OpenWithIdentity` command.
    pub fn session_to_open(&self) -> Option<&OpenSession> {
        match self {
            Self::Open(open) | Self::OpenWithIdentity { open, .. } => Some(open),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenSession {
    /// Node-local ID of the connection that is waiting for the outcome.
    pub request: u64,
    pub nick: String,
    pub username: String,
    pub host: String,
    pub real_name: String,
    /// Whether the connection uses TLS. If so, the resume token is valid only over TLS.
    pub secure: bool,
    /// Hash of the session's resume token, or `None` if the client has not enabled the resume capability.
    pub token: Option<TokenHash>,
    /// Number of channel shards in the room. Used to give the new user immediate access to the shard that
    /// stores its direct messages.
    pub shards: u16,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttachSession {
    /// Node-local ID of the connection that is waiting for the outcome.
    pub request: u64,
    /// Hash of the resume token that the client presented.
    pub presented_token: TokenHash,
    /// Hash of the new resume token, which replaces the presented token.
    pub new_token: TokenHash,
    pub secure: bool,
}

/// SHA-256 hash of a resume token or a sign-in token. The log never contains the token itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenHash(pub [u8; 32]);

impl std::fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenHash(…)")
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserModes {
    /// Whether the user is hidden from WHO queries of unrelated users (mode `i`).
    pub invisible: bool,
    /// Whether the user is marked as a bot (mode `B`).
    pub bot: bool,
}
