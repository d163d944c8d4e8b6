//! Explains YAML errors in the node's configuration file, with hints about the values that specific keys
//! accept.

use contract::{
    setting_ranges::{self, Bounds},
    yaml::{self, YamlError},
};
use serde_yaml::Error;

const NO_CHANNEL_NAME: &str =
    r##"is missing; `#` begins a comment in YAML, so write the name in quotes: `- name: "#lounge"`"##;

/// Converts a YAML error into a message for the user. `text` is the YAML document, and `path` is the key path
/// at which parsing failed.
pub(super) fn explain(text: &str, path: &str, error: &Error) -> YamlError {
    let YamlError { key, reason, line } = yaml::explain_error(text, path, error);
    let is_channel_name = key.starts_with("chat.channels[") && key.ends_with("].name");
    let reason = match (error.without_snippet(), setting_ranges::number_range(&key)) {
        (Error::SerdeMissingField { .. } | Error::NullIntoString { .. }, _) if is_channel_name => {
            NO_CHANNEL_NAME.to_owned()
        }
        (
            Error::InvalidScalar { .. } | Error::NullIntoString { .. } | Error::Unexpected { .. },
            Some(Bounds { min, max }),
        ) => {
            format!("must be a whole number from {min} to {max}")
        }
        (Error::Message { msg, .. }, _) if msg.contains("socket address") => {
            "must be an IP address and a port, such as 0.0.0.0:6667".to_owned()
        }
        (Error::Message { .. }, _) if key.starts_with("listeners.trustedProxies[") => {
            "must be a network, such as 10.0.0.0/8 or 192.0.2.1/32".to_owned()
        }
        _ => reason,
    };
    YamlError { key, reason, line }
}
