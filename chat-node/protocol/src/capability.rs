//! Capabilities: their names, sets of them, and the lists of the CAP command (IRCv3 capability
//! negotiation).

use std::fmt;

use crate::write::pack_words;

macro_rules! capabilities {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A capability that this server knows.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        pub enum Capability {
            $($(#[$doc])* $variant,)*
        }

        impl Capability {
            /// All capabilities, in the order in which they are listed to clients.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Names are case-sensitive.
            pub fn from_name(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

capabilities! {
    AccountNotify = "account-notify",
    AccountTag = "account-tag",
    AwayNotify = "away-notify",
    Batch = "batch",
    CapNotify = "cap-notify",
    /// The channels of the account, after signing in.
    Channels = "chatroom.dev/channels",
    /// Exactly-once sending, with the tag `chatroom.dev/id`.
    MessageId = "chatroom.dev/id",
    /// Resuming after a lost connection, with the command `RESUME`.
    Resume = "chatroom.dev/resume",
    /// Staying signed in, with a token for each device.
    SignIn = "chatroom.dev/sign-in",
    AccountRegistration = "draft/account-registration",
    ChatHistory = "draft/chathistory",
    /// The former name of `no-implicit-names`.
    DraftNoImplicitNames = "draft/no-implicit-names",
    PreAway = "draft/pre-away",
    ReadMarker = "draft/read-marker",
    EchoMessage = "echo-message",
    ExtendedJoin = "extended-join",
    ExtendedMonitor = "extended-monitor",
    InviteNotify = "invite-notify",
    LabeledResponse = "labeled-response",
    MessageTags = "message-tags",
    MultiPrefix = "multi-prefix",
    NoImplicitNames = "no-implicit-names",
    Sasl = "sasl",
    ServerTime = "server-time",
    SetName = "setname",
    StandardReplies = "standard-replies",
    UserhostInNames = "userhost-in-names",
    // New ones go to the end: a client below version 302 learns only of those that fit into one line.
    EventPlayback = "draft/event-playback",
    Redaction = "draft/message-redaction",
    Multiline = "draft/multiline",
    Search = "soju.im/search",
    /// Whom and what a person does not want to hear of, on all its clients.
    Preferences = "chatroom.dev/preferences",
}

impl Capability {
    /// Capabilities that must be enabled for this one to have an effect. They can be requested in
    /// any order, so a request for this one alone is accepted; see [`Capabilities::effective`].
    pub const fn requires(self) -> Capabilities {
        match self {
            Self::LabeledResponse | Self::Multiline | Self::Preferences => {
                Capabilities::EMPTY.with(Self::Batch)
            }
            Self::Redaction => Capabilities::EMPTY.with(Self::MessageTags),
            Self::Resume => Capabilities::EMPTY.with(Self::Batch).with(Self::MessageTags),
            _ => Capabilities::EMPTY,
        }
    }

    const fn bit(self) -> u64 {
        1 << self as u8
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A set of capabilities.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Capabilities(u64);

impl Capabilities {
    pub const EMPTY: Self = Self(0);

    /// Every capability that this crate knows.
    pub const fn all() -> Self {
        Self((1 << Capability::ALL.len()) - 1)
    }

    /// The set for a number, without the bits that stand for no capability. The numbers change from one version
    /// to another, so use [`Self::names`] in anything that is stored.
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits & Self::all().0)
    }

    pub const fn contains(self, capability: Capability) -> bool {
        self.0 & capability.bit() != 0
    }

    pub const fn contains_all(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    #[must_use]
    pub const fn with(self, capability: Capability) -> Self {
        Self(self.0 | capability.bit())
    }

    #[must_use]
    pub const fn without(self, capability: Capability) -> Self {
        Self(self.0 & !capability.bit())
    }

    #[must_use]
    pub const fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The capabilities in the order of [`Capability::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Capability> {
        Capability::ALL.iter().copied().filter(move |capability| self.contains(*capability))
    }

    /// The names of the capabilities, in the same order.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.iter().map(Capability::name)
    }

    /// The capabilities whose requirements are enabled too. Only these change what is sent.
    #[must_use]
    pub fn effective(self) -> Self {
        self.iter().filter(|capability| self.contains_all(capability.requires())).collect()
    }
}

impl FromIterator<Capability> for Capabilities {
    fn from_iter<I: IntoIterator<Item = Capability>>(capabilities: I) -> Self {
        capabilities.into_iter().fold(Self::EMPTY, Self::with)
    }
}

impl fmt::Debug for Capabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.names()).finish()
    }
}

/// The version of capability negotiation that a client named in `CAP LS <version>`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CapVersion {
    /// No version, or one below 302: no values, one line.
    #[default]
    V301,
    /// 302 or above: values, continuation lines, `cap-notify` always on.
    V302,
}

impl CapVersion {
    /// Parses the parameter of `CAP LS`. Anything but a number counts as no version.
    pub fn parse(param: Option<&str>) -> Self {
        match param.and_then(|param| param.parse::<u32>().ok()) {
            Some(302..) => Self::V302,
            _ => Self::V301,
        }
    }
}

/// The server cannot grant a `CAP REQ`. It answers `NAK` with the list as requested, and nothing
/// changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nak;

/// Returns the capabilities of a client after `CAP REQ :<list>`. The list is granted as a whole or
/// not at all. A name that is not in `offered` is refused, and so is disabling `cap-notify` with
/// version 302. On success, the server answers `ACK` with the list as requested.
pub fn request(
    list: &str,
    current: Capabilities,
    offered: Capabilities,
    version: CapVersion,
) -> Result<Capabilities, Nak> {
    list.split(' ').filter(|word| !word.is_empty()).try_fold(current, |set, word| {
        let (off, name) = match word.strip_prefix('-') {
            Some(name) => (true, name),
            None => (false, word),
        };
        let capability = Capability::from_name(name).filter(|known| offered.contains(*known)).ok_or(Nak)?;
        match (off, capability, version) {
            (true, Capability::CapNotify, CapVersion::V302) => Err(Nak),
            (true, _, _) => Ok(set.without(capability)),
            (false, _, _) => Ok(set.with(capability)),
        }
    })
}

/// The words of `CAP LS` and `CAP NEW`: names, and with version 302 also the values, which `value`
/// returns.
pub fn words(
    set: Capabilities,
    version: CapVersion,
    value: impl Fn(Capability) -> Option<String>,
) -> impl Iterator<Item = String> {
    set.iter().map(move |capability| match (version, value(capability)) {
        (CapVersion::V302, Some(value)) => format!("{capability}={value}"),
        _ => capability.name().to_owned(),
    })
}

/// One line of a reply to `CAP LS` or `CAP LIST`: `CAP <client> LS [*] :<text>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CapLine {
    /// Whether more lines follow. If so, the `*` is sent.
    pub continued: bool,
    pub text: String,
}

/// Splits words into lines whose text has at most `capacity` bytes. Returns at least one line,
/// which may be empty. Clients below version 302 do not know continuation lines and get one line,
/// with as many words as fit.
pub fn lines(
    words: impl IntoIterator<Item: AsRef<str>>,
    version: CapVersion,
    capacity: usize,
) -> Vec<CapLine> {
    let mut texts = pack_words(words, capacity);
    if version == CapVersion::V301 {
        texts.truncate(1);
    }
    if texts.is_empty() {
        texts.push(String::new());
    }
    let last = texts.len() - 1;
    texts.into_iter().enumerate().map(|(index, text)| CapLine { continued: index < last, text }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Capabilities = Capabilities::all();

    fn set(names: &[Capability]) -> Capabilities {
        names.iter().copied().collect()
    }

    #[test]
    fn names_and_bits_round_trip() {
        for capability in Capability::ALL {
            assert_eq!(Capability::from_name(capability.name()), Some(*capability));
        }
        assert_eq!(ALL.iter().count(), Capability::ALL.len());
        assert_eq!(Capabilities::from_bits(u64::MAX), ALL);
        assert_eq!(Capability::from_name("Batch"), None);
    }

    #[test]
    fn a_request_is_granted_whole_or_not() {
        let current = set(&[Capability::Batch]);
        let ask = |list| request(list, current, ALL, CapVersion::V302);
        assert_eq!(ask("server-time -batch "), Ok(set(&[Capability::ServerTime])));
        assert_eq!(ask("batch -setname"), Ok(current));
        assert_eq!(ask("-batch batch"), Ok(current));
        assert_eq!(ask("server-time unknown"), Err(Nak));
        assert_eq!(ask("-"), Err(Nak));
        assert_eq!(ask("batch=1"), Err(Nak));
        assert_eq!(ask(""), Ok(current));
        assert_eq!(request("resume", current, current, CapVersion::V302), Err(Nak));
    }

    #[test]
    fn cap_notify_stays_on_for_302() {
        let current = set(&[Capability::CapNotify]);
        assert_eq!(request("-cap-notify", current, ALL, CapVersion::V302), Err(Nak));
        assert_eq!(request("-cap-notify", current, ALL, CapVersion::V301), Ok(Capabilities::EMPTY));
    }

    #[test]
    fn capabilities_without_their_requirement_have_no_effect() {
        let alone = set(&[Capability::LabeledResponse, Capability::Resume, Capability::MessageTags]);
        assert_eq!(alone.effective(), set(&[Capability::MessageTags]));
        assert_eq!(alone.with(Capability::Batch).effective(), alone.with(Capability::Batch));
    }

    #[test]
    fn versions() {
        for (param, version) in [
            (None, CapVersion::V301),
            (Some("301"), CapVersion::V301),
            (Some("x"), CapVersion::V301),
            (Some("302"), CapVersion::V302),
            (Some("307"), CapVersion::V302),
        ] {
            assert_eq!(CapVersion::parse(param), version, "{param:?}");
        }
    }

    #[test]
    fn lists_are_split_with_continuation_for_302_alone() {
        let value = |capability| (capability == Capability::ChatHistory).then(|| "x=1".to_owned());
        let listed = |version, capacity| lines(words(ALL, version, value), version, capacity);
        let many = listed(CapVersion::V302, 60);
        assert!(many.len() > 2);
        assert!(many.iter().all(|line| line.text.len() <= 60));
        assert!(many[..many.len() - 1].iter().all(|line| line.continued) && !many[many.len() - 1].continued);
        let joined = many.iter().map(|line| line.text.as_str()).collect::<Vec<_>>().join(" ");
        assert_eq!(joined, words(ALL, CapVersion::V302, value).collect::<Vec<_>>().join(" "));
        assert!(joined.contains("draft/chathistory=x=1"));

        let one = listed(CapVersion::V301, 480);
        assert_eq!(one.len(), 1);
        assert!(!one[0].continued && !one[0].text.contains('='));
        assert_eq!(lines([""; 0], CapVersion::V302, 60), [CapLine { continued: false, text: String::new() }]);
    }
}
