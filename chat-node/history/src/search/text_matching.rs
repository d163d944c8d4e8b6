//! Text normalization, tokenization and phrase matching for search.
//!
//! Stored indexes contain the terms that this module produces. Changing those terms requires a new segment
//! format.

use chat_protocol::{casemap, name::nick_of, search::SearchRequest};
use chat_state::command::Message;
use unicode_normalization::{UnicodeNormalization, char::is_combining_mark};

/// The prefix that distinguishes a sender's name from a word in the index. It never occurs in normalized
/// text.
const SENDER_PREFIX: char = '\x01';

#[derive(Clone, Copy, PartialEq, Eq)]
enum CharClass {
    /// A letter, digit or combining mark that forms part of a word.
    Letter,
    /// A symbol, or a character of a script that is written without spaces, such as Chinese. A word may start
    /// at any such character.
    Unspaced,
    Separator,
}

fn classify_char(char: char) -> CharClass {
    match char {
        'a'..='z' | '0'..='9' => CharClass::Letter,
        '\0'..='\x7f' => CharClass::Separator,
        // Thai, Lao, Tibetan, Myanmar; Khmer; symbols; Chinese and Japanese; Korean; emoji; rare ideographs.
        '\u{e00}'..='\u{109f}'
        | '\u{1780}'..='\u{17ff}'
        | '\u{2190}'..='\u{2bff}'
        | '\u{3005}'..='\u{3007}'
        | '\u{3040}'..='\u{9fff}'
        | '\u{ac00}'..='\u{d7a3}'
        | '\u{1f000}'..='\u{1faff}'
        | '\u{20000}'..='\u{3ffff}' => CharClass::Unspaced,
        _ if char.is_alphanumeric() || is_combining_mark(char) => CharClass::Letter,
        _ => CharClass::Separator,
    }
}

/// Returns whether a byte of normalized text is an ASCII character of the class [`CharClass::Letter`].
fn is_ascii_word_byte(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit()
}

/// Returns whether search ignores `char`. This applies to optional diacritics and to invisible characters.
fn is_ignored(char: char) -> bool {
    matches!(
        char,
        // Accents; Hebrew vowel points; Arabic vowel marks and tatweel; soft hyphen, joiners and directional
        // marks; variation selectors.
        '\u{300}'..='\u{36f}'
            | '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}' | '\u{5c2}' | '\u{5c7}'
            | '\u{64b}'..='\u{65f}' | '\u{670}' | '\u{640}'
            | '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
            | '\u{fe00}'..='\u{fe0f}'
    )
}

/// Normalizes `text` for comparison by folding case and removing accents and IRC formatting. Overwrites `out`
/// with the result.
pub(super) fn normalize(text: &str, out: &mut String) {
    out.clear();
    // Fast path for printable ASCII. Unlike `all`, `fold` has no early exit, so the compiler vectorizes it.
    if text.bytes().fold(true, |is_plain, byte| is_plain & matches!(byte, b' '..=b'~')) {
        out.push_str(text);
        return out.make_ascii_lowercase();
    }
    let letters =
        strip_formatting(text).nfkd().flat_map(char::to_lowercase).filter(|char| !is_ignored(*char));
    for char in letters.nfc() {
        match char {
            'ß' => out.push_str("ss"),
            'ς' => out.push('σ'),
            'ı' => out.push('i'),
            '’' => out.push('\''),
            _ => out.push(char),
        }
    }
}

/// Returns the characters of `text` without IRC formatting codes. Line breaks and tabs become spaces.
fn strip_formatting(text: &str) -> impl Iterator<Item = char> {
    let mut rest = text.strip_prefix("\x01ACTION ").unwrap_or(text).chars();
    std::iter::from_fn(move || {
        loop {
            match rest.next()? {
                '\n' | '\t' => return Some(' '),
                '\x03' => rest = skip_colour_arguments(rest.as_str(), 2, u8::is_ascii_digit).chars(),
                '\x04' => rest = skip_colour_arguments(rest.as_str(), 6, u8::is_ascii_hexdigit).chars(),
                char if char.is_control() => {}
                char => return Some(char),
            }
        }
    })
}

/// Skips the `FOREGROUND[,BACKGROUND]` arguments of an IRC colour code, and returns the remaining text.
fn skip_colour_arguments(text: &str, max_digits: usize, is_digit: fn(&u8) -> bool) -> &str {
    let digits = |text: &str| text.bytes().take(max_digits).take_while(is_digit).count();
    let rest = &text[digits(text)..];
    match rest.strip_prefix(',') {
        Some(second) if rest.len() < text.len() && digits(second) > 0 => &second[digits(second)..],
        _ => rest,
    }
}

/// Splits normalized text into index terms, and calls `emit` for each term.
///
/// A term is usually a word. Scripts without spaces are split into overlapping pairs of characters (bigrams).
pub(super) fn for_each_term(normalized: &str, mut emit: impl FnMut(&str)) {
    let (mut start, mut previous) = (0, CharClass::Separator);
    let mut next_offset = 0;
    while let Some(char) = normalized[next_offset..].chars().next() {
        let at = next_offset;
        let class = classify_char(char);
        next_offset += char.len_utf8();
        if class == CharClass::Letter {
            // Fast path: skip the ASCII letters and digits that continue this word.
            let rest = &normalized.as_bytes()[next_offset..];
            next_offset += rest.iter().take_while(|byte| is_ascii_word_byte(**byte)).count();
        }
        match (previous, class) {
            (CharClass::Letter, CharClass::Letter) => continue,
            (CharClass::Unspaced, CharClass::Unspaced) => emit(&normalized[start..at + char.len_utf8()]),
            (CharClass::Separator, _) => {}
            _ => emit(&normalized[start..at]),
        }
        start = at;
        previous = class;
    }
    if previous != CharClass::Separator {
        emit(&normalized[start..]);
    }
}

/// Returns the sender names under which a message is indexed: the nick, and the account name if there is one.
pub(super) fn sender_names(message: &Message) -> impl Iterator<Item = &str> {
    [nick_of(&message.prefix)].into_iter().chain(message.author().map(|author| &*author.name))
}

pub(super) fn sender_term(name: &str) -> String {
    format!("{SENDER_PREFIX}{}", casemap::fold(name))
}

/// The phrases and the optional sender that a message must match.
pub(super) struct Pattern<'a> {
    phrases: Vec<String>,
    from: Option<&'a str>,
    /// A reusable buffer for the normalized text of the message being matched.
    text_buffer: String,
}

impl<'a> Pattern<'a> {
    pub(super) fn new(request: &'a SearchRequest) -> Self {
        let folded = |phrase: &String| {
            let mut folded = String::new();
            normalize(phrase, &mut folded);
            folded
        };
        let phrases = request.phrases.iter().map(folded).collect();
        Self { phrases, from: request.from.as_deref(), text_buffer: String::new() }
    }

    /// Returns the prefixes to look up in the search index. A message can only match if each prefix starts
    /// one of its indexed terms.
    ///
    /// The longest prefixes come first, because they are likely to be the most selective.
    pub(super) fn prefixes(&self) -> Vec<String> {
        let mut prefixes: Vec<String> = self.from.map(sender_term).into_iter().collect();
        self.phrases.iter().for_each(|phrase| for_each_term(phrase, |term| prefixes.push(term.to_owned())));
        prefixes.sort_by(|one, other| other.len().cmp(&one.len()).then(one.cmp(other)));
        prefixes.dedup();
        prefixes
    }

    pub(super) fn matches(&mut self, message: &Message) -> bool {
        if self
            .from
            .is_some_and(|from| !sender_names(message).any(|sender| casemap::eq_ignore_case(sender, from)))
        {
            return false;
        }
        normalize(&message.text, &mut self.text_buffer);
        self.phrases.iter().all(|phrase| contains_phrase(&self.text_buffer, phrase))
    }
}

/// Returns whether `text` contains `phrase`, ignoring occurrences that start in the middle of a word.
fn contains_phrase(text: &str, phrase: &str) -> bool {
    let Some(first) = phrase.chars().next() else { return false };
    let is_letter = |char| classify_char(char) == CharClass::Letter;
    let mut from = 0;
    while let Some(at) = text[from..].find(phrase).map(|at| from + at) {
        if !is_letter(first) || !text[..at].chars().next_back().is_some_and(is_letter) {
            return true;
        }
        // Skip the rest of this word, since no match can start there.
        from = text[at..].find(|char| !is_letter(char)).map_or(text.len(), |end| at + end);
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `text` contains `phrase`. If it does, also asserts that the search index would return
    /// `text` for this phrase.
    fn phrase_matches(text: &str, phrase: &str) -> bool {
        let (mut folded, mut wanted) = (String::new(), String::new());
        normalize(text, &mut folded);
        normalize(phrase, &mut wanted);
        let (is_found, mut indexed) = (contains_phrase(&folded, &wanted), Vec::new());
        for_each_term(&folded, |term| indexed.push(term.to_owned()));
        for_each_term(&wanted, |prefix| {
            assert!(
                !is_found || indexed.iter().any(|term| term.starts_with(prefix)),
                "{prefix} in {indexed:?}"
            );
        });
        is_found
    }

    #[test]
    fn the_stored_terms_are_words_and_bigrams() {
        let mut terms = Vec::new();
        for_each_term("abc1 a-b мирabc abмир v2版本号x9", |term| terms.push(term.to_owned()));
        assert_eq!(terms, ["abc1", "a", "b", "мирabc", "abмир", "v2", "版本", "本号", "号", "x9"]);
    }

    #[test]
    fn words_are_found_in_any_script_and_spelling() {
        for (text, phrase) in [
            ("The Deployment failed", "deploy"),
            ("see https://example.org/a_b", "example.org/a"),
            ("xa a a", "a a"),
            ("x -> y", "->"),
            ("Café in der STRASSE", "cafe in der straße"),
            ("cafe\u{301}", "CAFÉ"),
            ("it’s ＦＵＬＬ", "it's full"),
            ("İstanbul ISPARTA", "istanbul ısparta"),
            ("Привет, МИР", "мир"),
            ("ΟΔΟΣ", "οδος"),
            ("שָׁלוֹם עולם", "שלום"),
            ("مَرْحَبًا بالعالم", "مرحبا"),
            ("नमस्ते दुनिया", "नमस्ते"),
            ("明天我们部署新版本", "部署"),
            ("明天我们部署新版本", "本"),
            ("明天部署v2版本", "署v2版"),
            ("ｻｰﾊﾞｰが落ちた", "サーバー"),
            ("새버전을 배포했습니다", "버전"),
            ("สวัสดีครับทุกคน", "ครับ"),
            ("done🎉❤\u{fe0f}", "❤"),
            ("\x0304,01red\x03 \x02bo\x02ld", "red bold"),
            ("\x01ACTION waves\x01", "waves"),
            ("one\ntw\ro", "one two"),
        ] {
            assert!(phrase_matches(text, phrase), "{phrase} in {text}");
        }
    }

    #[test]
    fn other_texts_are_not_found() {
        for (text, phrase) in [
            ("concatenate", "cat"),
            ("b a", "a b"),
            ("部分署名", "部署"),
            ("がっこう", "かっこう"),
            ("\x01ACTION waves\x01", "action"),
            ("\x0304red", "04"),
            ("anything", "\u{200b}"),
        ] {
            assert!(!phrase_matches(text, phrase), "{phrase} in {text}");
        }
    }
}
