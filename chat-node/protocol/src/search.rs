//! The SEARCH command (soju.im/search).

use thiserror::Error;

use crate::{tags::unescape, time::UnixMillis};

pub const MAX_RESULTS: usize = 100;
const DEFAULT_RESULTS: usize = 50;
const MAX_TEXT_BYTES: usize = 256;
const MAX_PHRASES: usize = 8;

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
    pub phrases: Vec<String>,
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
            "limit" => {
                let limit = value.parse::<usize>().ok().filter(|limit| *limit > 0);
                request.limit =
                    limit.ok_or_else(|| invalid("The limit must be a number from 1"))?.min(MAX_RESULTS);
            }
            _ => {
                return Err(invalid(
                    "Use text, in, from, after, before and limit, as in text=deploy;in=#ops",
                ));
            }
        }
    }
    Ok(request)
}

/// Splits search text into words and quoted phrases.
///
/// Curly quotes are accepted because phone keyboards insert them. An unclosed quote extends to the end of the
/// text.
fn split_phrases(text: &str) -> Vec<String> {
    let parts = text.split(['"', '“', '”', '„']).zip([false, true].into_iter().cycle());
    let phrases =
        parts.flat_map(|(part, is_quoted)| part.split(move |char: char| !is_quoted && char.is_whitespace()));
    phrases.map(str::trim).filter(|phrase| !phrase.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_unescaped_and_the_text_is_split() {
        let request = parse(r#"in=#ops;text=a\:b\s"c\sd"\s„e f“ "g;limit=900;"#).unwrap();
        assert_eq!(request.target.as_deref(), Some("#ops"));
        assert_eq!(request.phrases, ["a;b", "c d", "e f", "g"]);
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
        ] {
            assert_eq!(parse(attributes).unwrap_err().attribute, attribute, "{attributes}");
        }
    }
}
