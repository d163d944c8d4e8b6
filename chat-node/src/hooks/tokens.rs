//! Reads the hooks' token files, and finds the hook that a token belongs to.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

use contract::{
    hooks::{Hook, HookProblem, MAX_TOKEN_LENGTH, MIN_TOKEN_LENGTH},
    text_encoding,
};
use percent_encoding::percent_decode_str;
use sha2::{Digest, Sha256};

/// Maximum number of tokens in one file. During a rotation, both the old and the new token are valid.
const MAX_TOKENS_PER_HOOK: usize = 2;
const MAX_FILE_BYTES: u64 = 4096;
/// The punctuation that a token may contain, which is what RFC 3986 allows in a path without encoding.
const TOKEN_PUNCTUATION: &str = "-._~+/=!$&'()*,;:@";
const REMEDY: &str = "create a token with `openssl rand -hex 24`";

/// The SHA-256 hash of a token. Only hashes are compared, so the time of a lookup reveals nothing about a token.
type TokenHash = [u8; 32];

/// The result of reading all token files.
#[derive(Default, PartialEq)]
pub(super) struct TokenTable {
    hooks: BTreeMap<TokenHash, Hook>,
    pub(super) problems: Vec<HookProblem>,
}

impl TokenTable {
    pub(super) fn read(declared: &[Hook]) -> Self {
        let read_hashes = |hook: &Hook| parse_tokens(&read_token_file(&hook.token_file)?);
        let files: Vec<_> = declared.iter().map(|hook| (hook, read_hashes(hook))).collect();
        let mut table = Self::default();
        for (hook, hashes) in &files {
            let hashes = match hashes {
                Ok(hashes) => hashes,
                Err(problem) => {
                    table.add_problem(hook, problem);
                    continue;
                }
            };
            // A shared token is valid for neither hook, because messages could reach the wrong channel.
            let conflict = files.iter().find(|(other, other_hashes)| {
                other.name != hook.name && other_hashes.as_ref().is_ok_and(|other| !other.is_disjoint(hashes))
            });
            match conflict {
                Some((other, _)) => {
                    table.add_problem(hook, &format!("it has the same token as {}", other.name));
                }
                None => table.hooks.extend(hashes.iter().map(|hash| (*hash, Hook::clone(hook)))),
            }
        }
        table
    }

    fn add_problem(&mut self, hook: &Hook, problem: &str) {
        self.problems.push(HookProblem { hook: hook.name.clone(), problem: format!("{problem}: {REMEDY}") });
    }

    /// Returns the hook for a token from a URL, which may be percent-encoded or followed by a slash.
    pub(super) fn find(&self, token: &str) -> Option<&Hook> {
        let token: Vec<u8> = percent_decode_str(token).collect();
        self.hooks.get(&hash_token(&token)).or_else(|| self.hooks.get(&hash_token(token.strip_suffix(b"/")?)))
    }
}

fn hash_token(token: &[u8]) -> TokenHash {
    Sha256::digest(token).into()
}

/// Reads a token file. Errors omit the path, in case the token itself was configured as `tokenFile`.
fn read_token_file(path: &Path) -> Result<Vec<u8>, String> {
    let describe = |error: io::Error| match error.kind() {
        io::ErrorKind::NotFound => "its token is missing".to_owned(),
        kind => format!("its token file cannot be read ({kind})"),
    };
    let metadata = fs::metadata(path).map_err(describe)?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(format!("its token file must be a regular file of at most {MAX_FILE_BYTES} bytes"));
    }
    fs::read(path).map_err(describe)
}

/// Parses a file with one token per line.
fn parse_tokens(file: &[u8]) -> Result<BTreeSet<TokenHash>, String> {
    let text = text_encoding::decode(file).ok_or("its token is not text in UTF-8 or UTF-16")?;
    let mut hashes = BTreeSet::new();
    for token in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if !token.chars().all(|c| c.is_ascii_alphanumeric() || TOKEN_PUNCTUATION.contains(c)) {
            return Err("its token contains a character that is not allowed in a URL path".to_owned());
        }
        if !(MIN_TOKEN_LENGTH..=MAX_TOKEN_LENGTH).contains(&token.len()) {
            return Err(format!("its token must have {MIN_TOKEN_LENGTH} to {MAX_TOKEN_LENGTH} characters"));
        }
        hashes.insert(hash_token(token.as_bytes()));
    }
    match hashes.len() {
        0 => Err("its token is blank".to_owned()),
        1..=MAX_TOKENS_PER_HOOK => Ok(hashes),
        _ => Err(format!("it has more than {MAX_TOKENS_PER_HOOK} tokens, one per line")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "/q+Zx0123456789abcdefg==";

    fn read_files(files: &[&[u8]]) -> TokenTable {
        let directory = tempfile::tempdir().expect("a directory");
        let mut hooks = Vec::new();
        for (n, contents) in files.iter().enumerate() {
            let name = format!("hook-{n}");
            let token_file = directory.path().join(&name);
            fs::write(&token_file, contents).expect("written");
            hooks.push(Hook { name, channel: "#a".into(), token_file, messages_per_minute: 1, burst: 1 });
        }
        TokenTable::read(&hooks)
    }

    #[test]
    fn a_token_works_in_every_encoding_of_the_file_and_the_url() {
        let with_bom = format!("\u{feff}{TOKEN}\r\n");
        let utf16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [TOKEN.as_bytes(), format!(" {TOKEN}\n\n").as_bytes(), with_bom.as_bytes(), &utf16] {
            let table = read_files(&[file]);
            for right in [TOKEN, &format!("{TOKEN}/"), "%2fq%2BZx0123456789abcdefg%3D%3D"] {
                assert!(table.find(right).is_some(), "{right}");
            }
            for wrong in ["", "/", &TOKEN[1..], &TOKEN.to_lowercase(), &format!("{TOKEN}/x")] {
                assert!(table.find(wrong).is_none(), "{wrong}");
            }
        }
    }

    #[test]
    fn a_shared_token_is_valid_for_neither_hook() {
        let table = read_files(&[TOKEN.as_bytes(); 2]);
        assert!(table.find(TOKEN).is_none());
        assert_eq!(table.problems.len(), 2);
        assert!(table.problems[0].problem.contains("same token as hook-1"));
    }

    #[test]
    fn an_unusable_token_is_reported_and_affects_no_other_hook() {
        for (file, expected) in [
            (&b" \n"[..], "blank"),
            (b"0123456789", "16 to 256"),
            (&[b'a'; 257], "16 to 256"),
            (&[b'a'; 5000], "at most 4096 bytes"),
            (b"0123456789#abcdef", "character"),
            (b"\xff0123456789abcdef", "UTF-8"),
            (b"0123456789abcdef\n0123456789abcdeg\n0123456789abcdeh", "more than 2"),
        ] {
            let table = read_files(&[TOKEN.as_bytes(), file]);
            let [HookProblem { hook, problem }] = &table.problems[..] else { panic!("{:?}", table.problems) };
            assert!(hook == "hook-1" && problem.contains(expected) && !problem.contains("0123"), "{problem}");
            assert_eq!(table.find(TOKEN).expect("the first hook").name, "hook-0");
            assert_eq!(table.hooks.len(), 1);
        }
    }
}
