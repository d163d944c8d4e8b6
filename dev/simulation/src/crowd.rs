//! A crowd that returns: hundreds of clients lose their node at once.
//!
//! Here, unlike in the other simulation, time passes with the work that a node does. A node that has too much to do
//! is late, its clients give up, and return: each attempt is more work. Without limits, this keeps a room down for
//! good. Everything but the costs of the work, the log and the clients is the product's own code, and nothing is
//! random.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use autoscaler::{REBALANCE_INTERVAL, Saturation, clients_to_keep};
use chat_protocol::{Framed, LineFramer};
use chat_session::{
    BackgroundJobs, ClientInfo, ConnectionId, Framing, Newcomers, Now, SettingsRevision, Worker,
};
use chat_state::{
    channels::ChannelShard,
    command::{Command, DirectoryCommand},
    directory::Directory,
    entry::{Entry, Proposal, Request, Stamp},
    ids::{Incarnation, Index, Lineage, MemberId, ShardId},
    leadership::Leadership,
    settings::Settings,
};
use clients::member::{Answer, Behavior, Member};

use crate::{node::session_config, rng::Rng};

const NODES: usize = 3;
const SHARDS: u16 = 4;
const CLIENTS: usize = 240;
const BEHAVIOR: Behavior = Behavior { channel_size: 6, write_every: Duration::from_secs(1), resumes: true };
/// Time between a lost connection and the next attempt.
const PAUSE_MS: u64 = 200;
/// From a request to the entry at every node.
const LOG_MS: u64 = 2;
const TICK_MS: u64 = 100;
/// Time in which everybody joins and talks, before a node is lost.
const BEFORE_MS: u64 = 60_000;
const RESTARTED_AFTER_MS: u64 = 2_000;
/// The simulation ends at this time after the loss.
const GIVE_UP_MS: u64 = 60_000;
const START_MS: u64 = 1_767_268_800_000;

/// Costs in microseconds. One client stands for a hundred of a large room, so everything costs a hundred times as much
/// as it really does.
mod cost {
    pub(super) const NEWCOMER: u64 = 1_000;
    pub(super) const NEWCOMER_WITH_TLS: u64 = 25_000;
    pub(super) const PROPOSAL: u64 = 500;
    pub(super) const DELIVERY: u64 = 200;
    pub(super) const REPLAY: u64 = 50_000;
    pub(super) const EVENT_READ: u64 = 40;
}
/// Time in each turn for newcomers, and what the time for replays is enough for.
const NEWCOMERS_TIME: u64 = 100_000;
const REPLAYS_PER_TURN: usize = 2;

/// The observations of the clients.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Outcome {
    /// Until everybody was back, from the moment at which the remaining nodes could work.
    back_after_ms: Option<u64>,
    /// Clients of the other nodes that lost their connections before everybody was back.
    others_lost: usize,
    /// The slowest acknowledgement of those who stayed.
    slowest_ms: u64,
    connections: usize,
    lost_messages: u64,
}

struct Visitor {
    member: Member,
    link: Option<u64>,
    node: usize,
    returns_at_ms: u64,
}

/// A connection of a client.
struct Link {
    client: usize,
    id: Option<ConnectionId>,
    framer: LineFramer,
    up: String,
    hung_up: bool,
}

struct Node {
    worker: Worker,
    background_jobs: BackgroundJobs,
    newcomers: Newcomers<u64>,
    links: BTreeMap<u64, Link>,
    /// Connections whose handshake is over.
    open: BTreeSet<ConnectionId>,
    inbox: VecDeque<(u64, ShardId, Arc<Entry>)>,
    /// The node works until then, in microseconds.
    busy_until: u64,
    next_tick_ms: u64,
}

#[derive(Default)]
struct Log {
    last: BTreeMap<ShardId, Index>,
    sequences: BTreeMap<(ShardId, Incarnation), u64>,
}

struct Room {
    nodes: Vec<Option<Node>>,
    log: Log,
    visitors: Vec<Visitor>,
    next_link: u64,
    starts: u64,
    connections: usize,
}

/// Kills a node, and demands that its clients return within seconds and that nobody else notices; then again while
/// the other nodes are stalled, so that clients have given up many times before anybody serves them.
pub fn check() -> Result<(), String> {
    let lost = run(0, cost::NEWCOMER);
    let is_calm = lost.others_lost == 0 && lost.slowest_ms < 300;
    if !is_calm || lost.lost_messages > 0 || lost.back_after_ms.is_none_or(|back| back > 4_000) {
        return Err(format!("after the loss of a node: {lost:?}"));
    }
    let stalled = run(15_000, cost::NEWCOMER_WITH_TLS);
    if stalled.lost_messages > 0 || stalled.back_after_ms.is_none_or(|back| back > 6_000) {
        return Err(format!("after the loss of a node while the others were stalled: {stalled:?}"));
    }
    Ok(())
}

/// Kills one of three nodes. For `stalled_ms` after that, the others do nothing at all, so that many clients give up
/// before anybody serves them.
fn run(stalled_ms: u64, newcomer_cost: u64) -> Outcome {
    let mut room = Room::new();
    for now_ms in 0..BEFORE_MS {
        room.step(now_ms, None);
    }
    assert!(room.is_complete(), "everybody is in the room before a node is lost");
    let stayed: Vec<bool> = room.visitors.iter().map(|visitor| visitor.node != 0).collect();
    room.kill(BEFORE_MS);
    let connections = room.connections;
    let works_at_ms = BEFORE_MS + stalled_ms;
    for node in room.nodes.iter_mut().flatten() {
        node.busy_until = works_at_ms * 1_000;
    }
    let mut outcome =
        Outcome { back_after_ms: None, others_lost: 0, slowest_ms: 0, connections: 0, lost_messages: 0 };
    let mut next_round_ms = BEFORE_MS + RESTARTED_AFTER_MS;
    for now_ms in BEFORE_MS..BEFORE_MS + GIVE_UP_MS {
        if now_ms == BEFORE_MS + RESTARTED_AFTER_MS {
            room.restart_first(now_ms);
        }
        if now_ms == next_round_ms {
            let moves = room.balance(now_ms);
            next_round_ms += if moves { REBALANCE_INTERVAL.as_millis() as u64 } else { 1_000 };
        }
        for (client, answer) in room.step(now_ms, Some(newcomer_cost)) {
            match answer {
                Answer::Acknowledged(after) if stayed[client] => {
                    outcome.slowest_ms = outcome.slowest_ms.max(after.as_millis() as u64);
                }
                Answer::Leave if stayed[client] => outcome.others_lost += 1,
                _ => {}
            }
        }
        if now_ms >= works_at_ms && room.is_complete() {
            outcome.back_after_ms = Some(now_ms - works_at_ms);
            break;
        }
    }
    outcome.connections = room.connections - connections;
    let lost = |member: &Member| member.faults(0).lost + member.faults(0).reordered + member.lost_sessions;
    outcome.lost_messages = room.visitors.iter().map(|visitor| lost(&visitor.member)).sum();
    outcome
}

impl Room {
    fn new() -> Self {
        let visitor = |number| Visitor {
            member: Member::new(number, BEHAVIOR, Duration::ZERO),
            link: None,
            node: number / BEHAVIOR.channel_size % NODES,
            // After the nodes have started.
            returns_at_ms: 5_000 + 50 * number as u64,
        };
        let mut room = Self {
            nodes: Vec::new(),
            log: Log::default(),
            visitors: (0..CLIENTS).map(visitor).collect(),
            next_link: 0,
            starts: 0,
            connections: 0,
        };
        for _ in 0..NODES {
            let directory = Directory::new(Lineage(0));
            let channels = (1..=SHARDS).map(|shard| ChannelShard::new(ShardId(shard), SHARDS, Lineage(0)));
            let node = room.start(directory, channels.collect(), VecDeque::new(), 0);
            room.nodes.push(Some(node));
        }
        room
    }

    fn start(
        &mut self,
        directory: Directory,
        channels: Vec<ChannelShard>,
        inbox: VecDeque<(u64, ShardId, Arc<Entry>)>,
        now_ms: u64,
    ) -> Node {
        self.starts += 1;
        let (nonce, random) = (self.starts, Box::new(Rng::new(self.starts)));
        let mut background_jobs =
            BackgroundJobs::new(MemberId(nonce), nonce, Settings::default(), SettingsRevision::Automatic);
        background_jobs.set_leadership(Leadership { leads: nonce == 2, alive: None });
        Node {
            worker: Worker::new(session_config(SHARDS, 0), nonce, random, directory, channels),
            background_jobs,
            newcomers: Newcomers::default(),
            links: BTreeMap::new(),
            open: BTreeSet::new(),
            inbox,
            busy_until: 0,
            next_tick_ms: now_ms,
        }
    }

    fn kill(&mut self, now_ms: u64) {
        self.nodes[0] = None;
        for client in 0..self.visitors.len() {
            if self.visitors[client].node == 0 {
                self.leave(client, now_ms);
            }
        }
    }

    /// Starts the first node with the state of another.
    fn restart_first(&mut self, now_ms: u64) {
        let other = self.nodes[1].as_ref().expect("only the first node is killed");
        let (directory, channels) = (other.worker.directory().clone(), other.worker.channels().to_vec());
        let inbox = other.inbox.clone();
        let node = self.start(directory, channels, inbox, now_ms);
        self.nodes[0] = Some(node);
    }

    fn is_complete(&self) -> bool {
        self.visitors.iter().all(|visitor| visitor.member.is_here)
    }

    /// Moves clients, as the operator does. Returns whether any have to move.
    fn balance(&mut self, now_ms: u64) -> bool {
        let now = now(now_ms);
        let movable = |node: &Node| {
            let movable = u32::try_from(node.worker.movable_clients()).unwrap_or(u32::MAX);
            (!node.newcomers.is_crowd(now_ms)).then_some(movable)
        };
        let movable: Option<Vec<u32>> = self.nodes.iter().map(|node| movable(node.as_ref()?)).collect();
        let Some(keep) = movable.and_then(|movable| clients_to_keep(&movable, Saturation::NoNodes, false))
        else {
            return false;
        };
        for node in self.nodes.iter_mut().flatten() {
            node.worker.move_clients(keep as usize, 50, now);
        }
        true
    }

    /// One millisecond. Returns what clients experienced; `Leave` is a lost connection.
    fn step(&mut self, now_ms: u64, newcomer_cost: Option<u64>) -> Vec<(usize, Answer)> {
        let mut answers = Vec::new();
        for client in 0..self.visitors.len() {
            self.act(client, now_ms, &mut answers);
        }
        for n in 0..self.nodes.len() {
            let Some(node) = self.nodes[n].as_mut().filter(|node| node.busy_until <= now_ms * 1_000) else {
                continue;
            };
            let (newcomer_cost, has_costs) = (newcomer_cost.unwrap_or_default(), newcomer_cost.is_some());
            let Turn { requests, output, closed, cost } = node.turn(now_ms, newcomer_cost);
            if has_costs {
                node.busy_until = now_ms * 1_000 + cost;
            }
            let incarnation = node.worker.incarnation().unwrap_or_default();
            for (shard, entry) in self.log.append(incarnation, requests, now_ms) {
                for node in self.nodes.iter_mut().flatten() {
                    node.inbox.push_back((now_ms + LOG_MS, shard, Arc::clone(&entry)));
                }
            }
            for (client, link, bytes) in output {
                self.receive(client, link, &bytes, now_ms, &mut answers);
            }
            for (client, link) in closed {
                if self.visitors[client].link == Some(link) {
                    self.leave(client, now_ms);
                    answers.push((client, Answer::Leave));
                }
            }
        }
        answers
    }

    fn act(&mut self, client: usize, now_ms: u64, answers: &mut Vec<(usize, Answer)>) {
        let (at, visitor) = (Duration::from_millis(now_ms), &mut self.visitors[client]);
        let mut out = String::new();
        match visitor.link {
            None if now_ms >= visitor.returns_at_ms => {
                let Some(node) = &mut self.nodes[visitor.node] else { return self.leave(client, now_ms) };
                visitor.member.connected(at, &mut out);
                let link = Link { client, id: None, framer: LineFramer::new(), up: out, hung_up: false };
                node.links.insert(self.next_link, link);
                node.newcomers.arrive(self.next_link, now_ms);
                visitor.link = Some(self.next_link);
                self.next_link += 1;
                self.connections += 1;
            }
            None => {}
            Some(_) if visitor.member.gives_up(at) => {
                self.leave(client, now_ms);
                answers.push((client, Answer::Leave));
            }
            Some(link) => {
                visitor.member.write(at, true, &mut out);
                self.send(client, link, &out);
            }
        }
    }

    fn send(&mut self, client: usize, link: u64, out: &str) {
        let node = self.nodes[self.visitors[client].node].as_mut();
        if let Some(link) = node.and_then(|node| node.links.get_mut(&link)) {
            link.up.push_str(out);
        }
    }

    fn receive(
        &mut self,
        client: usize,
        link: u64,
        bytes: &[u8],
        now_ms: u64,
        answers: &mut Vec<(usize, Answer)>,
    ) {
        let (at, mut out) = (Duration::from_millis(now_ms), String::new());
        for line in String::from_utf8_lossy(bytes).lines() {
            if self.visitors[client].link != Some(link) {
                return;
            }
            match self.visitors[client].member.receive(line, at, &mut out) {
                Answer::Nothing => {}
                Answer::Leave => {
                    self.leave(client, now_ms);
                    answers.push((client, Answer::Leave));
                }
                answer @ Answer::Acknowledged(_) => answers.push((client, answer)),
            }
        }
        self.send(client, link, &out);
    }

    /// The client closes its connection. The next one leads to one of the others.
    fn leave(&mut self, client: usize, now_ms: u64) {
        let visitor = &mut self.visitors[client];
        if let Some(link) = visitor.link.take()
            && let Some(link) = self.nodes[visitor.node].as_mut().and_then(|node| node.links.get_mut(&link))
        {
            link.hung_up = true;
        }
        visitor.member.disconnected();
        visitor.returns_at_ms = now_ms + PAUSE_MS;
        visitor.node = (visitor.node + 1 + client % 2) % self.nodes.len();
    }
}

/// The work of a node in a turn.
struct Turn {
    requests: Vec<(ShardId, Request)>,
    output: Vec<(usize, u64, Vec<u8>)>,
    closed: Vec<(usize, u64)>,
    cost: u64,
}

impl Node {
    /// The steps of a worker's loop, in the same order.
    fn turn(&mut self, now_ms: u64, newcomer_cost: u64) -> Turn {
        let (now, mut cost) = (now(now_ms), 0);
        let before = self.worker.counters();
        let mut begun = Vec::new();
        while let Some(number) = self.newcomers.next_arrival(now_ms) {
            let link = self.links.get_mut(&number).expect("nobody removes a link before it begins");
            let id = self.worker.connect(client_info(link.client), now);
            link.id = Some(id);
            begun.push(id);
        }
        begun.into_iter().for_each(|id| self.newcomers.is_readable(id));
        while cost < NEWCOMERS_TIME
            && let Some(id) = self.newcomers.next_readable()
        {
            cost += newcomer_cost;
            self.open.insert(id);
        }
        let is_open = |link: &Link| link.id.is_some_and(|id| self.open.contains(&id));
        let open: Vec<u64> =
            self.links.iter().filter(|(_, link)| is_open(link)).map(|(number, _)| *number).collect();
        for number in open {
            self.read(number, now);
        }
        let mut requests = self.worker.take_requests();
        while self.inbox.front().is_some_and(|(due_ms, ..)| *due_ms <= now_ms) {
            let Some((_, shard, entry)) = self.inbox.pop_front() else { break };
            cost += cost::PROPOSAL * entry.proposals.len() as u64;
            self.worker.committed(shard, &entry, now);
        }
        let mut replays = 0;
        self.worker.replay_missed(now, || {
            replays += 1;
            replays < REPLAYS_PER_TURN
        });
        if now_ms >= self.next_tick_ms {
            self.next_tick_ms = now_ms + TICK_MS;
            self.worker.tick(now);
            if self.newcomers.is_crowd(now_ms) {
                self.worker.keep_clients();
            }
            if now_ms.is_multiple_of(1_000) || !self.background_jobs.is_initialized(&self.worker) {
                requests.append(&mut self.background_jobs.tick(&self.worker, now));
            }
        }
        requests.append(&mut self.background_jobs.run(&self.worker, now));
        requests.append(&mut self.worker.take_requests());
        let after = self.worker.counters();
        cost += cost::REPLAY * replays as u64
            + cost::EVENT_READ * (after.events_read - before.events_read)
            + cost::DELIVERY * (after.deliveries - before.deliveries);
        let mut turn = Turn { requests, output: Vec::new(), closed: Vec::new(), cost };
        self.take_output(&mut turn);
        turn
    }

    fn read(&mut self, number: u64, now: Now) {
        let Some(link) = self.links.get_mut(&number) else { return };
        let Some(id) = link.id else { return };
        let bytes = std::mem::take(&mut link.up);
        let mut rest = bytes.as_bytes();
        while let Some(framed) = link.framer.next_line(&mut rest) {
            if let Framed::Line(line) = framed {
                self.worker.receive(id, line, now);
            }
        }
        if link.hung_up && self.worker.disconnect(id, "Connection closed", now) {
            self.worker.forget(id);
            self.open.remove(&id);
            self.links.remove(&number);
        }
    }

    fn take_output(&mut self, turn: &mut Turn) {
        let closing = self.worker.take_closing();
        self.worker.take_resumed_reading();
        let by_id: BTreeMap<ConnectionId, u64> =
            self.links.iter().filter_map(|(number, link)| Some((link.id?, *number))).collect();
        for id in self.worker.take_dirty() {
            let Some(number) = by_id.get(&id) else { continue };
            let bytes = self.worker.output(id).to_vec();
            self.worker.consume(id, bytes.len());
            turn.output.push((self.links[number].client, *number, bytes));
        }
        for (id, _) in closing {
            let Some(number) = by_id.get(&id) else { continue };
            if let Some(link) = self.links.remove(number) {
                turn.closed.push((link.client, *number));
            }
            self.worker.forget(id);
            self.open.remove(&id);
        }
    }
}

impl Log {
    /// Each shard's requests become an entry.
    fn append(
        &mut self,
        incarnation: Incarnation,
        requests: Vec<(ShardId, Request)>,
        now_ms: u64,
    ) -> Vec<(ShardId, Arc<Entry>)> {
        let mut by_shard: BTreeMap<ShardId, Vec<Proposal>> = BTreeMap::new();
        for (shard, Request { origin, directory_position, command }) in requests {
            let producer = if let Command::Directory(DirectoryCommand::RegisterNode { .. }) = command {
                Stamp { incarnation: Incarnation(0), sequence: 0 }
            } else {
                let sequence = self.sequences.entry((shard, incarnation)).or_default();
                *sequence += 1;
                Stamp { incarnation, sequence: *sequence }
            };
            by_shard.entry(shard).or_default().push(Proposal {
                producer,
                origin,
                directory_position,
                command,
            });
        }
        let entries = by_shard.into_iter().map(|(shard, proposals)| {
            let last = self.last.entry(shard).or_default();
            *last = Index(last.0 + 1);
            (shard, Arc::new(Entry { index: *last, time_ms: START_MS + now_ms, proposals }))
        });
        entries.collect()
    }
}

fn now(now_ms: u64) -> Now {
    Now { monotonic_ms: now_ms, unix_ms: START_MS + now_ms }
}

fn client_info(client: usize) -> ClientInfo {
    ClientInfo {
        host: format!("10.0.{}.{}", client / 250, client % 250),
        secure: false,
        framing: Framing::Tcp,
        certificate: None,
        is_gateway: false,
        must_resume: false,
    }
}
