//! Validation and case folding of names. These functions and the mask matching determine the result of
//! `apply`, so changing them requires a new feature level.

pub(crate) use chat_protocol::{
    mask::{Mask, glob},
    name::{is_valid_channel, is_valid_key, is_valid_nick},
};

/// Maximum length of a user name, host or real name, in bytes. The limits advertised to clients are lower.
pub(crate) const MAX_USER_FIELD_BYTES: usize = 255;

/// Returns `name` in ASCII lowercase, for case-insensitive comparison (`CASEMAPPING=ascii`).
pub(crate) fn folded(name: &str) -> String {
    name.to_ascii_lowercase()
}

/// Returns whether `part` is a valid component of a `nick!user@host` prefix. It must be non-empty, within the
/// length limit, and free of separators and control characters.
pub(crate) fn is_valid_prefix_part(part: &str) -> bool {
    !part.is_empty()
        && part.len() <= MAX_USER_FIELD_BYTES
        && !part.chars().any(|c| c.is_control() || c == ' ' || c == '!' || c == '@')
}

/// Truncates `text` to at most `max_bytes` bytes.
///
/// The session layer already truncates text before proposing it, but the limit may have changed since then.
pub(crate) fn truncate(text: &str, max_bytes: u16) -> &str {
    chat_protocol::name::truncate(text, usize::from(max_bytes))
}
