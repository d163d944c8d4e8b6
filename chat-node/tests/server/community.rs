//! Data that has to last through rollouts, failures and restores: accounts, registered channels, and what people
//! wrote to each other.

use crate::{
    client::Client,
    node::{Node, Signal, until},
    room::Room,
    store,
};

const CAPABILITIES: &str = "message-tags batch server-time echo-message draft/chathistory draft/read-marker";

/// Two people register, one of them a channel, and write to each other. Then they leave.
pub(crate) fn found(node: &Node) {
    let [mut ada, mut bea] = ["ada", "bea"].map(|nick| {
        let mut client = Client::tcp(node).register(nick, CAPABILITIES);
        client.send("REGISTER * * correct-horse");
        client.wait("REGISTER SUCCESS");
        client
    });
    ada.join("#club");
    ada.send("CHANSERV REGISTER #club");
    ada.wait("you are its founder");
    ada.send("MODE #club +m");
    ada.wait(" MODE #club +m");
    ada.send("TOPIC #club :For members");
    ada.wait(" TOPIC #club :For members");
    ada.send("PRIVMSG #club :welcome");
    ada.wait(" PRIVMSG #club :welcome");
    ada.send("PRIVMSG bea :between us");
    bea.wait(" PRIVMSG bea :between us");
    ada.send("MARKREAD #club timestamp=2026-01-01T00:00:00.000Z");
    ada.wait("MARKREAD #club timestamp=");
    for client in [&mut ada, &mut bea] {
        client.send("QUIT");
        client.wait("ERROR ");
    }
}

/// Checks that all of it is still there.
pub(crate) fn is_whole(node: &Node) {
    let mut stranger = Client::tcp(node);
    stranger.send("NICK ada\r\nUSER test 0 * :A test");
    stranger.wait(" 433 * ada :This nick belongs to an account");

    let mut ada = Client::tcp(node);
    ada.send(&format!("CAP REQ :{CAPABILITIES}"));
    ada.send("PASS ada:correct-horse");
    ada.send("NICK ada\r\nUSER test 0 * :A test\r\nCAP END");
    ada.wait(" 001 ada ");
    ada.send("JOIN #club");
    ada.wait(" 332 ada #club :For members");
    ada.wait(" MODE #club +q ada");
    ada.send("MODE #club");
    let modes = ada.wait(" 324 ada #club ");
    assert!(modes.contains('m'), "the channel's modes are {modes}");
    ada.send("CHATHISTORY LATEST #club * 10");
    ada.wait(" PRIVMSG #club :welcome");
    ada.send("CHATHISTORY LATEST bea * 10");
    ada.wait(" PRIVMSG bea :between us");
    ada.send("MARKREAD #club");
    ada.wait("MARKREAD #club timestamp=2026-01-01T00:00:00.000Z");
    ada.send("QUIT");
    ada.wait("ERROR ");
}

#[test]
fn a_rollout_and_a_lost_node_leave_a_stateful_room_whole() {
    let room = Room::new(3);
    let mut nodes = room.run();
    found(&nodes[0]);
    for (n, node) in nodes.iter_mut().enumerate() {
        node.signal(Signal::TERM);
        assert!(node.wait().success());
        *node = room.start(n).ready();
        is_whole(node);
    }
    nodes.remove(0).kill();
    // The others may have to elect new leaders first.
    until("the room accepts writes", || {
        let mut client = Client::tcp(&nodes[0]);
        client.send("NICK early\r\nUSER test 0 * :A test");
        client.wait_any(&[" 001 ", "READ_ONLY"]).contains(" 001 ")
    });
    is_whole(&nodes[0]);
}

#[test]
fn a_rollout_leaves_a_stateless_room_whole() {
    let mut room = store::Room::new();
    let mut node = room.node();
    found(&node);
    for _ in 0..2 {
        let next = room.node();
        node.signal(Signal::TERM);
        assert!(node.wait().success());
        node = next;
        is_whole(&node);
    }
}
