//! Turns YAML parser errors into messages that refer to the user's keys and values.

use serde_yaml::Error;

const MAPPING: &str = "keys with values, such as `key: value`";

/// A user-facing description of an error in a YAML file.
#[derive(Debug)]
pub struct YamlError {
    /// Path of the offending key, such as `chat.channels[0].name`. If the error does not concern a particular
    /// key, this is the literal text `the file`.
    pub key: String,
    /// Describes the error and how to fix it.
    pub reason: String,
    pub line: Option<u64>,
}

/// Converts an error from parsing `text` into a user-facing description. `path` is the key path that the
/// parser had reached, and may be empty.
pub fn explain_error(text: &str, path: &str, error: &Error) -> YamlError {
    let error = error.without_snippet();
    let line = error.location().map(|at| at.line()).filter(|line| *line > 0);
    let has_tab =
        |(number, text): (u64, &str)| Some(number) == line && text.trim_start_matches(' ').starts_with('\t');
    // If the key itself could not be read, the path ends in a question mark.
    let path = path.strip_suffix('?').unwrap_or(path).trim_end_matches('.');
    let within = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    let here = |reason: &str| (path.to_owned(), reason.to_owned());
    let in_file = |reason: &str| (String::new(), reason.to_owned());
    let unusual_space = line.and_then(|line| find_unusual_space(text, line));
    let (key, reason) = match error {
        Error::DuplicateMappingKey { key: Some(key), .. } => {
            (within(key), "is set twice: keep one of them".to_owned())
        }
        Error::DuplicateMappingKey { key: None, .. } => here("has a key twice: keep one of them"),
        Error::SerdeUnknownField { expected, .. } => {
            here(&format!("unknown key; known keys: {}", expected.join(", ")))
        }
        Error::SerdeMissingField { field, .. } => (within(field), "must be set".to_owned()),
        Error::SerdeUnknownVariant { variant, expected, .. } => {
            here(&format!("is `{variant}`, must be one of {}", expected.join(", ")))
        }
        Error::InvalidScalar { .. } | Error::NullIntoString { .. } => here("has a value of the wrong type"),
        Error::Unexpected { expected, .. } if expected.contains("mapping") => {
            here(&format!("must be {MAPPING}"))
        }
        Error::Unexpected { expected, .. } if expected.contains("sequence") => {
            here("must be a list, such as `[first, second]`")
        }
        Error::Unexpected { .. } => here("must be a single value, neither a list nor keys with values"),
        Error::ExpectedMappingEndAfterEnumVariantValue { .. } => {
            let above = path.rsplit_once('.').map_or(path, |(above, _)| above);
            (above.to_owned(), "must have one key: keep one of them".to_owned())
        }
        Error::ExpectedStringKeyForExternallyTaggedEnum { .. } => here("must have one key"),
        Error::MultipleDocuments { .. } => {
            in_file("contains several documents, one after each `---`: keep one")
        }
        Error::UnknownAnchor { .. } => {
            here("has a name after `*` that no `&` defines: quote the value if the `*` is part of it")
        }
        // Custom errors from the `Deserialize` implementations of the target types.
        Error::Message { msg, .. } if !path.is_empty() => here(msg),
        _ if (1..).zip(text.lines()).any(has_tab) => in_file("is indented with a tab: write spaces"),
        other => {
            if let Some(cause) = unusual_space {
                return cause;
            }
            let text = other.to_string();
            let text = text.rsplit_once(" at line ").map_or(&*text, |(text, _)| text);
            here(&format!("is not valid YAML: {text}"))
        }
    };
    if let Some(cause) = unusual_space.filter(|cause| cause.line == line) {
        return cause;
    }
    YamlError { key: if key.is_empty() { "the file".to_owned() } else { key }, reason, line }
}

/// Returns whether `char` looks like a space but is not one in YAML. Text that is copied from a web page or a word
/// processor often has such characters.
pub fn is_unusual_space(char: char) -> bool {
    matches!(char, '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}')
}

/// Describes the last unusual space up to `last_line` that is in a position where YAML needs an ordinary space: in
/// the indentation, or after a `:`, `-` or `,`.
fn find_unusual_space(text: &str, last_line: u64) -> Option<YamlError> {
    let describe = |(line, text): (u64, &str)| {
        let (index, space) = text.char_indices().find(|(_, char)| is_unusual_space(*char))?;
        let before = text[..index].trim_end();
        let is_comment_or_quoted = before.contains(['#', '"', '\'']);
        let is_separator = before.is_empty() || before.ends_with([':', '-', ',']);
        (is_separator && !is_comment_or_quoted).then(|| YamlError {
            key: "the file".to_owned(),
            reason: format!(
                "has a no-break or typographic space (U+{:04X}) in column {}: replace it with an ordinary space",
                u32::from(space),
                text[..index].chars().count() + 1
            ),
            line: Some(line),
        })
    };
    (1..=last_line).zip(text.lines()).filter_map(describe).last()
}

/// Rewrites a serde error `message` in plain language if it reports a missing field or an invalid value.
/// Other messages are returned unchanged.
///
/// `expected_string` replaces serde's "a string" as the description of the expected value.
pub fn explain_value_error(message: &str, expected_string: &str) -> String {
    if let Some(field) = message.strip_prefix("missing field ") {
        return format!("{} is missing", field.trim_matches('`'));
    }
    let wrong = message.strip_prefix("invalid type: ").or_else(|| message.strip_prefix("invalid value: "));
    let Some((found, expected)) = wrong.and_then(|wrong| wrong.rsplit_once(", expected ")) else {
        return message.to_owned();
    };
    let found = match found {
        "null" | "unit value" => "empty (`#` begins a comment, unless it is in quotes)",
        "sequence" => "a list",
        "map" => "keys with values",
        found => found.strip_prefix("string ").or_else(|| found.split('`').nth(1)).unwrap_or(found),
    };
    let expected = match expected {
        "a string" => expected_string,
        "u16" | "u32" | "u64" | "i32" | "usize" => {
            "a whole number of 0 or more, without quotes or separators"
        }
        "f64" => "a number, without quotes or a unit",
        "a boolean" => "true or false",
        "a sequence" => "a list, with `- ` before each element",
        _ if expected.starts_with("struct ") || expected == "a map" => MAPPING,
        _ => expected,
    };
    format!("is {found}, and must be {expected}")
}
