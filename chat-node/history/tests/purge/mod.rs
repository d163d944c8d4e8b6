//! Tests that removed text leaves the disk whatever removed it, and that purging leaves other segments alone.

use std::collections::BTreeSet;

use chat_state::{
    command::{ChannelCommand, Command, DeletedAccount, Period},
    ids::AccountNumber,
    settings::{ResourceBounds, Settings},
};

use crate::{HOUR_MS, Node, SHARD, TestRoom, room::expect_event};

const SECRET: &str = "secret-5e1f";

/// Lets 23 hours pass, with a snapshot each hour and all compactions that become due.
fn idle_for_a_day(team: &mut TestRoom, node: &mut Node) {
    for _ in 0..23 {
        team.room.now_ms += HOUR_MS;
        team.snapshot_and_compact(node, 1_000);
        while !node.writer.shards_needing_snapshot().is_empty() {
            team.snapshot_and_compact(node, 1_000);
        }
    }
}

/// Calls `write` to store [`SECRET`] among other messages, and `remove` to remove it from history. Asserts that
/// its text leaves the disk within a day.
fn assert_purged<T>(
    settings: &Settings,
    write: impl Fn(&mut TestRoom) -> T,
    remove: impl Fn(&mut TestRoom, T),
) {
    let (mut team, mut node) = (TestRoom::new(), Node::new());
    team.room.settings(team.node, &Settings { revision: 1, ..settings.clone() });
    let written = write(&mut team);
    team.send_messages(80);
    idle_for_a_day(&mut team, &mut node);
    assert!(node.has_text(SECRET));
    remove(&mut team, written);
    idle_for_a_day(&mut team, &mut node);
    assert!(!node.has_text(SECRET) && node.has_text("says 00041"));
}

fn write_secret_to_new_channel(team: &mut TestRoom) -> chat_state::ids::ChannelId {
    let channel = team.room.join(team.users[0], "#private");
    expect_event(team.room.send_to_channel(team.users[0], channel, SECRET, None));
    channel
}

#[test]
fn the_text_of_an_ended_channel_is_purged() {
    assert_purged(&Settings::default(), write_secret_to_new_channel, |team, channel| {
        expect_event(team.room.part(team.users[0], channel));
    });
}

#[test]
fn the_text_of_a_conversation_between_guests_who_left_is_purged() {
    let write = |team: &mut TestRoom| {
        let guests = ["cyd", "dan"].map(|nick| team.room.open(team.node, nick));
        expect_event(team.room.send_direct(guests[0], guests[1].user, SECRET, None));
        guests
    };
    assert_purged(&Settings::default(), write, |team, guests| {
        for guest in guests {
            expect_event(team.room.close(guest));
            expect_event(team.room.forget(team.node, SHARD, guest.user));
        }
    });
}

#[test]
fn text_beyond_max_messages_or_max_bytes_is_purged() {
    let bounds = ResourceBounds { history_bytes_per_shard: 40_000, ..ResourceBounds::default() };
    for settings in [
        Settings { history_max_messages: 100, ..Settings::default() },
        Settings { bounds, ..Settings::default() },
    ] {
        assert_purged(&settings, write_secret_to_new_channel, |team, channel| {
            for _ in 0..150 {
                expect_event(team.room.send_to_channel(team.users[0], channel, "newer", None));
            }
        });
    }
}

#[test]
fn erasing_an_account_that_never_wrote_writes_no_segment() {
    let (mut team, mut node) = (TestRoom::new(), Node::new());
    // So many authors saturate the Bloom filters of the channel's summary.
    let authors: Vec<_> = (0..200).map(|n| team.room.open(team.node, &format!("user{n}"))).collect();
    authors.iter().for_each(|author| _ = team.room.join(*author, "#a"));
    for author in authors.iter().cycle().take(2_000) {
        team.room.now_ms += 10_000;
        expect_event(team.room.send_to_channel(*author, team.channels[0], "hello", None));
    }
    idle_for_a_day(&mut team, &mut node);

    for account in (1..=10).map(AccountNumber) {
        let ended = DeletedAccount {
            name: format!("silent{account}"),
            name_period: Period::ALWAYS,
            nicks: Vec::new(),
            users_to_erase: Some(BTreeSet::new()),
        };
        let command = ChannelCommand::RemoveAccount { account, ended };
        expect_event(team.room.propose_as_node(team.node, SHARD, Command::Channel(command)));
    }
    let erased_at = team.room.one().position();
    team.room.now_ms += 13 * HOUR_MS;
    team.snapshot_and_compact(&mut node, 0);
    let writes_before = node.disk.operation_count();
    while node.writer.step_compaction() {}
    assert_eq!(node.disk.operation_count(), writes_before);
    team.snapshot_and_compact(&mut node, 0);
    assert_eq!(node.store.catalog(SHARD).segments[0].filtered_at, erased_at, "it is not checked again");
}
