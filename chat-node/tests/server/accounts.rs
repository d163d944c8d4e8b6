//! Tests accounts over real connections: accounts are shared by all nodes, and administrators can manage
//! them.

use std::fs;

use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, eventually, temp_dir},
    room, store,
};

pub(crate) fn sign_in(node: &Node, nick: &str, password: &str) -> Client {
    let mut client = Client::tcp(node);
    client.send(&format!("PASS {password}"));
    client.send(&format!("NICK {nick}"));
    client.send("USER test 0 * :A test");
    client
}

/// Registers an account on the node `one`, and checks that its owner can sign in on the node `two`.
fn use_account_on_two_nodes(one: &Node, two: &Node) {
    let mut ann = Client::tcp(one).register("ann", "");
    ann.join("#team");
    ann.send("REGISTER * * correct-horse");
    ann.wait("REGISTER SUCCESS ann");

    let mut other = Client::tcp(two);
    other.send("NICK ann");
    other.send("USER test 0 * :A test");
    other.wait(" 433 * ann :This nick belongs to an account");
    let mut wrong = sign_in(two, "ann", "wrong-horse");
    wrong.wait(" 464 ");

    let mut phone = sign_in(two, "ann", "correct-horse");
    let shown = phone.wait(":ann!~test@").split(['!', ' ']).nth(1).expect("a user and a host").to_owned();
    assert!(shown.ends_with(".hidden"), "others see no address: {shown}");
    let mut bob = Client::tcp(one).register("bob", "");
    bob.join("#team");
    phone.wait("bob!");
    phone.send("PRIVMSG #team :from my phone");
    bob.wait(&format!(":ann!{shown} PRIVMSG #team :from my phone"));
    ann.wait(&format!(":ann!{shown} PRIVMSG #team :from my phone"));
    bob.send("PRIVMSG ann :psst");
    ann.wait("PRIVMSG ann :psst");
    phone.wait("PRIVMSG ann :psst");
}

#[test]
fn a_stateful_room_has_one_set_of_accounts() {
    let room = room::Room::new(3);
    let mut nodes = room.run();
    use_account_on_two_nodes(&nodes[0], &nodes[1]);
    // The accounts survive the loss of the node on which they were registered.
    nodes.remove(0).kill();
    sign_in(&nodes[1], "ann2", "ann:correct-horse").wait(" 001 ");
}

#[test]
#[ignore = "needs Valkey"]
fn a_stateless_room_has_one_set_of_accounts() {
    let mut room = store::Room::new();
    let (one, two) = (room.start_node(), room.start_node());
    use_account_on_two_nodes(&one, &two);
    drop((one, two));
    let three = room.start_node();
    sign_in(&three, "ann2", "ann:correct-horse").wait(" 001 ");
}

#[test]
fn administrators_change_accounts_while_the_node_runs() {
    let dir = temp_dir();
    let accounts = dir.path().join("accounts");
    fs::create_dir(&accounts).expect("created");
    let set = |account: &str, password: &str| fs::write(accounts.join(account), password).expect("written");
    set("ann", "correct-horse\n");
    set("mod", "correct-horse\n");
    set("everybody", "open-sesame\n");
    let yaml = format!(
        "{NO_RATE_LIMIT}accounts: {{directory: {}, operators: [ann], required: true, guests: everybody}}\n\
         chat: {{channels: [{{name: '#lounge', operators: [mod]}}]}}\n",
        accounts.display()
    );
    let node = Node::start_with(&dir.path().join("data"), &yaml);
    let try_password = |password: &str| {
        let mut client = sign_in(&node, "ann", password);
        client.wait_any(&[" 001 ", " 464 ", " ACCOUNT_REQUIRED"]).contains(" 001 ").then_some(client)
    };
    let mut ann = eventually("the node has read the accounts", || try_password("correct-horse"));
    let mut moderator = eventually("mod is there too", || {
        let mut client = sign_in(&node, "mod", "correct-horse");
        client.wait_any(&[" 001 ", " 464 ", " ACCOUNT_REQUIRED"]).contains(" 001 ").then_some(client)
    });
    sign_in(&node, "guest", "open-sesame").wait(" 001 ");
    moderator.join("#lounge");
    moderator.wait("MODE #lounge +o mod");
    ann.send("OPER ann correct-horse");
    ann.wait(" 381 ");
    ann.send("KICK #lounge mod :enough");
    moderator.wait("KICK #lounge mod :enough");

    set("ann", "battery-staple");
    eventually("the new password is in force", || try_password("battery-staple"));
    assert!(try_password("correct-horse").is_none(), "the former password is void");
    fs::remove_file(accounts.join("mod")).expect("removed");
    moderator.wait("Your account is locked");
}
