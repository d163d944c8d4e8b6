//! Accounts that administrators manage: a directory with a file for each of them, such as a mounted
//! Secret. A thread reads it again when it changes.
//!
//! Each line of a file is a password, the hash of one, or a certificate.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::mpsc,
    thread,
    time::Duration,
};

use chat_protocol::name;
use chat_session::{derived_salt, password_keys};
use chat_state::command::{Credentials, Fingerprint, PasswordKeys};
use contract::config::ChatLimits;

use crate::{accounts::password_text, worker::password_hasher::ITERATIONS};

/// Time between checks of the directory.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const MAX_PASSWORD_BYTES: usize = 300;
/// Maximum size of a file.
const MAX_FILE_BYTES: usize = 4096;
/// Begins the line of a certificate, before the SHA-256 of it.
const CERTIFICATE: &str = "certificate:";

/// The accounts as they were last read, by name.
pub(crate) type ManagedAccounts = BTreeMap<String, Credentials>;

/// Starts the thread. It sends the accounts once, and again after every change. `network` keeps equal
/// passwords of two rooms from having equal hashes.
pub(crate) fn watch(
    directory: Option<PathBuf>,
    network: String,
) -> io::Result<mpsc::Receiver<ManagedAccounts>> {
    let (sender, accounts) = mpsc::channel();
    thread::Builder::new().name("managed-accounts".into()).spawn(move || {
        let Some(directory) = directory else {
            // Accounts of an earlier configuration are to be deleted.
            let _ = sender.send(ManagedAccounts::new());
            return;
        };
        let mut applied = None;
        loop {
            let found = read(&directory);
            if applied.as_ref() != Some(&found) {
                match &found {
                    Ok(found) => {
                        let accounts = found.iter().map(|(name, lines)| {
                            (name.clone(), credentials(lines, salt(&network, name)))
                        });
                        if sender.send(accounts.collect()).is_err() {
                            return;
                        }
                        tracing::info!(accounts = found.len(), "read the accounts of the administrators");
                    }
                    Err(error) => {
                        tracing::warn!(directory = %directory.display(), error, "cannot read the accounts: the previous ones stay");
                    }
                }
                applied = Some(found);
            }
            thread::sleep(POLL_INTERVAL);
        }
    })?;
    Ok(accounts)
}

/// The same on every node and after every restart, so that an unchanged password has the same hash.
fn salt(network: &str, account: &str) -> [u8; 16] {
    derived_salt(format!("{network}\0{}", account.to_ascii_lowercase()).as_bytes())
}

/// A line of an account's file.
#[derive(Clone, Debug, PartialEq)]
enum Secret {
    Password(String),
    Hash(PasswordKeys),
    Certificate(Fingerprint),
}

fn credentials(lines: &[Secret], salt: [u8; 16]) -> Credentials {
    let mut credentials = Credentials::default();
    for line in lines {
        match line {
            Secret::Password(password) => {
                credentials.password = Some(password_keys(password, salt, ITERATIONS));
            }
            Secret::Hash(keys) => credentials.password = Some(keys.clone()),
            Secret::Certificate(certificate) => {
                credentials.certificates.insert(*certificate);
            }
        }
    }
    credentials
}

/// Reads the lines by account. Files whose names begin with a dot belong to Kubernetes.
fn read(directory: &Path) -> Result<BTreeMap<String, Vec<Secret>>, String> {
    let mut accounts = BTreeMap::new();
    for entry in fs::read_dir(directory).map_err(|error| error.to_string())? {
        let entry = entry.map_err(|error| error.to_string())?;
        let Ok(account) = entry.file_name().into_string() else { continue };
        if account.starts_with('.') {
            continue;
        }
        let bytes = fs::read(entry.path()).map_err(|error| format!("{account}: {error}"))?;
        if !name::is_nick(&account, usize::from(ChatLimits::MAX.nick_length)) {
            tracing::warn!(account, "this account is ignored: its name must be a valid nick");
            continue;
        }
        match parse(&bytes) {
            Ok(lines) => {
                accounts.insert(account, lines);
            }
            Err(problem) => tracing::warn!(account, problem, "this account is ignored"),
        }
    }
    Ok(accounts)
}

/// The lines of an account's file. The error does not have their text.
fn parse(bytes: &[u8]) -> Result<Vec<Secret>, &'static str> {
    let text = contract::text::decode(bytes).filter(|text| text.len() <= MAX_FILE_BYTES);
    let text = text.ok_or("its file must be text of at most 4096 bytes")?;
    let lines = text.lines().filter(|line| !line.is_empty()).map(secret).collect::<Result<Vec<_>, _>>()?;
    let passwords = lines.iter().filter(|line| !matches!(line, Secret::Certificate(_))).count();
    match (lines.len(), passwords) {
        (0, _) => Err("its file is empty"),
        (_, 0 | 1) => Ok(lines),
        _ => Err("its file has several lines with a password: keep one of them"),
    }
}

fn secret(line: &str) -> Result<Secret, &'static str> {
    if let Some(certificate) = line.strip_prefix(CERTIFICATE) {
        let problem =
            "a certificate is written as the SHA-256 of it: 64 hexadecimal digits after certificate:";
        return fingerprint(certificate).map(Secret::Certificate).ok_or(problem);
    }
    if line.starts_with(password_text::PREFIX) {
        let problem = "the hash of its password is incomplete: print it again with chat-node hash-password";
        return password_text::parse(line).map(Secret::Hash).ok_or(problem);
    }
    if line.len() > MAX_PASSWORD_BYTES {
        return Err("its password has more than 300 bytes");
    }
    Ok(Secret::Password(line.to_owned()))
}

/// `openssl x509 -fingerprint -sha256` writes colons.
fn fingerprint(text: &str) -> Option<Fingerprint> {
    let digits: Vec<u8> = text
        .chars()
        .filter(|char| !matches!(char, ':' | ' '))
        .map(|char| char.to_digit(16).map(|digit| digit as u8))
        .collect::<Option<_>>()?;
    let bytes: Vec<u8> =
        digits.chunks(2).map(|pair| pair.iter().fold(0, |byte, digit| byte << 4 | digit)).collect();
    bytes.try_into().ok().filter(|_| digits.len() == 64).map(Fingerprint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mounted_secret_is_read() {
        let dir = tempfile::tempdir().expect("a directory");
        let data = dir.path().join("..2026_12_23");
        fs::create_dir(&data).expect("created");
        fs::write(data.join("ann"), "correct-horse\n").expect("written");
        std::os::unix::fs::symlink("..2026_12_23", dir.path().join("..data")).expect("linked");
        std::os::unix::fs::symlink("..data/ann", dir.path().join("ann")).expect("linked");
        fs::write(dir.path().join("two words"), "x").expect("written");
        fs::write(dir.path().join("bob"), "").expect("written");
        let expected =
            BTreeMap::from([("ann".to_owned(), vec![Secret::Password("correct-horse".to_owned())])]);
        assert_eq!(read(dir.path()), Ok(expected));
        assert!(read(&dir.path().join("missing")).is_err());
    }

    #[test]
    fn an_account_has_a_password_or_certificates_or_both() {
        let hex = "AB".repeat(32);
        let colons = vec!["ab"; 32].join(":");
        let certificate = Secret::Certificate(Fingerprint([0xab; 32]));
        let hash = password_text::hash("correct-horse", [1; 16]);
        let keys = password_keys("correct-horse", [1; 16], ITERATIONS);
        for (text, expected) in [
            (format!("{CERTIFICATE}{hex}\r\n"), vec![certificate.clone()]),
            (format!("secret\n{CERTIFICATE}{colons}"), vec![Secret::Password("secret".into()), certificate]),
            (hash, vec![Secret::Hash(keys)]),
        ] {
            assert_eq!(parse(text.as_bytes()), Ok(expected), "{text}");
        }
        for text in
            ["", "\n", "one\ntwo", "certificate:abcd", "SCRAM-SHA-256$4096:c2FsdA==$x:y", &"x".repeat(301)]
        {
            assert!(parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
