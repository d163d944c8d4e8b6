//! Tests rooms with split history, in which only a shard's voters store its history. The rooms grow, shrink,
//! lose disks and are restored, and every node must still serve the complete history.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use chat_state::ids::channel_shard;
use contract::{
    config::{LogConfig, NodeConfig},
    split_history::HistoryExtent,
    status::Cluster,
};
use harness::node::config_file;

use crate::{
    backup::commands::{backup, outcome},
    client::{Client, tag},
    node::{Node, Starting, admin, eventually, program, temp_dir, until},
    room::{Room, config_with, status},
};

const SHARDS: u16 = 4;
const CAPABILITIES: &str = "message-tags echo-message batch draft/chathistory standard-replies";

struct SplitRoom {
    nodes: BTreeMap<usize, Node>,
    room: Room,
    is_split: bool,
    abandons: Option<String>,
    /// Number of messages in each channel.
    said: usize,
    visitors: usize,
}

fn channel(shard: u16) -> String {
    (0..).map(|n| format!("#c{n}")).find(|name| channel_shard(name, SHARDS).0 == shard).expect("a name")
}

impl SplitRoom {
    fn new(tolerate: u16) -> Self {
        let mut room = Room::new(5);
        let channels: Vec<_> = (1..=SHARDS).map(|shard| format!("{{name: '{}'}}", channel(shard))).collect();
        let lines =
            format!("listeners: {{backupsOnAdmin: true}}\nchat: {{channels: [{}]}}", channels.join(", "));
        (room.shared, room.shards, room.tolerate) = (config_with(&lines), SHARDS, tolerate);
        Self { nodes: BTreeMap::new(), room, is_split: true, abandons: None, said: 0, visitors: 0 }
    }

    fn config(&self, n: usize) -> NodeConfig {
        let mut config = self.room.config(n);
        let LogConfig::Raft(log) = &mut config.log else { unreachable!() };
        (log.split_history, log.abandon_history_of) = (self.is_split, self.abandons.clone());
        config
    }

    fn write_configs(&self) {
        for (n, spec) in self.room.node_specs.iter().enumerate() {
            fs::write(config_file(&spec.data), serde_yaml::to_string(&self.config(n)).expect("YAML"))
                .expect("written");
        }
    }

    fn start(&self, n: usize) -> Starting {
        let mut command = program();
        command.env("CHAT_TEST_SMALL_SEGMENTS", "1");
        Starting::with_config(command, &self.config(n))
    }

    fn add(&mut self, numbers: impl IntoIterator<Item = usize>) {
        let starting: Vec<_> = numbers.into_iter().map(|n| (n, self.start(n))).collect();
        self.nodes.extend(starting.into_iter().map(|(n, node)| (n, node.ready())));
    }

    fn bootstrap(&mut self, nodes: usize) {
        let first = self.start(0);
        self.room.bootstrap(0);
        self.nodes.insert(0, first.ready());
        self.add(1..nodes);
        until("the room has segments", || self.nodes[&0].status().feature_level >= 5);
    }

    fn visit(&mut self, n: usize) -> Client {
        self.visitors += 1;
        let mut client =
            Client::tcp(&self.nodes[&n]).register(&format!("guest{}", self.visitors), CAPABILITIES);
        (1..=SHARDS).for_each(|shard| client.join(&channel(shard)));
        client
    }

    fn talk(&mut self, n: usize) {
        let mut client = self.visit(n);
        for _ in 0..4 {
            for channel in (1..=SHARDS).map(channel) {
                (self.said..self.said + 40)
                    .for_each(|number| client.send(&format!("PRIVMSG {channel} :{number}.")));
                client.wait(&format!("{channel} :{}.", self.said + 39));
            }
            self.said += 40;
        }
    }

    fn cluster(&self, n: usize) -> Cluster {
        self.nodes[&n].status().cluster.expect("it is replicated")
    }

    fn shards_of(&self, n: usize) -> Vec<u16> {
        let stored = self.cluster(n).history;
        stored.map_or_else(|| (1..=SHARDS).collect(), |stored| stored.shards_with(HistoryExtent::Whole))
    }

    /// Waits until the shards are spread evenly over the nodes, and each node stores history only for the
    /// shards in which it votes.
    fn wait_until_split(&self) {
        let all = usize::from(SHARDS * (2 * self.room.tolerate + 1));
        until("the history is split evenly", || {
            let parts = self.nodes.iter().map(|(n, node)| {
                let (member, groups) = (node.status().member, self.cluster(*n).groups);
                let votes = groups[1..]
                    .iter()
                    .filter(|group| group.voters.contains(&member))
                    .map(|group| group.shard);
                let is_even =
                    |count: &usize| (all / self.nodes.len()..=all.div_ceil(self.nodes.len())).contains(count);
                Some(votes.clone().count()).filter(|count| is_even(count) && votes.eq(self.shards_of(*n)))
            });
            parts.sum::<Option<usize>>() == Some(all)
        });
    }

    /// Asserts that every node serves the complete history of `shards`.
    ///
    /// A page that fails because a busy voter responds late is retried. An incomplete page fails the test.
    fn assert_all_read(&mut self, shards: &[u16]) {
        for n in self.nodes.keys().copied().collect::<Vec<_>>() {
            let mut client = self.visit(n);
            for shard in shards {
                let read = eventually("the history is readable", || read_all(&mut client, *shard));
                assert!(read.iter().copied().eq(0..self.said), "node {n}, shard {shard}: {read:?}");
            }
        }
    }

    fn lose_disk(&mut self, n: usize) {
        self.nodes.remove(&n);
        fs::remove_dir_all(&self.room.node_specs[n].data).expect("removed");
    }

    fn remove_member(&self, member: &str) {
        eventually("the removal is accepted", || admin(self.nodes[&0].admin).remove_member(member).ok());
        until("the member has left", || self.cluster(0).members.iter().all(|other| other.id != member));
    }

    fn restore_history(&self, from: &Path) -> Command {
        let mut command = program();
        command
            .args(["restore-history", "--from"])
            .arg(from)
            .args(self.nodes.values().map(|node| node.admin.to_string()));
        command
    }
}

/// Returns the numbers of all messages in the shard's channel, oldest first, or `None` if a page fails.
fn read_all(client: &mut Client, shard: u16) -> Option<Vec<usize>> {
    let channel = channel(shard);
    let (mut numbers, mut request) = (Vec::new(), format!("LATEST {channel} *"));
    loop {
        client.send(&format!("CHATHISTORY {request} 70"));
        let mut page =
            client.read_until("the end of a page", |line| line.contains("BATCH -") || line.contains("FAIL"));
        page.last().filter(|line| !line.contains("MESSAGE_ERROR"))?;
        page.retain(|line| line.contains("PRIVMSG") && line.contains("batch="));
        let Some(oldest) = page.first() else { return Some(numbers.into_iter().rev().collect()) };
        request = format!("BEFORE {channel} msgid={}", tag(oldest, "msgid").expect("an id"));
        let number = |line: &String| line.rsplit(':').next()?.trim_end_matches('.').parse::<usize>().ok();
        numbers.extend(page.iter().rev().map(|line| number(line).expect("a number")));
    }
}

const ALL: &[u16] = &[1, 2, 3, 4];

#[test]
fn a_running_room_splits_grows_loses_a_disk_shrinks_and_keeps_all_again() {
    let mut room = SplitRoom { is_split: false, ..SplitRoom::new(1) };
    room.bootstrap(4);
    room.talk(0);
    room.is_split = true;
    room.write_configs();
    room.wait_until_split();
    room.assert_all_read(ALL);

    room.add([4]);
    room.talk(4);
    room.wait_until_split();
    let member = room.nodes[&2].status().member;
    room.lose_disk(2);
    room.assert_all_read(ALL);
    room.remove_member(&member);
    room.add([2]);
    room.wait_until_split();

    room.remove_member(&room.nodes[&4].status().member);
    room.lose_disk(4);
    room.wait_until_split();
    room.is_split = false;
    room.write_configs();
    until("every node has all history", || (0..4).all(|n| room.cluster(n).history.is_none()));
    room.assert_all_read(ALL);
}

#[test]
fn a_backup_has_all_shards_and_a_restore_gives_each_node_its_part() {
    let (mut room, folder) = (SplitRoom::new(0), temp_dir());
    let (older, newer) = (folder.path().join("older"), folder.path().join("newer"));
    room.bootstrap(2);
    for to in [&older, &newer] {
        room.talk(1);
        room.wait_until_split();
        outcome(backup(&room.nodes[&1], to).arg("--wait=30s")).expect("a backup");
    }

    room = SplitRoom { said: room.said, visitors: room.visitors, ..SplitRoom::new(1) };
    room.write_configs();
    let mut restore = program();
    restore.args(["restore", "--without-history", "--from"]).arg(&newer);
    let output =
        outcome(restore.arg("--config").arg(config_file(&room.room.node_specs[0].data))).expect("restored");
    assert!(output.contains("chat-node restore-history --from"), "{output}");
    room.bootstrap(4);
    room.talk(3);
    assert_eq!(read_all(&mut room.visit(0), 1), None, "a page must not end where the history is missing");
    let refusal = outcome(&mut room.restore_history(&older)).expect_err("another backup");
    assert!(refusal.contains("name the backup from which the room was restored"), "{refusal}");

    for _ in 0..2 {
        outcome(&mut room.restore_history(&newer)).expect("sent");
    }
    room.wait_until_split();
    room.assert_all_read(ALL);
}

#[test]
fn a_rescue_keeps_the_history_of_all_surviving_disks_and_names_the_rest() {
    let mut room = SplitRoom::new(0);
    room.bootstrap(3);
    room.talk(0);
    room.wait_until_split();
    let lost = room.shards_of(2);
    let kept: Vec<_> = ALL.iter().copied().filter(|shard| !lost.contains(shard)).collect();
    room.lose_disk(2);
    room.nodes.clear();

    let starting = [0, 1].map(|n| room.start(n));
    eventually("a rescue is accepted", || {
        room.room.node_specs[..2].iter().find_map(|spec| {
            let status = status(spec.admin)?;
            let Cluster { id, loss, .. } = status.cluster?;
            loss.filter(|loss| loss.history_lost == lost && !loss.history_elsewhere.is_empty())?;
            let address = spec.admin.to_string();
            outcome(program().args(["rescue", &address, "--member", &status.member, "--gives-up", &id])).ok()
        })
    });
    room.nodes.extend(starting.map(Starting::ready).into_iter().enumerate());
    room.assert_all_read(&kept);
    assert_eq!(read_all(&mut room.visit(0), lost[0]), None);
    let folder = temp_dir();
    until("a backup names the missing history", || {
        outcome(&mut backup(&room.nodes[&0], folder.path()))
            .expect_err("incomplete")
            .contains("older history of shard")
    });

    room.abandons = Some(room.cluster(0).id);
    room.write_configs();
    let mut client = room.visit(1);
    assert!(eventually("the rest is readable", || read_all(&mut client, lost[0])).len() < room.said);
    eventually("backups work again", || outcome(&mut backup(&room.nodes[&0], folder.path())).ok());
    room.assert_all_read(&kept);
}
