//! The part of the sample scenario in which users connect repeatedly, and the checks of what they find later.
//! A *visit* is one session of a user.
//!
//! The first day's data is in snapshots, and the second day's is in the log after them. The checks list what
//! must and must not be present. They do not compare with recorded replies, because a later version may show
//! more of a conversation.

use std::{fmt::Write, net::SocketAddr};

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{
    members::{PASSWORD, connect_with_new_account, register_account},
    resumable_client::ResumableClient,
    sample_provider::SampleProvider,
    scenario::READER_CAPABILITIES,
};
use crate::client::Client;

const DAYS: [u32; 2] = [1, 2];
const VISITS: [u32; 2] = [1, 2];

/// Capabilities of a client that requests history itself and stays signed in with a device token.
const DEVICE_CAPABILITIES: &str = "message-tags batch server-time draft/chathistory chatroom.dev/sign-in";
const NEW_PASSWORD: &str = "battery-staple";

/// Runs one day of the scenario. Returns a line `DEVICE TOKEN` for each device that has signed in.
///
/// The accounts `una` and `vic` are active on both days.
pub(super) fn run_day(node: SocketAddr, day: u32, provider: &SampleProvider) -> String {
    if day == 1 {
        register_channels(node);
    }
    for visit in VISITS {
        exchange_direct_messages(node, provider, &visit_label(day, visit));
    }
    message_from_renamed_guest(node, day);
    reuse_account_name(node, day);
    send_offline_messages(node, day);
    let mut tokens = String::new();
    let mut keep = |device: &str, token: String| {
        writeln!(tokens, "{device}{day} {token}").expect("writing to memory does not fail");
    };
    create_device_tokens(node, day, &mut keep);
    keep("erased", create_and_erase_account(node, day));
    let mut ike = provider.sign_in(node, "ike", "ike", DEVICE_CAPABILITIES);
    keep("office", device_token(&mut ike));
    ike.quit("");
    tokens
}

/// Checks the data that [`run_day`] created on both days. `tokens` is the concatenated output of those calls.
pub(super) fn check(node: SocketAddr, provider: &SampleProvider, tokens: &str) {
    check_account_conversations(node);
    check_guest_conversations(node);
    check_identity(node, provider);
    for day in DAYS {
        check_new_owner(node, day);
        check_offline_messages(node, day);
        check_devices(node, day, tokens);
        check_erased(node, day);
    }
}

fn visit_label(day: u32, visit: u32) -> String {
    format!("day {day}, visit {visit}")
}

/// Returns the texts of the messages that `speakers` sent, for all visits of both days.
fn expected_messages(speakers: &[&str]) -> Vec<String> {
    let visits = DAYS.into_iter().flat_map(|day| VISITS.map(|visit| visit_label(day, visit)));
    visits.flat_map(|when| speakers.iter().map(move |speaker| format!("{speaker}, {when}"))).collect()
}

fn sign_in(node: SocketAddr, account: &str) -> ResumableClient {
    ResumableClient::sign_in_with(node, account, PASSWORD, READER_CAPABILITIES)
}

/// Sends a message that begins with the sender's nick.
fn say(client: &mut ResumableClient, target: &str, text: &str) {
    let command = format!("PRIVMSG {target} :{}, {text}", client.session().nick);
    client.run([&*command]);
}

pub(super) fn device_token(client: &mut ResumableClient) -> String {
    client.find_or_wait(" SIGNIN TOKEN ").rsplit(' ').next().expect("a token").to_owned()
}

/// Asserts that `history` contains all `expected` messages, in any order.
///
/// Only the time orders messages from different visits, and all messages in a JetStream sample have the same
/// time.
#[track_caller]
fn assert_contains_all(history: &[String], expected: &[String]) {
    let missing: Vec<_> = expected.iter().filter(|text| !history.contains(text)).collect();
    assert!(missing.is_empty(), "the history lacks {missing:?}; it has {history:?}");
}

/// Creates the accounts `una` and `vic`, and registers a public channel and an invite-only channel that
/// admits both.
fn register_channels(node: SocketAddr) {
    connect_with_new_account(node, "vic").quit("");
    let mut una = connect_with_new_account(node, "una");
    for channel in ["#square", "#inner"] {
        una.run([&*format!("JOIN {channel}")]);
        una.send_and_wait(&format!("CHANSERV REGISTER {channel}"), "you are its founder");
    }
    una.send_and_wait("CHANSERV ACCESS #inner ADD vic VOICE", " :vic ");
    una.run(["MODE #inner +isII ~a:una ~a:vic"]);
    una.quit("");
}

/// Runs one visit, in which Una exchanges direct messages with an account, a guest, and a user of the
/// identity provider.
fn exchange_direct_messages(node: SocketAddr, provider: &SampleProvider, when: &str) {
    let (mut una, mut vic) = (sign_in(node, "una"), sign_in(node, "vic"));
    vic.send_and_wait("JOIN #inner", " 366 ");
    say(&mut vic, "#inner", when);
    let gwen = ResumableClient::register(node, "gwen", READER_CAPABILITIES);
    for mut other in [vic, gwen, provider.sign_in(node, "ike", "ike", READER_CAPABILITIES)] {
        let nick = other.session().nick.clone();
        say(&mut other, "una", when);
        una.find_or_wait(&format!(":{nick}, {when}"));
        say(&mut una, &nick, when);
        other.find_or_wait(&format!(":una, {when}"));
        other.quit("");
    }
    una.quit("");
}

fn check_account_conversations(node: SocketAddr) {
    let both = expected_messages(&["vic", "una"]);
    let mut una = sign_in(node, "una");
    assert_contains_all(&una.history("vic"), &both);
    una.quit("");
    let mut vic = sign_in(node, "vic");
    assert_contains_all(&vic.history("una"), &both);
    vic.run(["JOIN #inner"]);
    assert_eq!(vic.history("#inner"), expected_messages(&["vic"]));
    vic.quit("");
}

fn message_from_renamed_guest(node: SocketAddr, day: u32) {
    let mut una = sign_in(node, "una");
    let mut otto = ResumableClient::register(node, &format!("otto{day}"), READER_CAPABILITIES);
    say(&mut otto, "una", "before lunch");
    una.find_or_wait("before lunch");
    otto.run([&*format!("NICK otto{day}_lunch")]);
    otto.quit("");
    una.quit("");
}

/// Checks Una's conversations with guests.
///
/// The sample contains every visit of the guest, but version 0.3.0 shows only one. That version also shows a
/// renamed guest only under the nick of the last message.
fn check_guest_conversations(node: SocketAddr) {
    let mut una = sign_in(node, "una");
    let history = una.history("gwen");
    let has_visit = |visit: &[String]| visit.iter().all(|text| history.contains(text));
    assert!(expected_messages(&["gwen", "una"]).chunks(2).any(has_visit), "no visit of gwen in {history:?}");
    for day in DAYS {
        let history = [una.history(&format!("otto{day}")), una.history(&format!("otto{day}_lunch"))];
        assert_contains_all(&history.concat(), &[format!("otto{day}, before lunch")]);
    }
    una.quit("");
    let mut stranger = ResumableClient::register(node, "gwen", READER_CAPABILITIES);
    assert_eq!(stranger.history("una"), [""; 0], "another guest with the same nick reads the conversation");
    stranger.quit("");
}

fn check_identity(node: SocketAddr, provider: &SampleProvider) {
    let reply = provider.sign_in_as_other_subject(node, "ike");
    assert!(reply.contains("belongs to somebody else"), "somebody else gets the account ike: {reply}");
    let mut ike = provider.sign_in(node, "ike", "renamed", READER_CAPABILITIES);
    assert_contains_all(&ike.history("una"), &expected_messages(&["ike", "una"]));
    ike.quit("");
}

/// Deletes an account but not its messages, and then registers the same name for another user.
fn reuse_account_name(node: SocketAddr, day: u32) {
    let (mut una, rex) = (sign_in(node, "una"), format!("rex{day}"));
    let mut first = connect_with_new_account(node, &rex);
    una.run(["JOIN #inner", &format!("MODE #inner +I ~a:{rex}")]);
    say(&mut first, "una", "the first owner");
    una.find_or_wait("the first owner");
    first.send_and_wait(&format!("NICKSERV DROP {rex}"), "is deleted");
    first.quit("");
    let mut second = connect_with_new_account(node, &rex);
    say(&mut second, "una", "the second owner");
    una.find_or_wait("the second owner");
    second.quit("");
    una.quit("");
}

fn check_new_owner(node: SocketAddr, day: u32) {
    let mut rex = sign_in(node, &format!("rex{day}"));
    assert_eq!(rex.history("una"), [format!("rex{day}, the second owner")]);
    rex.quit("");
}

/// Creates an account that stays offline, and sends it offline messages from an account and from a guest.
///
/// The guest also writes to the offline accounts of earlier days, once per visit.
fn send_offline_messages(node: SocketAddr, day: u32) {
    connect_with_new_account(node, &format!("wes{day}")).quit("");
    for visit in VISITS {
        let mut hugo = ResumableClient::register(node, "hugo", READER_CAPABILITIES);
        (1..=day).for_each(|owner| say(&mut hugo, &format!("wes{owner}"), &visit_label(day, visit)));
        hugo.quit("");
    }
    let mut vic = sign_in(node, "vic");
    say(&mut vic, &format!("wes{day}"), "call me");
    vic.quit("");
}

/// Checks that a client without the `draft/chathistory` capability receives its offline messages when it
/// signs in.
fn check_offline_messages(node: SocketAddr, owner: u32) {
    let mut wes = ResumableClient::sign_in(node, &format!("wes{owner}"), PASSWORD);
    wes.find_or_wait(":vic, call me");
    for day in DAYS.into_iter().filter(|day| *day >= owner) {
        VISITS
            .into_iter()
            .for_each(|visit| drop(wes.find_or_wait(&format!(":hugo, {}", visit_label(day, visit)))));
    }
    assert_eq!(wes.history("vic"), ["vic, call me"]);
    wes.quit("");
}

/// Creates four device tokens, and passes each device's name and token to `keep`.
///
/// Two tokens stay valid. One is revoked by SIGNOUT, and one by a password change.
fn create_device_tokens(node: SocketAddr, day: u32, keep: &mut impl FnMut(&str, String)) {
    let pia = format!("pia{day}");
    let mut laptop = ResumableClient::register(node, &pia, DEVICE_CAPABILITIES);
    register_account(&mut laptop);
    keep("outdated", device_token(&mut laptop));
    laptop.send_and_wait(&format!("NICKSERV PASSWD {NEW_PASSWORD}"), " SIGNIN TOKEN ");
    keep("laptop", device_token(&mut laptop));
    let [mut phone, mut borrowed] =
        [(); 2].map(|()| ResumableClient::sign_in_with(node, &pia, NEW_PASSWORD, DEVICE_CAPABILITIES));
    keep("phone", device_token(&mut phone));
    let void = device_token(&mut borrowed);
    borrowed.send_and_wait(&format!("SIGNOUT {void}"), "SIGNOUT SUCCESS");
    keep("borrowed", void);
    [laptop, phone, borrowed].into_iter().for_each(|device| device.quit(""));
}

fn check_devices(node: SocketAddr, day: u32, tokens: &str) {
    let pia = format!("pia{day}");
    let devices = [
        ("laptop", Some(&*pia)),
        ("phone", Some(&*pia)),
        ("office", Some("ike")),
        ("outdated", None),
        ("borrowed", None),
        ("erased", None),
    ];
    for (device, expected) in devices {
        let token = tokens.lines().find_map(|line| line.strip_prefix(&format!("{device}{day} ")));
        let account = authenticate(node, "CHATROOM-TOKEN", token.expect("a token of each device"));
        assert_eq!(account.as_deref(), expected, "the account of the device {device}{day}");
    }
}

/// Authenticates with a SASL `message`. Returns the account name, or `None` if authentication fails.
pub(super) fn authenticate(node: SocketAddr, mechanism: &str, message: &str) -> Option<String> {
    let mut client = Client::connect(node);
    client.send(&format!("CAP REQ :sasl chatroom.dev/sign-in\r\nAUTHENTICATE {mechanism}"));
    client.wait("AUTHENTICATE +");
    client.send(&format!("AUTHENTICATE {}", STANDARD.encode(message)));
    let reply = client.wait_any(&[" 900 ", " 904 "]);
    reply.split_once("logged in as ").map(|(_, account)| account.to_owned())
}

/// Creates an account that sends messages on several visits, and then deletes it with its messages. Returns
/// the account's device token.
fn create_and_erase_account(node: SocketAddr, day: u32) -> String {
    let (mut una, name) = (sign_in(node, "una"), format!("zed{day}"));
    una.run(["JOIN #square"]);
    connect_with_new_account(node, &name).quit("");
    for visit in VISITS {
        let (mut zed, when) = (sign_in(node, &name), visit_label(day, visit));
        zed.run(["JOIN #square"]);
        say(&mut zed, "#square", &when);
        say(&mut zed, "una", &format!("in private, {when}"));
        una.find_or_wait(&format!("in private, {when}"));
        say(&mut una, "#square", &when);
        zed.quit("");
    }
    let mut zed = ResumableClient::sign_in_with(node, &name, PASSWORD, DEVICE_CAPABILITIES);
    let token = device_token(&mut zed);
    zed.send_and_wait(&format!("NICKSERV DROP {name} EVERYTHING"), "is deleted");
    zed.quit("");
    una.quit("");
    token
}

fn check_erased(node: SocketAddr, day: u32) {
    let name = format!("zed{day}");
    assert_eq!(authenticate(node, "PLAIN", &format!("\0{name}\0{PASSWORD}")), None, "{name} still exists");
    let mut una = sign_in(node, "una");
    una.run(["JOIN #square"]);
    assert_eq!(una.history("#square"), expected_messages(&["una"]));
    assert_eq!(una.history(&name), [""; 0]);
    una.quit("");
    let mut newcomer = connect_with_new_account(node, &name);
    assert_eq!(newcomer.history("una"), [""; 0]);
    newcomer.quit("");
}
