//! Removes IRC formatting and terminal escape sequences, like `plainText` in `web/formatting.js`.
//!
//! Each `skip_` function returns the text after a leading element, or `None` if the text does not start with one.

use super::scan::replace_matches;

const ESCAPE: char = '\x1b';
const BELL: char = '\x07';
const COLOUR: char = '\x03';
const HEX_COLOUR: char = '\x04';

/// Returns the visible text of a stored message or action.
pub(super) fn plain_text(stored: &str) -> String {
    // A carriage return marks where the sender split a long line, which may be inside a word or a colour code.
    let joined = stored.replace('\r', "");
    let text = joined.strip_prefix("\x01ACTION ").unwrap_or(&joined);
    let text = replace_matches(text, |_, rest| Some(("", skip_terminal_escape(rest)?)));
    replace_matches(&text, |_, rest| Some(("", skip_formatting_code(rest)?)))
}

/// Skips an escape sequence as defined by ECMA-48.
fn skip_terminal_escape(text: &str) -> Option<&str> {
    skip_control_sequence(text)
        .or_else(|| skip_operating_system_command(text))
        .or_else(|| skip_other_escape(text))
}

fn skip_control_sequence(text: &str) -> Option<&str> {
    let parameters = text.strip_prefix("\x1b[").or_else(|| text.strip_prefix('\u{9b}'))?;
    let intermediates = parameters.trim_start_matches(|c| matches!(c, '0'..='?'));
    intermediates.trim_start_matches(is_intermediate_byte).strip_prefix(|c| matches!(c, '@'..='~'))
}

fn skip_operating_system_command(text: &str) -> Option<&str> {
    let terminator = text.strip_prefix("\x1b]")?.trim_start_matches(|c| !matches!(c, BELL | ESCAPE | '\n'));
    terminator.strip_prefix(BELL).or_else(|| terminator.strip_prefix("\x1b\\"))
}

fn skip_other_escape(text: &str) -> Option<&str> {
    let intermediates = text.strip_prefix(ESCAPE)?;
    intermediates.trim_start_matches(is_intermediate_byte).strip_prefix(|c| matches!(c, '0'..='~'))
}

fn is_intermediate_byte(c: char) -> bool {
    matches!(c, ' '..='/')
}

/// Skips a colour code with its arguments, or any other invisible control character.
fn skip_formatting_code(text: &str) -> Option<&str> {
    if let Some(arguments) = text.strip_prefix(COLOUR) {
        skip_colour_pair(arguments, skip_colour_number).or(Some(arguments))
    } else if let Some(arguments) = text.strip_prefix(HEX_COLOUR) {
        skip_colour_pair(arguments, skip_hex_colour).or(Some(arguments))
    } else {
        text.strip_prefix(|c: char| c.is_ascii_control() && !matches!(c, '\t' | '\n'))
    }
}

/// Skips `foreground` or `foreground,background`.
fn skip_colour_pair(text: &str, skip_colour: fn(&str) -> Option<&str>) -> Option<&str> {
    let rest = skip_colour(text)?;
    rest.strip_prefix(',').and_then(skip_colour).or(Some(rest))
}

/// Skips one or two digits.
fn skip_colour_number(text: &str) -> Option<&str> {
    let is_digit = |c: char| c.is_ascii_digit();
    let rest = text.strip_prefix(is_digit)?;
    rest.strip_prefix(is_digit).or(Some(rest))
}

fn skip_hex_colour(text: &str) -> Option<&str> {
    let (digits, rest) = text.split_at_checked("RRGGBB".len())?;
    digits.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some(rest)
}
