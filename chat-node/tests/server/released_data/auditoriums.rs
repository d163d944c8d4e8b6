//! The part of the sample scenario that covers an auditorium and the history of its topic.

use std::net::SocketAddr;

use super::{
    members::connect_with_new_account, resumable_client::ResumableClient, scenario::READER_CAPABILITIES,
};

const TOPICS: [&str; 2] = ["Doors open at six", "Questions and answers"];

pub(super) fn write_day(node: SocketAddr, day: u32) {
    let channel = channel(day);
    let mut speaker = connect_with_new_account(node, &format!("speaker{day}"));
    speaker.run([&*format!("@chatroom.dev/keep=yes JOIN {channel}"), &format!("MODE {channel} +u")]);
    for topic in TOPICS {
        speaker.run([&*format!("TOPIC {channel} :{topic}")]);
    }
    speaker.quit("");
}

/// Checks that the channels of the first `days` hide their listeners, and that history has their topic changes.
pub(super) fn check(node: SocketAddr, days: u32) {
    let capabilities = format!("{READER_CAPABILITIES} draft/event-playback");
    let [mut early, mut late] =
        ["earlybird", "latecomer"].map(|nick| ResumableClient::register(node, nick, &capabilities));
    for channel in (1..=days).map(channel) {
        early.send_and_wait(&format!("JOIN {channel}"), " 366 ");
        let names = late.send_and_wait_any(&format!("JOIN {channel}"), &[" 353 "]);
        assert!(!names.contains("earlybird"), "{names}");

        let history = late.request(&format!("CHATHISTORY LATEST {channel} * 100"));
        let command = format!(" TOPIC {channel} :");
        let topics: Vec<_> = history.iter().filter_map(|line| Some(line.split_once(&command)?.1)).collect();
        assert_eq!(topics, TOPICS);
    }
}

fn channel(day: u32) -> String {
    format!("#hall-{day}")
}
