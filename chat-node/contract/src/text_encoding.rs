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

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn a_file_means_the_same_in_every_encoding() {
        let text = "chat: {motd: 'Grüße 🏰'}\r\n";
        let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            std::iter::once(0xFEFF).chain(text.encode_utf16()).flat_map(unit).collect()
        };
        let files =
            [text.into(), format!("\u{feff}{text}").into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for file in files {
            assert_eq!(decode(&file).as_deref(), Some(text));
        }
        assert_eq!(decode(b"\xFF\xFEa"), None, "cut within a character");
        assert_eq!(decode(b"Gr\xFC\xDFe"), None, "Latin-1 cannot be told from other encodings");
    }
}
