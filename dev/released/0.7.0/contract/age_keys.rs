//! Lenient parsing of age keys (<https://age-encryption.org>) that users have pasted or saved to a file.
//!
//! Error messages never quote the input, because it may be a private key.

const PRIVATE_KEY_MARKERS: [&str; 3] = ["AGE-SECRET-KEY-", "AGE-PLUGIN-", "PRIVATE KEY-----"];
/// Prefix that `age-keygen` prints before the public key, in lowercase.
const PUBLIC_KEY_PREFIX: &str = "public key:";
const POST_QUANTUM_PREFIX: &str = "age1pq1";

pub fn has_private_key(text: &str) -> bool {
    let text = text.to_ascii_uppercase();
    PRIVATE_KEY_MARKERS.iter().any(|mark| text.contains(mark))
}

/// Returns the non-empty lines of a key file with their line numbers, after removing comments and surrounding
/// whitespace.
pub fn key_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    (1..).zip(lines).filter(|(_, line)| !line.is_empty())
}

/// Parses the public keys of the age recipients for backup encryption.
///
/// Each input is a `(name, text)` pair. `text` contains one or more keys, and `name` identifies the input in
/// error messages. `decode` parses one lowercased key, and returns `None` if the key is invalid.
pub fn parse_recipients<R>(
    inputs: &[(String, String)],
    decode: impl Fn(&str) -> Option<R>,
) -> Result<Vec<R>, String> {
    if let Some((name, _)) = inputs.iter().find(|(_, text)| has_private_key(text)) {
        return Err(format!(
            "{name} has a private key, which the room must not get. Write its public key (age1…), which \
             `age-keygen -y KEY_FILE` prints"
        ));
    }
    let mut keys = Vec::new();
    let mut post_quantum_count = 0;
    for (name, text) in inputs {
        let text = text.to_ascii_lowercase();
        let count_before = keys.len();
        for (number, line) in key_lines(&text) {
            let key = line.strip_prefix(PUBLIC_KEY_PREFIX).unwrap_or(line).trim_start();
            let Some(decoded) = decode(key) else {
                let line =
                    if text.trim().contains('\n') { format!("line {number} of ") } else { String::new() };
                return Err(format!(
                    "{line}{name} is not a public key in the age format, or has a typo. Use the full output of `age-keygen -y \
                     KEY_FILE` (age1…). SSH keys and plugin keys are not supported"
                ));
            };
            keys.push(decoded);
            post_quantum_count += usize::from(key.starts_with(POST_QUANTUM_PREFIX));
        }
        if keys.len() == count_before {
            return Err(format!("{name} has no key. Write a public key (age1…) on a line without #"));
        }
    }
    if (1..keys.len()).contains(&post_quantum_count) {
        return Err(format!(
            "age does not encrypt to post-quantum keys ({POST_QUANTUM_PREFIX}…) and classic ones together. Use one kind"
        ));
    }
    Ok(keys)
}
