//! Reads the seed files in `corpus/`.
//!
//! Each line is one input, written with the escapes of a Rust byte string. In addition, `\(500:ab\)` repeats
//! `ab` 500 times. Lines that start with `# ` are comments.

use std::{fs, path::Path};

/// Returns the fuzzing dictionary: the tokens that mutations insert into inputs.
pub fn dictionary() -> Vec<Vec<u8>> {
    read("dictionary.txt")
}

pub(crate) fn read(file: &str) -> Vec<Vec<u8>> {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).expect(file);
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("# "));
    lines.map(|line| unescape(line).unwrap_or_else(|| panic!("{file}: invalid escape in {line}"))).collect()
}

fn unescape(mut rest: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        bytes.extend(plain.bytes());
        let (letter, argument);
        (letter, rest) = escape.split_at_checked(1)?;
        match letter {
            "0" => bytes.push(0),
            "n" => bytes.push(b'\n'),
            "r" => bytes.push(b'\r'),
            "t" => bytes.push(b'\t'),
            "\\" | "'" | "\"" => bytes.extend(letter.bytes()),
            "x" => {
                (argument, rest) = rest.split_at_checked(2)?;
                bytes.push(u8::from_str_radix(argument, 16).ok()?);
            }
            "(" => {
                (argument, rest) = rest.split_once("\\)")?;
                let (times, repeated) = argument.split_once(':')?;
                bytes.extend(unescape(repeated)?.repeat(times.parse().ok()?));
            }
            _ => return None,
        }
    }
    bytes.extend(rest.bytes());
    Some(bytes)
}
