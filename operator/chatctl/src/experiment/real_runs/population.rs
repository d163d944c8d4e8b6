//! The clients of an experiment: real IRC clients that verify every message. Channels are filled one at a
//! time, and the first client of each channel is its writer.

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
    record::{ClientRecord, SeenMessage},
};
use elasticity::{
    RandomStream,
    demand::DemandSample,
    sample::{Node, Totals},
};
use futures::future::try_join_all;
use rand::{RngExt, rngs::Xoshiro256PlusPlus, seq::SliceRandom};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use crate::experiment::load::Load;

const READER: ClientBehavior = ClientBehavior { send_interval: None, resumes: true };
/// Timeout for in-flight messages to be delivered before a channel is closed.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for reading a channel's history for the final message check.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(20);
const QUIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of messages that a channel's history is guaranteed to retain. Older messages may be dropped.
const MIN_RETAINED_MESSAGES: usize = 10_000;

/// Number of file descriptors reserved for uses other than clients, such as connections that read history.
const RESERVED_FILE_DESCRIPTORS: u64 = 500;

/// The IRC clients that generate the load of one experiment run.
pub(crate) struct Population {
    endpoints: Endpoints,
    channel_size: u32,
    writer: ClientBehavior,
    channels: Vec<Channel>,
    /// Background tasks that disconnect the clients of removed channels and verify their messages.
    closing_channels: Vec<JoinHandle<ChannelOutcome>>,
    /// Number of reconnects in the removed channels, up to their removal.
    removed_channel_reconnects: usize,
    /// Number of client batches started so far, used to make nicks and channel names unique.
    batch_count: u32,
    /// Total CPU time of this process at the previous measurement.
    last_cpu_time: Duration,
    /// Random number generator that selects which clients leave.
    rng: Xoshiro256PlusPlus,
}

struct Channel {
    name: String,
    clients: ClientGroup,
    size: u32,
    /// Recorded messages and connections of the clients that have left the channel.
    departed_records: Vec<ClientRecord>,
    /// Total number of reconnects by the clients that have left the channel.
    departed_reconnects: usize,
    /// Number of messages that had been acknowledged in the channel when each client joined, keyed by client
    /// name. A client counts as joined when it is first seen connected.
    acknowledged_at_join: BTreeMap<String, usize>,
}

/// The result of verifying message delivery in one channel.
struct ChannelOutcome {
    reconnects: usize,
    /// Descriptions of lost, duplicated or reordered messages. `None` if the channel's history could not be
    /// read.
    violations: Option<Vec<String>>,
}

/// The result of checking message delivery in all channels of a run.
#[derive(Debug, Default)]
pub(crate) struct DeliveryReport {
    pub(crate) reconnects: usize,
    /// A description of each message that was lost, duplicated or reordered.
    pub(crate) violations: Vec<String>,
    /// Number of channels that could not be checked for lost messages because their history was unreadable.
    pub(crate) unread_channels: usize,
}

/// Raises the soft limit on open files, up to the hard limit, so that `clients` connections can be opened.
///
/// Returns the number of clients that the resulting limit supports, which is at most `clients`.
pub(crate) fn raise_open_file_limit(clients: u32) -> u32 {
    let limit = harness::raise_open_file_limit(u64::from(clients) + RESERVED_FILE_DESCRIPTORS);
    u32::try_from(limit.saturating_sub(RESERVED_FILE_DESCRIPTORS)).unwrap_or(clients)
}

fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::try_from(time).unwrap_or_default()
}

fn count_acknowledged(records: &[ClientRecord]) -> usize {
    records.iter().map(|record| record.acknowledged.len()).sum()
}

/// Returns how many times a client was disconnected, including by injected faults.
fn count_reconnects(record: &ClientRecord) -> usize {
    record.connection_records.iter().filter(|connection| connection.close_reason.is_some()).count()
}

impl Channel {
    fn reconnects(&self) -> usize {
        self.departed_reconnects + self.clients.closed_connection_counts().iter().sum::<usize>()
    }

    fn remove_random_reader(&mut self, rng: &mut Xoshiro256PlusPlus) {
        let leaving = self.clients.take_client(rng.random_range(1..self.size) as usize);
        self.size -= 1;
        for mut record in leaving.records() {
            self.departed_reconnects += count_reconnects(&record);
            if let Some(connection) = record.connection_records.last_mut() {
                connection.close_reason.get_or_insert_with(|| "left".to_owned());
            }
            self.departed_records.push(record);
        }
        tokio::spawn(leaving.quit(QUIT_TIMEOUT));
    }

    /// Disconnects the channel's clients and verifies that they received the messages in the channel's
    /// history.
    ///
    /// In-flight messages are given time to arrive first.
    async fn close(self, endpoints: Endpoints) -> ChannelOutcome {
        self.clients.set_paused(true);
        let is_settled = || self.clients.records().iter().all(|record| record.pending().is_empty());
        let start = Instant::now();
        while !is_settled() && start.elapsed() < SETTLE_TIMEOUT {
            sleep(Duration::from_millis(100)).await;
        }
        sleep(Duration::from_millis(500)).await;
        let mut records = self.clients.records();
        let reconnects = self.departed_reconnects + records.iter().map(count_reconnects).sum::<usize>();
        records.extend(self.departed_records.iter().cloned());
        // Keep one member connected, since a channel and its history are deleted when the last member leaves.
        let last = self.clients.connected_clients().into_iter().next().unwrap_or_default();
        self.clients.quit_all_but(&last);
        let violations = match records.iter().all(|record| record.sessions.iter().all(Vec::is_empty)) {
            true => Some(Vec::new()),
            false => self.check_against_history(&records, &endpoints).await,
        };
        // Ignore errors, since disconnected clients cannot send QUIT.
        let _ = self.clients.quit(QUIT_TIMEOUT).await;
        ChannelOutcome { reconnects, violations }
    }

    async fn check_against_history(
        &self,
        records: &[ClientRecord],
        endpoints: &Endpoints,
    ) -> Option<Vec<String>> {
        let name = format!("checker-{}", self.name.trim_start_matches('#'));
        let read = timeout(HISTORY_TIMEOUT, async {
            loop {
                if let Some(endpoint) = endpoints.next()
                    && let Ok(history) = history::read_all(endpoint.address, &self.name, &name).await
                {
                    return history;
                }
                sleep(Duration::from_millis(200)).await;
            }
        });
        let history = read.await.ok()?;
        let total_acknowledged = count_acknowledged(records);
        let expects_messages = |record: &ClientRecord| {
            self.acknowledged_at_join.get(&record.name).is_some_and(|before| *before < total_acknowledged)
        };
        let records: Vec<ClientRecord> = records
            .iter()
            .filter_map(|record| comparable_record(record, &history, expects_messages(record)))
            .collect();
        Some(checkers::check(
            &checkers::without_evicted_messages(records, &history, MIN_RETAINED_MESSAGES),
            &history,
        ))
    }
}

/// Client-side measurements for one sampling interval.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientMetrics {
    clients: u32,
    /// Number of connected clients.
    pub(crate) connected: u32,
    /// Latencies from sending a message to its acknowledgement, in ascending order.
    latencies: Vec<Duration>,
    /// Average number of CPU cores that this process used during the sampling interval.
    cpu_cores: f64,
}

impl ClientMetrics {
    pub(crate) fn totals(&self, time: Duration, nodes: &[Node]) -> Totals {
        let percentile = |percent: usize| {
            let at = self.latencies.len() * percent / 100;
            self.latencies.get(at).map_or(0.0, |delay| delay.as_secs_f64() * 1e3)
        };
        Totals {
            seconds: time.as_secs_f64(),
            clients: self.clients,
            connected: self.connected,
            serving: nodes.iter().map(|node| u32::from(node.serves)).sum(),
            running: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
            p50_ms: percentile(50),
            p99_ms: percentile(99),
            clients_cpu: self.cpu_cores,
        }
    }
}

impl Population {
    pub(crate) fn new(endpoints: Endpoints, load: &Load, seed: u64) -> Self {
        let send_interval = Some(Duration::from_secs(1).div_f64(load.messages_per_second));
        let writer = ClientBehavior { send_interval, resumes: true };
        Self {
            endpoints,
            channel_size: load.channel_size,
            writer,
            channels: Vec::new(),
            closing_channels: Vec::new(),
            removed_channel_reconnects: 0,
            batch_count: 0,
            last_cpu_time: cpu_time(),
            rng: RandomStream::Departures.generator(seed),
        }
    }

    /// Returns the number of clients, including those that are still waiting for a connection.
    fn len(&self) -> u32 {
        self.channels.iter().map(|channel| channel.size).sum()
    }

    /// Adds and removes clients to follow the load profile for one second.
    ///
    /// Afterwards there are `clients` clients. `departures` is the number of clients that should leave in
    /// this second. If shrinking to `clients` removes fewer than that, randomly chosen clients are replaced
    /// with new clients.
    pub(crate) fn apply_demand(&mut self, DemandSample { clients, departures }: DemandSample) {
        let before = self.len();
        self.resize(clients.min(before));
        for _ in before.saturating_sub(clients)..departures {
            let readers: u32 = self.channels.iter().map(|channel| channel.size - 1).sum();
            let mut reader_index = self.rng.random_range(0..readers.max(1));
            let mut chosen = None;
            for channel in &mut self.channels {
                let channel_readers = channel.size - 1;
                if reader_index < channel_readers {
                    chosen = Some(channel);
                    break;
                }
                reader_index -= channel_readers;
            }
            let Some(channel) = chosen else { break };
            channel.remove_random_reader(&mut self.rng);
        }
        self.resize(clients);
    }

    /// Adds or removes clients until there are exactly `clients`.
    pub(crate) fn resize(&mut self, clients: u32) {
        let channels = clients.div_ceil(self.channel_size) as usize;
        if channels < self.channels.len() {
            // Without shuffling, the newest clients would leave first, and they tend to be waiting or on the
            // newest nodes.
            let full = self.channels.len() - 1;
            self.channels[..full].shuffle(&mut self.rng);
        }
        let leaving = self.channels.split_off(channels.min(self.channels.len()));
        self.removed_channel_reconnects += leaving.iter().map(Channel::reconnects).sum::<usize>();
        let endpoints = &self.endpoints;
        self.closing_channels
            .extend(leaving.into_iter().map(|channel| tokio::spawn(channel.close(endpoints.clone()))));
        while self.channels.len() < channels {
            self.batch_count += 1;
            let name = format!("#channel-{}", self.batch_count);
            let mut clients = ClientGroup::in_channel(&name, endpoints.clone());
            clients.add_clients(&format!("writer{}-", self.batch_count), 1, endpoints, self.writer);
            self.channels.push(Channel {
                name,
                clients,
                size: 1,
                departed_records: Vec::new(),
                departed_reconnects: 0,
                acknowledged_at_join: BTreeMap::new(),
            });
        }
        let mut remaining = clients;
        for channel in &mut self.channels {
            let size = remaining.min(self.channel_size);
            remaining -= size;
            while size < channel.size {
                channel.remove_random_reader(&mut self.rng);
            }
            if size > channel.size {
                self.batch_count += 1;
                let more = (size - channel.size) as usize;
                channel.clients.add_clients(&format!("reader{}-", self.batch_count), more, endpoints, READER);
                channel.size = size;
            }
        }
    }

    /// Forces `percent` percent of the clients to disconnect and reconnect.
    pub(crate) fn reconnect(&self, percent: u32) {
        // Round the running total instead of each channel's share.
        let (mut clients, mut done) = (0, 0);
        for channel in &self.channels {
            clients += channel.size;
            let due = (clients * percent).div_ceil(100);
            channel.clients.reconnect_first((due - done) as usize);
            done = due;
        }
    }

    /// Returns how many times clients were disconnected since the start, including by injected faults.
    pub(crate) fn reconnects(&self) -> usize {
        self.removed_channel_reconnects + self.channels.iter().map(Channel::reconnects).sum::<usize>()
    }

    pub(crate) fn collect_metrics(&mut self, since: Instant) -> ClientMetrics {
        let mut metrics = ClientMetrics { clients: self.len(), ..ClientMetrics::default() };
        for Channel { clients, acknowledged_at_join, .. } in &mut self.channels {
            let connected = clients.connected_clients();
            metrics.connected += u32::try_from(connected.len()).unwrap_or(u32::MAX);
            if connected.iter().any(|name| !acknowledged_at_join.contains_key(name)) {
                let acknowledged = count_acknowledged(&clients.records());
                for name in connected {
                    acknowledged_at_join.entry(name).or_insert(acknowledged);
                }
            }
            metrics.latencies.extend(clients.latencies_since(since));
        }
        metrics.latencies.sort_unstable();
        let used = cpu_time();
        metrics.cpu_cores = (used - self.last_cpu_time).as_secs_f64() / since.elapsed().as_secs_f64();
        self.last_cpu_time = used;
        metrics
    }

    /// Disconnects all clients and checks every channel for lost, duplicated or reordered messages.
    pub(crate) async fn check(mut self) -> Result<DeliveryReport> {
        self.resize(0);
        let mut report = DeliveryReport::default();
        for channel in try_join_all(self.closing_channels).await? {
            report.reconnects += channel.reconnects;
            match channel.violations {
                Some(violations) => report.violations.extend(violations),
                None => report.unread_channels += 1,
            }
        }
        Ok(report)
    }
}

/// Prepares a client's record of messages for comparison with the channel `history`.
///
/// A disconnected client would catch up on reconnecting, so the messages that it missed are appended to the
/// returned copy.
///
/// Returns `None` if there is nothing to check: the client saw no messages, and was not expected to.
/// `expects_messages` is whether any message was acknowledged after the client joined.
fn comparable_record(
    record: &ClientRecord,
    history: &[SeenMessage],
    expects_messages: bool,
) -> Option<ClientRecord> {
    let is_connected =
        record.connection_records.last().is_some_and(|connection| connection.close_reason.is_none());
    let has_seen_nothing = record.acknowledged.is_empty() && record.sessions.iter().all(Vec::is_empty);
    if has_seen_nothing && !(expects_messages && is_connected) {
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
    use super::*;
    use crate::experiment::spec::tests::experiment;

    #[tokio::test]
    async fn client_count_follows_the_demand() {
        let load =
            experiment(10, "{stages: [{duration: 1s, target: 1}]}", "[{name: a, room: {replicas: 1}}]")
                .loads
                .remove(0);
        let mut population = Population::new(Endpoints::fixed(Vec::new()), &load, 1);
        for (clients, departures) in
            [(10, 0), (1, 9), (1, 1), (90, 0), (90, 30), (41, 60), (40, 1), (47, 40), (3, 44)]
        {
            population.apply_demand(DemandSample { clients, departures });
            let started: usize =
                population.channels.iter().map(|channel| channel.clients.records().len()).sum();
            assert_eq!((population.len(), started), (clients, clients as usize));
        }
    }

    #[test]
    fn writers_follow_a_fractional_message_rate() {
        let load = "{messagesPerSecond: 0.2, stages: [{duration: 1s, target: 1}]}";
        let load = experiment(10, load, "[{name: a, room: {replicas: 1}}]").loads.remove(0);
        let population = Population::new(Endpoints::fixed(Vec::new()), &load, 1);
        assert_eq!(population.writer.send_interval, Some(Duration::from_secs(5)));
    }

    #[tokio::test]
    async fn departing_clients_are_replaced_under_constant_load() {
        let load =
            experiment(10, "{stages: [{duration: 1s, target: 1}]}", "[{name: a, room: {replicas: 1}}]")
                .loads
                .remove(0);
        let mut population = Population::new(Endpoints::fixed(Vec::new()), &load, 1);
        let names = |population: &Population| -> Vec<String> {
            let records = population.channels.iter().flat_map(|channel| channel.clients.records());
            records.map(|record| record.name).collect()
        };
        population.resize(100);
        let before = names(&population);
        population.apply_demand(DemandSample { clients: 100, departures: 30 });
        assert_eq!(names(&population).iter().filter(|name| !before.contains(name)).count(), 30);
    }
}
