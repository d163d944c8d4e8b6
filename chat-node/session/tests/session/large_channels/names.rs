//! The member lists of large channels: NAMES for standard clients, and MEMBERS on demand.

use std::collections::BTreeSet;

use chat_protocol::wire_sizes::MAX_BODY_BYTES;
use chat_session::ConnectionId;
use chat_state::channels::LARGE_CHANNEL_THRESHOLD;

use super::{LARGE, ON_DEMAND, connect, join_crowd, new_room};
use crate::harness::room::Room;

fn listed_names(output: &str) -> Vec<&str> {
    let lines = output.lines().filter(|line| line.contains(" 353 "));
    let lines = lines.inspect(|line| assert!(line.len() + 2 <= MAX_BODY_BYTES, "{line}"));
    lines.flat_map(|line| line.split_once(" :").expect("a list").1.split(' ')).collect()
}

fn assert_names(room: &mut Room, client: ConnectionId, expected: &BTreeSet<String>) {
    let output = room.run(client, &["NAMES #town"]);
    let mut names = listed_names(&output);
    names.sort_unstable();
    assert!(names.iter().eq(expected), "{names:?}");
}

#[test]
fn names_reflects_every_change() {
    let (mut room, host) = new_room();
    let crowd = join_crowd(&mut room, "user", LARGE + 200, ON_DEMAND, "#town");
    let mut expected: BTreeSet<String> = (0..crowd.len()).map(|n| format!("user{n}")).collect();
    expected.insert("@host".into());
    assert_names(&mut room, host, &expected);
    let late = connect(&mut room, "late", ON_DEMAND);
    for (client, line, removed, added) in [
        (late, "JOIN #town", None, Some("late")),
        (crowd[0], "PART #town", Some("user0"), None),
        (crowd[300], "NICK renamed", Some("user300"), Some("renamed")),
        (crowd[500], "QUIT", Some("user500"), None),
        (host, "KICK #town user700", Some("user700"), None),
        (host, "MODE #town +v user900", Some("user900"), Some("+user900")),
        (crowd[0], "JOIN #town", None, Some("user0")),
    ] {
        room.run(client, &[line]);
        expected.retain(|name| Some(name.as_str()) != removed);
        expected.extend(added.map(String::from));
        assert_names(&mut room, host, &expected);
    }
    // Empty a whole page of the cache, and fill it again.
    for line in ["PART #town", "JOIN #town"] {
        for (n, client) in crowd.iter().enumerate().take(290).skip(20) {
            room.run(*client, &[line]);
            if !expected.remove(&format!("user{n}")) {
                expected.insert(format!("user{n}"));
            }
        }
        assert_names(&mut room, host, &expected);
    }
}

#[test]
fn simultaneous_joins_wait_so_that_their_member_lists_take_bounded_memory() {
    let (mut room, _) = new_room();
    join_crowd(&mut room, "user", LARGE, ON_DEMAND, "#town");
    let joiners: Vec<_> =
        (0..500).map(|n| connect(&mut room, &format!("new{n}"), "userhost-in-names")).collect();
    let bystander = connect(&mut room, "bystander", "userhost-in-names");
    room.pause_logs(false, true);
    let proposals_before = room.waiting_requests();
    super::send_from_all(&mut room, &joiners, "JOIN #town");
    let in_flight = room.waiting_requests() - proposals_before;
    assert!((100..300).contains(&in_flight), "{in_flight} joins are in flight");
    room.run(bystander, &["JOIN #side"]);
    assert_eq!(room.waiting_requests() - proposals_before, in_flight + 1, "other channels do not wait");

    room.pause_logs(false, false);
    for joiner in joiners {
        assert!(room.run(joiner, &[]).contains(" 366 "));
    }
}

#[test]
fn a_client_is_told_when_a_channel_goes_on_demand_and_can_search_it() {
    let (mut room, _) = new_room();
    let client = connect(&mut room, "zed", "chatroom.dev/members");
    assert!(room.run(client, &["JOIN #town"]).contains(" 353 "));
    let crowd = join_crowd(&mut room, "user", LARGE, ON_DEMAND, "#town");
    let output = room.run(client, &[]);
    assert_eq!(output.matches(" JOIN ").count(), LARGE_CHANNEL_THRESHOLD - 2);
    assert!(output.ends_with(":irc.test MEMBERCOUNT #town 1001 on-demand\r\n"));

    let output = room.run(client, &["MEMBERS #town"]);
    let nicks: Vec<_> = output.lines().filter_map(|line| line.split(' ').nth(3)).collect();
    assert_eq!(nicks[..4], ["host", "user0", "user1", "user10"]);
    assert_eq!(nicks[50..], ["zed", &(LARGE + 2).to_string()]);
    let output = room.run(client, &["MEMBERS #town USER1099"]);
    assert!(
        output.starts_with(":irc.test MEMBER #town user1099 * * online\r\n:irc.test MEMBERCOUNT"),
        "{output}"
    );

    let output = room.run(client, &["PART #town", "JOIN #town"]);
    assert!(!output.contains(" 353 ") && output.contains("on-demand"), "{output}");
    super::send_from_all(&mut room, &crowd[..200], "PART #town");
    assert!(room.run(client, &["MEMBERS #town"]).ends_with("MEMBERCOUNT #town 902 live\r\n"));
}
