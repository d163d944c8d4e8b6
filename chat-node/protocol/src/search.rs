//! The SEARCH command (soju.im/search).

use std::ops::RangeInclusive;

use thiserror::Error;

use crate::{msgid::MsgId, tags::unescape, time::UnixMillis};

pub const MAX_RESULTS: usize = 100;
const DEFAULT_RESULTS: usize = 50;
const MAX_TEXT_BYTES: usize = 256;
const MAX_PHRASES: usize = 8;

/// The attribute that searches for the reactions, redactions and corrections of messages.
const REFERS_TO: &str = "chatroom.dev/refers-to";
const MAX_MSGID_RANGES: usize = 16;
/// Maximum number of results of a search with [`REFERS_TO`]. Most of the results are short reactions.
const MAX_REFERRING_RESULTS: usize = 500;

/// The quotation marks that keyboards and input methods produce. Each mark can open or close a phrase, because
/// languages use the marks in opposite ways. Single curly quotes are excluded, since they are also apostrophes.
const QUOTATION_MARKS: &str = "\"“”„‟«»‹›「」『』｢｣《》〝〞〟＂";

/// Sentence punctuation and wildcards that are ignored before an unquoted word.
const LEADING_PUNCTUATION: &str = "*'‘’‚(（¿¡";
/// Sentence punctuation and wildcards that are ignored after an unquoted word.
const TRAILING_PUNCTUATION: &str = "*'‘’)）.,:;?!…。、，：；？！\u{60c}\u{61f}";

/// A word or quoted phrase that a message must contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Phrase {
    pub text: String,
    /// Whether a match may end in the middle of a word. Closing punctuation rules that out.
    pub is_prefix: bool,
}

impl Phrase {
    /// Strips the punctuation around an unquoted word. A word without letters or digits, such as `:)`, is
    /// searched as it is.
    fn from_word(word: &str) -> Self {
        if !word.contains(char::is_alphanumeric) {
            return Self { text: word.to_owned(), is_prefix: true };
        }
        let word = word.trim_start_matches(|char| LEADING_PUNCTUATION.contains(char));
        let text = word.trim_end_matches(|char| TRAILING_PUNCTUATION.contains(char));
        Self { text: text.to_owned(), is_prefix: text == word || word.ends_with('*') }
    }
}

/// A range of msgids in one shard. It has no lineage, because positions keep increasing across lineages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MsgIdRange {
    pub shard: u32,
    pub positions: RangeInclusive<u64>,
}

impl MsgIdRange {
    pub fn contains(&self, msgid: MsgId) -> bool {
        self.shard == msgid.stream.shard && self.positions.contains(&msgid.position)
    }

    /// Parses `FIRST..LAST` or a single msgid.
    fn parse(text: &str) -> Option<Self> {
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        let first: MsgId = first.parse().ok()?;
        let last: MsgId = last.parse().ok()?;
        let range = Self { shard: first.stream.shard, positions: first.position..=last.position };
        range.contains(last).then_some(range)
    }
}

/// A parsed SEARCH request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchRequest {
    /// The channel or nick whose conversation to search, if given.
    pub target: Option<String>,
    /// The nick or account that must have sent the message, if given.
    pub from: Option<String>,
    /// Earliest message time to include.
    pub after: Option<UnixMillis>,
    /// Latest message time to include.
    pub before: Option<UnixMillis>,
    /// The search terms: single words and quoted phrases. A message must contain all of them.
    pub phrases: Vec<Phrase>,
    /// If not empty, the search finds the reactions, redactions and corrections of these messages.
    pub refers_to: Vec<MsgIdRange>,
    pub limit: usize,
}

/// An error in a SEARCH request. It is sent as `FAIL SEARCH INVALID_PARAMS <attribute> :<problem>`.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{problem}")]
pub struct SearchError {
    pub attribute: String,
    problem: String,
}

/// Parses the attributes of a SEARCH command, which use the same syntax as message tags.
pub fn parse(attributes: &str) -> Result<SearchRequest, SearchError> {
    let mut request = SearchRequest { limit: DEFAULT_RESULTS, ..SearchRequest::default() };
    for attribute in attributes.split(';').filter(|attribute| !attribute.is_empty()) {
        let (key, value) = attribute.split_once('=').unwrap_or((attribute, ""));
        let value = unescape(value);
        let invalid = |problem: &str| SearchError { attribute: key.to_owned(), problem: problem.to_owned() };
        let time = || value.parse().map_err(|_| invalid("Write the time as YYYY-MM-DDThh:mm:ss.sssZ"));
        match key {
            "in" | "from" | "text" if value.trim().is_empty() => return Err(invalid("The value is missing")),
            "in" => request.target = Some(value.into_owned()),
            "from" => request.from = Some(value.into_owned()),
            "after" => request.after = Some(time()?),
            "before" => request.before = Some(time()?),
            "text" => {
                request.phrases = split_phrases(&value);
                if value.len() > MAX_TEXT_BYTES || !(1..=MAX_PHRASES).contains(&request.phrases.len()) {
                    let limits = format!(
                        "Search for 1 to {MAX_PHRASES} words, of up to {MAX_TEXT_BYTES} bytes together"
                    );
                    return Err(invalid(&limits));
                }
            }
            REFERS_TO => {
                let ranges: Option<Vec<_>> = value.split(',').map(MsgIdRange::parse).collect();
                request.refers_to = ranges.filter(|ranges| ranges.len() <= MAX_MSGID_RANGES).ok_or_else(|| {
                    invalid(&format!(
                        "List 1 to {MAX_MSGID_RANGES} msgids or ascending ranges within a shard, as in 1.0-5..1.0-9,2.0-7"
                    ))
                })?;
            }
            "limit" => {
                let limit = value.parse::<usize>().ok().filter(|limit| *limit > 0);
                request.limit = limit.ok_or_else(|| invalid("The limit must be a number from 1"))?;
            }
            _ => {
                return Err(invalid(
                    "Use text, in, from, after, before and limit, as in text=deploy;in=#ops",
                ));
            }
        }
    }
    let has_references = !request.refers_to.is_empty();
    if has_references && (request.from.is_some() || !request.phrases.is_empty()) {
        let problem = "This attribute cannot be combined with text or from".to_owned();
        return Err(SearchError { attribute: REFERS_TO.to_owned(), problem });
    }
    request.limit = request.limit.min(if has_references { MAX_REFERRING_RESULTS } else { MAX_RESULTS });
    Ok(request)
}

/// Splits search text into words and quoted phrases. An unclosed quote extends to the end of the text.
fn split_phrases(text: &str) -> Vec<Phrase> {
    let parts: Vec<_> = text.split(|char| QUOTATION_MARKS.contains(char)).collect();
    let mut phrases = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        let is_quoted = index % 2 == 1;
        if !is_quoted {
            phrases.extend(part.split_whitespace().map(Phrase::from_word));
        } else if !part.trim().is_empty() {
            let is_unclosed = index + 1 == parts.len();
            phrases.push(Phrase { text: part.trim().to_owned(), is_prefix: is_unclosed });
        }
    }
    phrases
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_unescaped_and_the_text_is_split() {
        let request = parse(r#"in=#ops;text=a\:b\s"c\sd"\s„e f“ "g;limit=900;"#).unwrap();
        assert_eq!(request.target.as_deref(), Some("#ops"));
        let phrases: Vec<_> =
            request.phrases.iter().map(|phrase| (&*phrase.text, phrase.is_prefix)).collect();
        assert_eq!(phrases, [("a;b", true), ("c d", false), ("e f", false), ("g", true)]);
        assert_eq!(request.limit, MAX_RESULTS);
    }

    #[test]
    fn an_error_names_its_attribute() {
        let long = format!("text={}", "x".repeat(MAX_TEXT_BYTES + 1));
        for (attributes, attribute) in [
            ("deploy", "deploy"),
            ("text=a;in=", "in"),
            ("text=\"\"", "text"),
            ("text=1 2 3 4 5 6 7 8 9", "text"),
            (&long, "text"),
            ("before=yesterday", "before"),
            ("limit=0", "limit"),
            ("chatroom.dev/refers-to=", REFERS_TO),
            ("chatroom.dev/refers-to=1.0-9..1.0-5", REFERS_TO),
            ("chatroom.dev/refers-to=1.0-5..2.0-9", REFERS_TO),
            ("chatroom.dev/refers-to=1.0-5;text=a", REFERS_TO),
        ] {
            assert_eq!(parse(attributes).unwrap_err().attribute, attribute, "{attributes}");
        }
    }
}
