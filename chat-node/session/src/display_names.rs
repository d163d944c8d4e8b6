//! Cleans the display names that users and identity providers send.

use unicode_normalization::UnicodeNormalization;

/// Maximum length of a display name in Unicode characters, so that the limit is the same for all scripts.
pub(crate) const MAX_DISPLAY_NAME_CHARS: usize = 64;

/// Message tag with the display name of the sender's account.
pub const DISPLAY_NAME_TAG: &str = "chatroom.dev/display-name";

/// Returns `name` in Unicode form NFC, with single spaces, and without the characters that could disturb the text around
/// it. Returns `None` if nothing is left.
///
/// Joiners and variation selectors stay, because Persian, the Indic scripts and emoji need them.
pub(crate) fn clean_display_name(name: &str) -> Option<String> {
    let words =
        name.split(is_blank).map(|word| word.chars().filter(|char| !is_disruptive(*char)).nfc().collect());
    let words: Vec<String> = words.filter(|word: &String| !word.chars().all(is_joiner)).collect();
    (!words.is_empty()).then(|| words.join(" "))
}

/// Like [`clean_display_name`], but also shortens the name to [`MAX_DISPLAY_NAME_CHARS`].
pub(crate) fn shortened_display_name(name: &str) -> Option<String> {
    let shortened: String = clean_display_name(name)?.chars().take(MAX_DISPLAY_NAME_CHARS).collect();
    Some(shortened.trim_end().to_owned())
}

/// Returns whether `char` looks like a space. This includes the Hangul fillers and the empty Braille pattern.
fn is_blank(char: char) -> bool {
    char.is_whitespace() || matches!(char, '\u{115f}' | '\u{1160}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}')
}

/// Returns whether `char` is a control character, a bidirectional control (UAX #9), or invisible without joining letters.
fn is_disruptive(char: char) -> bool {
    let is_bidi_control = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{206f}');
    let is_invisible = matches!(char, '\u{ad}' | '\u{200b}' | '\u{2060}'..='\u{2064}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}');
    char.is_control() || is_bidi_control || is_invisible
}

fn is_joiner(char: char) -> bool {
    matches!(char, '\u{34f}' | '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_their_script_and_lose_what_disturbs_other_text() {
        for name in ["王伟", "علی\u{200c}رضا", "श्रीनिवास रामानुजन", "שָׂרָה", "👩\u{200d}💻"]
        {
            assert_eq!(clean_display_name(name), Some(name.nfc().collect()));
        }
        for (name, cleaned) in [
            (" Zoe\u{308}\t\n Mu\u{308}ller ", Some("Zoë Müller")),
            ("\u{202e}nna\u{2067}\u{2}", Some("nna")),
            ("Ann\u{3164}\u{3164}\u{2028}Lee", Some("Ann Lee")),
            ("\u{200d} \u{200b}\u{3164}", None),
        ] {
            assert_eq!(clean_display_name(name).as_deref(), cleaned, "{name:?}");
        }
        assert_eq!(shortened_display_name(&"伟".repeat(65)), Some("伟".repeat(64)));
    }
}
