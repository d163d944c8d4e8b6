//! Keys of age (<https://age-encryption.org>) as people paste and save them. No message repeats its input, which may
//! be a private key.

const PRIVATE_KEY_MARKS: [&str; 3] = ["AGE-SECRET-KEY-", "AGE-PLUGIN-", "PRIVATE KEY-----"];
/// `age-keygen` prints this before the key.
const PUBLIC_KEY_CAPTION: &str = "public key:";
const POST_QUANTUM_PREFIX: &str = "age1pq1";

pub fn has_private_key(text: &str) -> bool {
    let text = text.to_ascii_uppercase();
    PRIVATE_KEY_MARKS.iter().any(|mark| text.contains(mark))
}

/// The lines of a key file with their numbers, without white space, comments and empty lines.
pub fn key_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    (1..).zip(lines).filter(|(_, line)| !line.is_empty())
}

/// Reads the public keys that a backup is encrypted to. Each input is a name for messages, and a text with one key
/// or more. `decode` gets a key in lower case, and returns `None` for an invalid one.
pub fn recipients<R>(
    inputs: &[(String, String)],
    decode: impl Fn(&str) -> Option<R>,
) -> Result<Vec<R>, String> {
    if let Some((name, _)) = inputs.iter().find(|(_, text)| has_private_key(text)) {
        return Err(format!(
            "{name} has a private key, which the room must not get. Write its public key (age1…), which \
             `age-keygen -y KEY_FILE` prints"
        ));
    }
    let (mut keys, mut post_quantum) = (Vec::new(), 0);
    for (name, text) in inputs {
        let (text, before) = (text.to_ascii_lowercase(), keys.len());
        for (number, line) in key_lines(&text) {
            let key = line.strip_prefix(PUBLIC_KEY_CAPTION).unwrap_or(line).trim_start();
            let Some(decoded) = decode(key) else {
                let line =
                    if text.trim().contains('\n') { format!("line {number} of ") } else { String::new() };
                return Err(format!(
                    "{line}{name} is not a public key of age, or has a typo. Write all of what `age-keygen -y \
                     KEY_FILE` prints (age1…). Keys of SSH and of plugins are not supported"
                ));
            };
            keys.push(decoded);
            post_quantum += usize::from(key.starts_with(POST_QUANTUM_PREFIX));
        }
        if keys.len() == before {
            return Err(format!("{name} has no key. Write a public key (age1…) on a line without #"));
        }
    }
    if (1..keys.len()).contains(&post_quantum) {
        return Err(format!(
            "age does not encrypt to post-quantum keys ({POST_QUANTUM_PREFIX}…) and classic ones together. Use one kind"
        ));
    }
    Ok(keys)
}
