//! Incoming webhooks: their configuration, limits and status.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Path prefix of the hooks on the web ports. The hook's token follows it.
pub const PATH_PREFIX: &str = "/hooks/";

/// Maximum number of hooks in a room.
pub const MAX_HOOKS: usize = 100;
/// Maximum length of a hook's name.
pub const MAX_NAME_LENGTH: usize = 32;
/// Regular expression for a hook's name, for use in schemas. [`check_name`] applies the same rule.
pub const NAME_PATTERN: &str = "^[a-z][a-z0-9_-]*$";

/// Minimum length of a token. Even hexadecimal tokens of this length (64 bits) cannot be guessed over HTTP.
pub const MIN_TOKEN_LENGTH: usize = 16;
/// Maximum length of a token.
pub const MAX_TOKEN_LENGTH: usize = 256;

pub const DEFAULT_MESSAGES_PER_MINUTE: u16 = 60;
/// The default burst is enough for an outage in which 200 alerts fire and then resolve.
pub const DEFAULT_BURST: u16 = 500;

/// An incoming webhook, which posts messages in Slack's format to one channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Hook {
    /// Unique name of the hook. Its messages come from `NAME/hook`. The name starts with a lowercase letter,
    /// and has at most 32 lowercase letters, digits, hyphens and underscores.
    pub name: String,
    /// Channel that the hook posts to. It must be declared in `chat.channels`.
    pub channel: String,
    /// File that contains the hook's token, which has 16 to 256 characters. Senders post to `/hooks/TOKEN`.
    /// During a rotation, a second line may hold another token. The file is reloaded when it changes.
    pub token_file: PathBuf,
    /// Number of messages per minute that the hook may post in the long run, on all nodes together.
    #[serde(default = "default_messages_per_minute")]
    pub messages_per_minute: u16,
    /// Number of messages that the hook may post at once before `messagesPerMinute` applies.
    #[serde(default = "default_burst")]
    pub burst: u16,
}

pub fn default_messages_per_minute() -> u16 {
    DEFAULT_MESSAGES_PER_MINUTE
}

pub fn default_burst() -> u16 {
    DEFAULT_BURST
}

/// Checks that `name` is a valid name for a hook. The error states the rule.
pub fn check_name(name: &str) -> Result<(), String> {
    let starts_with_letter = name.starts_with(|first: char| first.is_ascii_lowercase());
    let has_valid_characters =
        name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_'));
    if starts_with_letter && has_valid_characters && name.len() <= MAX_NAME_LENGTH {
        return Ok(());
    }
    Err(format!(
        "must start with a lowercase letter, and have at most {MAX_NAME_LENGTH} lowercase letters, digits, \
         hyphens and underscores"
    ))
}

/// The reason why a hook has no usable token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HookProblem {
    /// Name of the hook.
    pub hook: String,
    /// Describes the problem and how to fix it. It never quotes the token.
    pub problem: String,
}
