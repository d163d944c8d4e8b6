//! Derives nicks, which are ASCII, from names in any script.

use chat_protocol::name::is_valid_nick;
use contract::account_names::replace_invalid_characters;
use unicode_normalization::UnicodeNormalization;

/// The nick for a name that has nothing to transliterate, such as `…`.
pub(crate) const FALLBACK_NICK: &str = "user";

/// Returns a readable nick of at most `max_bytes` bytes for `name`, or `None` if the name has no letter, digit or
/// symbol that can be spelled in ASCII.
///
/// An ASCII name only loses its invalid characters: `ann.smith` becomes `ann-smith`. Any other name is transliterated
/// with AnyAscii: `Zoë Müller` becomes `Zoe-Muller`, and `王伟` becomes `WangWei`.
pub fn derive_nick(name: &str, max_bytes: usize) -> Option<String> {
    if name.is_ascii() {
        return is_valid_nick(name, max_bytes)
            .then(|| name.to_owned())
            .or_else(|| untransliterated_nick(name, max_bytes));
    }
    // AnyAscii writes soft signs and glottal stops as quotes, which do not separate words.
    let ascii = any_ascii::any_ascii(&name.nfc().collect::<String>()).replace(['\'', '`'], "");
    let words: Vec<&str> = ascii
        .split(|char: char| !char.is_ascii_alphanumeric() && char != '_')
        .filter(|word| !word.is_empty())
        .collect();
    let nick = untransliterated_nick(&words.join("-"), max_bytes)?;
    Some(nick.trim_end_matches('-').to_owned())
}

/// Returns the nick in which `-` stands for each invalid character, such as `j-rgen` for `jürgen`. Returns `None` if
/// `name` has no ASCII letter or digit.
///
/// Releases up to 0.5 named all accounts of an identity provider in this way.
pub(crate) fn untransliterated_nick(name: &str, max_bytes: usize) -> Option<String> {
    let mut nick = replace_invalid_characters(name);
    nick.truncate(max_bytes);
    name.contains(|char: char| char.is_ascii_alphanumeric()).then_some(nick)
}

/// Returns the first of `nick`, `nick-2`, `nick-3` and so on that is available. The nick is shortened to make room for
/// the suffix.
pub(crate) fn first_available_nick(
    nick: &str,
    max_bytes: usize,
    is_available: impl Fn(&str) -> bool,
) -> String {
    let mut candidate = nick[..nick.len().min(max_bytes)].to_owned();
    let mut number = 1_u64;
    while !is_available(&candidate) {
        number += 1;
        let suffix = format!("-{number}");
        let stem = &nick[..max_bytes.saturating_sub(suffix.len()).clamp(1, nick.len())];
        candidate = format!("{}{suffix}", stem.trim_end_matches('-'));
    }
    candidate
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn names_in_any_script_give_readable_nicks() {
        for (name, nick) in [
            ("ann", "ann"),
            ("___", "___"),
            ("Ann.Smith", "Ann-Smith"),
            ("ann smith", "ann-smith"),
            ("4711", "_4711"),
            ("a-very-long-name-that-goes-on", "a-very-long-name-tha"),
            ("Zoë Müller", "Zoe-Muller"),
            ("Zoe\u{308} Mu\u{308}ller", "Zoe-Muller"),
            ("bjørn", "bjorn"),
            ("王伟", "WangWei"),
            ("Иван", "Ivan"),
            ("Игорь Петров", "Igor-Petrov"),
            ("علي حسن", "ly-hsn"),
            ("🦀", "crab"),
            ("7 Überflieger", "_7-Uberflieger"),
            ("José María Fernande de la Torre", "Jose-Maria-Fernande"),
        ] {
            assert_eq!(derive_nick(name, 20).as_deref(), Some(nick), "{name}");
        }
        for name in ["", "...", "…", "\u{200b}"] {
            assert_eq!(derive_nick(name, 20), None, "{name}");
        }
    }

    #[test]
    fn a_suffix_fits_into_the_limit() {
        let taken = ["abcd-efg", "abcd-e-2"];
        assert_eq!(first_available_nick("abcd-efg", 8, |nick| !taken.contains(&nick)), "abcd-e-3");
        assert_eq!(first_available_nick("abcd-ef", 7, |nick| nick != "abcd-ef"), "abcd-2");
    }

    proptest! {
        #[test]
        fn a_derived_nick_is_valid(name in any::<String>(), max_bytes in 1..=64_usize) {
            prop_assert!(derive_nick(&name, max_bytes).is_none_or(|nick| is_valid_nick(&nick, max_bytes)));
        }
    }
}
