//! Converts the names by which administrators refer to accounts into nicks.

/// Returns the account that `name` refers to in the configuration.
///
/// Like the key of a Secret, the name may contain dots or start with a digit: `zoe.mueller` is the account
/// `zoe-mueller`. Any other name is returned unchanged, and may not be a valid nick.
pub fn configured_account(name: &str) -> String {
    let is_convertible = name.chars().all(|char| char == '.' || is_nick_character(char));
    if is_convertible { replace_invalid_characters(name) } else { name.to_owned() }
}

/// Replaces each character that a nick cannot contain with `-`, and puts `_` before a leading digit or `-`.
///
/// The result must never change, because configurations list operators by these names.
pub fn replace_invalid_characters(name: &str) -> String {
    let mut nick: String =
        name.chars().map(|char| if is_nick_character(char) { char } else { '-' }).collect();
    if nick.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
        nick.insert(0, '_');
    }
    nick
}

/// Returns whether a nick can contain `char` after its first character.
pub fn is_nick_character(char: char) -> bool {
    char.is_ascii_alphanumeric() || "-[]\\`_^{|}".contains(char)
}
