//! Detects the encoding of a file and decodes it to text.

use anyhow::{Result, bail, ensure};

const SAVE_AS_CSV_HINT: &str = "save the sheet as CSV, with a time and a number of clients in each line";
const UNPACK_HINT: &str = "unpack it, and set `load.file` to the extracted CSV file";
/// Binary formats that users may supply instead of CSV. Each entry has the magic bytes, a description, and
/// advice for the error message.
const BINARY_FORMATS: [(&[u8], &str, &str); 8] = [
    (b"PK\x03\x04", "a workbook (xlsx, ods) or a zip archive", "unpack it, or save the sheet as CSV"),
    (b"\xD0\xCF\x11\xE0", "a workbook (xls)", SAVE_AS_CSV_HINT),
    (b"\x1F\x8B", "compressed with gzip", UNPACK_HINT),
    (b"\x28\xB5\x2F\xFD", "compressed with zstd", UNPACK_HINT),
    (b"\xFD7zXZ", "compressed with xz", UNPACK_HINT),
    (b"7z\xBC\xAF", "a 7z archive", UNPACK_HINT),
    (b"PAR1", "in Parquet format", "export it as CSV"),
    (b"%PDF", "a PDF", "export the data as CSV"),
];
/// The characters for bytes 0x80 to 0x9F in Windows-1252. All other bytes equal their Unicode code points.
const WINDOWS_1252_CHARS: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

pub(super) fn decode_text(bytes: &[u8]) -> Result<String> {
    if let Some((_, kind, remedy)) = BINARY_FORMATS.iter().find(|(magic, ..)| bytes.starts_with(magic)) {
        bail!("the file is {kind}, not CSV text: {remedy}");
    }
    // In UTF-16, one byte of each digit or separator is zero. Its position reveals the byte order.
    let has_zero_bytes_at =
        |parity| bytes.iter().skip(parity).step_by(2).filter(|byte| **byte == 0).count() > bytes.len() / 4;
    let text = match bytes {
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => contract::text_encoding::decode(bytes),
        _ if has_zero_bytes_at(1) => contract::text_encoding::decode(&[&[0xFF, 0xFE], bytes].concat()),
        _ if has_zero_bytes_at(0) => contract::text_encoding::decode(&[&[0xFE, 0xFF], bytes].concat()),
        _ => contract::text_encoding::decode(bytes)
            .or_else(|| Some(decode_windows_1252(bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes)))),
    };
    let Some(text) = text else { bail!("the file is damaged UTF-16 or is not text: {SAVE_AS_CSV_HINT}") };
    let is_binary = |byte: u8| byte < b' ' && !b"\t\n\x0C\r\x1A\x1B".contains(&byte);
    ensure!(!text.bytes().any(is_binary), "the file is binary or UTF-32, not UTF-8 text: {SAVE_AS_CSV_HINT}");
    Ok(text)
}

fn decode_windows_1252(bytes: &[u8]) -> String {
    let special: Vec<char> = WINDOWS_1252_CHARS.chars().collect();
    let char =
        |byte: &u8| special.get(usize::from(byte.wrapping_sub(0x80))).copied().unwrap_or(char::from(*byte));
    bytes.iter().map(char).collect()
}
