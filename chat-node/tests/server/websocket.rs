//! WebSocket clients that follow the protocol, and some that violate it.

use tungstenite::{
    Message,
    protocol::frame::{
        Frame,
        coding::{Data, OpCode},
    },
};

use crate::{
    client::{Client, Disconnect},
    node::{Node, eventually},
};

const TEXT: &str = "text.ircv3.net";

/// Encodes a client's WebSocket frame. `first_byte` holds the FIN bit, the reserved bits and the opcode.
///
/// The masking key is zero, so the payload is sent unchanged.
fn frame(first_byte: u8, payload: &[u8]) -> Vec<u8> {
    let mut out = vec![first_byte];
    match payload.len() {
        length @ 0..=125 => out.push(0x80 | u8::try_from(length).expect("small")),
        length @ 126..=0xffff => {
            out.push(0x80 | 126);
            out.extend(u16::try_from(length).expect("small").to_be_bytes());
        }
        length => {
            out.push(0x80 | 127);
            out.extend(u64::try_from(length).expect("small").to_be_bytes());
        }
    }
    out.extend([0; 4]);
    out.extend(payload);
    out
}

#[test]
fn pings_are_answered_between_messages() {
    let node = Node::temporary();
    let mut client = Client::websocket(&node, TEXT).register("ws", "");
    client.socket().send(Message::Ping("are you there?".into())).expect("sent");
    let payload =
        eventually("the node answers the ping", || match client.socket().read().expect("a message") {
            Message::Pong(payload) => Some(payload),
            Message::Text(_) => None,
            other => panic!("{other:?}"),
        });
    assert_eq!(&payload[..], b"are you there?");
    client.send("PING still");
    client.wait("still");
}

#[test]
fn a_message_may_come_in_fragments_with_a_ping_between() {
    let node = Node::temporary();
    let mut client = Client::websocket(&node, TEXT).register("ws", "");
    for (payload, code, last) in
        [("PING ", OpCode::Data(Data::Text), false), ("frag", OpCode::Data(Data::Continue), false)]
    {
        client.socket().send(Message::Frame(Frame::message(payload, code, last))).expect("sent");
    }
    client.socket().send(Message::Ping("p".into())).expect("sent");
    client
        .socket()
        .send(Message::Frame(Frame::message("ments", OpCode::Data(Data::Continue), true)))
        .expect("sent");
    client.wait("fragments");
}

#[test]
fn a_line_that_is_too_long_is_dropped_and_the_next_is_processed() {
    let node = Node::temporary();
    let mut client = Client::websocket(&node, TEXT).register("ws", "");
    client.send(&"x".repeat(20_000));
    client.wait(" 417 ");
    client.send("PING after");
    client.wait("after");
}

#[test]
fn violations_end_the_connection_with_their_code() {
    let node = Node::temporary();
    for (n, (what, bytes, code)) in [
        ("too big", frame(0x81, &vec![b'x'; 100_000]), 1009),
        ("not masked", vec![0x81, 2, b'h', b'i'], 1002),
        ("reserved bit", frame(0xc1, b"hi"), 1002),
        ("unknown opcode", frame(0x83, b"hi"), 1002),
        ("long ping", frame(0x89, &[0; 126]), 1002),
        ("not UTF-8", frame(0x81, b"\xff\xff"), 1007),
    ]
    .into_iter()
    // Send each violation after a command that is still in progress, and also on its own.
    .flat_map(|(what, bytes, code)| {
        [(what, [frame(0x81, b"JOIN #a"), bytes.clone()].concat(), code), (what, bytes, code)]
    })
    .enumerate()
    {
        let mut client = Client::websocket(&node, TEXT).register(&format!("ws{n}"), "");
        client.send_raw(&bytes);
        match client.read_until_closed().1 {
            Disconnect::CloseFrame(found, reason) => {
                assert_eq!(found, code, "{what}");
                assert!(!reason.is_empty(), "{what}: the close frame has no reason");
            }
            Disconnect::Closed => panic!("{what}: closed without a code"),
        }
        // The node must not keep the connection.
        client.stream().shutdown(std::net::Shutdown::Both).ok();
        node.wait_for_metric("chat_connections{kind=\"websocket\"}", 0.0);
    }
}

#[test]
fn closing_is_answered() {
    let node = Node::temporary();
    let mut client = Client::websocket(&node, TEXT).register("ws", "");
    client.send_raw(&frame(0x88, &[0x0f, 0xa0]));
    assert_eq!(client.read_until_closed().1, Disconnect::CloseFrame(4000, "Connection closed".to_owned()));
}

#[test]
fn quit_closes_normally() {
    let node = Node::temporary();
    let mut client = Client::websocket(&node, TEXT).register("ws", "");
    client.send("QUIT :bye");
    let (lines, end) = client.read_until_closed();
    assert!(lines.last().is_some_and(|line| line.starts_with("ERROR ")), "{lines:?}");
    assert!(matches!(end, Disconnect::CloseFrame(1000, _)), "{end:?}");
}
