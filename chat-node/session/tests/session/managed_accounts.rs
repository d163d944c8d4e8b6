//! Tests sign-ins to managed accounts while the log does not reflect the account files yet.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chat_features::FeatureLevel;
use chat_protocol::Folded;
use chat_session::{
    ClientInfo, ConnectionId, FileOperation, Framing, HttpAuthError, HttpCredentials, ManagedEntries,
    ManagedEntry, PENDING_ACCOUNT_TIMEOUT_MS, derive_password_keys,
};
use chat_state::{access::FileTime, command::Fingerprint, settings::Settings};
use contract::config::ConnectionLimits;

use crate::harness::room::Room;

const PASSWORD: &str = "correct-horse";
const CERTIFICATE: Fingerprint = Fingerprint([7; 32]);
const REGISTER: [&str; 2] = ["NICK visitor", "USER u 0 * :U"];

fn empty_room() -> Room {
    Room::new(1, Settings::default(), ConnectionLimits::default(), FeatureLevel::SUPPORTED, |config| {
        config.access.stay_signed_in_ms = 86_400_000;
        config.access.server_operators = vec!["ann".into()];
        config.identity_provider = Some("https://login.test".into());
    })
}

/// Passes the node a scan that found `entries`. Their passwords are not hashed yet.
fn scan(room: &mut Room, mut entries: Vec<ManagedEntry>) -> ManagedEntries {
    entries.sort_by_key(|entry| Folded::new(&entry.name));
    let entries = ManagedEntries::from_sorted(entries, FileTime::default());
    room.set_managed_accounts(&entries);
    entries
}

fn entry(name: &str) -> ManagedEntry {
    ManagedEntry::new(name, BTreeSet::new())
}

fn entry_with_certificate(name: &str) -> ManagedEntry {
    ManagedEntry::new(name, [CERTIFICATE].into())
}

fn finish_hashing(room: &mut Room, entries: &ManagedEntries, name: &str, password: &str) {
    entries.get(name).expect("an entry").set_password(Some(derive_password_keys(password, [7; 16], 1)));
    room.advance_time(3_000);
}

/// Connects with [`CERTIFICATE`]. Each `number` has its own address, so that no limit on attempts applies.
fn connect(room: &mut Room, number: usize) -> ConnectionId {
    room.connect_as(ClientInfo {
        host: format!("192.0.2.{number}"),
        secure: true,
        framing: Framing::Tcp,
        certificate: Some(CERTIFICATE),
        is_gateway: false,
        must_resume: false,
    })
}

/// A way to sign in to the account `ann`.
struct Method {
    lines: Vec<String>,
    /// Part of the reply if the sign-in is accepted.
    success: &'static str,
    /// Part of the reply if the sign-in is rejected.
    failure: &'static str,
}

fn method(lines: &[&str], success: &'static str, failure: &'static str) -> Method {
    Method { lines: lines.iter().map(|line| (*line).to_owned()).collect(), success, failure }
}

fn sasl(mechanism: &str, response: &str) -> Method {
    let (start, response) =
        (format!("AUTHENTICATE {mechanism}"), format!("AUTHENTICATE {}", STANDARD.encode(response)));
    method(&["CAP REQ :sasl chatroom.dev/sign-in", &start, &response], " 903 ", " 904 ")
}

/// Returns the methods that need no earlier sign-in.
fn methods_with_credentials() -> Vec<Method> {
    let [nick, user] = REGISTER;
    vec![
        method(&["PASS ann:correct-horse", nick, user], " 900 ", " 464 "),
        method(&["PASS correct-horse", "NICK ann", user], " 900 ", " 464 "),
        method(&["NICK one", user, "NICKSERV IDENTIFY ann correct-horse"], " 900 ", "Wrong account"),
        method(&["NICK two", user, "NICKSERV REGAIN ann correct-horse"], " 900 ", "Wrong account"),
        method(&["NICK three", user, "OPER ann correct-horse"], " 381 ", " 464 "),
        sasl("PLAIN", "\0ann\0correct-horse"),
        sasl("EXTERNAL", "ann"),
    ]
}

fn word_after<'a>(output: &'a str, start: &str) -> &'a str {
    let (_, rest) = output.split_once(start).unwrap_or_else(|| panic!("no {start} in {output}"));
    rest.split_whitespace().next().expect("a word")
}

/// Returns a room that was restored with the account `ann`, all methods to sign in to it, and a resume token.
fn restored_room() -> (Room, Vec<Method>, String) {
    let mut room = empty_room();
    let entries = scan(&mut room, vec![entry_with_certificate("ann")]);
    finish_hashing(&mut room, &entries, "ann", PASSWORD);
    let id = connect(&mut room, 0);
    let capabilities = "CAP REQ :chatroom.dev/sign-in chatroom.dev/resume batch message-tags";
    let output =
        room.run(id, &[capabilities, "PASS ann:correct-horse", "NICK phone", REGISTER[1], "CAP END"]);
    let resume_token = word_after(&output, "RESUME TOKEN ").to_owned();
    let mut methods = methods_with_credentials();
    methods.push(sasl("CHATROOM-TOKEN", word_after(&output, "SIGNIN TOKEN ")));
    let resume = format!("RESUME {resume_token} *");
    methods.push(method(&[capabilities, &resume, "CAP END"], "RESUME SUCCESS", "INVALID_TOKEN"));
    room.restore();
    (room, methods, resume_token)
}

/// Starts each method on a connection of its own, and asserts that none gets a result.
fn start_waiting(room: &mut Room, methods: &[Method]) -> Vec<ConnectionId> {
    let mut ids = Vec::new();
    for (number, Method { lines, success, failure }) in methods.iter().enumerate() {
        let id = connect(room, number);
        let output = room.run(id, &lines.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(!output.contains(success) && !output.contains(failure), "{lines:?}: {output}");
        ids.push(id);
    }
    ids
}

fn assert_results(room: &mut Room, methods: &[Method], ids: &[ConnectionId], expected: fn(&Method) -> &str) {
    for (method, id) in methods.iter().zip(ids) {
        let output = room.run(*id, &[]);
        assert!(output.contains(expected(method)), "{:?}: {output}", method.lines);
    }
}

fn upload_with(room: &mut Room, resume_token: &str) -> Result<(), HttpAuthError> {
    let credentials = HttpCredentials::ResumeToken(resume_token.to_owned());
    room.worker.authenticate_http(FileOperation::Upload, "192.0.2.99", &credentials, room.now).map(drop)
}

#[test]
fn a_removed_account_is_locked_out_before_other_passwords_are_hashed() {
    let (mut room, methods, resume_token) = restored_room();
    scan(&mut room, vec![entry("bob")]);
    let ids = start_waiting(&mut room, &methods);
    assert!(matches!(upload_with(&mut room, &resume_token), Err(HttpAuthError::AccountPending(_))));
    room.advance_time(2_000);
    assert_results(&mut room, &methods, &ids, |method| method.failure);
    assert!(matches!(upload_with(&mut room, &resume_token), Err(HttpAuthError::Forbidden(_))));
}

#[test]
fn replaced_credentials_are_not_accepted_while_the_new_password_is_hashed() {
    let (mut room, methods, _) = restored_room();
    let entries = scan(&mut room, vec![entry("ann"), entry("bob")]);
    room.advance_time(5_000);
    let ids = start_waiting(&mut room, &methods);
    let parameters =
        room.worker.http_password_parameters(FileOperation::Upload, "192.0.2.99", "ann", room.now);
    assert!(matches!(parameters, Err(HttpAuthError::AccountPending(_))));
    finish_hashing(&mut room, &entries, "ann", "battery-staple");
    assert_results(&mut room, &methods, &ids, |method| method.failure);
}

#[test]
fn an_unchanged_account_waits_only_for_its_own_password() {
    let (mut room, methods, _) = restored_room();
    let entries = scan(&mut room, vec![entry_with_certificate("ann"), entry("bob")]);
    let ids = start_waiting(&mut room, &methods);
    let awaited: Vec<_> = entries.all().iter().map(ManagedEntry::is_awaited).collect();
    assert_eq!(awaited, [true, false]);
    finish_hashing(&mut room, &entries, "ann", PASSWORD);
    assert_results(&mut room, &methods, &ids, |method| method.success);
}

#[test]
fn a_new_account_is_not_rejected_as_unknown() {
    let mut room = empty_room();
    let entries = scan(&mut room, vec![entry_with_certificate("ann"), entry("bob")]);
    let mut methods = methods_with_credentials();
    // The server's first SCRAM message must have the salt of the new password. This is the start of `r=nonce`.
    methods.push(Method { success: "AUTHENTICATE cj1ub25j", ..sasl("SCRAM-SHA-256", "n,,n=ann,r=nonce") });
    let ids = start_waiting(&mut room, &methods);
    finish_hashing(&mut room, &entries, "ann", PASSWORD);
    assert_results(&mut room, &methods, &ids, |method| method.success);
}

#[test]
fn a_provider_user_does_not_get_the_name_of_a_new_managed_account() {
    let mut room = empty_room();
    let entries = scan(&mut room, vec![entry("ann")]);
    let bearer =
        Method { failure: "AUTHENTICATE ey", ..sasl("OAUTHBEARER", "n,,\x01auth=Bearer 1/ann/\x01\x01") };
    let methods = [bearer];
    let ids = start_waiting(&mut room, &methods);
    finish_hashing(&mut room, &entries, "ann", PASSWORD);
    assert_results(&mut room, &methods, &ids, |method| method.failure);
}

#[test]
fn a_delayed_command_keeps_its_label_and_its_place() {
    let mut room = empty_room();
    let entries = scan(&mut room, vec![entry("ann")]);
    let id = connect(&mut room, 1);
    room.run(id, &["CAP REQ :batch labeled-response message-tags", REGISTER[0], REGISTER[1], "CAP END"]);
    let mut output = room.run(id, &["@label=a NICKSERV IDENTIFY ann correct-horse", "PING later"]);
    finish_hashing(&mut room, &entries, "ann", PASSWORD);
    output += &room.run(id, &[]);
    let offsets = ["label=a", " 900 ", " BATCH -", "PONG"].map(|part| output.find(part).expect(&output));
    assert!(offsets.is_sorted(), "{output}");
}

#[test]
fn a_sign_in_that_waits_for_too_long_is_told_to_try_again() {
    let mut room = empty_room();
    scan(&mut room, vec![entry("ann"), ManagedEntry::unusable("bob")]);
    let (ann, bob) = (connect(&mut room, 1), connect(&mut room, 2));
    room.run(ann, &["PASS ann:correct-horse", REGISTER[0], REGISTER[1]]);
    assert!(room.run(bob, &["PASS correct-horse", "NICK bob", REGISTER[1]]).contains("ACCOUNT_UNKNOWN"));
    room.advance_time(PENDING_ACCOUNT_TIMEOUT_MS + 100);
    assert!(room.run(ann, &[]).contains("still being updated, please try again"));
}

#[test]
fn an_entry_with_a_derived_name_waits_instead_of_displacing_an_account() {
    let mut room = empty_room();
    let owner = connect(&mut room, 1);
    room.run(owner, &["NICK zoe-mueller", REGISTER[1], "NICKSERV REGISTER battery-staple"]);
    let entries = scan(&mut room, vec![entry("zoe-mueller").with_derived_name("zoe.mueller")]);
    finish_hashing(&mut room, &entries, "zoe-mueller", PASSWORD);
    let signs_in = |room: &mut Room, number: usize, password: &str| {
        let id = connect(room, number);
        let lines = [&*format!("PASS zoe.mueller:{password}"), &format!("NICK device{number}"), REGISTER[1]];
        room.run(id, &lines).contains(" 900 ")
    };
    assert_eq!(entries.blocked(1).0, 1);
    assert!(!signs_in(&mut room, 2, PASSWORD));
    assert!(signs_in(&mut room, 3, "battery-staple"));

    room.run(owner, &["NICKSERV DROP zoe-mueller"]);
    room.advance_time(3_000);
    assert_eq!(entries.blocked(1).0, 0);
    assert!(signs_in(&mut room, 4, PASSWORD));
}

#[test]
fn a_provider_account_does_not_get_the_rights_of_an_entry_that_it_blocks() {
    let mut room = empty_room();
    let id = connect(&mut room, 1);
    let sign_in = sasl("OAUTHBEARER", "n,,\x01auth=Bearer 1/ann/\x01\x01").lines;
    room.run(id, &sign_in.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(room.run(id, &["NICK ann", REGISTER[1], "CAP END"]).contains(" 001 "));
    let entries = scan(&mut room, vec![entry("ann").with_derived_name("änn")]);
    finish_hashing(&mut room, &entries, "ann", PASSWORD);
    assert!(room.run(id, &["OPER ann"]).contains(" 491 "));
}
