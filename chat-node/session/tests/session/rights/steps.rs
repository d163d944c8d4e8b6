//! What people, administrators and nodes do in a run.

/// A nick, or the name of an account or a channel.
pub(crate) type Name = &'static str;

pub(crate) const NICKS: [Name; 10] =
    ["ann", "ben", "cat", "dan", "gus", "ida", "joe", "kim", REGULAR, MANAGED];
pub(crate) const CHANNELS: [Name; 4] = ["#a", "#b", "#c", DECLARED];

/// The account that comes and goes more than a hundred times in some runs.
pub(crate) const REGULAR: Name = "vic";
/// An account of the administrators, and the operator of [`DECLARED`].
pub(crate) const MANAGED: Name = "mod";
pub(crate) const DECLARED: Name = "#lounge";

/// One session of a client, through all its resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Device(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// With an account, the client signs in by SASL.
    Connect {
        device: Device,
        nick: Name,
        account: Option<Name>,
    },
    By(Device, Action),
    Resume(Device),
    /// By a server operator; for [`MANAGED`], by the administrators.
    ResetPassword(Name),
    /// By a server operator.
    DropAccount(Name),
    ResumeWindowPasses,
    Restart,
    FailOver,
    /// To the feature level that has the rules.
    Upgrade,
}

impl Step {
    pub(crate) fn actor(self) -> Option<Device> {
        match self {
            Self::Connect { device, .. } | Self::By(device, _) | Self::Resume(device) => Some(device),
            _ => None,
        }
    }

    /// The channel or nick whose conversation the step is most likely to affect.
    pub(crate) fn target(self) -> Option<Name> {
        use Action::{Join, Moderate, Nick, Part, Redact, Say};
        match self {
            Self::Connect { nick: name, .. }
            | Self::By(
                _,
                Nick(name) | Say(name) | Redact(name, _) | Join(name, _) | Part(name) | Moderate(name, _),
            ) => Some(name),
            _ => None,
        }
    }
}

/// What a connected client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Quit,
    LoseConnection,
    Nick(Name),
    /// Registers the present nick.
    Register,
    Identify(Name),
    Authenticate(Name),
    ChangePassword,
    RemoveCertificate,
    Drop,
    DropEverything,
    /// The node dies as soon as it has confirmed the command.
    DropEverythingAndFailOver,
    Say(Name),
    /// The message that has so many later ones in the room, whether it is in this conversation or not.
    Redact(Name, usize),
    Prefer(Preference, bool),
    Join(Name, Option<Key>),
    Part(Name),
    Moderate(Name, Moderation),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preference {
    AccountsOnly,
    Accept(Name),
    Silence(Mask),
}

/// How a message is sent. The rules are the same for all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Form {
    #[default]
    Line,
    Multiline,
    Reaction,
    /// The room writes it in the person's name, for a redaction or the invitation of an absent account.
    Generated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moderation {
    Register,
    Unregister,
    Access(Name, Option<Rank>),
    Invite(Name),
    Kick(Name),
    InviteOnly(bool),
    AccountsOnly(bool),
    OnlyAccountsSpeak(bool),
    Key(Option<Key>),
    Limit(Option<usize>),
    Ban(Mask, bool),
    /// `+e ~a:NAME`
    BanException(Name, bool),
    /// `+I ~a:NAME`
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
