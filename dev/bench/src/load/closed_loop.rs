//! Closed-loop load generator. It keeps a fixed number of messages in flight by sending a new message for
//! each acknowledgement.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clients::sequence::{DeliveryFaults, SequenceTracker};
use mio::{Events, Poll};

use super::{RESPONSE_TIMEOUT, connection::Connection, median_and_p99};

/// Time at the start of a run that is not measured, so that connections and disks can warm up.
const WARM_UP_DURATION: Duration = Duration::from_millis(500);
const MEASUREMENT_DURATION: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The concurrency levels to measure, as numbers of unacknowledged messages.
pub(crate) const IN_FLIGHT_COUNTS: [usize; 3] = [1, 64, 512];
/// Maximum number of clients in a run. The messages in flight are divided evenly among the clients.
pub(crate) const MAX_CLIENTS: usize = 16;

/// A wire protocol for sending messages to a server and parsing its acknowledgements.
pub(crate) trait Protocol {
    /// Encodes the message with sequence number `number` for `client`, and appends it to `out`.
    fn encode_message(&mut self, client: usize, number: u32, out: &mut Vec<u8>);
    /// Parses and removes all complete replies from the connection's receive buffer. Appends the sequence
    /// numbers that they acknowledge to `numbers`.
    fn read_acknowledgements(
        &mut self,
        client: usize,
        connection: &mut Connection,
        numbers: &mut Vec<u32>,
    ) -> Result<()>;
    /// Returns whether the server acknowledges each client's messages in the order in which they were sent.
    fn preserves_order(&self) -> bool {
        true
    }
    /// Returns the number of messages that the server stored during the run, or `None` if the protocol does
    /// not report it.
    fn stored_count(&self) -> Option<u64> {
        None
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Measurement {
    pub(crate) per_second: f64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
}

struct Client {
    connection: Connection,
    /// The send time of each message, indexed by sequence number.
    sent_at: Vec<Instant>,
    acknowledged: SequenceTracker,
}

impl Client {
    fn send(&mut self, client_index: usize, protocol: &mut dyn Protocol) {
        let number = u32::try_from(self.sent_at.len()).expect("a run has few enough messages");
        protocol.encode_message(client_index, number, &mut self.connection.unsent);
        self.sent_at.push(Instant::now());
    }

    fn faults(&self) -> DeliveryFaults {
        self.acknowledged.faults(self.sent_at.len() as u64)
    }
}

/// Returns the number of clients to use for `in_flight` concurrent messages.
pub(crate) fn client_count(in_flight: usize) -> usize {
    in_flight.min(MAX_CLIENTS)
}

/// Runs a closed-loop benchmark that keeps `in_flight` messages outstanding, and measures throughput and
/// latency.
///
/// Fails if a message is lost or duplicated, or if it is reordered although the protocol guarantees order.
pub(crate) fn run(
    connections: Vec<Connection>,
    protocol: &mut dyn Protocol,
    in_flight: usize,
) -> Result<Measurement> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(256);
    let per_client = in_flight / connections.len();
    let from = Instant::now() + WARM_UP_DURATION;
    let until = from + MEASUREMENT_DURATION;
    let mut all = Vec::new();
    for (n, connection) in connections.into_iter().enumerate() {
        let mut client = Client { connection, sent_at: Vec::new(), acknowledged: SequenceTracker::default() };
        client.connection.register(&poll, n)?;
        (0..per_client).for_each(|_| client.send(n, protocol));
        client.connection.flush()?;
        all.push(client);
    }
    let (mut latencies, mut numbers) = (Vec::new(), Vec::new());
    let mut buffer = vec![0; 256 << 10];
    let faults = loop {
        poll.poll(&mut events, Some(POLL_INTERVAL))?;
        for n in events.iter().map(|event| event.token().0) {
            let client = &mut all[n];
            while client.connection.read(&mut buffer)? {
                protocol.read_acknowledgements(n, &mut client.connection, &mut numbers)?;
            }
            for number in numbers.drain(..) {
                let sent = client.sent_at.get(number as usize).copied();
                let sent =
                    sent.with_context(|| format!("message {number} was acknowledged but never sent"))?;
                let now = Instant::now();
                if client.acknowledged.receive(number.into()) && now < until {
                    latencies.extend((now >= from).then(|| now - sent));
                    client.send(n, protocol);
                }
            }
            client.connection.flush()?;
        }
        if let Some(late) = Instant::now().checked_duration_since(until) {
            let faults: DeliveryFaults = all.iter().map(Client::faults).sum();
            if faults.lost == 0 || late > RESPONSE_TIMEOUT {
                break faults;
            }
        }
    };
    DeliveryFaults { reordered: if protocol.preserves_order() { faults.reordered } else { 0 }, ..faults }
        .check()?;
    if let Some(stored) = protocol.stored_count() {
        let sent: u64 = all.iter().map(|client| client.sent_at.len() as u64).sum();
        ensure!(stored == sent, "the store has {stored} new messages, but {sent} were sent");
    }
    let per_second = latencies.len() as f64 / MEASUREMENT_DURATION.as_secs_f64();
    let [p50, p99] = median_and_p99(latencies).context("nothing was acknowledged in time")?;
    Ok(Measurement { per_second, p50, p99 })
}
