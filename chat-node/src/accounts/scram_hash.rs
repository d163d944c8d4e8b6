//! Formats and parses SCRAM password hashes in the text format of RFC 5803, which PostgreSQL and other
//! servers also use: `SCRAM-SHA-256$<iterations>:<salt>$<stored key>:<server key>`.

use std::io::{self, BufRead, IsTerminal};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chat_session::derive_password_keys;
use chat_state::command::PasswordKeys;

use crate::worker::password_hasher::PBKDF2_ITERATIONS;

pub(crate) const PREFIX: &str = "SCRAM-SHA-256$";

/// Reads a password and returns its hash. Prompts without echo on a terminal, and otherwise reads a line from
/// standard input.
pub(crate) fn prompt_and_hash() -> io::Result<String> {
    let password = if io::stdin().is_terminal() {
        rpassword::prompt_password("Password: ")?
    } else {
        let mut line = String::new();
        io::stdin().lock().read_line(&mut line)?;
        line.trim_end_matches(['\r', '\n']).to_owned()
    };
    if password.is_empty() {
        return Err(io::Error::other("the password is empty: type it, or write it to standard input"));
    }
    let mut salt = [0; 16];
    getrandom::fill(&mut salt).map_err(io::Error::other)?;
    Ok(hash(&password, salt))
}

pub(crate) fn hash(password: &str, salt: [u8; 16]) -> String {
    let PasswordKeys { salt, iterations, stored_key, server_key } =
        derive_password_keys(password, salt, PBKDF2_ITERATIONS);
    let [salt, stored_key, server_key] =
        [&salt[..], &stored_key, &server_key].map(|part| STANDARD.encode(part));
    format!("{PREFIX}{iterations}:{salt}${stored_key}:{server_key}")
}

pub(crate) fn parse(text: &str) -> Option<PasswordKeys> {
    let (salted, keys) = text.strip_prefix(PREFIX)?.split_once('$')?;
    let (iterations, salt) = salted.split_once(':')?;
    let (stored_key, server_key) = keys.split_once(':')?;
    let decode = |part: &str| STANDARD.decode(part).ok();
    Some(PasswordKeys {
        salt: decode(salt)?.try_into().ok()?,
        iterations: iterations.parse().ok().filter(|iterations| *iterations > 0)?,
        stored_key: decode(stored_key)?.try_into().ok()?,
        server_key: decode(server_key)?.try_into().ok()?,
    })
}
