//! Counts the work for one operation in rooms of two sizes, so that quadratic behaviour fails without timing anything.
#![cfg(debug_assertions)]

use chat_session::ConnectionId;
use chat_state::visits;

use super::{LARGE, LIVE, ON_DEMAND, Resumable, connect, join_crowd, new_room, send_from_all};
use crate::harness::room::Room;

/// The work by which two sizes may differ: a page of the NAMES cache, and the unindexed events of a replay buffer.
const TOLERANCE: u64 = 400;

/// Returns the number of members, connections, accounts and events that `operation` visits.
fn count(room: &mut Room, operation: impl FnOnce(&mut Room)) -> u64 {
    visits::take();
    operation(room);
    visits::take()
}

/// Measures the operations of a client with `capabilities` in `#town`, whose other members are `crowd`.
fn measure(room: &mut Room, crowd: &[ConnectionId], capabilities: &str) -> Vec<(&'static str, u64)> {
    // The rights of the new users are checked once.
    room.advance_time(2_000);
    // The first member list fills the cache.
    let first = connect(room, "first", capabilities);
    room.run(first, &["JOIN #town"]);
    let client = connect(room, "client", capabilities);
    let mut counts = Vec::new();
    for (operation, line) in [
        ("join", "JOIN #town"),
        ("search", "MEMBERS #town"),
        ("typing", "@+typing=active TAGMSG #town"),
        ("nick change", "NICK renamed"),
        ("part", "PART #town"),
        ("join after a departure", "JOIN #town"),
        ("quit", "QUIT"),
    ] {
        counts.push((operation, count(room, |room| drop(room.run(client, &[line])))));
    }
    let message = count(room, |room| drop(room.run(first, &["PRIVMSG #town :hello"])));
    counts.push(("message, apart from its recipients", message - crowd.len() as u64));
    counts.push(("idle second", count(room, |room| room.advance_time(1_000))));
    counts.push(("lost connection", count(room, |room| room.disconnect(first))));

    let resumable = Resumable::join_and_disconnect(room, "away", capabilities, "#town");
    let outsider = Resumable::join_and_disconnect(room, "outsider", capabilities, "#side");
    join_crowd(room, "late", crowd.len(), ON_DEMAND, "#town");
    send_from_all(room, &crowd[..crowd.len() / 2], "QUIT");
    // The first member list after the storm fills the cache again.
    join_crowd(room, "next", 1, capabilities, "#town");
    counts.push(("resume", count(room, |room| drop(resumable.resume(room)))));
    counts.push(("resume in another channel", count(room, |room| drop(outsider.resume(room)))));
    counts
}

/// Asserts that no operation visits more items in a channel that is twice as large.
fn assert_constant_work(modes: &str, crowd_capabilities: &str, capabilities: &str) {
    let [small, large] = [LARGE + 200, 2 * (LARGE + 200)].map(|size| {
        let (mut room, host) = new_room();
        room.run(host, &[&format!("MODE #town {modes}")]);
        let crowd = join_crowd(&mut room, "user", size, crowd_capabilities, "#town");
        measure(&mut room, &crowd, capabilities)
    });
    let has_grown = small.iter().zip(&large).any(|((_, small), (_, large))| *large > small + TOLERANCE);
    assert!(!has_grown, "the work grows with the channel:\n{small:?}\n{large:?}");
}

#[test]
fn clients_with_members_on_demand_cause_constant_work() {
    assert_constant_work("+n", ON_DEMAND, "message-tags chatroom.dev/members chatroom.dev/channel-info");
}

#[test]
fn standard_clients_in_an_auditorium_cause_constant_work() {
    assert_constant_work("+u", LIVE, "message-tags");
}

/// The other members request members on demand, so that the lines of presence that they must receive do not count.
#[test]
fn a_standard_client_causes_constant_work_apart_from_the_bytes_of_its_member_list() {
    assert_constant_work("+n", ON_DEMAND, "message-tags");
}
