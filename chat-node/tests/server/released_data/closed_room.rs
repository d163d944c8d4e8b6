//! The sample of a single node that requires accounts, and admits guests with a shared password.
//!
//! The main scenario cannot cover this, because its guests connect without a password.

use std::{fs, path::Path};

use chat_features::FeatureLevel;

use super::{
    files,
    members::{PASSWORD, become_server_operator},
    resumable_client::{RESUMABLE, ResumableClient, Session},
    rooms::{self, LocalRoom},
    sample_provider::SampleProvider,
    samples_of,
};
use crate::{
    client::Client,
    closed_rooms::assert_stays_closed,
    node::{Node, temp_dir, wait_until},
};

pub(super) const KIND: &str = "closed";
const SHARED_PASSWORD: &str = "open-sesame";

#[test]
fn guests_of_a_released_room_depend_on_its_shared_password() {
    let provider = SampleProvider::start();
    let empty = temp_dir();
    assert!(provider.accepts_token(start_node(empty.path(), &provider).irc, "ida", "ida"));
    for sample in samples_of(KIND) {
        let sessions = fs::read(sample.with_extension("json")).expect("read");
        let sessions: [Session; 2] = serde_json::from_slice(&sessions).expect("a session for each day");
        let directory = temp_dir();
        files::unpack(&sample, &directory.path().join("data"));
        let node = start_node(directory.path(), &provider);
        let mut guests = sessions.map(|session| ResumableClient::resume(node.irc, session));

        assert!(!provider.accepts_token(node.irc, "ida", "ida"), "the sign-out of all users is forgotten");

        guests.iter_mut().for_each(ResumableClient::sync);
        fs::write(directory.path().join("accounts/everybody"), "another-password").expect("written");
        for guest in &mut guests {
            guest.wait("ERROR ");
        }
    }
}

/// The sample's feature level stores no access policy, so the node must conclude from the accounts.
#[test]
fn a_released_room_stays_closed_without_account_settings() {
    for sample in samples_of(KIND) {
        let directory = temp_dir();
        let data = directory.path().join("data");
        files::unpack(&sample, &data);
        // The room reaches the latest level at the first start.
        for _ in 0..2 {
            let node = Node::start_with(&data, &LocalRoom::config(""));
            wait_until("the level has risen", || node.status().feature_level == FeatureLevel::SUPPORTED);
            assert_stays_closed(&node);
            ResumableClient::sign_in(node.irc, "mod", PASSWORD).quit("");
            node.kill();
        }
        let node = Node::start_with(&data, &LocalRoom::config("accounts: {required: false}\n"));
        Client::registered(&node, "visitor");
    }
}

/// Creates the sample, unless it exists. The first guest is in the snapshots, and the second guest only in the log.
pub(super) fn make_sample(sample: &Path, provider: &SampleProvider) {
    let sessions_file = sample.with_extension("json");
    if sessions_file.exists() {
        return;
    }
    let directory = temp_dir();
    let node = start_node(directory.path(), provider);
    let mut operator = ResumableClient::sign_in(node.irc, "mod", PASSWORD);
    become_server_operator(&mut operator);
    operator.send_and_wait("NICKSERV LOGOUT ALL-USERS", "All devices are signed out");
    drop(operator);
    let first = connect_guest(&node, "guest1").drop_connection();
    rooms::stop(&mut vec![node]);
    let node = start_node(directory.path(), provider);
    let second = connect_guest(&node, "guest2").drop_connection();
    node.kill();
    files::pack(&directory.path().join("data"), sample);
    fs::write(sessions_file, serde_json::to_string_pretty(&[first, second]).expect("JSON") + "\n")
        .expect("written");
}

fn connect_guest(node: &Node, nick: &str) -> ResumableClient {
    let mut client = Client::connect(node.irc);
    client.send(&format!("PASS {SHARED_PASSWORD}"));
    ResumableClient::from_registered(client.register(nick, RESUMABLE), nick)
}

/// Starts a node whose data and account files are in `directory`.
fn start_node(directory: &Path, provider: &SampleProvider) -> Node {
    let accounts = directory.join("accounts");
    fs::create_dir_all(&accounts).expect("created");
    fs::write(accounts.join("mod"), PASSWORD).expect("written");
    fs::write(accounts.join("everybody"), SHARED_PASSWORD).expect("written");
    let settings = format!(
        "resumeWindow: 30d\n\
         accounts: {{required: true, guests: everybody, operators: [mod], directory: '{}', {}}}\n",
        accounts.display(),
        provider.oidc_yaml()
    );
    let node = Node::spawn(
        provider.proxied_binary().command(),
        &directory.join("data"),
        &LocalRoom::config(&settings),
    );
    wait_until("the managed accounts exist", || node.status().managed_accounts.is_some());
    node
}
