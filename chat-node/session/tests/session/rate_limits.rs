//! Tests what commands cost under the rate limits of a connection and of an address.

use chat_features::FeatureLevel;
use chat_session::ConnectionId;
use chat_state::settings::Settings;
use contract::config::ConnectionLimits;

use crate::harness::room::Room;

const FLOODER: &str = "192.0.2.1";
const OTHER: &str = "198.51.100.1";

fn room_with(limits: ConnectionLimits) -> Room {
    let mut room = Room::new(1, Settings::default(), limits, FeatureLevel::SUPPORTED, |config| {
        config.access.server_operators = vec!["root".to_owned()];
    });
    room.manage_account("root", Some("correct-horse"));
    room
}

fn tagged_message(targets: &str, tag_bytes: usize) -> String {
    format!("@+filler={} PRIVMSG {targets} :{}", "t".repeat(tag_bytes), "x".repeat(400))
}

/// Returns how many commands of a full burst `line` uses up.
fn cost_of(line: &str) -> usize {
    let mut room = room_with(ConnectionLimits::default());
    let ann = room.register("ann", OTHER);
    let channels = Vec::from_iter((0..20).map(|n| format!("#{n}"))).join(",");
    room.run(ann, &[&format!("JOIN {channels}")]);
    room.advance_time(10_000);
    room.run(ann, &[line]);
    20 - room.run(ann, &["PING x"; 20]).matches("PONG").count()
}

/// Registers `count` clients from `host`, which join `#lounge`, and waits until their rate limits have
/// recovered.
fn crowd(room: &mut Room, host: &str, count: usize) -> Vec<ConnectionId> {
    let mut clients = Vec::new();
    for _ in 0..count {
        let nick = format!("user{}", room.worker.directory().users().count());
        let id = room.register(&nick, host);
        room.run(id, &["JOIN #lounge"]);
        clients.push(id);
    }
    room.advance_time(10_000);
    clients
}

/// Sends `line` from each of `clients` `times` times, and returns the number of messages that were committed.
fn flood(room: &mut Room, clients: &[ConnectionId], line: &str, times: usize) -> u64 {
    let before = room.worker.counters().committed_messages;
    for _ in 0..times {
        for id in clients {
            room.run(*id, &[line]);
        }
    }
    room.worker.counters().committed_messages - before
}

fn is_served(room: &mut Room, id: ConnectionId) -> bool {
    room.run(id, &["PING x"]).contains("PONG")
}

#[test]
fn an_ordinary_line_costs_one_command() {
    assert_eq!(cost_of(&tagged_message("#0", 500)), 1);
    assert_eq!(cost_of("PRIVMSG #0,#1,#2,#3 :hello"), 1);
    assert_eq!(cost_of("PART #0,#1,#2,#3,#4,#5,#6,#7,#8,#9 :goodbye"), 1);
}

#[test]
fn tags_and_targets_add_to_the_cost() {
    assert_eq!(cost_of(&tagged_message("#0", 4_000)), 3);
    assert_eq!(cost_of(&tagged_message("#0,#1,#2,#3", 4_000)), 9);
    assert_eq!(cost_of(&format!("@+filler={} TAGMSG #0", "t".repeat(4_000))), 2);
    assert_eq!(cost_of(&format!("PART #0,#1,#2,#3,#4,#5,#6,#7,#8,#9 :{}", "x".repeat(400))), 3);
}

#[test]
fn a_flood_from_one_address_delays_only_that_address() {
    let mut room = room_with(ConnectionLimits::default());
    let (other, root) = (room.register("other", OTHER), room.register("admin", FLOODER));
    room.run(root, &["OPER root correct-horse"]);
    let flooders = crowd(&mut room, FLOODER, 100);
    let committed = flood(&mut room, &flooders, &tagged_message("user2", 4_000), 3);
    assert!((100..160).contains(&committed), "{committed} messages of 4.5 KB, with a burst of 640 KiB");
    assert!(is_served(&mut room, other));
    assert!(is_served(&mut room, root), "server operators are exempt");
    let reconnected = room.register("again", FLOODER);
    assert!(!is_served(&mut room, reconnected), "a new connection does not reset the limit");

    room.advance_time(10_000);
    assert_eq!(room.worker.counters().committed_messages, 300, "delayed messages are not lost");
    assert!(room.run(reconnected, &[]).contains("PONG"));
}

#[test]
fn the_connections_of_a_delayed_address_take_turns() {
    let mut room = room_with(ConnectionLimits::default());
    let mut flooders = crowd(&mut room, FLOODER, 101);
    let neighbor = flooders.remove(50);
    let line = format!("@+filler={} TAGMSG user0", "t".repeat(4_000));
    flood(&mut room, &flooders, &line, 3);
    assert!(!is_served(&mut room, neighbor));
    for _ in 0..10 {
        room.advance_time(1_000);
        flood(&mut room, &flooders, &line, 1);
    }
    assert!(room.run(neighbor, &[]).contains("PONG"));
}

#[test]
fn ordinary_bursts_of_all_connections_of_an_address_are_not_delayed() {
    let mut room = room_with(ConnectionLimits::default());
    let office = crowd(&mut room, OTHER, 128);
    assert_eq!(flood(&mut room, &office, "PRIVMSG #lounge :Good morning, everybody!", 10), 1_280);
}

#[test]
fn the_limit_of_an_address_can_be_raised_and_does_not_apply_to_loopback() {
    let default = ConnectionLimits::default();
    for (limits, host) in [
        (ConnectionLimits { command_burst: 200, ..default }, FLOODER),
        (ConnectionLimits { max_connections_per_address: 1_280, ..default }, FLOODER),
        (default, "127.0.0.1"),
    ] {
        let mut room = room_with(limits);
        let clients = crowd(&mut room, host, 100);
        assert_eq!(flood(&mut room, &clients, &tagged_message("user0", 4_000), 3), 300);
    }
}

#[test]
#[ignore = "slow"]
fn long_replies_and_fan_out_count_against_the_address() {
    // With this limit, an address has the budget of a single connection.
    let limits = ConnectionLimits { max_connections_per_address: 8, ..ConnectionLimits::default() };
    let mut room = room_with(limits);
    let members = crowd(&mut room, "127.0.0.1", 500);
    for (n, id) in members.iter().enumerate() {
        let (topic, message) = (format!("TOPIC #{n} :{n:0300}"), format!("PRIVMSG #archive :{n:0400}"));
        room.run(*id, &[&format!("JOIN #{n}"), &topic]);
        if n < 100 {
            room.run(*id, &["JOIN #archive", &message]);
        }
    }
    let lines = [
        ("WHO #lounge", 3),
        ("LIST", 3),
        ("NAMES #lounge", 18),
        ("CHATHISTORY LATEST #archive * 100", 9),
        // The size of these commands alone would not reach the limit.
        ("PRIVMSG #lounge :hi", 3),
        ("SETNAME {n}", 3),
        ("NICK nick{n}", 3),
    ];
    let mut sent = 0;
    for (n, (line, times)) in lines.into_iter().enumerate() {
        let host = format!("192.0.2.{n}");
        let clients = crowd(&mut room, &host, 40);
        flood(&mut room, &clients, "JOIN #archive", 1);
        room.advance_time(10_000);
        let probe = room.register(&format!("probe{n}"), &host);
        for id in clients.iter().cycle().take(40 * times) {
            sent += 1;
            room.run(*id, &[&line.replace("{n}", &sent.to_string())]);
        }
        assert!(!is_served(&mut room, probe), "{line} is free");
        for id in clients {
            room.worker.remove_connection(id);
        }
        for id in &members {
            room.run(*id, &["PONG x"]);
        }
    }
}

#[test]
fn a_search_costs_five_commands() {
    assert_eq!(cost_of("SEARCH text=hello"), 5);
}

#[test]
fn a_new_session_gets_400_additional_commands_for_its_channels() {
    let mut room = room_with(ConnectionLimits::default());
    let ann = room.register("ann", OTHER);
    room.advance_time(10_000);
    let mut answered = room.run(ann, &["NAMES #none"; 500]).matches(" 366 ").count();
    assert_eq!(answered, 20 + 20);
    room.advance_time(4_000);
    answered += room.run(ann, &[]).matches(" 366 ").count();
    assert_eq!(answered, 400 + 20 + 4 * 5);
}
