//! History in the formats of feature level 5: multiline messages, reactions, redactions, read markers, preferences,
//! many direct conversations, and enough text for a search index with several blocks.
//!
//! [`write_day`] runs twice. The first day ends up in segments, and the second one in the log after them.

use std::{collections::BTreeSet, net::SocketAddr};

use super::{
    members::{PASSWORD, connect_with_new_account},
    resumable_client::{ResumableClient, privmsg_text},
};
use crate::client::tag;

const DAYS: [u32; 2] = [1, 2];
const CAPABILITIES: &str = "message-tags batch server-time echo-message draft/chathistory draft/event-playback \
                            draft/multiline draft/message-redaction draft/read-marker soju.im/search";

/// The account that writes in [`CHANNEL`] and takes part in every direct conversation.
const HELP_DESK: &str = "desk";
/// An account that reacts to the help desk's messages.
const COLLEAGUE: &str = "kim";
const CHANNEL: &str = "#incidents";

/// Number of direct conversations that start each day. Every tenth is with an account, the others with guests.
const CONVERSATIONS_PER_DAY: u32 = 40;
/// Number of plain messages in [`CHANNEL`] each day. A chunk gets a search index only if it has several blocks.
const ALERTS_PER_DAY: u32 = 600;
const MULTILINE_TEXT: [&str; 3] = ["thread 'main' panicked", "", "    at 部署/café.rs:7"];

/// Writes the history of one day.
pub(super) fn write_day(node: SocketAddr, day: u32) {
    if day == 1 {
        connect_with_new_account(node, COLLEAGUE).quit("");
        let mut desk = connect_with_new_account(node, HELP_DESK);
        desk.run([&*format!("JOIN {CHANNEL}")]);
        desk.send_and_wait(&format!("CHANSERV REGISTER {CHANNEL}"), "you are its founder");
        desk.quit("");
    }
    let mut desk = join_channel(node, HELP_DESK);
    let mut colleague = join_channel(node, COLLEAGUE);
    let alerts: Vec<_> =
        (0..ALERTS_PER_DAY).map(|number| format!("PRIVMSG {CHANNEL} :{}", alert(day, number))).collect();
    desk.run(
        alerts.chunks(50).map(|lines| lines.join("\r\n")).collect::<Vec<_>>().iter().map(String::as_str),
    );
    if day == 2 {
        // By the second day, this message is in a history segment, which keeps its text until the next
        // compaction.
        let found = search(&mut desk, "text=outdated");
        desk.run([&*format!("REDACT {CHANNEL} {}", msgid(&found[0]))]);
    }
    for target in [CHANNEL, COLLEAGUE] {
        write_rich_messages(&mut desk, &mut colleague, target, day);
    }
    if day == 1 {
        desk.run([&*format!("PRIVMSG {CHANNEL} :an outdated runbook")]);
    }
    for number in 0..CONVERSATIONS_PER_DAY {
        answer_ticket(node, &mut desk, day, number);
    }
    desk.run([&*format!("MARKREAD {CHANNEL} {}", read_marker(day)), &format!("SILENCE +troll{day}")]);
    desk.run([&*format!("MUTE #noise{day}")]);
    colleague.quit("");
    desk.quit("");
}

/// Checks that the help desk finds everything that [`write_day`] wrote, and nothing that it deleted.
pub(super) fn check(node: SocketAddr) {
    let mut desk = join_channel(node, HELP_DESK);
    let channel_history = read_history(&mut desk, CHANNEL);
    let alerts: Vec<_> = channel_history
        .iter()
        .filter_map(|line| privmsg_text(line))
        .filter(|text| text.starts_with("alert "))
        .collect();
    let expected = DAYS.map(|day| (0..ALERTS_PER_DAY).map(|number| alert(day, number)).collect::<Vec<_>>());
    assert_eq!(alerts, expected.concat());
    check_rich_messages(&channel_history);
    check_rich_messages(&read_history(&mut desk, COLLEAGUE));
    check_conversations(&mut desk);
    check_search(&mut desk);
    desk.find_or_wait(&format!("MARKREAD {CHANNEL} {}", read_marker(2)));
    let preferences = [desk.request("SILENCE"), desk.request("MUTE")].concat().join("\n");
    for entry in DAYS.into_iter().flat_map(|day| [format!("troll{day}!*@*"), format!("#noise{day}")]) {
        assert!(preferences.contains(&entry), "{entry} is missing from:\n{preferences}");
    }
    desk.quit("");
}

fn join_channel(node: SocketAddr, account: &str) -> ResumableClient {
    let mut client = ResumableClient::sign_in_with(node, account, PASSWORD, CAPABILITIES);
    client.run([&*format!("JOIN {CHANNEL}")]);
    client
}

fn alert(day: u32, number: u32) -> String {
    format!(
        "alert {number} of day {day}: the disk of host{day}x{number}y is almost full, please have a look at it"
    )
}

fn customer(day: u32, number: u32) -> String {
    format!("customer{day}x{number}")
}

fn read_marker(day: u32) -> String {
    format!("timestamp=2026-02-0{day}T00:00:00.000Z")
}

/// Sends a multiline message, a redacted message and reactions to `target`.
///
/// The help desk sends the messages. The colleague adds two reactions and removes one of them.
fn write_rich_messages(desk: &mut ResumableClient, colleague: &mut ResumableClient, target: &str, day: u32) {
    let lines = MULTILINE_TEXT.map(|line| format!("@batch=trace PRIVMSG {target} :{line}")).join("\r\n");
    desk.run([&*format!("BATCH +trace draft/multiline {target}\r\n{lines}\r\nBATCH -trace")]);
    let mut send = |text: &str| {
        let line = format!("PRIVMSG {target} :{text} on day {day}");
        desk.run([&*line]);
        msgid(&colleague.find_or_wait(&line))
    };
    let (mistake, resolved) = (send("hunter2"), send("resolved"));
    desk.run([&*format!("REDACT {target} {mistake} :wrong window")]);
    let reply_target = if target == CHANNEL { CHANNEL } else { HELP_DESK };
    for reaction in ["react=🎉", "react=👀", "unreact=👀"] {
        colleague.run([&*format!("@+reply={resolved};+draft/{reaction} TAGMSG {reply_target}")]);
    }
}

fn check_rich_messages(history: &[String]) {
    let texts: Vec<_> = history.iter().filter_map(|line| privmsg_text(line)).collect();
    let multiline_messages = texts.windows(MULTILINE_TEXT.len()).filter(|lines| *lines == MULTILINE_TEXT);
    assert_eq!(multiline_messages.count(), DAYS.len(), "{texts:?}");
    let is_deleted = |text: &&str| text.contains("hunter2") || text.contains("outdated");
    assert_eq!(texts.iter().copied().find(is_deleted), None);
    let count = |part: &str| history.iter().filter(|line| line.contains(part)).count();
    assert_eq!(count(" draft/multiline "), DAYS.len());
    assert!(count(" REDACT ") >= DAYS.len(), "history lacks a redaction");
    for day in DAYS {
        let resolved = history.iter().find(|line| line.ends_with(&format!(":resolved on day {day}")));
        let resolved = msgid(resolved.expect("history has the message"));
        for reaction in ["react=🎉", "react=👀", "unreact=👀"] {
            assert_eq!(count(&format!("+reply={resolved};+draft/{reaction}")), 1, "day {day}, {reaction}");
        }
    }
}

/// Connects a customer, who exchanges two direct messages with the help desk and then quits.
fn answer_ticket(node: SocketAddr, desk: &mut ResumableClient, day: u32, number: u32) {
    let nick = customer(day, number);
    let has_account = number.is_multiple_of(10);
    let mut client = if has_account {
        connect_with_new_account(node, &nick)
    } else {
        ResumableClient::register(node, &nick, "")
    };
    client.run([&*format!("PRIVMSG {HELP_DESK} :question of {nick}.")]);
    desk.find_or_wait(&format!("question of {nick}."));
    desk.run([
        &*format!("PRIVMSG {nick} :answer to {nick}."),
        &format!("MARKREAD {nick} {}", read_marker(day)),
    ]);
    client.quit("");
}

fn check_conversations(desk: &mut ResumableClient) {
    let all_time = "timestamp=2000-01-01T00:00:00.000Z timestamp=2200-01-01T00:00:00.000Z";
    let targets = desk.request(&format!("CHATHISTORY TARGETS {all_time} 100"));
    let targets: BTreeSet<_> =
        targets.iter().filter_map(|line| line.split_once(" TARGETS ")?.1.split(' ').next()).collect();
    for day in DAYS {
        for nick in (0..CONVERSATIONS_PER_DAY).map(|number| customer(day, number)) {
            assert!(targets.contains(&*nick), "{nick} is not among {targets:?}");
            // All messages in a JetStream sample have the same time, so messages in different shards have no
            // defined order.
            let mut texts = desk.history(&nick);
            texts.sort();
            assert_eq!(texts, [format!("answer to {nick}."), format!("question of {nick}.")]);
            let marker = desk.send_and_wait_any(&format!("MARKREAD {nick}"), &[&format!("MARKREAD {nick} ")]);
            assert!(marker.ends_with(&read_marker(day)), "{marker}");
        }
    }
}

fn check_search(desk: &mut ResumableClient) {
    let mut texts_with = |query: &str| -> Vec<String> {
        search(desk, query).iter().filter_map(|line| privmsg_text(line)).map(str::to_owned).collect()
    };
    for day in DAYS {
        for number in [0, ALERTS_PER_DAY / 2, ALERTS_PER_DAY - 1] {
            assert_eq!(texts_with(&format!("text=host{day}x{number}y")), [alert(day, number)]);
        }
        // The rules of the word indexes in release 0.4 do not fold this letter.
        assert_eq!(texts_with(&format!("text=høst{day}x0y")), [alert(day, 0)]);
        let nick = customer(day, CONVERSATIONS_PER_DAY - 1);
        assert_eq!(texts_with(&format!("text=question\\s{nick}")), [format!("question of {nick}.")]);
    }
    assert_eq!(texts_with(&format!("text=部署\\scafe;in={CHANNEL}")), [MULTILINE_TEXT; DAYS.len()].concat());
    for deleted in ["hunter2", "outdated"] {
        assert_eq!(texts_with(&format!("text={deleted}")), [""; 0]);
    }
}

/// Returns the message lines of a search result. A search that runs out of time is continued, as the web client does.
fn search(client: &mut ResumableClient, query: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut command = format!("SEARCH {query}");
    loop {
        let page = client.request(&command);
        found.splice(..0, page.iter().filter(|line| privmsg_text(line).is_some()).cloned());
        let Some(before) = page.iter().find_map(|line| tag(line, "chatroom.dev/more")) else { return found };
        command = format!("SEARCH {query};before={before}");
    }
}

/// Pages backwards through a conversation. Returns the lines of all its messages, oldest first.
fn read_history(client: &mut ResumableClient, target: &str) -> Vec<String> {
    let mut history = Vec::new();
    let mut command = format!("CHATHISTORY LATEST {target} * 100");
    loop {
        let mut page = client.request(&command);
        page.retain(|line| tag(line, "batch").is_some());
        let Some(oldest) = page.first() else { return history };
        command = format!("CHATHISTORY BEFORE {target} msgid={} 100", msgid(oldest));
        history.splice(..0, page);
    }
}

fn msgid(line: &str) -> String {
    tag(line, "msgid").unwrap_or_else(|| panic!("no msgid in {line}")).to_owned()
}
