//! Limits for clients over TLS: slow readers, incomplete handshakes, invalid data.

use std::{io::Write, net::TcpStream, sync::Arc};

use rustls::ClientConfig;
use socket2::SockRef;
use tempfile::TempDir;

use crate::{
    client::{Client, End},
    node::{ANY_PORT, NO_RATE_LIMIT, Node, eventually, limits, temp_dir},
    pki::{self, Authority, Mount, client_config},
};

const NAME: &str = "chat.test";

struct Fixture {
    _data: TempDir,
    node: Node,
    trusting: Arc<ClientConfig>,
}

impl Fixture {
    /// `limits` is the configuration's `limits` section in YAML.
    fn new(limits: &str) -> Self {
        let data = temp_dir();
        let authority = Authority::default();
        let keys = Mount::new(data.path().join("secret"), &authority.issue(NAME)).keys();
        let yaml = format!("{limits}listeners: {{ircs: {{address: '{ANY_PORT}', {keys}}}}}\n");
        let node = Node::start_with(&data.path().join("node"), &yaml);
        Self { _data: data, node, trusting: client_config(&authority.certificate, None) }
    }

    /// Registers a client with a small receive buffer.
    fn slow(&self, nick: &str, capabilities: &str) -> Client {
        let stream = pki::connect(self.node.address("ircs"), &self.trusting, NAME);
        SockRef::from(&stream.sock).set_recv_buffer_size(64 * 1024).expect("set");
        Client::tls(stream).register(nick, capabilities)
    }
}

#[test]
fn a_late_reader_gets_everything_in_order() {
    let fixture = Fixture::new(&limits("maxWaitingOutput: 67108864"));
    crate::limits::reads_a_flood_late(&fixture.node, fixture.slow("late", ""));
}

#[test]
fn history_reaches_a_late_reader() {
    const MESSAGES: usize = 1_000;
    const TIMES: usize = 50;
    let fixture = Fixture::new(&limits("maxWaitingOutput: 67108864"));
    let mut speaker = Client::tcp(&fixture.node).register("speaker", "echo-message");
    speaker.join("#lounge");
    let text = "x".repeat(400);
    for n in 0..MESSAGES {
        speaker.send(&format!("PRIVMSG #lounge :{n} {text}"));
    }
    speaker.wait(&format!(":{} ", MESSAGES - 1));
    let mut late = fixture.slow("late", "batch message-tags draft/chathistory");
    late.join("#lounge");
    for _ in 0..TIMES {
        late.send("CHATHISTORY LATEST #lounge * 1000");
    }
    // Other clients are served while this one does not read.
    speaker.send("PING meanwhile");
    speaker.wait("meanwhile");
    for _ in 0..TIMES {
        late.wait("BATCH +");
        let first = late.wait("PRIVMSG #lounge :");
        let number = |line: &str| -> usize {
            let text = line.split(" :").last().expect("a text");
            text.split(' ').next().and_then(|number| number.parse().ok()).expect("a number")
        };
        for n in number(&first) + 1..MESSAGES {
            assert_eq!(number(&late.wait("PRIVMSG #lounge :")), n);
        }
        late.wait("BATCH -");
    }
}

#[test]
fn a_slow_reader_is_closed() {
    let fixture = Fixture::new(&limits("maxWaitingOutput: 65536"));
    let mut slow = fixture.slow("slow", "");
    slow.join("#lounge");
    let mut speaker = Client::tcp(&fixture.node).register("speaker", "echo-message");
    speaker.join("#lounge");
    let text = "x".repeat(400);
    let mut sent = 0_u32;
    // The kernel's socket buffers hold some megabytes first.
    while fixture.node.metric("chat_connections_closed_total{reason=\"sendq_exceeded\"}") == 0.0 {
        assert!(sent < 100_000, "the slow reader is still connected after 40 MB");
        for _ in 0..100 {
            sent += 1;
            speaker.send(&format!("PRIVMSG #lounge :{sent} {text}"));
        }
        speaker.wait(&format!(":{sent} "));
    }
    eventually("the slow reader has left the channel", || {
        speaker.send("NAMES #lounge");
        (!speaker.wait(" 353 ").contains("slow")).then_some(())
    });
}

#[test]
fn the_registration_timeout_covers_the_tls_handshake() {
    let fixture = Fixture::new("limits: {registration: 1s}\n");
    // One client sends nothing, the other only a part of the handshake.
    let _silent = TcpStream::connect(fixture.node.address("ircs")).expect("connected");
    let mut begun = TcpStream::connect(fixture.node.address("ircs")).expect("connected");
    begun.write_all(&[22, 3, 1, 0, 200, 1]).expect("sent");
    let timeouts = || fixture.node.metric("chat_connections_closed_total{reason=\"timeout\"}");
    eventually("both connections have timed out", || (timeouts() == 2.0).then_some(()));
    let tcp = || fixture.node.metric("chat_connections{kind=\"tcp\"}");
    eventually("both connections are closed", || (tcp() == 0.0).then_some(()));
}

#[test]
fn many_lines_and_pieces_of_lines_are_lines() {
    let fixture = Fixture::new(NO_RATE_LIMIT);
    let mut stream = pki::connect(fixture.node.address("ircs"), &fixture.trusting, NAME);
    // The third part does not fit into one TLS record.
    let many = "PING again\r\n".repeat(3_000);
    for part in ["NI", "CK pieces\r", &format!("\nUSER a 0 * :b\r\n{many}"), "PING la", "st\r\n"] {
        stream.write_all(part.as_bytes()).expect("sent");
        stream.flush().expect("sent");
    }
    let mut client = Client::tls(stream);
    client.wait(" 001 pieces ");
    for _ in 0..3_000 {
        client.wait("again");
    }
    client.wait("last");
    // A client that closes the connection without a TLS close_notify is removed too.
    client.stream().shutdown(std::net::Shutdown::Write).expect("shut");
    eventually("the connection is closed", || {
        (fixture.node.metric("chat_connections{kind=\"tcp\"}") == 0.0).then_some(())
    });
}

#[test]
fn garbage_ends_the_connection() {
    let fixture = Fixture::new(NO_RATE_LIMIT);
    let mut client = fixture.slow("garbage", "");
    client.send_raw(&[23, 3, 3, 0, 40]);
    client.send_raw(&[0; 40]);
    let mut other = Client::registered(&fixture.node, "other");
    eventually("the nick is free", || {
        other.send("ISON garbage");
        other.wait(" 303 ").ends_with(':').then_some(())
    });
    let node_full = Fixture::new(&limits("maxConnections: 1"));
    let _first = node_full.slow("first", "");
    let connect = || Client::connect(node_full.node.address("ircs"));
    let _in_the_place_of_a_returning_client = connect();
    assert_eq!(
        connect().rest(),
        (Vec::new(), End::Closed),
        "the node closes the connection without a handshake"
    );
}
