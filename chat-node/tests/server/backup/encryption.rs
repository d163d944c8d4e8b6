//! Backups that are encrypted to public keys.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use age::secrecy::ExposeSecret;

use super::{
    Witness,
    commands::{LOCAL, Original, backup, fails_with, files, outcome, restore},
};
use crate::node::{NO_RATE_LIMIT, Node};

pub(crate) struct Key {
    pub(crate) public: String,
    pub(crate) private: String,
}

impl Key {
    #[allow(deprecated, reason = "`age-keygen` makes classic keys by default")]
    pub(crate) fn classic() -> Self {
        let key = age::x25519::Identity::generate();
        Self { public: key.to_public().to_string(), private: key.to_string().expose_secret().to_owned() }
    }

    fn post_quantum() -> Self {
        let key = age::pq::Identity::generate();
        Self { public: key.to_public().to_string(), private: key.to_string().expose_secret().to_owned() }
    }
}

impl Original {
    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.directory.path().join(name);
        fs::write(&path, content).expect("written");
        path
    }

    /// Takes a backup that is encrypted to `recipient`, and returns its path. The backup directory must have
    /// been empty.
    fn back_up_to(&self, recipient: &str) -> PathBuf {
        outcome(backup(&self.node, self.folder()).args(["--recipient", recipient])).expect("a backup");
        let [name] = files(&self.folder()).try_into().expect("one file");
        self.folder().join(name)
    }

    fn restore_with(&self, key_file: &Path) -> Command {
        let mut command = restore(self.folder(), &self.directory.path().join("new"), LOCAL);
        command.arg("--private-key-file").arg(key_file);
        command
    }
}

#[test]
fn each_private_key_opens_a_backup() {
    for new_key in [Key::classic, Key::post_quantum] {
        let (original, [ann, bob, stranger]) = (Original::start(), [(); 3].map(|()| new_key()));
        let recipients = original.write("recipients", format!("# Bob\r\n{}\r\n", bob.public));
        let mut command = backup(&original.node, original.folder());
        command.args(["--recipient", &ann.public, "--recipients-file"]).arg(recipients);
        let (witness, printed) = Witness::of(&original.node, || outcome(&mut command).expect("a backup"));
        let [name] = files(&original.folder()).try_into().expect("one file");
        let stored = fs::read(original.folder().join(&name)).unwrap();
        assert!(name.ends_with(".tar.gz.age") && stored.starts_with(b"age-encryption.org/v1\n"), "{name}");
        assert!(printed.contains(&format!("({} bytes)", stored.len())), "{printed}");

        let several = format!(
            "# old\r\n{}\r\n\r\n# public key: {}\r\n  {} ",
            stranger.private, bob.public, bob.private
        );
        let from_windows: Vec<_> =
            format!("\u{feff}{}\r\n", ann.private).encode_utf16().flat_map(u16::to_le_bytes).collect();
        for key_file in [several.into_bytes(), from_windows] {
            outcome(&mut original.restore_with(&original.write("key", key_file))).expect("restored");
        }
        let data = original.directory.path().join("new");
        witness.resumes(&Node::start_with(&data, &format!("{NO_RATE_LIMIT}{LOCAL}")));
    }
}

#[test]
fn a_missing_or_wrong_key_and_damage_are_named() {
    let (original, key, other) = (Original::start(), Key::classic(), Key::classic());
    let file = original.back_up_to(&key.public);
    let data = original.directory.path().join("new");
    fails_with(restore(&file, &data, LOCAL).arg("--optional"), &["is encrypted", "no key", "privateKeyFrom"]);
    fails_with(
        original.restore_with(&data.join("typo")).arg("--optional"),
        &["is encrypted", "typo is missing"],
    );
    for (content, problem) in [
        (other.private.as_str(), "the wrong one"),
        (&key.public, "has a public key"),
        (&key.private[..60], "not a whole private key"),
        ("# nothing\n", "has no key"),
        ("age-encryption.org/v1\n", "is itself encrypted"),
    ] {
        let error = outcome(&mut original.restore_with(&original.write("key", content))).unwrap_err();
        assert!(error.contains(problem) && !error.contains("AGE-SECRET-KEY-1"), "{error}");
    }
    let error = outcome(&mut original.restore_with(Path::new(&key.private))).unwrap_err();
    assert!(error.contains("in place of a file's name") && !error.contains(&key.private), "{error}");

    let (key_file, whole) = (original.write("key", &key.private), fs::read(&file).unwrap());
    let mut changed = whole.clone();
    *changed.last_mut().unwrap() ^= 1;
    for damaged in [&whole[..40], &whole[..whole.len() - 1], &changed[..]] {
        fs::write(&file, damaged).unwrap();
        fails_with(&mut original.restore_with(&key_file), &["is damaged"]);
    }
    assert_eq!(files(&data), ["lock"]);
}

#[test]
fn a_bad_recipient_is_not_repeated_and_nothing_is_stored() {
    let (original, key) = (Original::start(), Key::classic());
    let key_file = original.write("key", format!("# public key: {}\n{}\n", key.public, key.private));
    let no_keys = original.write("none", "# nobody\n");
    for (flag, value, problem) in [
        ("--recipient", key.private.as_str(), "has a private key"),
        ("--recipient", &key.public[..50], "has a typo"),
        ("--recipient", "", "has no key"),
        ("--recipients-file", key_file.to_str().unwrap(), "has a private key"),
        ("--recipients-file", no_keys.to_str().unwrap(), "has no key"),
        ("--recipients-file", &key.private, "in place of a file's name"),
    ] {
        let error = outcome(backup(&original.node, original.folder()).args([flag, value])).unwrap_err();
        assert!(error.contains(problem) && !error.contains(&key.private), "{error}");
    }
    assert!(!original.folder().exists());
}

#[test]
fn plain_backups_expire_behind_encrypted_ones() {
    let original = Original::start();
    let plain = original.back_up();
    let name = plain.file_name().unwrap().to_str().unwrap();
    let older = format!("20200101T000000Z-{}", name.split_once('-').expect("a data ID").1);
    fs::rename(&plain, original.folder().join(older)).unwrap();
    let mut command = backup(&original.node, original.folder());
    outcome(command.args(["--keep", "1", "--recipient", &Key::classic().public])).expect("a backup");
    let left = files(&original.folder());
    assert!(left.len() == 1 && left[0].ends_with(".age"), "{left:?}");
}

/// Tests that need the `age` and `age-keygen` binaries in `PATH`.
mod age_tool {
    use super::*;

    #[test]
    fn the_tool_makes_the_key_and_opens_the_backup() {
        let original = Original::start();
        let [key_file, plain] = ["key.txt", "plain.tar.gz"].map(|name| original.directory.path().join(name));
        outcome(Command::new("age-keygen").arg("--output").arg(&key_file)).expect("a key");
        let public = outcome(Command::new("age-keygen").arg("-y").arg(&key_file)).expect("its public key");
        let file = original.back_up_to(&public);
        outcome(&mut original.restore_with(&key_file)).expect("restored");

        let mut age = Command::new("age");
        outcome(age.args(["--decrypt", "--identity"]).arg(key_file).arg("--output").arg(&plain).arg(file))
            .expect("decrypted");
        outcome(&mut restore(plain, &original.directory.path().join("second"), LOCAL)).expect("restored");
    }
}
