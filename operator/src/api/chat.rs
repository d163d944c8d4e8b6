//! `ChatRoom.spec.chat`: settings of the chat service, the same on every node.

use contract::config;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CaSource, DurationText, SecretSource};

/// Settings of the chat service, the same on every node. Running nodes take over a change; only accounts.oidc
/// and accounts.secretName trigger a rollout.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Chat {
    /// Message of the day; it may have several lines.
    #[schemars(length(max = 8192))]
    pub motd: String,

    /// Contact of those who run this room, such as chat@example.org. The command ADMIN shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 300))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "!self.matches('[[:cntrl:]]')",
        "message": "write one line without control characters"
    }]))]
    pub contact: Option<String>,

    /// Channels that exist even when nobody is in them, and keep their history.
    #[schemars(length(max = 1000))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub channels: Vec<Channel>,

    /// Accounts: names that belong to people, who sign in with a password.
    pub accounts: Accounts,

    /// Whether people see a host without meaning instead of each other's IP addresses. Server operators
    /// see both. A change applies to people who connect from then on.
    pub hide_addresses: bool,

    /// How much history each channel keeps.
    pub history: History,

    /// Limits that are announced to clients (ISUPPORT).
    pub limits: ChatLimits,
}

/// A channel that exists even when nobody is in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.name != ''",
    "fieldPath": ".name",
    "message": "the name is missing: '#' begins a comment in YAML, so write it in quotes: \"#lounge\""
}]))]
pub struct Channel {
    /// Name including the `#`, such as "#lounge"; YAML requires the quotes.
    // Without them the value is null. The default takes that to the rule above, whose message names the cause.
    #[serde(default)]
    #[schemars(length(max = config::ChatLimits::MAX.channel_length))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self == '' || self.matches('^#[^[:space:][:cntrl:],:]+$')",
        "message": "a channel's name begins with '#' and cannot contain white space, ',', ':' or a control character: write \"#lounge\""
    }]))]
    pub name: String,

    /// Topic. It is set when the channel is first declared, and again whenever this text changes.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "!self.matches('[[:cntrl:]]')",
        "message": "a topic is one line without control characters"
    }]))]
    pub topic: String,

    /// Accounts in `accounts.secretName`, or of the identity provider, whose owners become operators of the
    /// channel when they join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub operators: Vec<String>,

    /// Modes that are always on, by their letters: C (no CTCP requests), R (only people with an account
    /// join), i (by invitation only), m (only operators and people with voice write), n (only members
    /// write), s (not listed), t (only operators set the topic).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 10))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[CRimnst]*$')",
        "message": "write the letters of modes without a parameter: C, R, i, m, n, s and t"
    }]))]
    pub modes: String,

    /// Key that people need to join: `/join #team KEY`. Members see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = config::ChatLimits::MAX.key_length))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "!self.matches('[^!-~]|,') && !self.startsWith(':')",
        "message": "a key has printable ASCII characters without spaces and commas, and does not begin with a colon"
    }]))]
    pub key: Option<String>,

    /// How many messages a member may write in how many seconds, such as "5:10". Operators, and people with
    /// voice, may write more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 9))]
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[1-9][0-9]{0,3}:[1-9][0-9]{0,3}$')",
        "message": "write a number of messages and one of seconds: \"5:10\""
    }]))]
    pub flood: Option<String>,
}

/// Accounts: names that belong to people, who sign in with a password.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Accounts {
    /// Whether people may register accounts for themselves.
    pub registration: Registration,

    /// Whether only people with an account may connect. Requires `secretName` or `oidc`.
    pub required: bool,

    /// Secret with accounts that you manage: each key is the name of one, and its value the password.
    /// Changes take effect within about a minute.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,

    /// Account in this Secret whose password lets people in without an account of their own, where
    /// `required` is set. Clients send it as the password of the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub guests: Option<String>,

    /// Identity provider (OpenID Connect) that people sign in with. Their accounts are made at the first
    /// sign-in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc: Option<IdentityProvider>,

    /// Accounts in this Secret, or of the identity provider, whose owners may moderate every channel and
    /// disconnect people, after the command OPER.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    #[schemars(extend("x-kubernetes-list-type" = "set"))]
    pub operators: Vec<String>,

    /// How long a browser stays signed in, from the sign-in on, such as 12h; with 0s, only as long as its tab is
    /// open. If omitted, 30d.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stay_signed_in: Option<DurationText>,

    /// Whether a direct message waits for the owner of an account who is not connected, as long as the history keeps
    /// it. If omitted, it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offline_messages: Option<bool>,
}

/// An identity provider that speaks OpenID Connect, such as Keycloak, Okta or Microsoft Entra.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct IdentityProvider {
    /// Address of the provider, as in the claim `iss` of its tokens, such as https://login.example.org/realms/company.
    #[schemars(length(min = 1, max = 1000))]
    pub issuer: String,

    /// The client as which you have registered the room there. Tokens must be for it (claim `aud`).
    #[schemars(length(min = 1, max = 253))]
    pub client_id: String,

    /// Source of the client's secret, which the web page needs unless the provider knows the client as a
    /// public one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_from: Option<SecretSource>,

    /// Claim that names the account of somebody who signs in for the first time.
    #[serde(default = "config::default_username_claim")]
    #[schemars(length(min = 1, max = 253))]
    pub username_claim: String,

    /// Source of the CA certificates (PEM) that the provider's certificate is verified with. If omitted,
    /// public authorities are trusted. Read again when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_from: Option<CaSource>,
}

/// Who may create accounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Registration {
    /// Everybody, by registering the own nick.
    #[default]
    Open,
    /// Only you, in the Secret.
    Closed,
}

/// How much history each channel keeps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct History {
    /// Messages older than this are dropped, such as 7d.
    pub max_age: DurationText,

    /// Maximum number of messages in the history of each channel.
    #[schemars(range(min = 0, max = config::MAX_HISTORY_MESSAGES))]
    pub max_messages: u32,
}

/// Limits that are announced to clients, as counts or in bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ChatLimits {
    /// Maximum length of a nick in bytes (NICKLEN).
    #[schemars(range(min = 1, max = config::ChatLimits::MAX.nick_length))]
    pub nick_length: u16,

    /// Maximum number of channels that a user may be in (CHANLIMIT).
    #[schemars(range(min = 1, max = config::ChatLimits::MAX.channels_per_user))]
    pub channels_per_user: u16,

    /// Maximum length of a channel name in bytes (CHANNELLEN).
    #[schemars(range(min = 2, max = config::ChatLimits::MAX.channel_length))]
    pub channel_length: u16,

    /// Maximum length of a topic in bytes (TOPICLEN).
    #[schemars(range(min = 1, max = 400))]
    pub topic_length: u16,

    /// Maximum length of the reason of a KICK in bytes (KICKLEN).
    #[schemars(range(min = 1, max = 400))]
    pub kick_length: u16,

    /// Maximum length of an away message in bytes (AWAYLEN).
    #[schemars(range(min = 1, max = 400))]
    pub away_length: u16,

    /// Maximum length of a channel key in bytes (KEYLEN).
    #[schemars(range(min = 1, max = config::ChatLimits::MAX.key_length))]
    pub key_length: u16,

    /// Maximum number of entries in each list of a channel (MAXLIST): bans, exceptions,
    /// invitations.
    #[schemars(range(min = 1, max = config::ChatLimits::MAX.list_entries))]
    pub list_entries: u16,
}

impl Default for Chat {
    fn default() -> Self {
        Self {
            motd: config::ChatSettings::default().motd,
            contact: None,
            channels: Vec::new(),
            accounts: Accounts::default(),
            hide_addresses: true,
            history: History::default(),
            limits: ChatLimits::default(),
        }
    }
}

impl Default for Accounts {
    fn default() -> Self {
        Self {
            registration: Registration::Open,
            required: false,
            secret_name: None,
            guests: None,
            oidc: None,
            operators: Vec::new(),
            stay_signed_in: None,
            offline_messages: None,
        }
    }
}

impl Default for History {
    fn default() -> Self {
        let config::HistorySettings { max_age, max_messages } = config::HistorySettings::default();
        Self { max_age: max_age.into(), max_messages }
    }
}

impl Default for ChatLimits {
    fn default() -> Self {
        let config::ChatLimits {
            nick_length,
            channels_per_user,
            channel_length,
            topic_length,
            kick_length,
            away_length,
            key_length,
            list_entries,
        } = config::ChatLimits::default();
        Self {
            nick_length,
            channels_per_user,
            channel_length,
            topic_length,
            kick_length,
            away_length,
            key_length,
            list_entries,
        }
    }
}
