//! Tests how nodes authenticate to NATS, and that they reload changed passwords and credentials files.

use std::{cell::Cell, fmt::Write as _, net::SocketAddr, sync::mpsc, thread, time::Duration};

use chat_jetstream::{
    Options,
    test_server::{AdminAuth, TestServer},
};
use chat_log::log::RejectReason;
use fixtures::{
    PROCESS_TIMEOUT, StoreServer,
    relay::{self, forward_unchanged},
    replace_file, wait_until,
};
use nkeys::{KeyPair, KeyPairType};
use serde_json::{Value, json};

use crate::{node, open_error};

#[test]
fn a_changed_password_is_reloaded() {
    let users = |password: &str| {
        format!(
            "authorization {{ users: [ {{ user: admin, password: admin }}, {{ user: chat, password: {password} }} ] }}"
        )
    };
    let mut server = TestServer::start_with(&users("first"), AdminAuth::Password);
    let url = |password: &str| format!("nats://chat:{password}@{}", server.address());
    let (first, second) = (url("first"), url("second"));
    server.write_url(&first);
    let mut node = node(server.options(1), 1);
    node.commit_message();
    server.restart_with(&users("second"), AdminAuth::Password);
    node.wait_until_read_only(Some(RejectReason::StoreUnreachable));
    server.write_url(&second);
    node.wait_until_read_only(None);
    node.commit_message();
}

/// Returns the server's connection list from its monitoring endpoint.
fn connections(monitoring: SocketAddr) -> String {
    harness::admin::Admin::at(monitoring)
        .with_timeout(PROCESS_TIMEOUT)
        .get("/connz?auth=1")
        .expect("a report")
}

#[test]
fn a_connection_is_replaced_when_its_user_changes() {
    let monitoring = harness::reserve();
    let settings = format!(
        "http: \"{monitoring}\"\nauthorization {{ users: [ {{ user: admin, password: admin }}, \
         {{ user: old, password: sesame }}, {{ user: new, password: sesame }} ] }}"
    );
    let server = TestServer::start_with(&settings, AdminAuth::Password);
    server.write_url(&format!("nats://old:sesame@{}", server.address()));
    let mut node = node(server.options(1), 1);
    node.commit_message();
    assert!(connections(monitoring).contains("\"old\""));
    server.write_url(&format!("nats://new:sesame@{}", server.address()));
    wait_until("only the new user is connected", || {
        let connections = connections(monitoring);
        connections.contains("\"new\"") && !connections.contains("\"old\"")
    });
    node.commit_message();
}

#[test]
fn a_token_signs_in() {
    let server = TestServer::start_with("authorization { token: sesame }", AdminAuth::Token("sesame"));
    server.write_url(&format!("nats://sesame@{}", server.address()));
    node(server.options(1), 1).commit_message();
}

/// Encodes `bytes` as unpadded base64url, as used in JWTs.
fn base64(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let number =
            chunk.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)) << (8 * (3 - chunk.len()));
        for digit in 0..=chunk.len() {
            text.push(char::from(ALPHABET[number >> (18 - 6 * digit) & 63]));
        }
    }
    text
}

/// Returns a NATS JWT about `subject`, signed by `issuer`.
fn token(issuer: &KeyPair, subject: &KeyPair, issued_at: u64, nats: &Value) -> String {
    let header = json!({"typ": "JWT", "alg": "ed25519-nkey"});
    let claims = json!({
        "jti": "test", "iat": issued_at, "iss": issuer.public_key(), "sub": subject.public_key(), "name": "test",
        "nats": nats,
    });
    let mut token =
        format!("{}.{}", base64(header.to_string().as_bytes()), base64(claims.to_string().as_bytes()));
    let signature = issuer.sign(token.as_bytes()).expect("signed");
    write!(token, ".{}", base64(&signature)).expect("writing to a string does not fail");
    token
}

/// Creates a NATS operator for `account` and a user. Returns the server configuration and the user's
/// credentials file.
///
/// The configuration revokes all users issued before `time`.
fn operator(account: &KeyPair, time: u64) -> (String, String) {
    let unlimited = json!({"mem_storage": -1, "disk_storage": -1, "streams": -1, "consumer": -1});
    operator_with_limits(account, time, unlimited)
}

/// Like [`operator`], but with the given JetStream limits in the account's JWT.
pub(crate) fn operator_with_limits(account: &KeyPair, time: u64, limits: Value) -> (String, String) {
    let (operator, user) = (KeyPair::new(KeyPairType::Operator), KeyPair::new(KeyPairType::User));
    let of_account = |account: &KeyPair, mut limits: Value| {
        for unlimited in ["subs", "data", "payload", "imports", "exports", "conn", "leaf"] {
            limits[unlimited] = json!(-1);
        }
        limits["wildcards"] = json!(true);
        let revocations = json!({"*": time - 1});
        let nats = json!({"type": "account", "version": 2, "limits": limits, "revocations": revocations});
        token(&operator, account, time, &nats)
    };
    let of_operator = token(&operator, &operator, time, &json!({"type": "operator", "version": 2}));
    let of_user = token(
        account,
        &user,
        time,
        &json!({"type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1}),
    );
    let system = KeyPair::new(KeyPairType::Account);
    let settings = format!(
        "operator: {of_operator}\nresolver: MEMORY\nsystem_account: {}\nresolver_preload: {{ {}: {}, {}: {} }}",
        system.public_key(),
        system.public_key(),
        // The system account may not have JetStream.
        of_account(&system, json!({})),
        account.public_key(),
        of_account(account, limits)
    );
    let credentials = format!(
        "-----BEGIN NATS USER JWT-----\n{of_user}\n------END NATS USER JWT------\n\n\
         -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
        user.seed().expect("a new key has one")
    );
    (settings, credentials)
}

#[test]
fn a_credentials_file_signs_in_and_is_reloaded() {
    let account = KeyPair::new(KeyPairType::Account);
    let (settings, credentials) = operator(&account, 10);
    let mut server = TestServer::start_with(&settings, AdminAuth::Credentials(credentials.clone()));
    let file = server.write_file("credentials", "nothing");
    let options = Options { credentials_file: Some(file), ..server.options(1) };
    let error = open_error(options.clone());
    assert!(error.contains("does not hold the JWT and the nkey seed"), "{error}");
    let another = KeyPair::new(KeyPairType::Account);
    server.write_file("credentials", &operator(&another, 10).1);
    let error = open_error(options.clone());
    assert!(error.contains("refuse the user, password, token or credentials file"), "{error}");
    server.write_file("credentials", &credentials);
    let mut node = node(options, 1);
    node.commit_message();
    let (settings, credentials) = operator(&account, 20);
    server.restart_with(&settings, AdminAuth::Credentials(credentials.clone()));
    node.wait_until_read_only(Some(RejectReason::StoreUnreachable));
    server.write_file("credentials", &credentials);
    node.wait_until_read_only(None);
    node.commit_message();
}

#[test]
fn a_url_that_changes_while_the_node_connects_is_used() {
    let server = TestServer::start();
    let mut node = node(server.options(1), 1);
    node.commit_message();
    let (address, url_file, url) = (server.address(), server.url_file(), server.url());
    let (connecting, is_connecting) = mpsc::channel();
    let (nobody, is_first) = (harness::reserve(), Cell::new(true));
    let slow = move || {
        // The first attempt fails, as while a server restarts.
        if is_first.replace(false) {
            return nobody;
        }
        replace_file(url_file.clone(), &url);
        // Wait for several heartbeats, each of which rereads the URL file.
        thread::sleep(Duration::from_millis(700));
        let _ = connecting.send(());
        address
    };
    server.write_url(&server.url_at(relay::start(
        harness::reserve(),
        slow,
        forward_unchanged,
        forward_unchanged,
    )));
    is_connecting.recv_timeout(PROCESS_TIMEOUT).expect("the node follows the URL");
    node.commit_message();
}
