//! Valid and invalid requests to a hook of a single node.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Write},
    thread,
    time::{Duration, Instant},
};

use super::*;
use crate::{
    client::tag,
    node::{ANY_PORT, limits_yaml, node_command, wait_until},
    tls,
};

const MAX_BODY_BYTES: usize = 1024 * 1024;

fn chunked_request(body: &str) -> String {
    let (first, rest) = body.split_at(1);
    let head = request_head(TOKEN, "Transfer-Encoding: chunked\r\n");
    format!("{head}1\r\n{first}\r\n{:x}\r\n{rest}\r\n0\r\n\r\n", rest.len())
}

#[test]
fn a_hook_posts_only_as_itself_and_to_its_channel() {
    let files = TokenFiles::new();
    let node = files.start_node();
    let mut reader = join_as_reader(&node);
    reader.join("#other");
    post(&node, r##"{"text": "one\r\nPRIVMSG #other :two", "channel": "#other", "username": "ann"}"##)
        .assert_ok();
    let line = reader.wait("PRIVMSG");
    assert!(line.ends_with(" :alerts/hook!hook@hook PRIVMSG #lounge :one"), "{line}");
    assert!(line.split(['@', ';', ' ']).any(|tag| tag == "bot") && tag(&line, "account").is_none(), "{line}");
    reader.wait("PRIVMSG #lounge :PRIVMSG #other :two");
    assert!(reader.history("#other").is_empty());
    assert_eq!(request_count(&node, "alerts", "posted"), 1.0);
    assert_eq!(request_count(&node, "alerts", "unavailable"), 0.0);
}

#[test]
fn forms_chunks_and_the_largest_body_are_accepted() {
    let files = TokenFiles::new();
    let node = files.start_node();
    let mut reader = join_as_reader(&node);
    let form = "Content-Type: application/x-www-form-urlencoded\r\n";
    let cyrillic_form = "Content-Type: application/x-www-form-urlencoded; charset=windows-1251\r\n";
    let multipart =
        "--b\r\nContent-Disposition: form-data; name=payload\r\n\r\n{\"text\": \"parts\"}\r\n--b--\r\n";
    let longest_text = "x".repeat(MAX_BODY_BYTES - text_payload("").len());
    for (request, expected) in [
        (request(TOKEN, form, &text_payload("a+b")), ":a+b"),
        (request(TOKEN, form, "payload=%7B%22text%22%3A%22a+b%22%7D"), ":a b"),
        (request(TOKEN, cyrillic_form, "payload=%7B%22text%22%3A%22%C4%E8%F1%EA%22%7D"), ":Диск"),
        (request(TOKEN, "Content-Type: multipart/form-data; boundary=b\r\n", multipart), ":parts"),
        (request(&format!("{TOKEN}?source=ci"), "", &text_payload("query")), ":query"),
        (chunked_request(&text_payload("chunks")), ":chunks"),
        (request(TOKEN, "", &text_payload(&longest_text)), ":[… truncated: 1032565 more characters]"),
        (request(TOKEN, "", &text_payload(&format!("{} ", "x".repeat(240)).repeat(99))), ":[… truncated: "),
    ] {
        send(&node, &request).assert_ok();
        reader.wait(expected);
    }
}

#[test]
fn a_large_body_does_not_block_other_requests() {
    let files = TokenFiles::new();
    let node = files.start_node();
    let large = request(TOKEN, "", &text_payload(&"a *b*\n".repeat(140_000)));
    // A busy machine can delay any request, so one successful attempt is enough.
    wait_until("small requests are served during the conversion", || {
        thread::scope(|scope| {
            let started_at = Instant::now();
            let sender = scope.spawn(|| send(&node, &large).assert_ok());
            let mut max_latency = Duration::ZERO;
            while !sender.is_finished() {
                let sent_at = Instant::now();
                post(&node, "{}").assert_error(400, "no text");
                max_latency = max_latency.max(sent_at.elapsed());
                thread::sleep(Duration::from_millis(5));
            }
            max_latency < started_at.elapsed() / 4
        })
    });
}

#[test]
fn https_and_expect_continue_work() {
    let files = TokenFiles::new();
    let fixture = tls::Fixture::spawn(node_command(), 2090, |keys| {
        format!("{}listeners: {{webs: {{address: '{ANY_PORT}', {keys}}}}}", files.yaml(""))
    });
    let mut stream = BufReader::new(fixture.stream("webs"));
    let body = text_payload("secure");
    let head = request_head(TOKEN, &format!("Expect: 100-continue\r\nContent-Length: {}\r\n", body.len()));
    for (part, expected) in [(head, "HTTP/1.1 100 Continue"), (body, "HTTP/1.1 200 OK")] {
        stream.get_mut().write_all(part.as_bytes()).expect("sent");
        let status = (&mut stream).lines().map_while(Result::ok).find(|line| !line.is_empty());
        assert_eq!(status.as_deref(), Some(expected));
    }
}

#[test]
fn invalid_requests_are_explained_and_post_nothing() {
    let files = TokenFiles::new();
    let node = files.start_node();
    send(&node, &request("wrong", "", &text_payload("a"))).assert_error(403, "invalid_token: ");
    send(&node, &request(TOKEN, "", "").replace("POST", "GET")).assert_error(405, "method");
    post(&node, "{text: a}").assert_error(400, "line 1 column 2");
    post(&node, "").assert_error(400, "invalid_payload: invalid JSON");
    post(&node, &"[".repeat(10_000)).assert_error(400, "invalid JSON");
    post(&node, "[]").assert_error(400, "not an object");
    post(&node, r#"{"message": "a"}"#).assert_error(400, "no text");
    post_with_key(&node, &"k".repeat(256), "a").assert_error(400, "Idempotency-Key");
    send(&node, &chunked_request(&"x".repeat(MAX_BODY_BYTES + 1))).assert_error(413, "1048576 bytes");
    // The sender reads the response only after it has written more than the socket buffers can hold.
    post(&node, &"x".repeat(8 * MAX_BODY_BYTES)).assert_error(413, "1048576 bytes");

    assert!(join_as_reader(&node).history("#lounge").is_empty());
    assert_eq!(request_count(&node, "", "invalid_token"), 1.0);
    assert_eq!(request_count(&node, "alerts", "invalid_payload"), 6.0);
    assert_eq!(request_count(&node, "alerts", "too_large"), 2.0);
}

#[test]
fn the_default_rate_admits_200_alerts_at_once() {
    let files = TokenFiles::new();
    let node = &Node::temporary_with(&format!("{NO_RATE_LIMIT}workers: 2\n{}", files.yaml("")));
    let mut reader = join_as_reader(node);
    thread::scope(|scope| {
        for n in 0..200 {
            scope.spawn(move || post_with_retries(node, &format!("alert {n}")));
        }
    });
    let alerts: BTreeSet<_> =
        (0..200).map(|_| reader.wait(":alert ").rsplit(' ').next().map(str::to_owned)).collect();
    assert_eq!(alerts.len(), 200);
    assert_eq!(request_count(node, "alerts", "rate_limited"), 0.0);
}

#[test]
fn a_hook_over_its_rate_is_rejected_but_its_retries_are_confirmed() {
    let files = TokenFiles::new();
    let node = Node::temporary_with(&files.yaml("burst: 2, messagesPerMinute: 1"));
    post_with_key(&node, "a", "one").assert_ok();
    post_with_key(&node, "a", "different").assert_error(422, "key_reused: ");
    post_with_key(&node, "b", "two").assert_ok();
    post_with_key(&node, "c", "three").assert_error(503, "rate_limited: ");
    post_with_key(&node, "\"a\"", "one").assert_ok();
    assert_eq!(join_as_reader(&node).history("#lounge"), ["one", "two"]);
    for result in ["duplicate", "key_reused", "rate_limited"] {
        assert_eq!(request_count(&node, "alerts", result), 1.0, "{result}");
    }
}

#[test]
fn a_node_that_is_full_of_clients_accepts_alerts() {
    let files = TokenFiles::new();
    let node = Node::temporary_with(&(limits_yaml("maxConnections: 1") + &files.yaml("")));
    let mut reader = join_as_reader(&node);
    post(&node, &text_payload("full")).assert_ok();
    reader.wait(":full");
}
