//! Lines that have reached the node's kernel are carried out, however the connection ends.
//!
//! The node stands still while a client writes and leaves, so the order of its reads and writes depends on the
//! number of bytes alone: it reads 16 KiB of a connection in one turn, and writes the replies before it reads on.

use std::{fs, net::TcpStream, sync::Arc, time::Duration};

use rustls::ClientConfig;
use socket2::SockRef;

use crate::{
    client::Client,
    node::{Node, Signal, until},
    pki,
    tls::{Fixture, NAME},
};

const PROTOCOL: &str = "text.ircv3.net";

#[derive(Clone, Copy, Debug)]
enum Transport {
    Tcp,
    Tls,
    WebSocket,
    SecureWebSocket,
}

#[derive(Clone, Copy, Debug)]
enum End {
    /// The node's first write succeeds, and the client's host answers it with a reset.
    Close,
    /// The node's first write fails.
    Reset,
    /// A close frame or TLS's `close_notify` comes before the reset.
    Goodbye,
}

#[derive(Clone, Copy, Debug)]
enum Start {
    /// The lines wait for the session, and with more than 16 KiB of them the node stops reading.
    Unregistered,
    Joined,
}

#[test]
fn over_tcp() {
    every_order(Transport::Tcp, &[End::Close, End::Reset]);
}

#[test]
fn over_tls() {
    every_order(Transport::Tls, &[End::Close, End::Reset, End::Goodbye]);
}

#[test]
fn over_websocket() {
    every_order(Transport::WebSocket, &[End::Close, End::Reset, End::Goodbye]);
}

#[test]
fn over_secure_websocket() {
    every_order(Transport::SecureWebSocket, &[End::Close, End::Reset, End::Goodbye]);
}

fn every_order(transport: Transport, ends: &[End]) {
    let fixture = Fixture::new();
    let Fixture { node, trusting, .. } = &fixture;
    let mut bob = Client::registered(node, "bob");
    bob.join("#builds");
    for start in [Start::Unregistered, Start::Joined] {
        for &end in ends {
            // One, two and three reads.
            for messages in [1, 6, 11] {
                let nick = format!("{start:?}{end:?}{messages}");
                write_and_leave(node, connect(node, transport, trusting), &nick, start, messages, end);
                let sent: Vec<_> = (0..messages).map(|n| format!("build {n}")).collect();
                assert_eq!(texts_until_quit(&mut bob), sent, "{nick}");
            }
        }
    }
}

fn connect(node: &Node, transport: Transport, trusting: &Arc<ClientConfig>) -> Client {
    let secure = |listener| pki::connect(node.address(listener), trusting, NAME);
    let mut client = match transport {
        Transport::Tcp => Client::tcp(node),
        Transport::Tls => Client::tls(secure("ircs")),
        Transport::WebSocket => Client::websocket(node, PROTOCOL),
        Transport::SecureWebSocket => Client::secure_websocket(secure("webs"), PROTOCOL),
    };
    client.send("PING connected");
    client.wait("PONG");
    client
}

fn write_and_leave(node: &Node, mut client: Client, nick: &str, start: Start, messages: usize, end: End) {
    let mut lines = Vec::new();
    match start {
        Start::Unregistered => {
            lines.extend([format!("NICK {nick}"), "USER ci 0 * :CI".to_owned(), "JOIN #builds".to_owned()]);
        }
        Start::Joined => {
            client = client.register(nick, "");
            client.join("#builds");
        }
    }
    let padding = "x".repeat(4_000);
    for n in 0..messages {
        lines.extend([format!("@padding={padding} PING {n}"), format!("PRIVMSG #builds :build {n}")]);
    }
    node.signal(Signal::STOP);
    lines.iter().for_each(|line| client.send(line));
    if let End::Goodbye = end {
        client.say_goodbye();
    }
    until("the node's kernel has all bytes", || is_acknowledged(client.stream()));
    if let End::Reset | End::Goodbye = end {
        SockRef::from(&*client.stream()).set_linger(Some(Duration::ZERO)).expect("set");
    }
    drop(client);
    node.signal(Signal::CONT);
}

/// Whether the peer's kernel has acknowledged everything. A reset discards the rest.
fn is_acknowledged(stream: &TcpStream) -> bool {
    let ports =
        [stream.local_addr(), stream.peer_addr()].map(|end| format!(":{:04X}", end.expect("open").port()));
    let sockets = fs::read_to_string("/proc/net/tcp").expect("Linux lists its sockets");
    sockets.lines().any(|socket| match socket.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, peer, "01", queues, ..] => {
            local.ends_with(&ports[0]) && peer.ends_with(&ports[1]) && queues.starts_with("00000000:")
        }
        _ => false,
    })
}

pub(super) fn texts_until_quit(reader: &mut Client) -> Vec<String> {
    let lines = reader.read_until("a QUIT", |line| line.contains(" QUIT "));
    lines.iter().filter_map(|line| Some(line.split_once(" PRIVMSG #builds :")?.1.to_owned())).collect()
}
