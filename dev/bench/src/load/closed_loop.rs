//! Load in a closed loop: a fixed number of messages is in flight, and each acknowledged one is
//! followed by a new one.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clients::sequence::{Faults, Sequence};
use mio::{Events, Poll};

use super::{ANSWERED_WITHIN, connection::Connection, percentiles};

/// Time that is not measured: connections and disks warm up.
const WARM_UP: Duration = Duration::from_millis(500);
const MEASURED: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Numbers of messages in flight that the benchmarks measure.
pub(crate) const IN_FLIGHT: [usize; 3] = [1, 64, 512];
/// Maximum number of clients. They share the messages in flight.
pub(crate) const MAX_CLIENTS: usize = 16;

/// How messages are written to a kind of server, and acknowledgements read.
pub(crate) trait Protocol {
    /// Writes the message of a client that has this number.
    fn write(&mut self, client: usize, number: u32, out: &mut Vec<u8>);
    /// Removes whole replies from what the connection has received, and adds the numbers that they acknowledge.
    fn read(&mut self, client: usize, connection: &mut Connection, numbers: &mut Vec<u32>) -> Result<()>;
    /// Whether the server acknowledges the messages of a client in the order in which they were
    /// sent.
    fn keeps_order(&self) -> bool {
        true
    }
    /// Number of new messages that the server has stored, if its replies tell.
    fn stored(&self) -> Option<u64> {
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
    /// When each message was sent, by number.
    sent: Vec<Instant>,
    acknowledged: Sequence,
}

impl Client {
    fn send(&mut self, own: usize, protocol: &mut dyn Protocol) {
        let number = u32::try_from(self.sent.len()).expect("a run has few enough messages");
        protocol.write(own, number, &mut self.connection.unsent);
        self.sent.push(Instant::now());
    }

    fn faults(&self) -> Faults {
        self.acknowledged.faults(self.sent.len() as u64)
    }
}

/// Number of clients for so many messages in flight.
pub(crate) fn clients(in_flight: usize) -> usize {
    in_flight.min(MAX_CLIENTS)
}

/// Runs the load. Fails unless every message is stored and acknowledged once, and in order where the server keeps it.
pub(crate) fn run(
    connections: Vec<Connection>,
    protocol: &mut dyn Protocol,
    in_flight: usize,
) -> Result<Measurement> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(256);
    let each = in_flight / connections.len();
    let from = Instant::now() + WARM_UP;
    let until = from + MEASURED;
    let mut all = Vec::new();
    for (n, connection) in connections.into_iter().enumerate() {
        let mut client = Client { connection, sent: Vec::new(), acknowledged: Sequence::default() };
        client.connection.register(&poll, n)?;
        (0..each).for_each(|_| client.send(n, protocol));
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
                protocol.read(n, &mut client.connection, &mut numbers)?;
            }
            for number in numbers.drain(..) {
                let sent = client.sent.get(number as usize).copied();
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
            let faults: Faults = all.iter().map(Client::faults).sum();
            if faults.lost == 0 || late > ANSWERED_WITHIN {
                break faults;
            }
        }
    };
    Faults { reordered: if protocol.keeps_order() { faults.reordered } else { 0 }, ..faults }.check()?;
    if let Some(stored) = protocol.stored() {
        let sent: u64 = all.iter().map(|client| client.sent.len() as u64).sum();
        ensure!(stored == sent, "the store has {stored} new messages, but {sent} were sent");
    }
    let per_second = latencies.len() as f64 / MEASURED.as_secs_f64();
    let [p50, p99] = percentiles(latencies).context("nothing was acknowledged in time")?;
    Ok(Measurement { per_second, p50, p99 })
}
