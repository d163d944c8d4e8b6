//! Decodes the bytes of a request to text.
//!
//! Many senders declare no charset or a wrong one, so the bytes take precedence if they are UTF-8 or UTF-16.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use mime::Mime;

use crate::hooks::outcome::Outcome;

const UTF8_BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Returns the parameter `charset` of a media type.
pub(in crate::hooks) fn declared_by(media_type: &Mime) -> Option<String> {
    media_type.get_param(mime::CHARSET).map(|charset| charset.as_str().to_owned())
}

/// Decodes `bytes`, for which the sender has declared `charset`.
pub(super) fn decode(bytes: &[u8], charset: Option<&str>) -> Result<String, Outcome> {
    let invalid = |problem: &str| Outcome::InvalidPayload(format!("{problem}; send the body in UTF-8"));
    let utf16 = |encoding: &'static Encoding| Ok(encoding.decode_with_bom_removal(bytes).0.into_owned());
    // JSON and forms start with an ASCII character, so its zero bytes reveal the encoding (RFC 4627, section 3).
    match bytes {
        [0x1F, 0x8B, ..] => return Err(invalid("the body is compressed with gzip, which is not supported")),
        [0, 0, ..] | [_, 0, 0, 0, ..] | [0xFF, 0xFE, 0, 0, ..] => {
            return Err(invalid("UTF-32 is not supported"));
        }
        [0xFF, 0xFE, ..] | [_, 0, ..] => return utf16(UTF_16LE),
        [0xFE, 0xFF, ..] | [0, ..] => return utf16(UTF_16BE),
        _ => {}
    }
    let bytes = bytes.strip_prefix(UTF8_BYTE_ORDER_MARK).unwrap_or(bytes);
    if let Ok(text) = str::from_utf8(bytes) {
        return Ok(text.to_owned());
    }
    let Some(charset) = charset else { return Ok(decode_undeclared(bytes)) };
    match Encoding::for_label_no_replacement(charset.as_bytes()) {
        None => Err(invalid(&format!("the charset {charset:?} in Content-Type is not supported"))),
        Some(encoding) if [UTF_8, UTF_16LE, UTF_16BE].contains(&encoding) => Ok(decode_undeclared(bytes)),
        Some(encoding) => match encoding.decode_without_bom_handling_and_without_replacement(bytes) {
            Some(text) => Ok(text.into_owned()),
            None => Err(invalid(&format!(
                "the body is not valid {}, which Content-Type declares",
                encoding.name()
            ))),
        },
    }
}

/// Decodes Windows-1252, which includes Latin-1, or UTF-8 with stray bytes. One such byte must not lose an alert.
fn decode_undeclared(bytes: &[u8]) -> String {
    // In Windows-1252, a letter before a typographic quote can be valid UTF-8, as in `groß“` and `CAFÉ”`. The result is
    // a phonetic symbol or a letter of a rare script.
    let is_evidence = |c: char| !c.is_ascii() && !matches!(c, '\u{240}'..='\u{2ff}' | '\u{700}'..='\u{7ff}');
    let contains_utf8 = bytes.utf8_chunks().any(|chunk| chunk.valid().contains(is_evidence));
    if !contains_utf8 {
        return WINDOWS_1252.decode_without_bom_handling(bytes).0.into_owned();
    }
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.push_str(&WINDOWS_1252.decode_without_bom_handling(chunk.invalid()).0);
    }
    text
}
