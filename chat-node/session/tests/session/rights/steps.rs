//! The steps that users, administrators and nodes can perform in a run.

/// A nick, or the name of an account or a channel.
pub(crate) type Name = &'static str;

pub(crate) const NICKS: [Name; 10] =
    ["ann", "ben", "cat", "dan", "gus", "ida", "joe", "kim", REGULAR, MANAGED];
pub(crate) const CHANNELS: [Name; 4] = ["#a", "#b", "#c", DECLARED];

/// Name of the account that reconnects more than a hundred times in some runs.
pub(crate) const REGULAR: Name = "vic";
/// Name of a managed account, which is a channel operator of [`DECLARED`].
pub(crate) const MANAGED: Name = "mod";
/// Name of the channel that is declared in the room's settings.
pub(crate) const DECLARED: Name = "#lounge";

/// Identifies a client session. It stays the same across resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Device(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Connects a new client. If `account` is set, the client signs in with SASL.
    Connect {
        device: Device,
        nick: Name,
        account: Option<Name>,
    },
    By(Device, Action),
    Resume(Device),
    /// A server operator resets the account's password. For [`MANAGED`], an administrator does.
    ResetPassword(Name),
    /// A server operator deletes the account.
    DropAccount(Name),
    /// A server operator makes an account the founder of a channel.
    TransferChannel {
        channel: Name,
        account: Name,
    },
    /// A server operator ends a channel's registration.
    DropChannel(Name),
    /// A hook tries to post a message to the channel.
    PostByHook(Name),
    ResumeWindowPasses,
    Restart,
    FailOver,
    /// Raises the room to the latest feature level, at which all modeled rules apply.
    Upgrade,
}

impl Step {
    pub(crate) fn actor(self) -> Option<Device> {
        match self {
            Self::Connect { device, .. } | Self::By(device, _) | Self::Resume(device) => Some(device),
            _ => None,
        }
    }

    /// Returns the channel or nick whose conversation the step is most likely to affect.
    pub(crate) fn target(self) -> Option<Name> {
        use Action::{Join, JoinAndKeep, Moderate, Nick, Part, Redact, Say};
        match self {
            Self::Connect { nick: name, .. }
            | Self::TransferChannel { channel: name, .. }
            | Self::DropChannel(name)
            | Self::PostByHook(name)
            | Self::By(
                _,
                Nick(name)
                | Say(name)
                | Redact(name, _)
                | Join(name, _)
                | JoinAndKeep(name)
                | Part(name)
                | Moderate(name, _),
            ) => Some(name),
            _ => None,
        }
    }
}

/// An action of a connected client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Quit,
    LoseConnection,
    Nick(Name),
    /// Sets or removes the display name of the client's account. The name is a nick, which may be another user's.
    SetDisplayName(Option<Name>),
    /// Registers the current nick as an account.
    Register,
    Identify(Name),
    Authenticate(Name),
    ChangePassword,
    RemoveCertificate,
    Drop,
    DropEverything,
    /// Like `DropEverything`, but the node fails right after it has confirmed the command.
    DropEverythingAndFailOver,
    Say(Name),
    /// Redacts a message in the given conversation. The number counts back from the room's latest message, so
    /// it may select a message from another conversation.
    Redact(Name, usize),
    Prefer(Preference, bool),
    Join(Name, Option<Key>),
    /// Joins a channel, and asks to keep it if the JOIN creates it.
    JoinAndKeep(Name),
    Part(Name),
    Moderate(Name, Moderation),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preference {
    AccountsOnly,
    Accept(Name),
    Silence(Mask),
    Notify { conversation: Name, level: &'static str },
}

/// The form in which a message is sent. The same rules apply to all forms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Form {
    #[default]
    Line,
    Multiline,
    Reaction,
    /// A change of a channel's topic, which history stores like a message.
    Topic,
    /// A message that the server generates on a user's behalf, for a redaction or an invitation of an account.
    Generated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moderation {
    Register,
    Keep,
    Transfer(Name),
    Unregister,
    Archive,
    Reopen,
    Access(Name, Option<Rank>),
    Invite(Name),
    Kick(Name),
    InviteOnly(bool),
    AccountsOnly(bool),
    OnlyAccountsSpeak(bool),
    RestrictBroadcasts(bool),
    Key(Option<Key>),
    Limit(Option<usize>),
    Ban(Mask, bool),
    /// Sets or removes a ban exception for an account (`+e ~a:NAME`).
    BanException(Name, bool),
    /// Sets or removes an invite exception for an account (`+I ~a:NAME`).
    InviteException(Name, bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Key(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mask {
    Nick(Name),
    Account(Name),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    Voice,
    HalfOp,
    Op,
    Admin,
    Founder,
}

pub(crate) fn is_channel(name: &str) -> bool {
    name.starts_with('#')
}
