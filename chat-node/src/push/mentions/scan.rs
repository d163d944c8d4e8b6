//! Character classes and search-and-replace, which take the place of the web client's regular expressions.

/// Copies `text` and replaces the leftmost, non-overlapping matches of a pattern.
///
/// `match_at` receives the previous character and the remaining text. If that text starts with a match, `match_at`
/// returns the replacement and the text after the match. A match must not be empty.
pub(super) fn replace_matches<'a, R: AsRef<str>>(
    text: &'a str,
    match_at: impl Fn(Option<char>, &'a str) -> Option<(R, &'a str)>,
) -> String {
    let mut output = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let previous = text[..text.len() - rest.len()].chars().next_back();
        if let Some((replacement, after)) = match_at(previous, rest) {
            output.push_str(replacement.as_ref());
            rest = after;
        } else {
            output.push(next);
            rest = &rest[next.len_utf8()..];
        }
    }
    output
}

/// Splits `text` before the first character that does not satisfy `predicate`.
pub(super) fn split_while(text: &str, predicate: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !predicate(c)).unwrap_or(text.len()))
}

/// Equivalent to `\w` in JavaScript.
pub(super) fn is_word_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Equivalent to `\s` in JavaScript, which differs from Unicode's `White_Space` in two characters.
pub(super) fn is_space(c: char) -> bool {
    (c.is_whitespace() && c != '\u{85}') || c == '\u{feff}'
}

/// Returns whether a character counts as part of a word when matching names. Non-Latin letters are word boundaries,
/// because names are ASCII, and Chinese, Japanese, Korean and Thai text has no space after a name.
pub(super) fn is_nick_character(c: char) -> bool {
    let is_nick_punctuation = matches!(c, '[' | ']' | '\\' | '`' | '_' | '^' | '{' | '|' | '}' | '-');
    let is_combining_accent = matches!(c, '\u{300}'..='\u{36f}');
    c.is_ascii_digit() || is_nick_punctuation || is_combining_accent || is_latin(c)
}

/// Equivalent to `\p{Script=Latin}` in Unicode 17.
#[rustfmt::skip]
fn is_latin(c: char) -> bool {
    matches!(
        u32::from(c),
        0x41..=0x5a | 0x61..=0x7a | 0xaa | 0xba | 0xc0..=0xd6 | 0xd8..=0xf6 | 0xf8..=0x2b8 | 0x2e0..=0x2e4
        | 0x1d00..=0x1d25 | 0x1d2c..=0x1d5c | 0x1d62..=0x1d65 | 0x1d6b..=0x1d77 | 0x1d79..=0x1dbe
        | 0x1e00..=0x1eff | 0x2071 | 0x207f | 0x2090..=0x209c | 0x212a..=0x212b | 0x2132 | 0x214e
        | 0x2160..=0x2188 | 0x2c60..=0x2c7f | 0xa722..=0xa787 | 0xa78b..=0xa7dc | 0xa7f1..=0xa7ff
        | 0xab30..=0xab5a | 0xab5c..=0xab64 | 0xab66..=0xab69 | 0xfb00..=0xfb06 | 0xff21..=0xff3a
        | 0xff41..=0xff5a | 0x10780..=0x10785 | 0x10787..=0x107b0 | 0x107b2..=0x107ba
        | 0x1df00..=0x1df1e | 0x1df25..=0x1df2a
    )
}
