//! Explains errors in a configuration file in terms of its keys and values instead of the YAML
//! parser.

use serde_yaml::Error;

use contract::ranges;

const NO_CHANNEL_NAME: &str =
    r##"is missing; `#` begins a comment in YAML, so write the name in quotes: `- name: "#lounge"`"##;

/// A key and what is wrong with it.
pub(super) struct KeyError {
    pub(super) key: String,
    pub(super) reason: String,
}

/// `path` is the position that the parser had reached.
pub(super) fn explain(path: Option<&str>, error: &Error) -> KeyError {
    let error = error.without_snippet();
    let line = error.location().map_or_else(String::new, |at| format!(" (line {})", at.line()));
    // If the key itself could not be read, the path ends in a question mark.
    let path = path.unwrap_or_default();
    let path = path.strip_suffix('?').unwrap_or(path).trim_end_matches('.');
    let within = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    let is_channel = path.starts_with("chat.channels[");
    let (key, reason) = match error {
        Error::SerdeMissingField { field: "name", .. } if is_channel => {
            (within("name"), NO_CHANNEL_NAME.to_owned())
        }
        Error::NullIntoString { .. } if is_channel && path.ends_with("].name") => {
            (path.to_owned(), NO_CHANNEL_NAME.to_owned())
        }
        Error::DuplicateMappingKey { key: Some(key), .. } => {
            (within(key), "is set twice: keep one of them".to_owned())
        }
        Error::DuplicateMappingKey { key: None, .. } => {
            (path.to_owned(), "has a key twice: keep one of them".to_owned())
        }
        Error::SerdeUnknownField { expected, .. } => {
            (path.to_owned(), format!("unknown key; known keys: {}", expected.join(", ")))
        }
        Error::SerdeMissingField { field, .. } => (within(field), "must be set".to_owned()),
        Error::SerdeUnknownVariant { variant, expected, .. } => {
            (path.to_owned(), format!("is `{variant}`, must be one of {}", expected.join(", ")))
        }
        Error::InvalidScalar { .. } | Error::NullIntoString { .. } => (path.to_owned(), value_of(path)),
        Error::Unexpected { expected, .. } => (path.to_owned(), shape(path, expected)),
        Error::ExpectedMappingEndAfterEnumVariantValue { .. } => {
            let above = path.rsplit_once('.').map_or(path, |(above, _)| above);
            (above.to_owned(), "must have one key: keep one of them".to_owned())
        }
        Error::ExpectedStringKeyForExternallyTaggedEnum { .. } => {
            (path.to_owned(), "must have one key".to_owned())
        }
        Error::MultipleDocuments { .. } => {
            (String::new(), "contains several documents, one after each `---`: keep one".to_owned())
        }
        Error::UnknownAnchor { .. } => {
            let reason =
                "the name after `*` is not defined with `&`; quote the value if the `*` is part of it";
            (path.to_owned(), reason.to_owned())
        }
        Error::Message { msg, .. } if msg.contains("socket address") => {
            (path.to_owned(), "must be an IP address and a port, such as 0.0.0.0:6667".to_owned())
        }
        Error::Message { .. } if path.starts_with("listeners.trustedProxies[") => {
            (path.to_owned(), "must be a network, such as 10.0.0.0/8 or 192.0.2.1/32".to_owned())
        }
        // Errors from the types of the configuration.
        Error::Message { msg, .. } if !path.is_empty() => (path.to_owned(), msg.clone()),
        other => {
            let text = other.to_string();
            let text = text.rsplit_once(" at line ").map_or(&*text, |(text, _)| text);
            (path.to_owned(), format!("is not valid YAML: {text}"))
        }
    };
    let key = if key.is_empty() { "the file".to_owned() } else { key };
    KeyError { key, reason: format!("{reason}{line}") }
}

/// Describes the value that a key needs.
fn value_of(key: &str) -> String {
    match ranges::of_number(key) {
        Some((low, high)) => format!("must be a whole number from {low} to {high}"),
        None => "must be another kind of value".to_owned(),
    }
}

fn shape(key: &str, expected: &str) -> String {
    if ranges::of_number(key).is_some() {
        return value_of(key);
    }
    if expected.contains("mapping") {
        "must be keys with values, such as `key: value`".to_owned()
    } else if expected.contains("sequence") {
        "must be a list, such as `[first, second]`".to_owned()
    } else {
        "must be a single value, neither a list nor keys with values".to_owned()
    }
}
