//! Incoming webhooks. This file has the helpers that the tests share.

mod failures;
mod planned_changes;
mod python_senders;
mod requests;
mod tokens;

use std::fs;

use tempfile::TempDir;

use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, eventually, raw_http_request, temp_dir},
};

const TOKEN: &str = "5f1d7c0e9a3b48d2a6c4e8f0";

/// A directory with the token file of the hook `alerts`, which posts to `#lounge`.
pub(crate) struct TokenFiles(TempDir);

impl TokenFiles {
    pub(crate) fn new() -> Self {
        let files = Self(temp_dir());
        files.write("alerts", TOKEN);
        files
    }

    fn write(&self, hook: &str, token: &str) {
        fs::write(self.0.path().join(hook), format!("{token}\n")).expect("written");
    }

    /// Returns an item of the list `hooks`, extended by `more_keys`.
    fn hook_yaml(&self, name: &str, more_keys: &str) -> String {
        let file = self.0.path().join(name);
        format!("- {{name: {name}, channel: '#lounge', tokenFile: '{}', {more_keys}}}\n", file.display())
    }

    /// Returns the configuration of the channels and of the hook `alerts`, which is extended by `more_keys`.
    pub(crate) fn yaml(&self, more_keys: &str) -> String {
        let chat = "chat: {channels: [{name: '#lounge'}, {name: '#other'}]}";
        format!("{chat}\nhooks:\n{}", self.hook_yaml("alerts", more_keys))
    }

    pub(crate) fn start_node(&self) -> Node {
        Node::temporary_with(&format!("{NO_RATE_LIMIT}{}", self.yaml("")))
    }
}

#[derive(Debug)]
pub(crate) struct Response {
    status: u16,
    /// The status line and the headers, in lowercase.
    head: String,
    body: String,
}

impl Response {
    #[track_caller]
    pub(crate) fn assert_ok(&self) {
        assert_eq!((self.status, self.body.as_str()), (200, "ok"));
        assert!(self.head.contains("content-type: text/plain"), "{self:?}");
    }

    #[track_caller]
    pub(crate) fn assert_error(&self, status: u16, text: &str) {
        assert!(self.status == status && self.body.contains(text), "{self:?}");
        let retry_after = self.head.lines().find_map(|line| line.strip_prefix("retry-after: ")?.parse().ok());
        assert_eq!(matches!(retry_after, Some(1..=60_u32)), status == 503, "{self:?}");
    }
}

/// Returns the head of a request. Each line in `headers` must end with CRLF.
fn request_head(token: &str, headers: &str) -> String {
    format!("POST /hooks/{token} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n{headers}\r\n")
}

fn request(token: &str, headers: &str, body: &str) -> String {
    request_head(token, &format!("{headers}Content-Length: {}\r\n", body.len())) + body
}

fn send(node: &Node, request: &str) -> Response {
    let (status, head, body) = raw_http_request(node.web, request);
    Response { status, head, body }
}

pub(crate) fn post(node: &Node, body: &str) -> Response {
    send(node, &request(TOKEN, "", body))
}

fn text_payload(text: &str) -> String {
    serde_json::json!({"text": text}).to_string()
}

fn post_with_key(node: &Node, key: &str, text: &str) -> Response {
    send(node, &request(TOKEN, &format!("Idempotency-Key: {key}\r\n"), &text_payload(text)))
}

/// Posts `text` with itself as the idempotency key, and retries while the response is 503.
pub(crate) fn post_with_retries(node: &Node, text: &str) {
    let attempt = || Some(post_with_key(node, text, text)).filter(|response| response.status != 503);
    eventually("the hook is available", attempt).assert_ok();
}

fn join_as_reader(node: &Node) -> Client {
    let mut reader = Client::tcp(node).register("reader", "account-tag batch draft/chathistory message-tags");
    reader.join("#lounge");
    reader
}

fn request_count(node: &Node, hook: &str, result: &str) -> f64 {
    node.metric(&format!("chat_hook_requests_total{{hook=\"{hook}\",result=\"{result}\"}}"))
}
