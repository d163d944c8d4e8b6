//! Clients exchange messages over every transport, and between transports and workers.

use crate::{
    client::{Client, tag},
    node::{NO_RATE_LIMIT, Node},
};

#[test]
fn tcp_text_and_binary_websockets_talk_to_each_other() {
    let node = Node::temporary();
    let mut tcp = Client::registered(&node, "tcp");
    let mut text = Client::websocket(&node, "text.ircv3.net").register("text", "");
    let mut binary = Client::websocket(&node, "binary.ircv3.net").register("binary", "");
    for client in [&mut tcp, &mut text, &mut binary] {
        client.join("#lounge");
    }
    tcp.send("PRIVMSG #lounge :from tcp");
    for client in [&mut text, &mut binary] {
        assert!(client.wait("PRIVMSG").starts_with(":tcp!"));
    }
    text.send("PRIVMSG #lounge :from text ☃");
    assert!(tcp.wait("PRIVMSG").ends_with("#lounge :from text ☃"));
    assert!(binary.wait("from text").starts_with(":text!"));
    binary.send("PRIVMSG tcp :just you");
    assert!(tcp.wait("just you").starts_with(":binary!"));
}

#[test]
fn clients_of_different_workers_talk_to_each_other() {
    let node = Node::temporary_with(&format!("workers: 3\n{NO_RATE_LIMIT}"));
    // Connections are assigned to workers round-robin, so each worker gets two of the six clients.
    let mut clients: Vec<_> = (0..6).map(|n| Client::registered(&node, &format!("client{n}"))).collect();
    for client in &mut clients {
        client.join("#lounge");
    }
    for speaker in 0..clients.len() {
        clients[speaker].send(&format!("PRIVMSG #lounge :from {speaker}"));
        for (n, listener) in clients.iter_mut().enumerate() {
            if n != speaker {
                assert!(
                    listener.wait(&format!(":from {speaker}")).starts_with(&format!(":client{speaker}!"))
                );
            }
        }
    }
}

#[test]
fn all_clients_see_messages_in_the_same_order() {
    const EACH: usize = 200;
    let node = Node::temporary_with(&format!("workers: 2\n{NO_RATE_LIMIT}"));
    let capabilities = "message-tags echo-message";
    let mut clients: Vec<_> =
        (0..4).map(|n| Client::tcp(&node).register(&format!("client{n}"), capabilities)).collect();
    for client in &mut clients {
        client.join("#lounge");
    }
    for n in 0..EACH {
        for client in &mut clients {
            client.send(&format!("PRIVMSG #lounge :{n}"));
        }
    }
    let total = EACH * clients.len();
    let mut seen: Vec<Vec<String>> = Vec::new();
    for client in &mut clients {
        seen.push((0..total).map(|_| client.wait("PRIVMSG #lounge")).collect());
    }
    assert!(
        seen.iter().all(|lines| *lines == seen[0]),
        "the clients received the messages in different orders"
    );
    let mut positions: Vec<u64> = seen[0]
        .iter()
        .map(|line| tag(line, "msgid").and_then(|id| id.rsplit('-').next()?.parse().ok()).expect("a msgid"))
        .collect();
    assert!(positions.is_sorted(), "the messages are not in the order of the log");
    positions.dedup();
    assert_eq!(positions.len(), total, "a message was delivered twice");
}

#[test]
fn lines_terminated_by_a_bare_cr_are_processed() {
    let node = Node::temporary();
    let mut bob = Client::registered(&node, "bob");
    let mut hook = Client::tcp(&node);
    hook.send_raw(b"NICK hook\rUSER hook 0 * :hook\r");
    hook.wait(" 001 hook ");
    hook.send_raw(b"PRIVMSG bob :built\r");
    bob.wait("PRIVMSG bob :built");
    bob.send_raw(b"PRIVMSG hook :thanks\rQUIT\r\n");
    bob.wait(" 400 bob ");
}

#[test]
fn lines_are_parsed_regardless_of_write_boundaries() {
    let node = Node::temporary();
    let mut client = Client::tcp(&node);
    for part in ["NI", "CK pieces\r", "\nUSER a 0 * :b\r\nPING one\nPING two\r\n\r\n"] {
        client.send_raw(part.as_bytes());
    }
    client.wait(" 001 pieces ");
    client.wait("PONG");
    assert!(client.wait("PONG").ends_with("two"));
}
