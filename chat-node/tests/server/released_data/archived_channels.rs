//! The part of the sample scenario that covers archived channels.

use std::net::SocketAddr;

use super::{
    members::{PASSWORD, connect_with_new_account},
    resumable_client::ResumableClient,
    scenario::READER_CAPABILITIES,
};
use crate::client::tag;

const MESSAGE: &str = "the incident is over";

/// Archives two secret channels, deletes a message in the first channel, and reopens the second channel.
pub(super) fn write_day(node: SocketAddr, day: u32) {
    let [archived, reopened] = channels(day);
    let mut archivist = connect_with_new_account(node, &format!("archivist{day}"));
    let mut member = connect_with_new_account(node, &format!("veteran{day}"));
    for channel in [&archived, &reopened] {
        archivist.run([
            &*format!("JOIN {channel}"),
            &format!("MODE {channel} +s"),
            &format!("PRIVMSG {channel} :{MESSAGE}"),
        ]);
        member.run([&*format!("JOIN {channel}")]);
    }
    let echo = member.send_and_wait_any(&format!("PRIVMSG {archived} :a mistake"), &[":a mistake"]);
    for channel in [&archived, &reopened] {
        archivist.send_and_wait(&format!("CHANSERV ARCHIVE {channel}"), &format!("{channel} is archived."));
    }
    let redact = format!("REDACT {archived} {}", tag(&echo, "msgid").expect("a msgid"));
    archivist.run(["CAP REQ draft/message-redaction"]);
    archivist.send_and_wait(&redact, &redact);
    archivist.send_and_wait(&format!("CHANSERV REOPEN {reopened}"), "is open again");
    archivist.quit("");
    member.quit("");
}

/// Checks who can list, read, join and reopen the channels of the first `days`.
pub(super) fn check(node: SocketAddr, days: u32) {
    let mut guest = ResumableClient::register(node, "outsider", READER_CAPABILITIES);
    for day in 1..=days {
        let [archived, reopened] = channels(day);
        for (account, right) in [(format!("archivist{day}"), "reopen"), (format!("veteran{day}"), "read")] {
            let mut client = ResumableClient::sign_in_with(node, &account, PASSWORD, READER_CAPABILITIES);
            let listing = client.request(&format!("ARCHIVES {archived}")).join("\n");
            assert!(listing.contains(&format!("ARCHIVE {archived} 2100-01-01T")), "{listing}");
            assert!(listing.contains(&format!("Z archivist{day} {right} ")), "{listing}");
            assert_eq!(client.history(&archived), [MESSAGE]);
            client.send_and_wait(&format!("JOIN {archived}"), "is archived and read-only");
            client.quit("");
        }
        assert_eq!(guest.history(&archived), [""; 0], "a non-member reads a secret archive");
        guest.run([&*format!("JOIN {reopened}")]);
        assert_eq!(guest.history(&reopened), [MESSAGE]);
    }
}

fn channels(day: u32) -> [String; 2] {
    [format!("#archived-{day}"), format!("#reopened-{day}")]
}
