//! Clients that leave at once, and those that leave before it is their turn.

mod last_lines;

use std::process::Command;

use crate::{
    client::Client,
    node::{Node, Signal, eventually, until},
    store::{RESUMABLE, resume, token},
};

#[test]
fn one_liners_of_build_servers_arrive_every_time() {
    let node = Node::temporary_with("");
    let mut bob = Client::registered(&node, "bob");
    bob.join("#builds");
    let port = node.irc.port();
    let ways = [format!("> /dev/tcp/127.0.0.1/{port}"), format!("| busybox nc -w 5 127.0.0.1 {port}")];
    let ends = ["QUIT\\r\\n", ""];
    for (n, (way, end)) in ways.iter().flat_map(|way| ends.map(|end| [(way, end); 10])).flatten().enumerate()
    {
        let lines = format!(
            "NICK ci{n}\\r\\nUSER ci 0 * :ci\\r\\nJOIN #builds\\r\\nPRIVMSG #builds :build {n}\\r\\n"
        );
        let line = format!("printf '{lines}{end}' {way}");
        fixtures::output(Command::new("bash").args(["-c", &line]));
        bob.wait(&format!("PRIVMSG #builds :build {n}"));
    }
}

#[test]
fn nobody_resumes_for_somebody_who_has_gone() {
    let node = Node::temporary();
    let mut ann = Client::tcp(&node).register("ann", RESUMABLE);
    let token = token(&mut ann);
    drop(ann);
    let position = || node.metric("chat_shard_position{shard=\"0\"}");
    let before = eventually("the session is detached", || {
        let before = position();
        std::thread::sleep(std::time::Duration::from_millis(300));
        (position() == before).then_some(before)
    });
    node.signal(Signal::STOP);
    (0..50).for_each(|_| drop(resume(&node, &token, &[])));
    node.signal(Signal::CONT);
    until("the node notices", || node.metric("chat_left_early_total") >= 50.0);
    assert_eq!(position(), before, "nothing was written for them");
    resume(&node, &token, &[]).wait("RESUME SUCCESS ann");
}

#[test]
fn who_never_read_the_token_gets_the_nick_back() {
    let node = Node::temporary();
    let mut bob = Client::registered(&node, "bob");
    bob.send("MONITOR + ann");
    bob.wait(" 731 ");
    // A client that has waited for too long in a crowd, and tries again.
    let mut ann = Client::tcp(&node);
    for line in [&format!("CAP REQ :{RESUMABLE}"), "NICK ann", "USER ann 0 * :Ann", "CAP END"] {
        ann.send(line);
    }
    bob.wait(" 730 ");
    drop(ann);
    bob.wait(" 731 ");
    Client::registered(&node, "ann");
}
