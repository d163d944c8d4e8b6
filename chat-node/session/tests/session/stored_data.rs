//! Tests the limits that the session layer puts on stored data: the storage quota of a client address, and
//! the cleanup after sessions have ended.

use chat_features::FeatureLevel;
use chat_session::{ConnectionId, Framing};
use chat_state::settings::Settings;
use contract::config::ConnectionLimits;

use crate::harness::room::Room;

const FLOODER: &str = "192.0.2.1";
const NEIGHBOR: &str = "192.0.2.2";
/// A part of every reply that rejects a command because of the storage quota.
const QUOTA_EXCEEDED: &str = "storage quota";

fn room_with_connections_per_address(max_connections_per_address: u32) -> Room {
    let limits =
        ConnectionLimits { command_burst: 100_000, max_connections_per_address, ..Default::default() };
    let mut room = Room::new(1, Settings::default(), limits, FeatureLevel::SUPPORTED, |config| {
        config.access.server_operators = vec!["root".to_owned()];
        config.access.guest_account = Some("guests".to_owned());
        config.access.stay_signed_in_ms = 86_400_000;
        // The tests count channels and registrations separately.
        config.keep_channels = false;
    });
    room.pauses_snapshots = true;
    room
}

fn default_room() -> Room {
    room_with_connections_per_address(ConnectionLimits::default().max_connections_per_address)
}

/// Sends the lines of `text`, and returns the client's unread output.
fn send(room: &mut Room, client: ConnectionId, text: &str) -> String {
    for line in text.lines() {
        room.send(client, line.as_bytes());
    }
    String::from_utf8(room.output(client)).expect("the server writes UTF-8")
}

fn connect(room: &mut Room, host: &str, nick: &str) -> ConnectionId {
    let client = room.connect(host, Framing::Tcp, false);
    send(room, client, &format!("NICK {nick}\nUSER test 0 * :Test"));
    client
}

fn wait_minutes(room: &mut Room, minutes: u64) {
    room.now.monotonic_ms += minutes * 60_000;
    room.now.unix_ms += minutes * 60_000;
}

/// Creates and leaves up to 5,000 channels. Returns how many were created before the quota was used up.
fn create_channels(room: &mut Room, client: ConnectionId) -> usize {
    (0..5_000).take_while(|_| !send(room, client, "JOIN #new\nPART #new").contains(QUOTA_EXCEEDED)).count()
}

#[test]
fn an_address_registers_a_limited_number_of_accounts_per_day() {
    let mut room = default_room();
    let mut register = |minutes: u64, host: &str, nick: &str| {
        wait_minutes(&mut room, minutes);
        let client = connect(&mut room, host, nick);
        send(&mut room, client, "REGISTER * * correct-horse\nQUIT")
    };
    // The quota holds 256 accounts, and gains another 55 during these 310 minutes. All of the addresses are in
    // one /64 network.
    for number in 0..311 {
        let reply = register(1, &format!("2001:db8::{number}"), &format!("user{number}"));
        assert!(reply.contains("REGISTER SUCCESS"), "{reply}");
    }
    let reply = register(0, "2001:db8::ffff", "late");
    assert!(reply.contains("FAIL REGISTER TEMPORARILY_UNAVAILABLE late"), "{reply}");
    assert!(reply.contains("storage quota of 8 MiB per day"), "{reply}");
    assert!(register(0, "2001:db8:0:1::1", "other").contains("REGISTER SUCCESS"));
    assert!(register(6, "2001:db8::ffff", "late").contains("REGISTER SUCCESS"));
    assert!(register(0, "2001:db8::ffff", "later").contains(QUOTA_EXCEEDED));
}

#[test]
fn an_address_without_quota_stores_nothing_new_but_can_still_chat() {
    let mut room = default_room();
    room.manage_account("root", Some("correct-horse"));
    room.manage_account("guests", Some("correct-horse"));
    let ann = connect(&mut room, FLOODER, "ann");
    let bob = connect(&mut room, NEIGHBOR, "bob");
    send(
        &mut room,
        ann,
        "REGISTER * * correct-horse\nJOIN #a,#b\nCS REGISTER #a\nMODE #a +b old\nMUTE +#old",
    );
    send(&mut room, ann, "MARKREAD #a timestamp=2026-01-01T00:00:00.000Z");
    // A read marker for this channel costs more than a `MUTE` entry with a short name.
    let unread = format!("#{}", "u".repeat(63));
    send(&mut room, bob, &format!("REGISTER * * correct-horse\nJOIN #lounge,{unread}"));
    create_channels(&mut room, ann);
    // Use up the remainder, which is less than the cost of a channel.
    for _ in 0..100 {
        send(&mut room, ann, "MUTE +x\nMUTE -x");
    }
    for command in [
        "JOIN #new",
        "CS REGISTER #b",
        "CS ACCESS #a ADD bob OP",
        "MODE #a +b new",
        "MODE #a +e new",
        "MODE #a +I new",
        "INVITE bob #a",
        "SILENCE +troll",
        "MUTE +#new",
        &format!("MARKREAD {unread} timestamp=2026-01-01T00:00:00.000Z"),
    ] {
        let reply = send(&mut room, ann, command);
        assert!(reply.contains(QUOTA_EXCEEDED) && reply.lines().count() == 1, "{command}: {reply}");
    }
    for (command, expected) in [
        ("JOIN #new,#lounge", "JOIN #lounge"),
        ("MODE #a -b old", "MODE #a -b old"),
        ("MUTE -#old", "MUTE -#old"),
        ("MARKREAD #a timestamp=2026-01-01T00:00:01.000Z", "MARKREAD #a timestamp=2026-01-01T00:00:01"),
        ("PRIVMSG ann :hello", "PRIVMSG ann :hello"),
    ] {
        let reply = send(&mut room, ann, command);
        assert!(reply.contains(expected), "{command}: {reply}");
    }
    assert!(send(&mut room, bob, "JOIN #new").contains("JOIN #new"), "other addresses are not affected");

    let labeled = "CAP REQ :labeled-response batch\nPART #lounge\n@label=7 JOIN #x,#lounge,#y,#z";
    let reply = send(&mut room, ann, labeled);
    assert_eq!(reply.matches("FAIL JOIN QUOTA_EXCEEDED").count(), 3, "{reply}");
    assert!(reply.lines().last().is_some_and(|line| line.contains("BATCH -")), "{reply}");

    let silent = connect(&mut room, FLOODER, "silent");
    assert!(send(&mut room, silent, "NS IDENTIFY ann correct-horse").contains("You are signed in"));
    let writer = connect(&mut room, FLOODER, "writer");
    let reply = send(&mut room, writer, "PRIVMSG bob :as a guest\nNS IDENTIFY ann correct-horse");
    assert!(reply.contains(QUOTA_EXCEEDED) && !reply.contains("You are signed in"), "{reply}");

    let guest = room.connect(FLOODER, Framing::Tcp, false);
    let lines = "CAP REQ chatroom.dev/sign-in\nPASS guests:correct-horse\nNICK gus\nUSER g 0 * :G\nCAP END";
    let reply = send(&mut room, guest, lines);
    assert!(reply.contains(" 001 ") && reply.contains(QUOTA_EXCEEDED), "{reply}");
    assert!(!reply.contains("SIGNIN TOKEN"), "{reply}");

    let operator = connect(&mut room, FLOODER, "admin");
    let lines =
        "PRIVMSG bob :as a guest\nNS IDENTIFY root correct-horse\nOPER root correct-horse\nMODE #a +b ann";
    let reply = send(&mut room, operator, lines);
    assert!(reply.contains(" 381 ") && !reply.contains(QUOTA_EXCEEDED), "{reply}");
    assert!(send(&mut room, ann, "").contains("MODE #a +b ann"));
}

#[test]
fn the_quota_grows_with_the_connection_limit_and_exempts_loopback() {
    for (connections, host, channels) in
        [(128, FLOODER, 4_096), (1, FLOODER, 4_096), (256, FLOODER, 5_000), (128, "127.0.0.1", 5_000)]
    {
        let mut room = room_with_connections_per_address(connections);
        let client = connect(&mut room, host, "ann");
        assert_eq!(create_channels(&mut room, client), channels, "{connections} connections from {host}");
    }
}

#[test]
fn an_account_is_the_founder_of_at_most_500_channels() {
    let mut room = room_with_connections_per_address(512);
    room.reconfigure(|config| config.keep_channels = true);
    let ann = connect(&mut room, FLOODER, "ann");
    send(&mut room, ann, "REGISTER * * correct-horse");
    let mut create =
        |number| send(&mut room, ann, &format!("JOIN #{number}\nPRIVMSG #{number} :hello\nPART #{number}"));
    assert!((0..500).all(|number| create(number).contains("+q ann")));
    assert!(create(500).contains("An account can register 500 channels"));
}

#[test]
#[ignore = "slow"]
fn a_shard_with_10_000_registered_channels_states_its_limit() {
    let mut room = default_room();
    let mut reply = String::new();
    for account in 0..=200 {
        let client = connect(&mut room, &format!("198.51.100.{account}"), &format!("user{account}"));
        send(&mut room, client, "REGISTER * * correct-horse");
        for number in 0..50 {
            let channel = format!("#{account}-{number}");
            reply = send(&mut room, client, &format!("JOIN {channel}\nCS REGISTER {channel}"));
            assert_eq!(reply.contains("you are its founder"), account < 200, "{reply}");
        }
    }
    assert!(reply.contains("its limit of 10000 registered channels"), "{reply}");
}

#[test]
fn the_message_ids_of_ended_sessions_are_dropped() {
    let mut room = default_room();
    let sign_in = "CAP REQ :message-tags echo-message chatroom.dev/id\nPASS ann:correct-horse\n\
        NICK ann\nUSER a 0 * :A\nCAP END";
    room.manage_account("ann", Some("correct-horse"));
    let desktop = room.connect(FLOODER, Framing::Tcp, false);
    send(&mut room, desktop, sign_in);
    send(&mut room, desktop, "JOIN #a\n@chatroom.dev/id=1 PRIVMSG #a :once");
    let phone = room.connect(FLOODER, Framing::Tcp, false);
    send(&mut room, phone, sign_in);
    for id in 1..=1_000 {
        send(&mut room, phone, &format!("@chatroom.dev/id={id} PRIVMSG #a :hello"));
    }
    send(&mut room, phone, "QUIT");
    // Wait until the messages have left the replay buffer, which is a part of the state.
    for _ in 0..12 {
        room.advance_time(30_000);
        send(&mut room, desktop, "PONG irc.test");
    }
    send(&mut room, desktop, "TOPIC #a :evicts the messages");
    let state_bytes = room.worker.channels()[0].snapshot().encode_state().len();
    assert!(state_bytes < 4_000, "{state_bytes} bytes");
    let reply = send(&mut room, desktop, "@chatroom.dev/id=1 PRIVMSG #a :twice");
    assert!(reply.contains("ID_REUSED"), "the remaining session still has its IDs: {reply}");
}
