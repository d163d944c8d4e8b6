//! Tokenization and phrase matching for search.
//!
//! Stored indexes contain the terms that this module produces. Changing those terms requires a new
//! [`TermVersion`].

use std::cmp::Reverse;

use chat_protocol::{
    casemap,
    name::nick_of,
    search::{Phrase, SearchRequest},
};
use chat_state::{
    channels::history::Record,
    command::Message,
    folding::{TermVersion, normalize},
};
use unicode_normalization::char::is_combining_mark;

/// The prefix of the term for a referenced msgid. It never occurs in normalized text.
const REFERENCE_PREFIX: char = '\x02';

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
        '\0'..='\x7f' if is_ascii_word_byte(char as u8) => CharClass::Letter,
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

/// Returns the term under which the reactions, redactions and corrections of a message are indexed. The terms of
/// a shard sort by position, and have the maximum length of a term.
pub(super) fn reference_term(shard: u32, position: u64) -> String {
    format!("{REFERENCE_PREFIX}{:03x}{:012x}", shard.min(0xfff), position.min(0xffff_ffff_ffff))
}

/// The index terms from `first` through all terms that start with `last_prefix`.
pub(super) struct TermRange {
    pub(super) first: String,
    pub(super) last_prefix: String,
}

/// A condition that the word index can check: a message must have a term in one of the ranges.
pub(super) type Lookup = Vec<TermRange>;

/// Returns the conditions that every match of `request` meets in an index with terms of `version`.
///
/// The longest prefixes come first, because they are likely to be the most selective.
pub(super) fn index_lookups(request: &SearchRequest, version: TermVersion) -> Vec<Lookup> {
    if !request.refers_to.is_empty() {
        let ranges = request.refers_to.iter().map(|range| TermRange {
            first: reference_term(range.shard, *range.positions.start()),
            last_prefix: reference_term(range.shard, *range.positions.end()),
        });
        return vec![ranges.collect()];
    }
    let mut prefixes: Vec<String> = request.from.as_deref().map(sender_term).into_iter().collect();
    for phrase in &request.phrases {
        let text = normalize_phrase(&phrase.text, version);
        // The major version may be indexed as the end of a word, such as `v1`.
        for_each_term(strip_major_version(&text).unwrap_or(&text), |term| prefixes.push(term.to_owned()));
    }
    prefixes.sort();
    prefixes.dedup();
    prefixes.sort_by_key(|prefix| Reverse(prefix.len()));
    prefixes
        .into_iter()
        .map(|prefix| vec![TermRange { first: prefix.clone(), last_prefix: prefix }])
        .collect()
}

/// Decides whether a message matches a search request.
pub(super) struct Pattern<'a> {
    request: &'a SearchRequest,
    /// The normalized phrases, without the phrases that consist of ignored characters.
    phrases: Vec<Phrase>,
    /// A reusable buffer for the normalized text of the message being matched.
    text_buffer: String,
}

impl<'a> Pattern<'a> {
    pub(super) fn new(request: &'a SearchRequest) -> Self {
        let normalized =
            |phrase: &Phrase| Phrase { text: normalize_phrase(&phrase.text, TermVersion::V2), ..*phrase };
        let phrases =
            request.phrases.iter().map(normalized).filter(|phrase| !phrase.text.is_empty()).collect();
        Self { request, phrases, text_buffer: String::new() }
    }

    pub(super) fn matches(&mut self, record: &Record) -> bool {
        let SearchRequest { refers_to, from, .. } = self.request;
        if !refers_to.is_empty() {
            return record
                .referenced_msgids()
                .any(|msgid| refers_to.iter().any(|range| range.contains(msgid)));
        }
        let Some((_, message)) = record.message() else { return false };
        let is_sender = |name| sender_names(message).any(|sender| casemap::eq_ignore_case(sender, name));
        from.as_deref().is_none_or(is_sender) && self.matches_text(&message.text)
    }

    fn matches_text(&mut self, text: &str) -> bool {
        if self.phrases.is_empty() {
            return self.request.phrases.is_empty();
        }
        normalize(text, TermVersion::V2, &mut self.text_buffer);
        collapse_spaces(&mut self.text_buffer);
        self.phrases.iter().all(|phrase| contains_phrase(&self.text_buffer, phrase))
    }
}

fn normalize_phrase(text: &str, version: TermVersion) -> String {
    let mut normalized = String::new();
    normalize(text, version, &mut normalized);
    collapse_spaces(&mut normalized);
    normalized.trim().to_owned()
}

fn collapse_spaces(text: &mut String) {
    if text.contains("  ") {
        *text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    }
}

/// If `phrase` starts with a version number such as `1.2`, returns the text after the first dot.
fn strip_major_version(phrase: &str) -> Option<&str> {
    let is_digit = |char: char| char.is_ascii_digit();
    let rest = phrase.strip_prefix(is_digit)?.trim_start_matches(is_digit).strip_prefix('.')?;
    rest.starts_with(is_digit).then_some(rest)
}

/// Returns whether `text` contains `phrase` at the start of a word. A version number may also follow a letter,
/// as in `v1.2`.
fn contains_phrase(text: &str, Phrase { text: phrase, is_prefix }: &Phrase) -> bool {
    let is_letter = |char| classify_char(char) == CharClass::Letter;
    let is_version = strip_major_version(phrase).is_some();
    let joins_start = |char: char| if is_version { char.is_ascii_digit() } else { is_letter(char) };
    let mut from = 0;
    while let Some(at) = text[from..].find(phrase).map(|at| from + at) {
        let starts_mid_word = phrase.starts_with(is_letter) && text[..at].ends_with(joins_start);
        let ends_mid_word = phrase.ends_with(is_letter) && text[at + phrase.len()..].starts_with(is_letter);
        if !starts_mid_word && (*is_prefix || !ends_mid_word) {
            return true;
        }
        // Skip the rest of this word and the character after it, since no match can start there.
        let mut rest = text[at..].trim_start_matches(joins_start).chars();
        rest.next();
        from = text.len() - rest.as_str().len();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether `text` contains `phrase`. If it does, also asserts that the search index would return
    /// `text` for this phrase.
    fn phrase_matches(text: &str, phrase: &str) -> bool {
        let phrases = vec![Phrase { text: phrase.to_owned(), is_prefix: true }];
        let request = SearchRequest { phrases, ..SearchRequest::default() };
        let is_found = Pattern::new(&request).matches_text(text);
        let mut indexed = Vec::new();
        for_each_term(&normalize_phrase(text, TermVersion::V2), |term| indexed.push(term.to_owned()));
        for TermRange { first, .. } in index_lookups(&request, TermVersion::V2).iter().flatten() {
            assert!(
                !is_found || indexed.iter().any(|term| term.starts_with(first)),
                "{first} in {indexed:?}"
            );
        }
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
            ("11.2v1.2", "1.2"),
            ("\x1b[3\r1mERROR", "error"),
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
