//! The part of the sample scenario in which users connect repeatedly, and the checks of what they find later.
//! A *visit* is one session of a user.
//!
//! The first day's data is in snapshots, and the second day's is in the log after them. The checks list what
//! must and must not be present. They do not compare with recorded replies, because a later version may show
//! more of a conversation.

use std::{fmt::Write, net::SocketAddr};

use base64::{Engine as _, engine::general_purpose::STANDARD};

use super::{
    company::Company,
    members::{PASSWORD, member, register_account},
    resumable_client::ResumableClient,
};
use crate::client::Client;

const DAYS: [u32; 2] = [1, 2];
const VISITS: [u32; 2] = [1, 2];

/// Capabilities of a client that requests history itself.
const READER: &str = "message-tags batch server-time draft/chathistory";
/// Capabilities of a client that requests history itself and stays signed in with a device token.
const DEVICE: &str = "message-tags batch server-time draft/chathistory chatroom.dev/sign-in";
const NEW_PASSWORD: &str = "battery-staple";

/// Runs one day of the scenario. Returns a line `DEVICE TOKEN` for each device that has signed in.
///
/// The accounts `una` and `vic` are active on both days.
pub(super) fn day(node: SocketAddr, day: u32, provider: &Company) -> String {
    if day == 1 {
        found_channels(node);
    }
    for visit in VISITS {
        talk(node, provider, &when(day, visit));
    }
    renamed_guest(node, day);
    name_changes_hands(node, day);
    leave_messages(node, day);
    let mut tokens = String::new();
    let mut keep = |device: &str, token: String| {
        writeln!(tokens, "{device}{day} {token}").expect("writing to memory does not fail");
    };
    use_devices(node, day, &mut keep);
    keep("erased", erase(node, day));
    let mut ike = provider.sign_in(node, "ike", "ike", DEVICE);
    keep("office", token(&mut ike));
    ike.leave("");
    tokens
}

/// Checks the data that [`run_day`] created on both days. `tokens` is the concatenated output of those calls.
pub(super) fn check(node: SocketAddr, provider: &Company, tokens: &str) {
    check_accounts_talk(node);
    check_guests_talk(node);
    check_identity(node, provider);
    for day in DAYS {
        check_new_owner(node, day);
        check_waiting_messages(node, day);
        check_devices(node, day, tokens);
        check_erased(node, day);
    }
}

fn when(day: u32, visit: u32) -> String {
    format!("day {day}, visit {visit}")
}

/// Returns the texts of the messages that `speakers` sent, for all visits of both days.
fn on_every_visit(speakers: &[&str]) -> Vec<String> {
    let visits = DAYS.into_iter().flat_map(|day| VISITS.map(|visit| when(day, visit)));
    visits.flat_map(|when| speakers.iter().map(move |speaker| format!("{speaker}, {when}"))).collect()
}

fn returning(node: SocketAddr, account: &str) -> ResumableClient {
    ResumableClient::sign_in_with(node, account, PASSWORD, READER)
}

/// Sends a message that begins with the sender's nick.
fn say(client: &mut ResumableClient, target: &str, text: &str) {
    let command = format!("PRIVMSG {target} :{}, {text}", client.session().nick);
    client.run([&*command]);
}

fn token(client: &mut ResumableClient) -> String {
    client.has_received(" SIGNIN TOKEN ").rsplit(' ').next().expect("a token").to_owned()
}

/// Asserts that `history` contains all `expected` messages, in any order.
///
/// Only the time orders messages from different visits, and all messages in a JetStream sample have the same
/// time.
#[track_caller]
fn assert_has(history: &[String], expected: &[String]) {
    let missing: Vec<_> = expected.iter().filter(|text| !history.contains(text)).collect();
    assert!(missing.is_empty(), "the history lacks {missing:?}; it has {history:?}");
}

/// Creates the accounts `una` and `vic`, and registers a public channel and an invite-only channel that
/// admits both.
fn found_channels(node: SocketAddr) {
    member(node, "vic").leave("");
    let mut una = member(node, "una");
    for channel in ["#square", "#inner"] {
        una.run([&*format!("JOIN {channel}")]);
        una.ask(&format!("CHANSERV REGISTER {channel}"), "you are its founder");
    }
    una.ask("CHANSERV ACCESS #inner ADD vic VOICE", "vic becomes");
    una.run(["MODE #inner +isII ~a:una ~a:vic"]);
    una.leave("");
}

/// Runs one visit, in which Una exchanges direct messages with an account, a guest, and a user of the
/// identity provider.
fn talk(node: SocketAddr, provider: &Company, when: &str) {
    let (mut una, mut vic) = (returning(node, "una"), returning(node, "vic"));
    vic.ask("JOIN #inner", " 366 ");
    say(&mut vic, "#inner", when);
    let gwen = ResumableClient::register(node, "gwen", READER);
    for mut other in [vic, gwen, provider.sign_in(node, "ike", "ike", READER)] {
        let nick = other.session().nick.clone();
        say(&mut other, "una", when);
        una.has_received(&format!(":{nick}, {when}"));
        say(&mut una, &nick, when);
        other.has_received(&format!(":una, {when}"));
        other.leave("");
    }
    una.leave("");
}

fn check_accounts_talk(node: SocketAddr) {
    let both = on_every_visit(&["vic", "una"]);
    let mut una = returning(node, "una");
    assert_has(&una.history("vic"), &both);
    una.leave("");
    let mut vic = returning(node, "vic");
    assert_has(&vic.history("una"), &both);
    vic.run(["JOIN #inner"]);
    assert_eq!(vic.history("#inner"), on_every_visit(&["vic"]));
    vic.leave("");
}

fn renamed_guest(node: SocketAddr, day: u32) {
    let mut una = returning(node, "una");
    let mut otto = ResumableClient::register(node, &format!("otto{day}"), READER);
    say(&mut otto, "una", "before lunch");
    una.has_received("before lunch");
    otto.run([&*format!("NICK otto{day}_lunch")]);
    otto.leave("");
    una.leave("");
}

/// Checks Una's conversations with guests.
///
/// The sample contains every visit of the guest, but version 0.3.0 shows only one. That version also shows a
/// renamed guest only under the nick of the last message.
fn check_guests_talk(node: SocketAddr) {
    let mut una = returning(node, "una");
    let history = una.history("gwen");
    let has_visit = |visit: &[String]| visit.iter().all(|text| history.contains(text));
    assert!(on_every_visit(&["gwen", "una"]).chunks(2).any(has_visit), "no visit of gwen in {history:?}");
    for day in DAYS {
        let history = [una.history(&format!("otto{day}")), una.history(&format!("otto{day}_lunch"))];
        assert_has(&history.concat(), &[format!("otto{day}, before lunch")]);
    }
    una.leave("");
    let mut stranger = ResumableClient::register(node, "gwen", READER);
    assert_eq!(stranger.history("una"), [""; 0], "another guest with the same nick reads the conversation");
    stranger.leave("");
}

fn check_identity(node: SocketAddr, provider: &Company) {
    let reply = provider.reply_to_namesake(node, "ike");
    assert!(reply.contains(" 904 "), "somebody else gets the account ike: {reply}");
    let mut ike = provider.sign_in(node, "ike", "renamed", READER);
    assert_has(&ike.history("una"), &on_every_visit(&["ike", "una"]));
    ike.leave("");
}

/// Deletes an account but not its messages, and then registers the same name for another user.
fn name_changes_hands(node: SocketAddr, day: u32) {
    let (mut una, rex) = (returning(node, "una"), format!("rex{day}"));
    let mut first = member(node, &rex);
    una.run(["JOIN #inner", &format!("MODE #inner +I ~a:{rex}")]);
    say(&mut first, "una", "the first owner");
    una.has_received("the first owner");
    first.ask(&format!("NICKSERV DROP {rex}"), "is deleted");
    first.leave("");
    let mut second = member(node, &rex);
    say(&mut second, "una", "the second owner");
    una.has_received("the second owner");
    second.leave("");
    una.leave("");
}

fn check_new_owner(node: SocketAddr, day: u32) {
    let mut rex = returning(node, &format!("rex{day}"));
    assert_eq!(rex.history("una"), [format!("rex{day}, the second owner")]);
    rex.leave("");
}

/// Creates an account that stays offline, and sends it offline messages from an account and from a guest.
///
/// The guest also writes to the offline accounts of earlier days, once per visit.
fn leave_messages(node: SocketAddr, day: u32) {
    member(node, &format!("wes{day}")).leave("");
    for visit in VISITS {
        let mut hugo = ResumableClient::register(node, "hugo", READER);
        (1..=day).for_each(|owner| say(&mut hugo, &format!("wes{owner}"), &when(day, visit)));
        hugo.leave("");
    }
    let mut vic = returning(node, "vic");
    say(&mut vic, &format!("wes{day}"), "call me");
    vic.leave("");
}

/// Checks that a client without the `draft/chathistory` capability receives its offline messages when it
/// signs in.
fn check_waiting_messages(node: SocketAddr, owner: u32) {
    let mut wes = ResumableClient::sign_in(node, &format!("wes{owner}"), PASSWORD);
    wes.has_received(":vic, call me");
    for day in DAYS.into_iter().filter(|day| *day >= owner) {
        VISITS.into_iter().for_each(|visit| drop(wes.has_received(&format!(":hugo, {}", when(day, visit)))));
    }
    assert_eq!(wes.history("vic"), ["vic, call me"]);
    wes.leave("");
}

/// Creates four device tokens, and passes each device's name and token to `keep`.
///
/// Two tokens stay valid. One is revoked by SIGNOUT, and one by a password change.
fn use_devices(node: SocketAddr, day: u32, keep: &mut impl FnMut(&str, String)) {
    let pia = format!("pia{day}");
    let mut laptop = ResumableClient::register(node, &pia, DEVICE);
    register_account(&mut laptop);
    keep("outdated", token(&mut laptop));
    laptop.ask(&format!("NICKSERV PASSWD {NEW_PASSWORD}"), " SIGNIN TOKEN ");
    keep("laptop", token(&mut laptop));
    let [mut phone, mut borrowed] =
        [(); 2].map(|()| ResumableClient::sign_in_with(node, &pia, NEW_PASSWORD, DEVICE));
    keep("phone", token(&mut phone));
    let void = token(&mut borrowed);
    borrowed.ask(&format!("SIGNOUT {void}"), "SIGNOUT SUCCESS");
    keep("borrowed", void);
    [laptop, phone, borrowed].into_iter().for_each(|device| device.leave(""));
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
fn authenticate(node: SocketAddr, mechanism: &str, message: &str) -> Option<String> {
    let mut client = Client::connect(node);
    client.send(&format!("CAP REQ :sasl chatroom.dev/sign-in\r\nAUTHENTICATE {mechanism}"));
    client.wait("AUTHENTICATE +");
    client.send(&format!("AUTHENTICATE {}", STANDARD.encode(message)));
    let reply = client.wait_any(&[" 900 ", " 904 "]);
    reply.split_once("logged in as ").map(|(_, account)| account.to_owned())
}

/// Creates an account that sends messages on several visits, and then deletes it with its messages. Returns
/// the account's device token.
fn erase(node: SocketAddr, day: u32) -> String {
    let (mut una, name) = (returning(node, "una"), format!("zed{day}"));
    una.run(["JOIN #square"]);
    member(node, &name).leave("");
    for visit in VISITS {
        let (mut zed, when) = (returning(node, &name), when(day, visit));
        zed.run(["JOIN #square"]);
        say(&mut zed, "#square", &when);
        say(&mut zed, "una", &format!("in private, {when}"));
        una.has_received(&format!("in private, {when}"));
        say(&mut una, "#square", &when);
        zed.leave("");
    }
    let mut zed = ResumableClient::sign_in_with(node, &name, PASSWORD, DEVICE);
    let token = token(&mut zed);
    zed.ask(&format!("NICKSERV DROP {name} EVERYTHING"), "is deleted");
    zed.leave("");
    una.leave("");
    token
}

fn check_erased(node: SocketAddr, day: u32) {
    let name = format!("zed{day}");
    assert_eq!(authenticate(node, "PLAIN", &format!("\0{name}\0{PASSWORD}")), None, "{name} still exists");
    let mut una = returning(node, "una");
    una.run(["JOIN #square"]);
    assert_eq!(una.history("#square"), on_every_visit(&["una"]));
    assert_eq!(una.history(&name), [""; 0]);
    una.leave("");
    let mut newcomer = member(node, &name);
    assert_eq!(newcomer.history("una"), [""; 0]);
    newcomer.leave("");
}
