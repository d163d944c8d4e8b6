//! The commands `backup` and `restore`, with a real server that speaks S3.

use std::{fs, process::Command};

use base64::{Engine, prelude::BASE64_STANDARD};
use chat_backup::test_server::{ACCESS_KEY, SECRET_KEY, TestServer, WRITE_ONLY_ACCESS_KEY};

use super::{
    Witness,
    commands::{LOCAL, Original, backup, fails_with, outcome, restore},
};
use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, temp_dir},
    pki::Authority,
};

const FOLDER: &str = "s3://backups/team/lounge";

/// Gives the command no other variables than those of the test's server.
fn at(mut command: Command, endpoint: &str) -> Command {
    command.env_clear().env("AWS_ENDPOINT_URL", endpoint).env("AWS_ACCESS_KEY_ID", ACCESS_KEY);
    // As `kubectl create secret --from-file` stores it.
    command.env("AWS_SECRET_ACCESS_KEY", format!("{SECRET_KEY}\n"));
    command
}

/// Fills the history with more than one part of an upload, which cannot be compressed.
fn fill(node: &Node) {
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
