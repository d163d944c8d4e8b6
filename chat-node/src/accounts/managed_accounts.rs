//! Loads the accounts that administrators manage from a directory with one file per account, such as a
//! mounted Secret. A background thread reloads the directory when it changes.
//!
//! Each line of a file is a password, a password hash or a certificate fingerprint.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    hash::{DefaultHasher, Hash, Hasher},
    io::{self, Read},
    path::{Path, PathBuf},
    sync::mpsc,
    thread,
    time::Duration,
};

use chat_protocol::{Folded, casemap, name};
use chat_session::{ManagedEntries, ManagedEntry, derive_password_keys, derive_salt};
use chat_state::{
    command::{Credentials, Fingerprint, PasswordKeys},
    directory::Directory,
};
use contract::{
    config::ChatLimits,
    status::{EntryProblem, ManagedAccountsStatus},
};

use crate::{accounts::scram_hash, worker::password_hasher::PBKDF2_ITERATIONS};

/// Minimum interval between polls of the accounts directory.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Time that each account file adds to the poll interval. With thousands of files, this keeps polling at
/// about 1 % of a CPU core.
const POLL_INTERVAL_PER_FILE: Duration = Duration::from_millis(1);
/// How long a changed file must stay the same before it is applied. This avoids reading a file that an editor
/// has truncated but not yet written.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of invalid account files listed in the status and in log messages.
const MAX_LISTED_PROBLEMS: usize = 20;
const MAX_PASSWORD_BYTES: usize = 300;
/// Maximum size of an account file.
const MAX_FILE_BYTES: usize = 4096;
/// Prefix of a line that contains a certificate's SHA-256 fingerprint.
const CERTIFICATE_PREFIX: &str = "certificate:";

/// The reason why an account file cannot be used.
#[derive(Clone, Debug, PartialEq, Hash)]
enum AccountFileError {
    /// The file is empty or contains only whitespace. It is treated as if it did not exist.
    Blank,
    /// The file cannot be read or is invalid. Its account is left unchanged.
    Unreadable(String),
}

/// The bytes of an account file, or the reason why it cannot be read.
type FileContents = Result<Box<[u8]>, AccountFileError>;

/// The contents of the accounts directory.
struct AccountFiles {
    /// One entry for each file that is not blank.
    entries: ManagedEntries,
    /// The files that cannot be used, by name.
    errors: BTreeMap<String, AccountFileError>,
}

/// The result of one scan of the accounts directory.
///
/// Holds `None` if no directory is configured, and an error message if the directory cannot be read.
pub(crate) struct AccountsScan(Option<Result<AccountFiles, String>>);

impl AccountsScan {
    /// Returns the configured accounts, or `None` if the accounts directory could not be read.
    pub(crate) fn entries(&self) -> Option<ManagedEntries> {
        // No directory is configured. An empty set locks the managed accounts of an earlier configuration.
        let Some(files) = &self.0 else { return Some(ManagedEntries::default()) };
        Some(files.as_ref().ok()?.entries.clone())
    }

    pub(crate) fn status(&self, room: &Directory) -> Option<ManagedAccountsStatus> {
        let max_nick_length = usize::from(room.settings().limits.nick_length);
        let mut status = ManagedAccountsStatus::default();
        let mut add = |entry: &str, problem: Option<String>| {
            let Some(problem) = problem else {
                status.usable += 1;
                return;
            };
            status.unusable += 1;
            if status.problems.len() < MAX_LISTED_PROBLEMS {
                status.problems.push(EntryProblem { entry: entry.to_owned(), problem });
            }
        };
        match self.0.as_ref()? {
            Err(error) => add(".", Some(format!("the directory cannot be read: {error}"))),
            Ok(files) => {
                for (name, error) in &files.errors {
                    add(name, Some(error.message()));
                }
                for (name, _) in files.entries.usable() {
                    let is_too_long = name.len() > max_nick_length && !room.is_or_was_managed(name);
                    let too_long = || {
                        format!(
                            "its name has more than {max_nick_length} bytes: raise chat.limits.nickLength"
                        )
                    };
                    add(name, is_too_long.then(too_long));
                }
            }
        }
        status.is_locked_out =
            status.usable == 0 && room.accounts().all(|account| room.is_locked(&account.name));
        Some(status)
    }
}

impl AccountFileError {
    fn message(&self) -> String {
        match self {
            Self::Blank => "it is blank, so its account is locked: write a password into it".to_owned(),
            Self::Unreadable(problem) => problem.clone(),
        }
    }
}

/// Spawns a thread that watches the accounts directory. The returned channel receives an initial scan, and
/// another after every change.
///
/// `network` is the IRC network name. It is part of the password salt, so that the same password has
/// different hashes in different rooms.
pub(crate) fn watch(directory: Option<PathBuf>, network: String) -> io::Result<mpsc::Receiver<AccountsScan>> {
    let (sender, receiver) = mpsc::channel();
    thread::Builder::new().name("managed-accounts".into()).spawn(move || {
        let Some(directory) = directory else {
            let _ = sender.send(AccountsScan(None));
            return;
        };
        // Detect changes by checksum, because a copy of up to 100,000 files would use too much memory.
        let mut applied_checksum = None;
        loop {
            let polled_checksum = visit_account_files(&directory, |_, _| {});
            if applied_checksum.as_ref() != Some(&polled_checksum) {
                thread::sleep(DEBOUNCE_DELAY);
                // Hashing many passwords can take minutes, so read all files first.
                let mut contents = Vec::new();
                let checksum = visit_account_files(&directory, |name, bytes| contents.push((name, bytes)));
                if checksum != polled_checksum {
                    continue;
                }
                let files = checksum.map(|_| build_accounts(contents, &network));
                log_scan(&directory, &files);
                if sender.send(AccountsScan(Some(files))).is_err() {
                    return;
                }
            }
            let file_count = polled_checksum.as_ref().map_or(0, |checksum| checksum.file_count);
            applied_checksum = Some(polled_checksum);
            thread::sleep(MIN_POLL_INTERVAL.max(POLL_INTERVAL_PER_FILE * file_count));
        }
    })?;
    Ok(receiver)
}

fn log_scan(directory: &Path, found: &Result<AccountFiles, String>) {
    let files = match found {
        Ok(files) => files,
        Err(error) => {
            let directory = directory.display();
            return tracing::warn!(%directory, error, "cannot read the managed accounts; keeping the previous ones");
        }
    };
    for (entry, error) in files.errors.iter().take(MAX_LISTED_PROBLEMS) {
        tracing::warn!(entry, problem = error.message(), "a managed account's file is unusable");
    }
    let accounts = files.entries.usable().count();
    tracing::info!(accounts, "loaded the managed accounts");
}

/// Derives an account's password salt from the network and account names.
///
/// The salt is deterministic, so an unchanged password has the same hash on every node and after every
/// restart.
fn account_salt(network: &str, account: &str) -> [u8; 16] {
    derive_salt(format!("{network}\0{}", account.to_ascii_lowercase()).as_bytes())
}

/// A credential parsed from one line of an account file.
#[derive(Clone, Debug, PartialEq)]
enum CredentialLine {
    Password(String),
    Hash(PasswordKeys),
    Certificate(Fingerprint),
}

fn build_credentials(lines: &[CredentialLine], salt: [u8; 16]) -> Credentials {
    let mut credentials = Credentials::default();
    for line in lines {
        match line {
            CredentialLine::Password(password) => {
                credentials.password = Some(derive_password_keys(password, salt, PBKDF2_ITERATIONS));
            }
            CredentialLine::Hash(keys) => credentials.password = Some(keys.clone()),
            CredentialLine::Certificate(certificate) => {
                credentials.certificates.insert(*certificate);
            }
        }
    }
    credentials
}

/// A checksum of the names and contents of all account files. It does not depend on the order of the files.
#[derive(Default, PartialEq)]
struct DirectoryChecksum {
    file_count: u32,
    hash_sum: u64,
}

/// Calls `visit` with the name and the contents of each account file in `directory`. Skips dotfiles, which
/// Kubernetes creates in mounted volumes. Returns the checksum of the files.
fn visit_account_files(
    directory: &Path,
    mut visit: impl FnMut(String, FileContents),
) -> Result<DirectoryChecksum, String> {
    let mut checksum = DirectoryChecksum::default();
    for entry in fs::read_dir(directory).map_err(|error| error.to_string())? {
        let entry = entry.map_err(|error| error.to_string())?;
        let account = entry.file_name().to_string_lossy().into_owned();
        if account.starts_with('.') {
            continue;
        }
        let bytes = read_account_file(&account, &entry.path());
        let mut hasher = DefaultHasher::new();
        (&account, &bytes).hash(&mut hasher);
        checksum.hash_sum = checksum.hash_sum.wrapping_add(hasher.finish());
        checksum.file_count += 1;
        visit(account, bytes);
    }
    Ok(checksum)
}

/// Parses the contents of all account files, and hashes their passwords.
fn build_accounts(contents: Vec<(String, FileContents)>, network: &str) -> AccountFiles {
    let mut entries = Vec::with_capacity(contents.len());
    let mut errors = BTreeMap::new();
    for (name, bytes) in contents {
        let credentials = bytes.and_then(|bytes| match parse_account_file(&bytes) {
            Ok(lines) if lines.is_empty() => Err(AccountFileError::Blank),
            Ok(lines) => Ok(build_credentials(&lines, account_salt(network, &name))),
            Err(problem) => Err(AccountFileError::Unreadable(problem.to_owned())),
        });
        if let Err(error) = &credentials {
            errors.insert(name.clone(), error.clone());
        }
        entries.push(ManagedEntry { name: name.into(), credentials: credentials.ok() });
    }
    reject_conflicting_names(&mut entries, &mut errors);
    entries.retain(|entry| errors.get(&*entry.name) != Some(&AccountFileError::Blank));
    AccountFiles { entries: ManagedEntries::new(entries), errors }
}

/// Marks accounts as unusable if their names differ only in case.
fn reject_conflicting_names(entries: &mut [ManagedEntry], errors: &mut BTreeMap<String, AccountFileError>) {
    entries.sort_by_cached_key(|entry| Folded::new(&entry.name));
    let same_account = entries.chunk_by_mut(|a, b| casemap::eq_ignore_case(&a.name, &b.name));
    for conflicting in same_account.filter(|entries| entries.len() > 1) {
        let mut names: Vec<_> = conflicting.iter().map(|entry| &*entry.name).collect();
        names.sort_unstable();
        let problem = format!(
            "{} are the same account, because names are case-insensitive: keep only one",
            names.join(" and ")
        );
        for entry in conflicting {
            entry.credentials = None;
            errors.insert(entry.name.to_string(), AccountFileError::Unreadable(problem.clone()));
        }
    }
}

fn read_account_file(account: &str, file: &Path) -> FileContents {
    if !name::is_valid_nick(account, usize::from(ChatLimits::MAX.nick_length)) {
        let problem = "its name is not a nick: each account needs an entry of its own, with a name such as ann, and \
                       the password as its content";
        return Err(AccountFileError::Unreadable(problem.to_owned()));
    }
    // Opening a FIFO would block forever.
    if !file.is_file() {
        return Err(AccountFileError::Unreadable("it is not a file".to_owned()));
    }
    let mut bytes = Vec::new();
    // Read more than the limit, because a UTF-16 file is larger than its decoded text.
    let read_limit = 4 * MAX_FILE_BYTES as u64;
    let read = File::open(file).and_then(|file| file.take(read_limit).read_to_end(&mut bytes));
    read.map_err(|error| AccountFileError::Unreadable(format!("it cannot be read: {error}")))?;
    Ok(bytes.into())
}

/// Parses the contents of an account file. Error messages never include the contents.
fn parse_account_file(bytes: &[u8]) -> Result<Vec<CredentialLine>, &'static str> {
    let text = contract::text_encoding::decode(bytes).filter(|text| text.len() <= MAX_FILE_BYTES);
    let text = text.ok_or("it must be text of at most 4096 bytes")?;
    let lines =
        text.lines().filter(|line| !line.trim().is_empty()).map(parse_line).collect::<Result<Vec<_>, _>>()?;
    let passwords = lines.iter().filter(|line| !matches!(line, CredentialLine::Certificate(_))).count();
    if passwords > 1 { Err("it has several lines with a password: keep one of them") } else { Ok(lines) }
}

fn parse_line(line: &str) -> Result<CredentialLine, &'static str> {
    if let Some(certificate) = line.strip_prefix(CERTIFICATE_PREFIX) {
        let problem = "a certificate must be given as its SHA-256 fingerprint: 64 hexadecimal digits after certificate:";
        return parse_fingerprint(certificate).map(CredentialLine::Certificate).ok_or(problem);
    }
    if line.starts_with(scram_hash::PREFIX) {
        let problem = "its password hash is incomplete: generate it again with chat-node hash-password";
        return scram_hash::parse(line).map(CredentialLine::Hash).ok_or(problem);
    }
    if line.len() > MAX_PASSWORD_BYTES {
        return Err("its password has more than 300 bytes");
    }
    Ok(CredentialLine::Password(line.to_owned()))
}

/// Parses a hexadecimal SHA-256 fingerprint. Ignores spaces, and the colons that
/// `openssl x509 -fingerprint -sha256` prints.
fn parse_fingerprint(text: &str) -> Option<Fingerprint> {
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
        let mut found = Vec::new();
        let parse = |bytes: FileContents| parse_account_file(&bytes.expect("a readable file"));
        visit_account_files(dir.path(), |name, bytes| found.push((name, parse(bytes)))).expect("a directory");
        let password = CredentialLine::Password("correct-horse".to_owned());
        assert_eq!(found, [("ann".to_owned(), Ok(vec![password]))]);
        assert!(visit_account_files(&dir.path().join("missing"), |_, _| {}).is_err());
    }

    #[test]
    fn a_blank_entry_counts_as_missing_and_an_unreadable_one_changes_nothing() {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in
            [("ann", ""), ("bob", " \r\n"), ("cy", "one\ntwo"), ("Dee", "a"), ("dee", "b"), ("eve", "c")]
        {
            fs::write(dir.path().join(name), text).expect("written");
        }
        fs::create_dir(dir.path().join("fay")).expect("created");
        let reading =
            watch(Some(dir.path().into()), "chat".into()).expect("a thread").recv().expect("a reading");
        let entries = reading.entries().expect("a directory");
        // `None` means that the account has no entry.
        let has_credentials = |name| entries.get(name).map(|entry| entry.credentials.is_some());
        let found = ["ann", "bob", "cy", "dee", "eve", "fay"].map(has_credentials);
        assert_eq!(found, [None, None, Some(false), Some(false), Some(true), Some(false)]);
        let status = reading.status(&Directory::new(chat_state::ids::Lineage(0))).expect("a status");
        assert_eq!((status.usable, status.unusable, status.is_locked_out), (1, 6, false));
    }

    #[test]
    fn an_account_has_a_password_or_certificates_or_both() {
        let hex = "AB".repeat(32);
        let colons = vec!["ab"; 32].join(":");
        let certificate = CredentialLine::Certificate(Fingerprint([0xab; 32]));
        let hash = scram_hash::hash("correct-horse", [1; 16]);
        let keys = derive_password_keys("correct-horse", [1; 16], PBKDF2_ITERATIONS);
        for (text, expected) in [
            (format!("{CERTIFICATE_PREFIX}{hex}\r\n"), vec![certificate.clone()]),
            (
                format!("secret\n{CERTIFICATE_PREFIX}{colons}"),
                vec![CredentialLine::Password("secret".into()), certificate],
            ),
            (hash, vec![CredentialLine::Hash(keys)]),
        ] {
            assert_eq!(parse_account_file(text.as_bytes()), Ok(expected), "{text}");
        }
        for text in ["one\ntwo", "certificate:abcd", "SCRAM-SHA-256$4096:c2FsdA==$x:y", &"x".repeat(301)] {
            assert!(parse_account_file(text.as_bytes()).is_err(), "{text}");
        }
    }
}
