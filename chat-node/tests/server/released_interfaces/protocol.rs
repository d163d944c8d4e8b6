//! Capabilities, ISUPPORT tokens and commands that a node offers to clients. The tests of
//! `chat-session` cover the project's own extensions, `chatroom.dev/id` and `chatroom.dev/resume`.

use released::name_lists;

use crate::{
    client::Client,
    node::{Node, wait_until},
};

#[test]
fn capabilities_tokens_and_commands_are_still_there() {
    let node = Node::temporary();
    // A new room offers the modes of its feature level once every shard has reached it.
    wait_until("the room reaches its feature level", || {
        let mut client = Client::tcp(&node);
        client.send("NICK early\r\nUSER early 0 * :Early");
        let tokens = client.wait(" 005 early ");
        client.send("QUIT");
        client.read_until_closed();
        tokens.contains(",CHMRimnst ")
    });
    let mut client = Client::tcp(&node);
    client.send("CAP LS 302");
    let mut offered = String::new();
    let lines = client.read_until("the last line of CAP LS", |line| line.contains(" LS :"));
    for line in lines.iter().filter(|line| line.contains(" CAP ")) {
        let (_, names) = line.split_once(" :").expect("a list");
        names.split(' ').for_each(|name| offered += &format!("CAP {name}\n"));
    }
    client.send("NICK ann\r\nUSER ann 0 * :Ann\r\nCAP END");
    let lines = client.read_until("the numeric 251", |line| line.contains(" 251 "));
    for (_, tokens) in lines.iter().filter_map(|line| line.split_once(" 005 ann ")) {
        let (tokens, _) = tokens.split_once(" :").expect("a trailing text");
        tokens.split(' ').for_each(|token| offered += &format!("005 {token}\n"));
    }
    client.wait_any(&[" 376 ", " 422 "]);
    client.send("HELP");
    let lines = client.read_until("the end of HELP", |line| line.contains(" 706 "));
    for (_, names) in lines.iter().filter_map(|line| line.split_once(" 705 ann * :")) {
        names.split_whitespace().for_each(|name| offered += &format!("command {name}\n"));
    }
    released::check("protocol.txt", &offered, name_lists::breaking_changes);
}
