//! The clients of an experiment: real IRC clients that check every message. They fill one channel
//! after the other, and the first client of each is its writer.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::Result;
use clients::{
    checkers,
    client::ClientBehavior,
    endpoints::Endpoints,
    group::ClientGroup,
    history,
    record::{Record, SeenMessage},
};
use elasticity::{
    Chance,
    demand::Crowd,
    sample::{Node, Totals},
};
use futures::future::try_join_all;
use rand::{RngExt, rngs::Xoshiro256PlusPlus, seq::SliceRandom};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::load::Load;

const READER: ClientBehavior = ClientBehavior { send_interval: None, resumes: true };
/// Time for the last messages to reach everybody.
const SETTLE_WITHIN: Duration = Duration::from_secs(10);
/// Time to read the history of a channel, once most of its clients have left.
const HISTORY_WITHIN: Duration = Duration::from_secs(20);
const LEAVE_WITHIN: Duration = Duration::from_secs(5);

/// A channel keeps at least so many of the writers' messages.
const FULL_HISTORY: usize = 10_000;

/// Files that are no clients, such as connections that read a history.
const OTHER_FILES: u64 = 500;

pub(crate) struct Population {
    endpoints: Endpoints,
    channel_size: u32,
    writer: ClientBehavior,
    channels: Vec<Channel>,
    /// Channels whose clients have left, or are about to.
    left: Vec<JoinHandle<LeftChannel>>,
    /// Number of times that clients have come; makes their names unique.
    arrivals: u32,
    /// CPU time of this process when it was last asked for.
    cpu_time: Duration,
    /// Picks those who leave.
    chance: Xoshiro256PlusPlus,
}

struct Channel {
    name: String,
    clients: ClientGroup,
    size: u32,
    /// Records of readers that left before the others.
    former: Vec<Record>,
    /// Their reconnects.
    former_reconnects: usize,
    /// Number of messages that were acknowledged when each client was first seen in the channel.
    joined_after: BTreeMap<String, usize>,
}

/// The result of a channel whose clients have left.
struct LeftChannel {
    reconnects: usize,
    /// None if the history could not be read.
    violations: Option<Vec<String>>,
}

/// The findings of a run's clients about their messages.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    pub(crate) reconnects: usize,
    /// A description of each message that was lost, duplicated or reordered.
    pub(crate) violations: Vec<String>,
    /// Channels whose history could not be read. Nobody knows whether they lost messages.
    pub(crate) unread_channels: usize,
}

/// Lets this process open as many files as so many clients need, as far as the system allows that. Returns
/// for how many clients it is enough.
pub(crate) fn raise_limit(clients: u32) -> u32 {
    let wanted = u64::from(clients) + OTHER_FILES;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // `None` means that there is no limit.
    let Some(soft) = current.filter(|soft| *soft < wanted) else { return clients };
    let reachable = maximum.map_or(wanted, |hard| hard.min(wanted));
    let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(reachable), maximum });
    let limit = if raised.is_ok() { reachable } else { soft };
    u32::try_from(limit.saturating_sub(OTHER_FILES)).unwrap_or(clients)
}

fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

fn acknowledged(records: &[Record]) -> usize {
    records.iter().map(|record| record.acknowledged.len()).sum()
}

/// Counts those that a fault asked for too.
fn reconnects(record: &Record) -> usize {
    record.connection_records.iter().filter(|connection| connection.ended.is_some()).count()
}

impl Channel {
    fn let_a_reader_go(&mut self, chance: &mut Xoshiro256PlusPlus) {
        let leaving = self.clients.take(chance.random_range(1..self.size) as usize);
        self.size -= 1;
        for mut record in leaving.records() {
            self.former_reconnects += reconnects(&record);
            if let Some(connection) = record.connection_records.last_mut() {
                connection.ended.get_or_insert_with(|| "left".to_owned());
            }
            self.former.push(record);
        }
        tokio::spawn(leaving.quit(LEAVE_WITHIN));
    }

    /// Ends the clients after the last messages have arrived, and compares what they saw with the history.
    async fn leave(self, endpoints: Endpoints) -> LeftChannel {
        self.clients.pause(true);
        let is_settled = || self.clients.records().iter().all(|record| record.pending().is_empty());
        let start = Instant::now();
        while !is_settled() && start.elapsed() < SETTLE_WITHIN {
            sleep(Duration::from_millis(100)).await;
        }
        sleep(Duration::from_millis(500)).await;
        let mut records = self.clients.records();
        let reconnects = self.former_reconnects + records.iter().map(reconnects).sum::<usize>();
        records.extend(self.former.iter().cloned());
        // A channel and its history end with the last member.
        let last = self.clients.connected().into_iter().next().unwrap_or_default();
        self.clients.quit_all_but(&last);
        let violations = match records.iter().all(|record| record.sessions.iter().all(Vec::is_empty)) {
            true => Some(Vec::new()),
            false => self.compare(&records, &endpoints).await,
        };
        // Those without a connection cannot say that they leave.
        let _ = self.clients.quit(LEAVE_WITHIN).await;
        LeftChannel { reconnects, violations }
    }

    async fn compare(&self, records: &[Record], endpoints: &Endpoints) -> Option<Vec<String>> {
        let name = format!("checker-{}", self.name.trim_start_matches('#'));
        let read = timeout(HISTORY_WITHIN, async {
            loop {
                if let Some(endpoint) = endpoints.next()
                    && let Ok(history) = history::whole(endpoint.address, &self.name, &name).await
                {
                    return history;
                }
                sleep(Duration::from_millis(200)).await;
            }
        });
        let history = read.await.ok()?;
        let all = acknowledged(records);
        let missed =
            |record: &Record| self.joined_after.get(&record.name).is_some_and(|before| *before < all);
        let records: Vec<Record> =
            records.iter().filter_map(|record| comparable(record, &history, missed(record))).collect();
        Some(checkers::check(&checkers::without_dropped(records, &history, FULL_HISTORY), &history))
    }
}

/// The service that the clients get at the moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Experience {
    clients: u32,
    /// Clients with a connection.
    pub(crate) connected: u32,
    /// Delays of the acknowledgements since the last call, sorted.
    delays: Vec<Duration>,
    /// Cores that this process used.
    cpu: f64,
}

impl Experience {
    pub(crate) fn totals(&self, time: Duration, nodes: &[Node]) -> Totals {
        let percentile = |percent: usize| {
            let at = self.delays.len() * percent / 100;
            self.delays.get(at).map_or(0.0, |delay| delay.as_secs_f64() * 1e3)
        };
        Totals {
            seconds: time.as_secs_f64(),
            clients: self.clients,
            connected: self.connected,
            serving: nodes.iter().map(|node| u32::from(node.serves)).sum(),
            running: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
            p50_ms: percentile(50),
            p99_ms: percentile(99),
            clients_cpu: self.cpu,
        }
    }
}

impl Population {
    pub(crate) fn new(endpoints: Endpoints, load: &Load, seed: u64) -> Self {
        let send_interval = Some(Duration::from_secs(1) / load.messages_per_second);
        let writer = ClientBehavior { send_interval, resumes: true };
        Self {
            endpoints,
            channel_size: load.channel_size,
            writer,
            channels: Vec::new(),
            left: Vec::new(),
            arrivals: 0,
            cpu_time: cpu_time(),
            chance: Chance::WhoLeaves.generator(seed),
        }
    }

    /// Number of clients that want to chat.
    fn len(&self) -> u32 {
        self.channels.iter().map(|channel| channel.size).sum()
    }

    /// Lets a second pass. Visits that end beyond the fall of the load are those of readers, and others come for them.
    pub(crate) fn follow(&mut self, Crowd { clients, left }: Crowd) {
        let before = self.len();
        self.resize(clients.min(before));
        for _ in before.saturating_sub(clients)..left {
            let readers: u32 = self.channels.iter().map(|channel| channel.size - 1).sum();
            let mut rest = self.chance.random_range(0..readers.max(1));
            let has_it = |channel: &&mut Channel| {
                rest.checked_sub(channel.size - 1).map(|later| rest = later).is_none()
            };
            let Some(channel) = self.channels.iter_mut().find(has_it) else { break };
            channel.let_a_reader_go(&mut self.chance);
        }
        self.resize(clients);
    }

    /// Lets clients come or go, so that this number is there.
    pub(crate) fn resize(&mut self, clients: u32) {
        let channels = clients.div_ceil(self.channel_size) as usize;
        if channels < self.channels.len() {
            // Otherwise the newest clients would leave first, who wait or are on the newest nodes.
            let full = self.channels.len() - 1;
            self.channels[..full].shuffle(&mut self.chance);
        }
        let leaving = self.channels.split_off(channels.min(self.channels.len()));
        let endpoints = &self.endpoints;
        self.left.extend(leaving.into_iter().map(|channel| tokio::spawn(channel.leave(endpoints.clone()))));
        while self.channels.len() < channels {
            self.arrivals += 1;
            let name = format!("#channel-{}", self.arrivals);
            let mut clients = ClientGroup::in_channel(&name, endpoints.clone());
            clients.join(&format!("writer{}-", self.arrivals), 1, endpoints, self.writer);
            let (former, joined_after) = (Vec::new(), BTreeMap::new());
            self.channels.push(Channel {
                name,
                clients,
                size: 1,
                former,
                former_reconnects: 0,
                joined_after,
            });
        }
        let mut rest = clients;
        for channel in &mut self.channels {
            let size = rest.min(self.channel_size);
            rest -= size;
            while size < channel.size {
                channel.let_a_reader_go(&mut self.chance);
            }
            if size > channel.size {
                self.arrivals += 1;
                let more = (size - channel.size) as usize;
                channel.clients.join(&format!("reader{}-", self.arrivals), more, endpoints, READER);
                channel.size = size;
            }
        }
    }

    /// Ends the connections of so many of 100 clients, who connect again.
    pub(crate) fn reconnect(&self, percent: u32) {
        // Rounded once, not for each channel.
        let (mut clients, mut done) = (0, 0);
        for channel in &self.channels {
            clients += channel.size;
            let due = (clients * percent).div_ceil(100);
            channel.clients.reconnect_first((due - done) as usize);
            done = due;
        }
    }

    pub(crate) fn experience(&mut self, since: Instant) -> Experience {
        let mut experience = Experience { clients: self.len(), ..Experience::default() };
        for Channel { clients, joined_after, .. } in &mut self.channels {
            let connected = clients.connected();
            experience.connected += u32::try_from(connected.len()).unwrap_or(u32::MAX);
            if connected.iter().any(|name| !joined_after.contains_key(name)) {
                let acknowledged = acknowledged(&clients.records());
                for name in connected {
                    joined_after.entry(name).or_insert(acknowledged);
                }
            }
            experience.delays.extend(clients.delays_since(since));
        }
        experience.delays.sort_unstable();
        let used = cpu_time();
        experience.cpu = (used - self.cpu_time).as_secs_f64() / since.elapsed().as_secs_f64();
        self.cpu_time = used;
        experience
    }

    /// Ends all clients.
    pub(crate) async fn check(mut self) -> Result<Checked> {
        self.resize(0);
        let mut checked = Checked::default();
        for channel in try_join_all(self.left).await? {
            checked.reconnects += channel.reconnects;
            match channel.violations {
                Some(violations) => checked.violations.extend(violations),
                None => checked.unread_channels += 1,
            }
        }
        Ok(checked)
    }
}

/// The record of a client as it can be compared with the history. A client without a connection at the
/// end would have got the rest when it came back. One that has seen nothing is compared only if messages
/// were acknowledged while it was in the channel.
fn comparable(record: &Record, history: &[SeenMessage], was_there: bool) -> Option<Record> {
    let is_connected = record.connection_records.last().is_some_and(|connection| connection.ended.is_none());
    let has_seen_nothing = record.acknowledged.is_empty() && record.sessions.iter().all(Vec::is_empty);
    if has_seen_nothing && !(was_there && is_connected) {
        return None;
    }
    let mut record = record.clone();
    if !is_connected
        && let Some(session) = record.sessions.last_mut()
        && let Some(last) = session.last().map(|seen| seen.msgid.clone())
    {
        let rest = history.iter().skip_while(|seen| seen.msgid != last).skip(1);
        session.extend(rest.cloned());
    }
    Some(record)
}

#[cfg(test)]
mod tests {
    use super::{super::file::tests::experiment, *};

    #[tokio::test]
    async fn there_are_as_many_clients_as_the_load_says() {
        let load =
            experiment(10, "{stages: [{duration: 1s, target: 1}]}", "[{name: a, room: {replicas: 1}}]").load;
        let mut population = Population::new(Endpoints::fixed(Vec::new()), &load, 1);
        for (clients, left) in
            [(10, 0), (1, 9), (1, 1), (90, 0), (90, 30), (41, 60), (40, 1), (47, 40), (3, 44)]
        {
            population.follow(Crowd { clients, left });
            let started: usize =
                population.channels.iter().map(|channel| channel.clients.records().len()).sum();
            assert_eq!((population.len(), started), (clients, clients as usize));
        }
    }

    #[tokio::test]
    async fn visits_end_while_the_number_of_clients_stays() {
        let load =
            experiment(10, "{stages: [{duration: 1s, target: 1}]}", "[{name: a, room: {replicas: 1}}]").load;
        let mut population = Population::new(Endpoints::fixed(Vec::new()), &load, 1);
        let names = |population: &Population| -> Vec<String> {
            let records = population.channels.iter().flat_map(|channel| channel.clients.records());
            records.map(|record| record.name).collect()
        };
        population.resize(100);
        let before = names(&population);
        population.follow(Crowd { clients: 100, left: 30 });
        assert_eq!(names(&population).iter().filter(|name| !before.contains(name)).count(), 30);
    }
}
