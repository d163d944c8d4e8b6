//! Decodes the body of a request to a hook: JSON, or a form with JSON in the field `payload`.
//!
//! The format is detected from the body, because `curl -d` labels JSON as a form.

use std::{borrow::Cow, slice};

use contract::text_encoding;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::outcome::Outcome;

pub(super) const MAX_BODY_BYTES: usize = 1024 * 1024;
/// Maximum number of keys and values in a payload. Once parsed, a small JSON object takes up to a hundred times
/// its size, so the limit on the body is not enough to protect the node's memory.
const MAX_JSON_ITEMS: usize = 50_000;
/// Length of a JSON escape sequence of the form `\uXXXX`.
const UNICODE_ESCAPE_BYTES: usize = 6;

/// Parses a request's body, and returns a JSON object.
pub(crate) fn parse(body: &[u8]) -> Result<Value, Outcome> {
    let text = decode_text(body);
    let mut json = form_payload(&text).unwrap_or(text).into_bytes();
    if count_items(&json) > MAX_JSON_ITEMS {
        return Err(Outcome::TooLarge(format!(
            "the JSON must have at most {MAX_JSON_ITEMS} keys and values"
        )));
    }
    replace_lone_surrogates(&mut json);
    let problem = match serde_json::from_slice(&json) {
        Ok(payload @ Value::Object(_)) => return Ok(payload),
        Ok(_) => "the JSON is not an object".to_owned(),
        Err(error) => format!("invalid JSON ({error})"),
    };
    Err(Outcome::InvalidPayload(format!(
        r#"{problem}; send an object such as {{"text": "Hello"}}, as the body or URL-encoded after payload="#
    )))
}

/// Returns a string, number or boolean as text. Any other value counts as empty.
pub(super) fn as_text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::String(text) => text.into(),
        Value::Number(_) | Value::Bool(_) => value.to_string().into(),
        Value::Null | Value::Array(_) | Value::Object(_) => "".into(),
    }
}

/// Returns the items of an array. An object counts as one item, because PowerShell unwraps such arrays.
pub(super) fn as_items(value: &Value) -> slice::Iter<'_, Value> {
    match value {
        Value::Array(items) => items.iter(),
        Value::Object(_) => slice::from_ref(value).iter(),
        _ => slice::Iter::default(),
    }
}

/// Decodes UTF-8 or UTF-16. Other bytes are read as Latin-1, so that one stray byte does not lose an alert.
fn decode_text(bytes: &[u8]) -> String {
    text_encoding::decode(bytes).unwrap_or_else(|| {
        let latin1 = |byte: &u8| if *byte >= 0xA0 { char::from(*byte) } else { char::REPLACEMENT_CHARACTER };
        bytes
            .utf8_chunks()
            .flat_map(|chunk| chunk.valid().chars().chain(chunk.invalid().iter().map(latin1)))
            .collect()
    })
}

/// Returns the field `payload` if `body` is a URL-encoded form that has it.
fn form_payload(body: &str) -> Option<String> {
    let body = body.trim_start();
    if body.starts_with('{') {
        return None;
    }
    let encoded = body.split('&').find_map(|field| field.strip_prefix("payload="))?.replace('+', " ");
    Some(decode_text(&Cow::from(percent_decode_str(&encoded))))
}

/// Counts the keys and values in `json` by the punctuation that precedes them.
fn count_items(json: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b'{' | b'[' | b',' | b':' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// Replaces escaped halves of UTF-16 surrogate pairs, which `serde_json` rejects, with U+FFFD. Senders in
/// JavaScript and Java produce them when they truncate a text in the middle of an emoji.
fn replace_lone_surrogates(json: &mut [u8]) {
    let mut at = 0;
    while at < json.len() {
        if json[at] != b'\\' {
            at += 1;
            continue;
        }
        match (escaped_code_unit(json, at), escaped_code_unit(json, at + UNICODE_ESCAPE_BYTES)) {
            (Some(0xD800..=0xDBFF), Some(0xDC00..=0xDFFF)) => at += 2 * UNICODE_ESCAPE_BYTES,
            (Some(0xD800..=0xDFFF), _) => json[at..at + UNICODE_ESCAPE_BYTES].copy_from_slice(br"\uFFFD"),
            _ => at += 2,
        }
    }
}

fn escaped_code_unit(json: &[u8], at: usize) -> Option<u16> {
    let digits = json.get(at..at + UNICODE_ESCAPE_BYTES)?.strip_prefix(br"\u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_and_forms_are_read_in_every_encoding() {
        let json = r#" {"text": "é+1&payload=%41"}"#;
        let with_bom = format!("\u{feff}{json}\r\n");
        let utf16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let latin1: Vec<u8> = json.chars().map(|c| c as u8).collect();
        let form =
            format!("a=b&payload={}", form_urlencoded::byte_serialize(json.as_bytes()).collect::<String>());
        for body in [json.as_bytes(), with_bom.as_bytes(), &utf16, &latin1, form.as_bytes()] {
            assert_eq!(parse(body).expect("valid")["text"], "é+1&payload=%41");
        }
    }

    #[test]
    fn half_an_emoji_does_not_lose_the_message() {
        let payload = parse(br#"{"text": "\ud83d\udd25 \\ud83d \udd25 \ud83d"}"#).expect("valid");
        assert_eq!(payload["text"], "🔥 \\ud83d \u{fffd} \u{fffd}");
    }

    #[test]
    fn only_punctuation_outside_strings_counts_towards_the_item_limit() {
        let items = "0,".repeat(MAX_JSON_ITEMS);
        assert!(parse(format!(r#"{{"text": "\"{items}"}}"#).as_bytes()).is_ok());
        assert!(matches!(
            parse(format!(r#"{{"blocks": [{items}0]}}"#).as_bytes()),
            Err(Outcome::TooLarge(_))
        ));
    }
}
