//! Decodes text files in the encodings that common editors use.

use std::char::{REPLACEMENT_CHARACTER, decode_utf16};

/// Decodes UTF-8 with or without a byte order mark (BOM), or UTF-16 with a BOM. Returns `None` for any other
/// encoding.
pub fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = bytes.chunks(2).map(|pair| <[u8; 2]>::try_from(pair).map_or(0xD800, unit));
        let text: String = decode_utf16(units).map(|char| char.unwrap_or(REPLACEMENT_CHARACTER)).collect();
        (!text.contains(REPLACEMENT_CHARACTER)).then_some(text)
    };
    match bytes {
        [0xEF, 0xBB, 0xBF, text @ ..] => String::from_utf8(text.to_vec()).ok(),
        [0xFF, 0xFE, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xFE, 0xFF, text @ ..] => utf16(text, u16::from_be_bytes),
        text => String::from_utf8(text.to_vec()).ok(),
    }
}
