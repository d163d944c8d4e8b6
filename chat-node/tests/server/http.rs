//! HTTP on the web port, and on the IRC port, which must reject it.

use crate::{
    client::{Client, Disconnect},
    node::{Node, raw_http_request},
};

#[test]
fn the_web_client_is_served_with_a_content_security_policy_and_etags() {
    let node = Node::temporary();
    let get = |path: &str, extra: &str| {
        raw_http_request(
            node.web,
            &format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n{extra}\r\n"),
        )
    };
    let (status, head, page) = get("/", "");
    assert_eq!(status, 200);
    assert!(head.contains("content-security-policy: default-src 'none'"), "{head}");
    // Every file that the page refers to exists.
    for (at, _) in page.match_indices("src=\"").chain(page.match_indices("href=\"")) {
        let name = page[at..].split('"').nth(1).expect("quoted");
        if !name.starts_with(['#', 'h']) {
            assert_eq!(get(&format!("/{name}"), "").0, 200, "{name}");
        }
    }
    let etag = head.lines().find_map(|line| line.strip_prefix("etag: ")).expect("an ETag");
    let (status, _, body) = get("/", &format!("If-None-Match: {etag}\r\n"));
    assert_eq!((status, body.as_str()), (304, ""));
    let request = "HEAD / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let (status, head, body) = raw_http_request(node.web, request);
    assert_eq!((status, body.as_str()), (200, ""));
    assert!(head.contains(&format!("content-length: {}", page.len())) && head.contains(etag), "{head}");
    assert_eq!(get("/etc/passwd", "").0, 404);
    assert_eq!(get("/irc", "").0, 426);
}

#[test]
fn a_page_of_another_origin_cannot_open_a_websocket() {
    let node = Node::temporary();
    let (status, _, body) = raw_http_request(
        node.web,
        "GET /irc HTTP/1.1\r\nHost: chat.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
         Origin: https://evil.example\r\n\r\n",
    );
    assert_eq!(status, 403);
    assert!(body.contains("allowedOrigins"), "the error does not name the setting to change: {body}");
}

#[test]
fn an_http_request_to_the_irc_port_closes_the_connection() {
    let node = Node::temporary();
    let mut client = Client::tcp(&node);
    client.send_raw(b"POST / HTTP/1.1\r\nHost: a\r\n\r\nNICK evil\r\nUSER a 0 * :b\r\nJOIN #x\r\n");
    let (lines, end) = client.read_until_closed();
    assert_eq!(end, Disconnect::Closed);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].starts_with("ERROR :") && lines[0].contains("not a web server"), "{lines:?}");
}
