//! Detects when every node of a room has processed all commands that clients have sent.

use std::{net::SocketAddr, thread, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chat_state::ids::channel_shard;

use crate::{
    client::Client,
    node::{Node, wait_until},
};

/// Number of channel shards in a room that runs a transcript.
pub(super) const SHARDS: u16 = 2;

/// One probe client on each node. The probes share a channel in every shard, so their messages mark positions
/// in each shard's log.
pub(super) struct Probes {
    clients: Vec<Client>,
    /// IRC address of the first node.
    address: SocketAddr,
    rounds: u64,
}

fn channels() -> Vec<String> {
    (1..=SHARDS)
        .map(|shard| {
            let mut names = (0..).map(|n| format!("#probe{n}"));
            names.find(|name| channel_shard(name, SHARDS).0 == shard).expect("there are many names")
        })
        .collect()
}

impl Probes {
    pub(super) fn new(nodes: &[Node]) -> Self {
        let clients = (0..).zip(nodes).map(|(n, node)| {
            let mut client = Client::tcp(node).register(&format!("probe{n}"), "setname echo-message");
            client.send(&format!("MODE probe{n} +i"));
            for channel in channels() {
                client.join(&channel);
                client.send(&format!("MODE {channel} +s"));
            }
            client
        });
        let mut probes = Self { clients: clients.collect(), address: nodes[0].address("irc"), rounds: 0 };
        // Wait for all JOINs. A node may apply a SETNAME before an earlier JOIN in another shard, and would
        // then deliver the SETNAME to no client.
        for (later, client) in probes.clients.iter_mut().rev().enumerate() {
            for _ in 0..later * channels().len() {
                client.wait(" JOIN ");
            }
        }
        probes.sync_nodes();
        probes
    }

    /// Waits until every node has applied all entries that were committed or proposed before this call.
    pub(super) fn sync_nodes(&mut self) {
        self.rounds += 1;
        let round = format!("round {}", self.rounds);
        for client in &mut self.clients {
            client.send(&format!("SETNAME :{round}"));
            client.send(&format!("PRIVMSG {} :{round}", channels().join(",")));
        }
        let lines = self.clients.len() * (1 + channels().len());
        for client in &mut self.clients {
            for _ in 0..lines {
                client.wait(&format!(" :{round}"));
            }
        }
    }

    /// Waits until the probes are the only users on every node.
    pub(super) fn wait_until_alone(&mut self) {
        let alone = format!("There are 0 users and {} invisible", self.clients.len());
        for client in &mut self.clients {
            wait_until(&format!("LUSERS says: {alone}"), || {
                client.send("LUSERS");
                client.wait(" 251 ").contains(&alone)
            });
        }
    }

    /// Waits until the account `name` accepts `password`. If `password` is empty, waits until the user `name`
    /// is no longer signed in.
    pub(super) fn wait_for_account(&mut self, name: &str, password: &str) {
        let probe = &mut self.clients[0];
        wait_until(&format!("the room has the change of the account {name}"), || {
            let is_done = if password.is_empty() {
                probe.send(&format!("PROFILE {name}"));
                let is_locked = probe.wait(" PROFILE ").contains(" locked ");
                probe.send(&format!("WHOIS {name}"));
                let answer = probe.read_until("the end of WHOIS", |line| line.contains(" 318 "));
                is_locked && !answer.iter().any(|line| line.contains(" 330 "))
            } else {
                // Use a new connection, because a client can sign in to only one account. It never registers,
                // so it does not count as a user.
                let mut visitor = Client::connect(self.address);
                let message = STANDARD.encode(format!("\0{name}\0{password}"));
                for line in ["CAP REQ sasl", "AUTHENTICATE PLAIN", &format!("AUTHENTICATE {message}")] {
                    visitor.send(line);
                }
                visitor.wait_any(&[" 903 ", " 904 "]).contains(" 903 ")
            };
            if !is_done {
                // Poll slowly, because after ten wrong passwords the node would also reject the correct
                // password.
                thread::sleep(Duration::from_millis(700));
            }
            is_done
        });
    }
}
