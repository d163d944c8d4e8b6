//! Tests the `backup` and `restore` commands against a real S3-compatible server.

use std::{fs, process::Command, thread};

use base64::{Engine, prelude::BASE64_STANDARD};
use chat_backup::test_server::{ACCESS_KEY, SECRET_KEY, TestServer, WRITE_ONLY_ACCESS_KEY};
use fixtures::relay;

use super::{
    Witness,
    commands::{LOCAL, Original, backup, fails_with, outcome, restore},
    encryption::Key,
    folders::{list, listed},
};
use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, eventually, temp_dir, until},
    pki::{Authority, Pair},
};

pub(super) const FOLDER: &str = "s3://backups/team/lounge";

/// Replaces the environment of `command` with the S3 `endpoint` and the test server's credentials.
pub(super) fn at(mut command: Command, endpoint: &str) -> Command {
    command.env_clear().env("AWS_ENDPOINT_URL", endpoint).env("AWS_ACCESS_KEY_ID", ACCESS_KEY);
    // Add a trailing newline, as in a Secret created with `kubectl create secret --from-file`.
    command.env("AWS_SECRET_ACCESS_KEY", format!("{SECRET_KEY}\n"));
    command
}

/// Fills the history with incompressible messages, so that a backup needs a multipart upload.
pub(super) fn fill(node: &Node) {
    let mut writer = Client::tcp(node).register("writer", "message-tags echo-message");
    for channel in 0..4 {
        writer.join(&format!("#noise{channel}"));
        for _ in 0..900 {
            let mut noise = [0; 3_000];
            getrandom::fill(&mut noise).expect("random bytes");
            writer.send(&format!("@+noise={} PRIVMSG #noise{channel} :noise", BASE64_STANDARD.encode(noise)));
            writer.wait(" :noise");
        }
    }
}

#[test]
fn a_room_continues_from_a_bucket() {
    let server = TestServer::start_at(harness::reserve(), None);
    let endpoint = format!("http://{}", server.address());
    let original = Original::start();
    let back_up = || {
        let printed =
            outcome(at(backup(&original.node, FOLDER), &endpoint).args(["--keep", "1"])).expect("a backup");
        let words: Vec<_> = printed.split([' ', '(']).collect();
        (words[1].to_owned(), words[3].parse::<u64>().expect("its size"))
    };
    let (small, _) = back_up();
    fill(&original.node);
    let (ann, (large, bytes)) = Witness::of(&original.node, back_up);
    assert!(bytes > 8 << 20, "{bytes}");

    let data = original.directory.path().join("new");
    let newest = large.rsplit('/').next().expect("a name");
    fails_with(&mut at(restore(small, &data, LOCAL), &endpoint), &["does not exist", newest]);
    outcome(&mut at(restore(FOLDER, &data, LOCAL), &endpoint)).expect("restored");
    ann.resumes(&Node::start_with(&data, &format!("{NO_RATE_LIMIT}{LOCAL}")));
}

#[test]
fn mistakes_are_named() {
    let (address, directory, authority) = (harness::reserve(), temp_dir(), Authority::default());
    let pair = authority.issue(&address.ip().to_string());
    let [certificate, key, ca] =
        [("tls.crt", pair.certificate), ("tls.key", pair.key), ("ca.crt", authority.certificate)].map(
            |(name, text)| {
                fs::write(directory.path().join(name), text).expect("written");
                directory.path().join(name)
            },
        );
    let _server = TestServer::start_at(address, Some((&certificate, &key)));
    let original = Original::start();
    let to = |folder: &str| {
        let mut command = at(backup(&original.node, folder), &format!("https://{address}"));
        command.env("AWS_CA_BUNDLE", &ca);
        command
    };
    outcome(&mut to(FOLDER)).expect("a backup");
    fails_with(to(FOLDER).env_remove("AWS_CA_BUNDLE"), &["unknown CA", "AWS_CA_BUNDLE"]);
    fails_with(to(FOLDER).env("AWS_CA_BUNDLE", &key), &["holds no certificate"]);
    fails_with(to(FOLDER).env("AWS_SECRET_ACCESS_KEY", "guess"), &["AWS_SECRET_ACCESS_KEY is wrong"]);
    fails_with(to(FOLDER).env("AWS_ACCESS_KEY_ID", "nobody"), &["does not know AWS_ACCESS_KEY_ID"]);
    fails_with(to(FOLDER).env_remove("AWS_SECRET_ACCESS_KEY"), &["there are no credentials"]);
    fails_with(to(FOLDER).env("AWS_ENDPOINT_URL", address.to_string()), &["write https://HOST"]);
    fails_with(
        to(FOLDER).env("AWS_ENDPOINT_URL", format!("http://{}", harness::reserve())),
        &["Connection refused"],
    );
    fails_with(
        to("s3://typo/lounge").env("AWS_ACCESS_KEY_ID", WRITE_ONLY_ACCESS_KEY),
        &["cannot write s3://typo/lounge/"],
    );
    fails_with(&mut to(&format!("https://{address}/backups")), &["AWS_ENDPOINT_URL"]);

    let printed = outcome(to(FOLDER).env("AWS_ACCESS_KEY_ID", WRITE_ONLY_ACCESS_KEY).args(["--keep", "1"]));
    assert!(
        printed.as_ref().is_ok_and(|text| text.contains("expired backups are still there")),
        "{printed:?}"
    );
}

#[test]
fn a_large_backup_is_encrypted_in_a_bucket_that_was_empty() {
    let server = TestServer::start_at(harness::reserve(), None);
    let endpoint = format!("http://{}", server.address());
    let (original, key) = (Original::start(), Key::classic());
    let data = original.directory.path().join("new");
    let optional = |from: &str| {
        let mut command = at(restore(from, &data, LOCAL), &endpoint);
        command.arg("--optional");
        command
    };
    assert!(outcome(&mut optional(FOLDER)).unwrap().contains("is empty"));
    fails_with(&mut optional("s3://typo/team/lounge"), &["the bucket does not exist"]);
    fails_with(optional(FOLDER).env("AWS_SECRET_ACCESS_KEY", "guess"), &["is wrong"]);
    fails_with(optional(FOLDER).env("AWS_ACCESS_KEY_ID", WRITE_ONLY_ACCESS_KEY), &["s3:ListBucket"]);

    fill(&original.node);
    let mut command = at(backup(&original.node, FOLDER), &endpoint);
    command.args(["--recipient", &key.public]).env("AWS_CHECKSUM_ALGORITHM", "sha256\n");
    let (ann, printed) = Witness::of(&original.node, || outcome(&mut command).expect("a backup"));
    let [(name, bytes)] = listed(at(list(FOLDER), &endpoint)).try_into().expect("one backup");
    assert!(bytes > 8 << 20 && printed.contains(&format!("{name} ({bytes} bytes)")), "{printed}");
    fails_with(&mut optional("s3://backups/team"), &["is not empty", "lounge"]);
    fails_with(&mut optional(FOLDER), &["is encrypted"]);
    outcome(optional(FOLDER).arg("--private-key-file").arg(original.write("key", &key.private)))
        .expect("restored");
    ann.resumes(&Node::start_with(&data, &format!("{NO_RATE_LIMIT}{LOCAL}")));
}

#[test]
fn a_backup_waits_for_a_server_that_is_away() {
    let (address, original) = (harness::reserve(), Original::start());
    let mut command = at(backup(&original.node, FOLDER), &format!("http://{address}"));
    let server = TestServer::start_at(harness::reserve(), None);
    let taking = thread::spawn(move || outcome(command.args(["--wait", "1h"])));
    until("the first attempt has failed", || original.node.log_output().matches("sent a backup").count() > 1);
    let behind = server.address();
    relay::start(address, move || behind, relay::unchanged, relay::unchanged);
    taking.join().unwrap().expect("a backup");
}

#[test]
fn a_bucket_that_keeps_deleted_backups_is_reported() {
    let server = TestServer::start_at(harness::reserve(), None);
    let original = Original::start();
    let back_up_until_one_expires = || {
        let endpoint = format!("http://{}", server.address());
        let back_up = || {
            outcome(at(backup(&original.node, FOLDER), &endpoint).args(["--keep", "1"])).expect("a backup")
        };
        let first = back_up();
        let name = first.split(' ').nth(1).expect("its path");
        eventually("a backup has another name", || Some(back_up()).filter(|printed| !printed.contains(name)))
    };
    assert!(!back_up_until_one_expires().contains("still there"));
    server.enable_versioning();
    let printed = back_up_until_one_expires();
    assert!(printed.contains("still there") && printed.contains("noncurrent versions"), "{printed}");
}

#[test]
fn a_self_signed_certificate_is_trusted_when_it_is_given() {
    let (address, original) = (harness::reserve(), Original::start());
    let [pair, other] = [(); 2].map(|()| Pair::self_signed(&address.ip().to_string()));
    let certificate = original.write("public.crt", &pair.certificate);
    let _server =
        TestServer::start_at(address, Some((&certificate, &original.write("private.key", &pair.key))));
    let mut command = at(backup(&original.node, FOLDER), &format!("https://{address}"));
    command.args(["--wait", "1h"]);
    fails_with(&mut command, &["self-signed", "caFrom"]);
    fails_with(
        command.env("AWS_CA_BUNDLE", original.write("other.crt", &other.certificate)),
        &["self-signed"],
    );
    outcome(command.env("AWS_CA_BUNDLE", &certificate)).expect("a backup");
}
