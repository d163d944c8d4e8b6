//! A member that has committed messages that the other members lost when their disks were rolled back.

use std::fs;

use contract::status::NodeState;
use fixtures::copy_directory;

use crate::{
    client::Client,
    cluster::{remove_member, run_rescue_command, run_suggested_command},
    node::{Node, Signal, StartingNode, eventually, temp_dir, wait_until},
    room::{Room, join_lounge, try_status},
};

fn say(node: &Node, text: &str) {
    let mut client = join_lounge(node, text);
    client.send(&format!("PRIVMSG #lounge :{text}"));
    client.wait(&format!("PRIVMSG #lounge :{text}"));
}

fn history(node: &Node) -> Vec<String> {
    let mut client = Client::tcp(node).register("reader", "message-tags batch draft/chathistory");
    client.join("#lounge");
    client.history("#lounge")
}

/// Rolls back the first two nodes while the third node is paused. Returns these two nodes, and the third node.
fn roll_back_majority(room: &Room) -> ([Node; 2], Node) {
    let mut nodes = room.run();
    say(&nodes[0], "common");
    let copies = temp_dir();
    for (node, spec) in nodes.iter().zip(&room.node_specs[..2]) {
        node.signal(Signal::STOP);
        copy_directory(&spec.data, &copies.path().join(&spec.name));
        node.signal(Signal::CONT);
    }
    let third = nodes.pop().expect("three nodes");
    say(&third, "lost");
    third.signal(Signal::STOP);
    drop(nodes);
    for spec in &room.node_specs[..2] {
        fs::remove_dir_all(&spec.data).expect("removed");
        fs::rename(copies.path().join(&spec.name), &spec.data).expect("moved");
    }
    let majority = [room.start(0), room.start(1)].map(StartingNode::wait_until_ready);
    say(&majority[0], "new");
    (majority, third)
}

/// Starts the third node, and waits until it reports the divergence.
fn start_diverged(room: &Room) -> StartingNode {
    let node = room.start(2);
    let status = eventually("the status has the cause", || {
        try_status(room.node_specs[2].admin).filter(|status| status.reason.contains("has diverged"))
    });
    assert_eq!(status.state, NodeState::Recovering);
    assert!(status.cluster.expect("a Raft status").diverged);
    node
}

#[test]
#[ignore = "slow"]
fn a_paused_member_stops_and_the_room_can_continue_with_its_data() {
    let room = Room::new(3);
    let (majority, mut third) = roll_back_majority(&room);
    third.signal(Signal::CONT);
    assert_eq!(third.wait().code(), Some(1));
    assert!(third.log_output().contains("has diverged"));
    let third = start_diverged(&room);
    assert_eq!(history(&majority[1]), ["common", "new"]);

    drop(majority);
    let admin = room.node_specs[2].admin;
    eventually("the node offers a recovery", || try_status(admin)?.cluster?.loss);
    run_suggested_command(&run_rescue_command(&[&admin.to_string()]).1);
    let _third = third.wait_until_ready();
    fs::remove_dir_all(&room.node_specs[0].data).expect("removed");
    assert_eq!(history(&room.start(0).wait_until_ready()), ["common", "lost"]);
}

#[test]
#[ignore = "slow"]
fn a_member_that_starts_later_waits_and_can_be_replaced() {
    let room = Room::new(3);
    let (majority, third) = roll_back_majority(&room);
    third.kill();
    let third = start_diverged(&room);
    let member = eventually("the node responds", || try_status(room.node_specs[2].admin)).member;

    drop(third);
    fs::remove_dir_all(&room.node_specs[2].data).expect("removed");
    let third = room.start(2);
    wait_until("the member is removed", || {
        matches!(remove_member(majority[0].admin, &member), 200 | 202 | 404)
    });
    assert_eq!(history(&third.wait_until_ready()), ["common", "new"]);
}
