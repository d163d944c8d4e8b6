//! Tests that a server operator can connect to a full node, and that nobody else can use the reserved slots.

use std::{fs, path::Path};

use crate::{
    client::Client,
    node::{Node, eventually, limits_yaml, raw_http_request, temp_dir},
    store::{RESUMABLE, read_resume_token, resume},
};

/// Creates the managed accounts `root` and `ann`, and returns a configuration that makes `root` a server
/// operator.
pub(crate) fn operator_yaml(directory: &Path) -> String {
    let accounts = directory.join("accounts");
    fs::create_dir(&accounts).expect("created");
    for account in ["ann", "root"] {
        fs::write(accounts.join(account), "correct-horse\n").expect("written");
    }
    format!("accounts: {{required: false, directory: {}, operators: [root]}}\n", accounts.display())
}

/// Waits until the node has loaded the accounts of [`operator_yaml`], and returns the client that checked.
pub(crate) fn wait_for_operator_account(node: &Node) -> Client {
    let mut client = Client::registered(node, "observer");
    eventually("the node has loaded the accounts", || {
        client.send("NS INFO root");
        client.wait(":NickServ!").contains("was registered").then_some(())
    });
    client
}

pub(crate) fn sign_in(mut client: Client, nick: &str) -> Client {
    client.send("PASS correct-horse");
    client.send(&format!("NICK {nick}"));
    client.send("USER test 0 * :A test");
    client
}

pub(crate) fn become_operator(client: Client) -> Client {
    let mut root = sign_in(client, "root");
    root.wait(" 001 ");
    root.send("OPER root");
    root.wait(" 381 ");
    root
}

#[test]
#[ignore = "slow"]
fn only_server_operators_connect_to_a_full_node() {
    let data = temp_dir();
    let yaml = limits_yaml("maxConnections: 2") + &operator_yaml(data.path());
    let node = Node::start_with(&data.path().join("node"), &yaml);
    let _observer = wait_for_operator_account(&node);
    let mut spammer = Client::tcp(&node).register("spammer", RESUMABLE);
    let token = read_resume_token(&mut spammer);
    // The first operator gets the slot for resuming clients, and the others get operator slots.
    let _first = become_operator(Client::tcp(&node));
    let mut silent = Client::tcp(&node);

    for nick in ["guest", "ann"] {
        assert!(sign_in(Client::tcp(&node), nick).wait_any(&["ERROR", " 001 "]).contains("maxConnections"));
    }
    assert!(resume(&node, &token, &[]).wait_any(&["ERROR", "RESUME SUCCESS"]).contains("full"));
    let page = raw_http_request(node.web, "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    assert_eq!(page.0, 200, "an operator can load the web client");
    let mut in_browser = become_operator(Client::websocket(&node, "text.ircv3.net"));
    let mut root = become_operator(Client::tcp(&node));

    assert!(silent.wait("ERROR").contains("full"), "a silent client does not keep its slot");
    root.send("KILL spammer");
    spammer.wait("Killed");
    in_browser.send("PING still-connected");
    in_browser.wait("still-connected");
}
