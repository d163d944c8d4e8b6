//! Settings that a ChatRoom and a node's file have in the same form. Their comments are the descriptions in the CRD.

use serde::{Deserialize, Serialize};

use super::{duration::Span, sign_in_rules::SignInRule};

/// A channel that exists even when nobody is in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.name != ''",
    "fieldPath": ".name",
    "message": "the name is missing: '#' begins a comment in YAML, so write it in quotes: \"#lounge\""
}])))]
pub struct DeclaredChannel {
    /// Name including the `#`, such as "#lounge"; YAML requires the quotes.
    // Without them the value is null. The default takes that to the rule above, whose message names the cause.
    #[cfg_attr(feature = "schema", schemars(default))]
    #[cfg_attr(feature = "schema", schemars(length(max = ChatLimits::MAX.channel_length)))]
    #[cfg_attr(feature = "schema", schemars(extend("x-kubernetes-validations" = [{
        "rule": "self == '' || self.matches('^#[^[:space:][:cntrl:],:]+$')",
        "message": "a channel's name begins with '#' and cannot contain white space, ',', ':' or a control character: write \"#lounge\""
    }])))]
    pub name: String,

    /// Topic. It is set when the channel is first declared, and again whenever this text changes.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(length(max = 1000)))]
    #[cfg_attr(feature = "schema", schemars(extend("x-kubernetes-validations" = [{
        "rule": "!self.matches('[[:cntrl:]]')",
        "message": "a topic is one line without control characters"
    }])))]
    pub topic: String,

    /// Managed accounts, or accounts of the identity provider, whose owners become operators of the channel
    /// when they join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = 100)))]
    #[cfg_attr(feature = "schema", schemars(extend("x-kubernetes-list-type" = "set")))]
    pub operators: Vec<String>,

    /// Rules for people of the identity provider. Somebody who meets one is an operator of the channel, for as
    /// long as that is so.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = 100)))]
    pub operator_rules: Vec<SignInRule>,

    /// Channel modes that are always on: C (no CTCP requests), M (only people with an account or voice write;
    /// from feature level 5 on), R (only people with an account join), i (by invitation only), m (only operators and
    /// people with voice write), n (only members write), s (not listed), t (only operators set the topic).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = 10)))]
    #[cfg_attr(feature = "schema", schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[CMRimnst]*$')",
        "message": "write the letters of modes without a parameter: C, M, R, i, m, n, s and t"
    }])))]
    pub modes: String,

    /// Channel key that people need to join: `/join #team KEY`. Members see it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = ChatLimits::MAX.key_length)))]
    #[cfg_attr(feature = "schema", schemars(extend("x-kubernetes-validations" = [{
        "rule": "!self.matches('[^!-~]|,') && !self.startsWith(':')",
        "message": "a key has printable ASCII characters without spaces and commas, and does not begin with a colon"
    }])))]
    pub key: Option<String>,

    /// Flood limit for each member as MESSAGES:SECONDS, such as "5:10". Operators and people with voice are
    /// exempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = 9)))]
    #[cfg_attr(feature = "schema", schemars(extend("x-kubernetes-validations" = [{
        "rule": "self.matches('^[1-9][0-9]{0,3}:[1-9][0-9]{0,3}$')",
        "message": "write a number of messages and one of seconds: \"5:10\""
    }])))]
    pub flood: Option<String>,
}

/// How much history is kept.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
// The operator keeps the duration as it was written, so that a wrong one makes a message and not an unreadable room.
#[serde(default, rename_all = "camelCase", bound(deserialize = "Duration: Deserialize<'de> + From<Span>"))]
#[cfg_attr(feature = "schema", schemars(bound = "Duration: schemars::JsonSchema + Serialize + From<Span>"))]
pub struct HistorySettings<Duration = Span> {
    /// Messages older than this are dropped, such as 7d.
    pub max_age: Duration,

    /// Maximum number of messages in the history of each channel, and of each pair of people.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = MAX_HISTORY_MESSAGES)))]
    pub max_messages: u32,

    /// Maximum size of all history, such as 1Gi. Each shard has an equal share; beyond it, its largest conversations lose
    /// their oldest messages. If omitted, 64Mi for each shard.
    // Nodes of earlier versions refuse the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(pattern(super::history_size::PATTERN)))]
    pub max_bytes: Option<String>,
}

/// Limits that are announced to clients, as counts or in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase")]
pub struct ChatLimits {
    /// Maximum length of a nick in bytes (NICKLEN).
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = ChatLimits::MAX.nick_length)))]
    pub nick_length: u16,

    /// Maximum number of channels that a user may be in (CHANLIMIT).
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = ChatLimits::MAX.channels_per_user)))]
    pub channels_per_user: u16,

    /// Maximum length of a channel name in bytes (CHANNELLEN).
    #[cfg_attr(feature = "schema", schemars(range(min = 2, max = ChatLimits::MAX.channel_length)))]
    pub channel_length: u16,

    /// Maximum length of a topic in bytes (TOPICLEN).
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 400)))]
    pub topic_length: u16,

    /// Maximum length of the reason of a KICK in bytes (KICKLEN).
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 400)))]
    pub kick_length: u16,

    /// Maximum length of an away message in bytes (AWAYLEN).
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = 400)))]
    pub away_length: u16,

    /// Maximum length of a channel key in bytes (KEYLEN).
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = ChatLimits::MAX.key_length)))]
    pub key_length: u16,

    /// Maximum number of entries in each list of a channel (MAXLIST): bans, exceptions,
    /// invitations.
    #[cfg_attr(feature = "schema", schemars(range(min = 1, max = ChatLimits::MAX.list_entries)))]
    pub list_entries: u16,
}

/// The letters of channel modes without a parameter.
pub const CHANNEL_FLAGS: &str = "CMRimnst";

/// Largest number of messages that a channel may keep.
pub const MAX_HISTORY_MESSAGES: u32 = 10_000_000;

impl<Duration: From<Span>> Default for HistorySettings<Duration> {
    fn default() -> Self {
        Self { max_age: Span::from_secs(7 * 86_400).into(), max_messages: 10_000, max_bytes: None }
    }
}

impl ChatLimits {
    /// The largest values that a node accepts.
    pub const MAX: Self = Self {
        nick_length: 64,
        channels_per_user: 10_000,
        channel_length: 200,
        topic_length: 390,
        kick_length: 390,
        away_length: 390,
        key_length: 100,
        list_entries: 10_000,
    };
}

impl Default for ChatLimits {
    fn default() -> Self {
        Self {
            nick_length: 30,
            channels_per_user: 100,
            channel_length: 64,
            topic_length: 390,
            kick_length: 390,
            away_length: 200,
            key_length: 23,
            list_entries: 100,
        }
    }
}
