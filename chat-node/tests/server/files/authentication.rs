//! Who may upload files.

use super::*;
use crate::{
    identity_provider::{MockProvider, sign_in_at},
    pki::CertificateAuthority,
    store::{RESUMABLE, read_resume_token},
};

fn post_with_session(node: &Node, resume_token: &str) -> Response {
    send(post(node).header("authorization", format!("Chatroom-Session {resume_token}")))
}

/// Tries to sign in over IRC, and returns the line that accepts or rejects the client.
fn try_password(node: &Node, nick: &str, password: &str) -> String {
    let mut client = Client::tcp(node);
    client.send(&format!("PASS {password}\r\nNICK {nick}\r\nUSER test 0 * :A test"));
    client.wait_any(&[" 001 ", "ERROR "])
}

#[test]
fn missing_or_wrong_credentials_are_rejected() {
    let (room, _ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    for request in [
        post(node),
        post(node).basic_auth("ann", Some("wrong-horse")),
        post_as(node, "unknown"),
        post(node).header("authorization", "Basic ???"),
        post(node).bearer_auth("no-provider"),
    ] {
        let response = send(request);
        assert_eq!(response.status, 401, "{}", response.text());
        assert!(response.header("www-authenticate").starts_with("Basic "));
    }
    assert!(room.stored_ids().is_empty());
}

#[test]
#[ignore = "slow"]
fn uploads_and_sign_ins_share_the_limit_on_wrong_passwords() {
    let (room, _ann) = Standalone::start(&files_yaml(""));
    let node = &room.node;
    create_account(node, "bob");
    for _ in 0..5 {
        assert!(try_password(node, "ann", "wrong-horse").starts_with("ERROR"));
        assert_eq!(send(post(node).basic_auth("ann", Some("wrong-horse"))).status, 401);
    }
    send(post_as(node, "ann")).assert_error(429, "wrong passwords");
    assert!(try_password(node, "ann", PASSWORD).contains("wrong passwords"));
    send(post_as(node, "bob")).created_url();
}

#[test]
fn a_session_can_upload_only_while_it_is_signed_in() {
    let (room, _ann) = Standalone::start(&files_yaml(""));
    let mut bob = Client::tcp(&room.node).register("bob", RESUMABLE);
    let token = read_resume_token(&mut bob);
    post_with_session(&room.node, &token).assert_error(403, "Guests cannot upload");
    bob.send(&format!("REGISTER * * {PASSWORD}"));
    bob.wait("REGISTER SUCCESS");
    post_with_session(&room.node, &token).created_url();

    bob.send("QUIT");
    bob.read_until_closed();
    wait_until("the token is invalid", || post_with_session(&room.node, &token).status != 201);
    post_with_session(&room.node, &token).assert_error(403, "session has ended");
}

#[test]
#[ignore = "slow"]
fn shared_banned_and_locked_accounts_cannot_upload() {
    let accounts = temp_dir();
    let names = ["admin", "everybody", "olga"];
    for name in names {
        fs::write(accounts.path().join(name), PASSWORD).expect("written");
    }
    let yaml = |keys: &str| {
        let directory = accounts.path().display();
        format!("{}accounts: {{directory: '{directory}', operators: [admin], {keys}}}\n", files_yaml(""))
    };
    let (room, mut ann) = Standalone::start(&yaml("required: false"));
    for name in names {
        wait_for_account(&mut ann, name);
    }
    let room = room.restart(&yaml("required: true, guests: everybody"));
    let node = &room.node;
    send(post_as(node, "everybody")).assert_error(403, "Guests cannot upload");
    let mut guest = sign_in(node, "visitor", RESUMABLE);
    post_with_session(node, &read_resume_token(&mut guest)).assert_error(403, "Guests cannot upload");

    let mut ann = sign_in(node, "ann", "");
    send(post_as(node, "ann")).created_url();
    let mut admin = sign_in(node, "admin", "");
    admin.send("OPER admin");
    admin.wait(" 381 ");
    admin.send("KLINE 1d ~a:ann :spam");
    ann.read_until_closed();
    send(post_as(node, "ann")).assert_error(403, "banned");

    let mut olga = sign_in(node, "olga", RESUMABLE);
    let token = read_resume_token(&mut olga);
    post_with_session(node, &token).created_url();
    fs::remove_file(accounts.path().join("olga")).expect("removed");
    olga.wait("Your account is locked");
    assert_eq!(send(post_as(node, "olga")).status, 401);
    assert_eq!(post_with_session(node, &token).status, 403);
}

#[test]
fn a_page_of_another_origin_cannot_upload() {
    let (room, _ann) = Standalone::start(&files_yaml(""));
    let post_from = |origin: &str| send(post_as(&room.node, "ann").header("origin", origin));
    for origin in ["https://other.test", "null"] {
        let response = post_from(origin);
        response.assert_error(403, "allowedOrigins");
        assert_eq!(response.header("access-control-allow-origin"), "");
    }
    post_from(&format!("http://{}", room.node.web)).created_url();
}

#[test]
fn an_identity_providers_token_is_accepted_for_an_existing_account() {
    let directory = temp_dir();
    let authority = CertificateAuthority::default();
    let provider = MockProvider::start(&authority.issue("localhost"));
    let ca_file = fixtures::replace_file(directory.path().join("ca.crt"), &authority.certificate);
    let allow = "[{claims: {preferred_username: [ann]}}]";
    let oidc = format!(
        "issuer: '{}', clientId: chat, caFile: '{}', allow: {allow}",
        provider.issuer,
        ca_file.display()
    );
    let yaml = format!("{}accounts: {{oidc: {{{oidc}}}, required: true}}\n", files_yaml(""));
    let node = start_node(&directory.path().join("node"), &yaml);
    let post_with_token = |token: &str| send(post(&node).bearer_auth(token));

    let token = provider.token("1", "ann", 3_600);
    post_with_token(&token).assert_error(403, "no account yet");
    let (ann, _) = sign_in_at(node.irc, &token);
    let _ann = ann.register("ann", "");
    post_with_token(&token).created_url();
    post_with_token(&provider.token("1", "ann", -3_600)).assert_error(401, "expired");
    let not_allowed = post_with_token(&provider.token("1", "former-ann", 3_600));
    assert!([401, 403].contains(&not_allowed.status), "{}", not_allowed.text());
}

#[test]
#[ignore = "slow"]
fn the_first_uploads_after_a_restart_follow_the_current_account_files() {
    let accounts = temp_dir();
    let write =
        |name: &str, password: &str| fs::write(accounts.path().join(name), password).expect("written");
    let yaml = format!(
        "{}accounts: {{required: false, directory: {}}}\n",
        files_yaml(""),
        accounts.path().display()
    );
    write("bob", PASSWORD);
    let (room, _ann) = Standalone::start(&yaml);
    send(post_as(&room.node, "bob")).created_url();

    // The node is stopped, so that only its successor sees the changes.
    room.node.signal(crate::node::Signal::STOP);
    write("bob", "battery-staple");
    for number in 0..1_000 {
        write(&format!("user{number}"), PASSWORD);
    }
    let room = room.restart(&yaml);
    wait_for_file_service(&room.node);
    assert_eq!(send(post_as(&room.node, "bob")).status, 401);
    send(post_as(&room.node, "user500")).created_url();
}
