//! The clients of an experiment: real IRC clients that check every message. They fill one channel
//! after the other, and the first client of each is its writer.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use super::load::Load;
use anyhow::Result;
use clients::{
    checkers,
    client::ClientBehavior,
    endpoints::Endpoints,
    group::ClientGroup,
    history,
    record::{Record, SeenMessage},
};
use futures::future::try_join_all;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

const READER: ClientBehavior = ClientBehavior { send_interval: None, resumes: true };
/// Time for the last messages to reach everybody.
const SETTLE_WITHIN: Duration = Duration::from_secs(10);
/// Time to read the history of a channel, once most of its clients have left.
const HISTORY_WITHIN: Duration = Duration::from_secs(20);
const LEAVE_WITHIN: Duration = Duration::from_secs(5);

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

impl Channel {
    /// Lets the last readers go.
    fn shrink(&mut self, size: u32) {
        let leaving = self.clients.split_off(size as usize);
        self.size = size;
        for mut record in leaving.records() {
            self.former_reconnects += record.reconnects();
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
        let reconnects = self.former_reconnects + records.iter().map(Record::reconnects).sum::<usize>();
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
        Some(checkers::check(&records, &history))
    }
}

/// The service that the clients get at the moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Experience {
    /// Clients with a connection.
    pub(crate) connected: u32,
    /// Delays of the acknowledgements since the last call, sorted.
    pub(crate) delays: Vec<Duration>,
    /// Cores that this process used.
    pub(crate) cpu: f64,
}

impl Population {
    pub(crate) fn new(endpoints: Endpoints, load: &Load) -> Self {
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
        }
    }

    /// Number of clients that want to chat.
    pub(crate) fn len(&self) -> u32 {
        self.channels.iter().map(|channel| channel.size).sum()
    }

    /// Lets clients come or go, so that this number is there.
    pub(crate) fn resize(&mut self, clients: u32) {
        let channels = clients.div_ceil(self.channel_size) as usize;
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
            if size < channel.size {
                channel.shrink(size);
            } else if size > channel.size {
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
        let mut experience = Experience::default();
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
        let mut population = Population::new(Endpoints::fixed(Vec::new()), &load);
        for clients in [10, 1, 90, 41, 40, 47, 3] {
            population.resize(clients);
            let started: usize =
                population.channels.iter().map(|channel| channel.clients.records().len()).sum();
            assert_eq!((population.len(), started), (clients, clients as usize));
        }
    }
}
