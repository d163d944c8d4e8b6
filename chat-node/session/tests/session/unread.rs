//! Tests the UNREAD command, and the joins of an account with many channels.

use chat_features::FeatureLevel;
use chat_protocol::UnixMillis;
use chat_session::{ConnectionId, Framing};
use chat_state::settings::Settings;
use contract::config::ConnectionLimits;

use crate::harness::room::Room;

const LOOPBACK: &str = "127.0.0.1";

fn room_with(limits: ConnectionLimits) -> Room {
    let mut room = Room::new(4, Settings::default(), limits, FeatureLevel::SUPPORTED, |_| {});
    room.manage_account("ann", Some("correct-horse"));
    room
}

fn unlimited_room() -> Room {
    room_with(ConnectionLimits { command_burst: 1_000_000, ..Default::default() })
}

/// Connects a client of the account `ann`.
fn sign_in(room: &mut Room) -> ConnectionId {
    let id = room.connect(LOOPBACK, Framing::Tcp, false);
    let capabilities = "CAP REQ :echo-message message-tags standard-replies";
    let welcome =
        room.run(id, &[capabilities, "PASS correct-horse", "NICK ann", "USER a 0 * :Ann", "CAP END"]);
    assert!(welcome.contains(" 001 "), "{welcome}");
    id
}

/// Joins the channels `#0` to `#99`, and returns the output.
fn join_hundred(room: &mut Room, client: ConnectionId, tags: &str) -> String {
    let names = Vec::from_iter((0..100).map(|number| format!("#{number}"))).join(",");
    room.run(client, &[&format!("{tags}JOIN {names}")])
}

/// Sends a message, and returns its msgid.
fn say(room: &mut Room, client: ConnectionId, line: &str) -> String {
    room.output(client);
    let echo = room.run(client, &[line]);
    let (_, rest) = echo.split_once("msgid=").unwrap_or_else(|| panic!("no echo: {echo}"));
    rest.split([';', ' ']).next().unwrap().to_owned()
}

/// Marks everything in `target` as read.
fn mark_read(room: &mut Room, client: ConnectionId, target: &str) {
    room.advance_time(100);
    let now = UnixMillis(room.now.unix_ms);
    room.run(client, &[&format!("MARKREAD {target} timestamp={now}")]);
    room.advance_time(100);
}

/// Returns what a response says about `target`, from the unread count on.
fn counts_of(response: &str, target: &str) -> Option<String> {
    let (_, rest) = response.split_once(&format!(" UNREAD {target} "))?;
    Some(rest.lines().next()?.splitn(3, ' ').nth(2)?.to_owned())
}

fn counts(room: &mut Room, client: ConnectionId, target: &str) -> String {
    let response = room.run(client, &["UNREAD"]);
    assert!(response.ends_with(" UNREADEND\r\n"), "{response}");
    counts_of(&response, target).unwrap_or_else(|| panic!("{target} is not listed: {response}"))
}

#[test]
fn a_mention_is_found_behind_several_pages() {
    let mut room = unlimited_room();
    let (ann, bob) = (sign_in(&mut room), room.register("bob", LOOPBACK));
    room.run(ann, &["JOIN #a"]);
    room.run(bob, &["JOIN #a", "PRIVMSG #a :@ann read already"]);
    assert_eq!(counts(&mut room, ann, "#a"), "0 0 0 complete", "without a marker, nothing is unread");
    mark_read(&mut room, ann, "#a");
    let mention = say(&mut room, bob, "PRIVMSG #a :@ann look");
    room.pauses_snapshots = true;
    room.run(bob, &["PRIVMSG #a :alert"; 1_100]);
    assert_eq!(counts(&mut room, ann, "#a"), format!("1101 1 0 complete {mention}"));
}

#[test]
fn own_ignored_deleted_and_corrected_messages_are_not_unread() {
    let mut room = unlimited_room();
    let (ann, bob, eve) =
        (sign_in(&mut room), room.register("bob", LOOPBACK), room.register("eve", LOOPBACK));
    for client in [ann, bob, eve] {
        room.run(client, &["JOIN #a"]);
    }
    let (typo, written) = (say(&mut room, bob, "PRIVMSG #a :tpyo"), UnixMillis(room.now.unix_ms));
    mark_read(&mut room, ann, "#a");
    room.run(ann, &["SILENCE +eve", "PRIVMSG #a :@ann a note to myself"]);
    room.run(eve, &["PRIVMSG #a :@ann spam"]);
    let deleted = say(&mut room, bob, "PRIVMSG #a :@ann never mind");
    let correction =
        format!("@+chatroom.dev/replaces={typo};+chatroom.dev/written={written} PRIVMSG #a :typo");
    room.run(bob, &[&format!("REDACT #a {deleted}"), &correction, &format!("REDACT #a {typo}")]);
    room.run(bob, &["PRIVMSG #a :\x01VERSION\x01", "PRIVMSG #a :the only unread message"]);
    assert_eq!(counts(&mut room, ann, "#a"), "1 0 0 complete");
}

#[test]
fn a_reply_addresses_the_author_of_its_parent() {
    let mut room = unlimited_room();
    let (ann, bob) = (sign_in(&mut room), room.register("bob", LOOPBACK));
    room.run(ann, &["JOIN #a"]);
    room.run(bob, &["JOIN #a"]);
    let question = say(&mut room, ann, "PRIVMSG #a :why?");
    let remark = say(&mut room, bob, "PRIVMSG #a :hm");
    mark_read(&mut room, ann, "#a");
    let answer = say(&mut room, bob, &format!("@+reply={question} PRIVMSG #a :because"));
    say(&mut room, bob, &format!("@+reply={remark} PRIVMSG #a :aha"));
    assert_eq!(counts(&mut room, ann, "#a"), format!("2 1 0 complete {answer}"));
    room.run(ann, &[&format!("REDACT #a {question}")]);
    assert_eq!(counts(&mut room, ann, "#a"), "2 0 0 partial", "the parent's author is unknown");
}

#[test]
fn direct_messages_are_unread_without_a_marker() {
    let mut room = unlimited_room();
    let bob = room.register("bob", LOOPBACK);
    room.run(bob, &["JOIN #a", "PRIVMSG ann :hello", "NOTICE ann :automatic", "INVITE ann #a"]);
    let ann = sign_in(&mut room);
    assert!(counts(&mut room, ann, "bob").starts_with("3 1 1 complete "));
    room.run(ann, &["JOIN #a"]);
    assert_eq!(counts(&mut room, ann, "bob"), "2 0 1 complete", "the invitation was accepted");
    mark_read(&mut room, ann, "bob");
    assert_eq!(counts(&mut room, ann, "bob"), "0 0 0 complete");
}

#[test]
fn a_client_selects_conversations_and_supplies_its_own_markers() {
    let mut room = unlimited_room();
    let (gus, bob) = (room.register("gus", LOOPBACK), room.register("bob", LOOPBACK));
    room.run(gus, &["JOIN #a,#b"]);
    room.run(bob, &["JOIN #a,#b,#private", "PRIVMSG #a :read"]);
    room.advance_time(100);
    let read = room.now.unix_ms;
    room.advance_time(100);
    room.run(bob, &["PRIVMSG #a,#b,#private :unread"]);
    let response = room.run(gus, &[&format!("@chatroom.dev/read={read}:#A,1:#private UNREAD #A,#private")]);
    assert_eq!(counts_of(&response, "#a").as_deref(), Some("1 0 0 complete"));
    assert_eq!(response.matches(" UNREAD ").count(), 1, "{response}");
    assert!(room.run(gus, &["@chatroom.dev/read=#a UNREAD"]).contains("FAIL UNREAD INVALID_PARAMS"));
}

#[test]
fn only_the_next_count_waits_for_a_count() {
    let mut room = unlimited_room();
    let (ann, bob) = (sign_in(&mut room), room.register("bob", LOOPBACK));
    room.run(bob, &["PRIVMSG ann :hello"]);
    room.output(ann);
    room.pause_searches(true);
    let output =
        room.run(ann, &["UNREAD", "PRIVMSG bob :at once", "CHATHISTORY LATEST bob * 5", "UNREAD", "PING x"]);
    assert!(output.contains(":at once") && output.contains(":hello"), "{output}");
    assert!(!output.contains("UNREAD") && !output.contains("PONG"), "{output}");
    room.pause_searches(false);
    assert_eq!(room.run(ann, &[]).matches("UNREADEND").count(), 2);
}

#[test]
fn a_flood_is_counted_in_part_is_charged_and_hides_no_other_mention() {
    let mut room = room_with(ConnectionLimits { commands_per_second: 1_000, ..Default::default() });
    room.pauses_snapshots = true;
    let (ann, bob) = (sign_in(&mut room), room.register("bob", LOOPBACK));
    room.run(bob, &["JOIN #a,#b"]);
    room.run(ann, &["JOIN #a,#b"]);
    mark_read(&mut room, ann, "#a");
    mark_read(&mut room, ann, "#b");
    let mention = say(&mut room, bob, "PRIVMSG #b :@ann look");
    // Each reply needs a lookup of its parent, which is the most expensive part of a count.
    for position in 0..600 {
        room.run(bob, &[&format!("@+reply=1.0-{} PRIVMSG #a :flood", 100_000 + position)]);
        room.advance_time(10);
    }
    room.advance_time(1_000);
    let response = room.run(ann, &["UNREAD"]);
    assert_eq!(counts_of(&response, "#a").as_deref(), Some("600 0 0 partial"));
    assert_eq!(counts_of(&response, "#b"), Some(format!("1 1 0 complete {mention}")));
    assert_eq!(room.run(ann, &["PING x"; 20]).matches("PONG").count(), 14, "the count cost six commands");
}

#[test]
fn an_account_rejoins_a_hundred_channels_at_once_and_on_two_devices() {
    let mut room = room_with(ConnectionLimits::default());
    let (ann, bob) = (sign_in(&mut room), room.register("bob", LOOPBACK));
    join_hundred(&mut room, bob, "");
    join_hundred(&mut room, ann, "");
    room.run(ann, &["QUIT"]);
    room.advance_time(2_000);

    let laptop = sign_in(&mut room);
    room.pause_logs(false, true);
    join_hundred(&mut room, laptop, "@chatroom.dev/unordered ");
    assert!(room.waiting_requests() >= 100, "no join waits for another");
    room.pause_logs(false, false);
    assert_eq!(room.run(laptop, &[]).matches(" JOIN #").count(), 100);

    let phone = sign_in(&mut room);
    let output = join_hundred(&mut room, phone, "");
    assert!(!output.contains(" 405 "), "{output}");
    assert!(room.run(phone, &["@chatroom.dev/unordered JOIN #more"]).contains(" 405 "));
    assert_eq!(room.run(phone, &["UNREAD"]).matches(" UNREAD #").count(), 100);
}
