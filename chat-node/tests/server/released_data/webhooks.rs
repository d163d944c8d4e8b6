//! The part of the sample scenario that covers the messages, addressees and idempotency keys of incoming webhooks.

use serde_json::{Value, json};

use super::{
    resumable_client::{ResumableClient, privmsg_text},
    scenario::READER_CAPABILITIES,
};
use crate::{
    client::tag,
    node::{Node, eventually, raw_http_request},
};

/// The `hooks` section of a node's configuration.
pub(super) const YAML: &str = "hooks: [{name: deploys, channel: '#deploys', tokenFile: tests/server/released_data/hook_tokens/deploys}]\n";
const TOKEN: &str = include_str!("hook_tokens/deploys");
/// A text that looks like a mention, but addresses nobody.
const LITERAL_TEXT: &str = "ask @vic";

pub(super) fn write_day(node: &Node, day: u32) {
    assert_eq!(post(node, day, &message(day)), 200);
}

/// Checks that history has the hook's messages of the first `days`, and that a retry does not repeat them.
pub(super) fn check(node: &Node, days: u32) {
    for day in 1..=days {
        assert_eq!(post(node, day, "another text"), 422, "the idempotency key of day {day} is forgotten");
        assert_eq!(post(node, day, &message(day)), 200);
    }
    let mut history = read_history(node, "deployer");
    history.retain(|line| !line.contains(LITERAL_TEXT));
    let texts: Vec<_> = history.iter().filter_map(|line| privmsg_text(line)).collect();
    assert_eq!(texts, (1..=days).map(message).collect::<Vec<_>>());
    assert!(history.iter().all(|line| line.contains(" :deploys/hook!")), "wrong author: {history:?}");
}

/// Posts a message whose text mentions two accounts, and that addresses only one of them.
pub(super) fn write_addressees(node: &Node, day: u32) {
    let text = json!({"type": "mrkdwn", "verbatim": true, "text": format!("<@una> {LITERAL_TEXT}")});
    let payload = json!({"blocks": [{"type": "section", "text": text}]});
    assert_eq!(post_payload(node, &format!("addressees-{day}"), &payload), 200);
}

/// Checks that the messages of [`write_addressees`] from the first `days` still list their addressee.
pub(super) fn check_addressees(node: &Node, days: u32) {
    let history = read_history(node, "addressee");
    let messages = history.iter().filter(|line| line.contains(LITERAL_TEXT));
    let addressees: Vec<_> = messages.map(|line| tag(line, "chatroom.dev/mentions")).collect();
    assert_eq!(addressees, vec![Some("una"); days as usize], "{history:?}");
}

/// Connects as `nick`, and returns the PRIVMSG lines in the history of the hook's channel.
fn read_history(node: &Node, nick: &str) -> Vec<String> {
    let mut reader = ResumableClient::register(node.irc, nick, READER_CAPABILITIES);
    reader.run(["JOIN #deploys"]);
    let mut history = reader.request("CHATHISTORY LATEST #deploys * 100");
    history.retain(|line| privmsg_text(line).is_some());
    history
}

fn message(day: u32) -> String {
    format!("deployed on day {day}")
}

/// Posts `text` with the idempotency key of `day`, and returns the status code.
fn post(node: &Node, day: u32, text: &str) -> u16 {
    post_payload(node, &format!("day-{day}"), &json!({"text": text}))
}

/// Posts `payload`, and returns the status code. Retries after a 503.
fn post_payload(node: &Node, idempotency_key: &str, payload: &Value) -> u16 {
    let body = payload.to_string();
    let request = format!(
        "POST /hooks/{} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nIdempotency-Key: {idempotency_key}\r\n\
         Content-Length: {}\r\n\r\n{body}",
        TOKEN.trim(),
        body.len()
    );
    eventually("the hook is available", || {
        Some(raw_http_request(node.web, &request).0).filter(|status| *status != 503)
    })
}
