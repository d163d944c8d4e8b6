//! Tests that a node under a real cgroup memory limit rejects work before the kernel kills it.

use std::{
    path::Path,
    process::{Child, Command, Stdio},
};

use chat_state::ids::channel_shard;
use contract::{status::NodeState, storage::SpaceLevel};
use fixtures::MemoryLimit;
use socket2::SockRef;

use crate::{
    client::{Client, tag},
    cluster::{run_rescue_command, run_suggested_command},
    node::{NO_RATE_LIMIT, Node, StartingNode, limits_yaml, node_command, temp_dir, wait_until},
    operator_reserve::{become_operator, operator_yaml, sign_in, wait_for_operator_account},
    room::{Room, try_status},
    store::{RESUMABLE, read_resume_token, resume},
};

fn memory_limit(mib: u64) -> MemoryLimit {
    MemoryLimit::new(Path::new(node_command().get_program()), mib)
        .expect("this test creates a cgroup: run it as root")
}

/// Raises the usage of the node's cgroup to `total_bytes`, with a process that holds the memory until its stdout is closed.
fn occupy_memory(limit: &MemoryLimit, node: &Node, total_bytes: u64) -> Child {
    let script = "echo $$ >\"$0/cgroup.procs\" && exec dd if=/dev/zero count=1 bs=\"$1\"";
    let bytes = total_bytes - limit.usage_bytes(node.pid()).expect("read");
    let mut other = Command::new("sh");
    other.args(["-c", script]).arg(limit.cgroup_of(node.pid())).arg(bytes.to_string());
    other.stdout(Stdio::piped()).spawn().expect("started")
}

fn connect_speaker(node: &Node) -> Client {
    let mut speaker = Client::tcp(node).register("speaker", "message-tags echo-message standard-replies");
    speaker.join("#lounge");
    speaker
}

#[test]
#[ignore = "needs root for a cgroup"]
fn slow_readers_are_disconnected_when_memory_is_low() {
    let (limit, data) = (memory_limit(256), temp_dir());
    let yaml = limits_yaml("maxWaitingOutput: 268435456");
    let node = Node::spawn(Command::new(limit.script_path()), &data.path().join("node"), &yaml);
    let mut speaker = connect_speaker(&node);
    let slow = |n| {
        let mut slow = Client::tcp(&node).register(&format!("slow{n}"), "message-tags");
        slow.join("#lounge");
        SockRef::from(&*slow.stream()).set_recv_buffer_size(4096).expect("set");
        slow
    };
    let _slow: Vec<_> = (0..30).map(slow).collect();
    speaker.disable_retries();
    // The node is low on memory from 85%, and full from 90%. Without pacing, the output can grow by those 12.8 MiB
    // between two measurements on a busy host, and the node then rejects messages. The reported usage includes
    // a reserve of 8 MiB, which is therefore the most that the output can grow unmeasured.
    let has_recent_reading = || {
        let usage_bytes = limit.usage_bytes(node.pid()).expect("read");
        node.status().memory.is_some_and(|memory| usage_bytes <= memory.used_bytes)
    };
    // 20 MB for each reader.
    let filler = "x".repeat(4_000);
    for n in 1..=5_000 {
        speaker.send(&format!("@+filler={filler} PRIVMSG #lounge :{n}."));
        if n % 10 == 0 {
            assert!(!speaker.wait_any(&[&format!(":{n}."), "FAIL"]).contains("FAIL"));
            wait_until("the node has measured its memory", has_recent_reading);
        }
    }
    assert!(node.metric("chat_connections_closed_total{reason=\"sendq_exceeded\"}") > 0.0);
    assert!(node.log_output().contains("low on memory"));
}

#[test]
#[ignore = "needs root for a cgroup"]
fn a_node_out_of_memory_rejects_writes_with_the_reason_and_recovers() {
    const MIB: u64 = 512;
    let (limit, data) = (memory_limit(MIB), temp_dir());
    let yaml = NO_RATE_LIMIT.to_owned() + &operator_yaml(data.path());
    let node = Node::spawn(Command::new(limit.script_path()), &data.path().join("node"), &yaml);
    wait_for_operator_account(&node);
    let mut speaker = connect_speaker(&node);

    let mut other = occupy_memory(&limit, &node, (MIB << 20) / 100 * 98);
    wait_until("the node notices", || node.log_output().contains("out of memory"));
    sign_in(Client::tcp(&node), "guest").wait("This server is low on memory");
    wait_until("it is read-only", || node.status().state == NodeState::ReadOnly);
    assert!(node.status().reason.contains("raise its memory limit"));
    assert_eq!(node.status().memory.map(|memory| memory.level), Some(SpaceLevel::Full));
    assert_eq!(node.metric("chat_read_only"), 1.0);
    assert_eq!(node.admin_get("/readyz").0, 200, "a rollout can replace it");
    speaker.send("PRIVMSG #lounge :refused");
    assert!(speaker.wait_for_refusal().contains("READ_ONLY :this node is out of memory"));
    let mut root = become_operator(Client::tcp(&node));
    root.send("KICK #lounge speaker");
    speaker.wait(" KICK #lounge speaker");

    drop(other.stdout.take());
    other.wait().expect("it ends");
    wait_until("it serves again", || node.status().state == NodeState::Serving);
    speaker.join("#lounge");
    speaker.send("PRIVMSG #lounge :accepted");
    speaker.wait(":accepted");
    wait_until("it admits clients again", || node.log_output().contains("enough memory again"));
    Client::registered(&node, "newcomer").join("#lounge");
}

#[test]
#[ignore = "needs root for a cgroup"]
fn a_node_warns_before_it_restricts_its_clients() {
    const MIB: u64 = 512;
    let (limit, data) = (memory_limit(MIB), temp_dir());
    let node = Node::spawn(Command::new(limit.script_path()), &data.path().join("node"), NO_RATE_LIMIT);
    let has_level = |level| node.status().memory.is_some_and(|memory| memory.level == level);
    wait_until("the node reports its memory", || has_level(SpaceLevel::Enough));
    let mut other = occupy_memory(&limit, &node, (MIB << 20) / 100 * 79);
    wait_until("the node warns", || has_level(SpaceLevel::Low));
    let log = node.log_output();
    assert!(log.contains("75% of its memory limit") && !log.contains("low on memory"), "{log}");
    drop(other.stdout.take());
    other.wait().expect("it ends");
    wait_until("the warning ends", || has_level(SpaceLevel::Enough));
}

#[test]
#[ignore = "needs root for a cgroup"]
fn the_replay_buffer_size_follows_the_memory_limit() {
    const MISSED: usize = 6_000;
    let data = temp_dir();
    // The replay buffer holds a quarter of 16,384 events under the first limit, and a quarter of 65,536 under
    // the second.
    for (mib, has_gap) in [(64, true), (256, false)] {
        let limit = memory_limit(mib);
        let node = Node::spawn(Command::new(limit.script_path()), &data.path().join("node"), NO_RATE_LIMIT);
        let mut away = Client::tcp(&node).register(&format!("away{mib}"), RESUMABLE);
        let token = read_resume_token(&mut away);
        away.join("#lounge");
        away.send("PRIVMSG #lounge :last seen");
        let seen = away.wait(":last seen");
        drop(away);
        let mut speaker = Client::tcp(&node).register(&format!("speaker{mib}"), "echo-message");
        speaker.join("#lounge");
        for n in 1..=MISSED {
            speaker.send(&format!("PRIVMSG #lounge :{n}."));
            if n % 100 == 0 {
                speaker.wait(&format!(":{n}."));
            }
        }
        let mut back = resume(&node, &token, &[tag(&seen, "msgid").expect("an id")]);
        let lines = back.read_until("the last message", |line| line.ends_with(&format!(":{MISSED}.")));
        let has = |text| lines.iter().any(|line| line.contains(text));
        assert_eq!((has("RESUME GAP"), has("#lounge :1.")), (has_gap, !has_gap), "with {mib} MiB");
    }
}

#[test]
#[ignore = "needs root for a cgroup"]
fn a_node_restarts_under_a_much_lower_memory_limit() {
    let (data, yaml) = (temp_dir(), format!("{NO_RATE_LIMIT}log: {{local: {{shards: 4}}}}\n"));
    let start = |limit: &MemoryLimit| {
        Node::spawn(Command::new(limit.script_path()), &data.path().join("node"), &yaml)
    };
    let (high, low) = (memory_limit(2_048), memory_limit(128));
    let node = start(&high);
    let mut writer = connect_speaker(&node);
    let channel = |shard| (0..).map(|n| format!("#c{n}")).find(|name| channel_shard(name, 4).0 == shard);
    let channels: Vec<_> = (1..=4).filter_map(channel).collect();
    channels.iter().for_each(|name| writer.join(name));
    // These messages fill the replay buffer of every shard.
    for n in 1..=140_000 {
        writer.send(&format!("PRIVMSG {} :{n:0125}.", channels[n % 4]));
        if n % 100 == 0 {
            (0..100).for_each(|_| drop(writer.wait(" PRIVMSG #c")));
        }
    }
    node.kill();

    let node = start(&low);
    wait_until("it serves", || node.status().state == NodeState::Serving);
    let mut newcomer = Client::tcp(&node).register("newcomer", "echo-message");
    newcomer.join("#lounge");
    newcomer.send("PRIVMSG #lounge :still here");
    newcomer.wait(":still here");
}

#[test]
#[ignore = "needs root for a cgroup"]
fn the_minimum_limit_suffices_for_a_restart_a_join_and_an_unsafe_recovery() {
    const SHARDS: u16 = 4;
    // Enough messages to fill the replay buffers, the Raft logs and the buffers for snapshots.
    const MESSAGES: usize = 60_000;
    let limit = memory_limit(contract::memory_limit::minimum_bytes(SHARDS, 1) >> 20);
    let mut room = Room::new(3);
    room.shards = SHARDS;
    let channel = |shard| (0..).map(|n| format!("#c{n}")).find(|name| channel_shard(name, SHARDS).0 == shard);
    let channels: Vec<_> = (1..=SHARDS).filter_map(channel).collect();
    let assert_has_last_message = |node: &Node, nick: &str| {
        let mut reader = Client::tcp(node).register(nick, "batch draft/chathistory");
        reader.join(&channels[0]);
        reader.send(&format!("CHATHISTORY LATEST {} * 1", channels[0]));
        reader.wait(&format!("0{MESSAGES}."));
    };
    room.shared_config.chat.channels = channels
        .iter()
        .map(|name| serde_json::from_value(serde_json::json!({"name": name})).expect("a channel"))
        .collect();
    let start = |n| StartingNode::with_config(Command::new(limit.script_path()), &room.config(n));

    let first = start(0);
    room.bootstrap(0);
    let first = first.wait_until_ready();
    let mut writer = connect_speaker(&first);
    channels.iter().for_each(|name| writer.join(name));
    for n in 1..=MESSAGES {
        writer.send(&format!("PRIVMSG {} :{n:0400}.", channels[n % channels.len()]));
        if n % 100 == 0 {
            (0..100).for_each(|_| drop(writer.wait(" PRIVMSG #c")));
        }
    }
    first.kill();

    let mut nodes = room.wait_until_ready((0..3).map(start).collect());
    assert_has_last_message(&nodes[0], "restarted");
    assert_has_last_message(&nodes[2], "joined");

    nodes.drain(1..).for_each(Node::kill);
    let admin = room.node_specs[0].admin;
    wait_until("the node reports the loss of its peers", || {
        try_status(admin).and_then(|status| status.cluster?.loss).is_some()
    });
    run_suggested_command(&run_rescue_command(&[&admin.to_string()]).1);
    // The node exits to begin the recovery. It has no exit code if it was killed by a signal.
    assert!(nodes[0].wait().code().is_some(), "the kernel killed the node");
    assert_has_last_message(&start(0).wait_until_ready(), "recovered");
}
