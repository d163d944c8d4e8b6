//! Open-loop load generator. The writers take turns sending at a fixed rate, regardless of responses.
//!
//! Latency is measured from a message's scheduled send time, which avoids coordinated omission.

use std::{
    ops::Range,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    thread::{self, sleep},
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use clients::sequence::{DeliveryFaults, SequenceTracker};
use mio::{Events, Poll};

use super::{
    RESPONSE_TIMEOUT,
    connection::Connection,
    dialect::Dialect,
    irc::{self, Line},
};

/// Delay before the first message is sent. It gives the clients time to drain any lines from before the run.
const START_DELAY: Duration = Duration::from_millis(50);
/// Maximum time between two checks of whether the run has finished.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The client sends messages and ignores the messages that it receives.
    Publisher,
    /// The client sends nothing, and must receive every message in its channel.
    Subscriber,
    /// The client sends messages and must receive every message in its channel. The echo of its own message
    /// counts as the acknowledgement.
    PublisherAndSubscriber,
}

/// A load generator client that has joined its channel.
pub(crate) struct Client {
    /// The connection, shared between the sending thread and the receiving thread.
    connection: Mutex<Connection>,
    channel: String,
    role: Role,
    dialect: Dialect,
}

impl Client {
    pub(crate) fn new(connection: Connection, channel: &str, role: Role) -> Self {
        Self { connection: Mutex::new(connection), channel: channel.to_owned(), role, dialect: Dialect::Irc }
    }

    pub(crate) fn with_dialect(self, dialect: Dialect) -> Self {
        Self { dialect, ..self }
    }

    /// Sends one message for each sequence number in `numbers`, in a single write.
    pub(super) fn send(&self, numbers: Range<u32>) -> Result<()> {
        let mut connection = self.connection();
        numbers.for_each(|number| self.dialect.write_message(&self.channel, number, &mut connection.unsent));
        Ok(connection.flush()?)
    }

    pub(super) fn connection(&self) -> MutexGuard<'_, Connection> {
        self.connection.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) sent: u32,
    /// Number of messages that the server rejected and did not store.
    pub(crate) rejected: u64,
    /// The latency of each delivery of a message to a client.
    pub(crate) latencies: Vec<Duration>,
    /// For each writing client, the times at which its messages were acknowledged.
    pub(crate) acknowledged_at: Vec<Vec<Instant>>,
}

/// Sends one message per `interval`, then waits for the outstanding deliveries.
///
/// `keep_sending` is called with the number of messages sent so far, and stops the sending by returning
/// `false`. Fails unless every accepted message reaches all readers of its channel exactly once and in order.
pub(crate) fn run(
    clients: &[Client],
    interval: Duration,
    keep_sending: impl Fn(u32) -> bool + Sync,
) -> Result<Outcome> {
    let writers = (0..clients.len()).filter(|n| clients[*n].role != Role::Subscriber).collect();
    let run = RunState {
        clients,
        writers,
        started_at: Instant::now() + START_DELAY,
        interval,
        sent: AtomicU32::new(0),
    };
    let has_ended = AtomicBool::new(false);
    thread::scope(|scope| {
        // Send from a separate thread, because `sleep` is accurate to microseconds whereas `poll` is only
        // accurate to a millisecond.
        let sender =
            scope.spawn(|| run.send(|sent| keep_sending(sent) && !has_ended.load(Ordering::Relaxed)));
        let outcome = run.receive(|| sender.is_finished());
        has_ended.store(true, Ordering::Relaxed);
        sender.join().expect("the sender does not panic").and(outcome)
    })
}

/// The state of one open-loop run, shared by the sending and receiving threads.
///
/// The writers send in round-robin order: message `n` is sent by writer `n % writers.len()`.
struct RunState<'a> {
    clients: &'a [Client],
    /// Indexes into `clients` of the clients that send messages.
    writers: Vec<usize>,
    started_at: Instant,
    interval: Duration,
    sent: AtomicU32,
}

/// A record of the messages that one client has received.
#[derive(Clone)]
struct ReceivedMessages {
    /// The sequence numbers received from each writer, used to detect loss, duplication and reordering.
    sequences: Vec<SequenceTracker>,
    acknowledged: Vec<Instant>,
    refused: u64,
}

impl RunState<'_> {
    fn scheduled_at(&self, number: u32) -> Instant {
        self.started_at + self.interval * number
    }

    fn send(&self, keep_sending: impl Fn(u32) -> bool) -> Result<()> {
        for (number, writer) in (0..).take_while(|sent| keep_sending(*sent)).zip(self.writers.iter().cycle())
        {
            sleep(self.scheduled_at(number).saturating_duration_since(Instant::now()));
            self.sent.store(number + 1, Ordering::Release);
            self.clients[*writer].send(number..number + 1)?;
        }
        Ok(())
    }

    fn receive(&self, is_all_sent: impl Fn() -> bool) -> Result<Outcome> {
        let mut poll = Poll::new()?;
        let mut events = Events::with_capacity(1024);
        for (n, client) in self.clients.iter().enumerate() {
            client.connection().register(&poll, n)?;
        }
        let sequences = vec![SequenceTracker::default(); self.writers.len()];
        let mut all =
            vec![ReceivedMessages { sequences, acknowledged: Vec::new(), refused: 0 }; self.clients.len()];
        // Preallocate, because a reallocation would pause the receiver.
        let mut latencies = Vec::with_capacity(1 << 20);
        let mut buffer = vec![0; 64 << 10];
        let mut deadline = None;
        let faults = loop {
            poll.poll(&mut events, Some(POLL_INTERVAL))?;
            for n in events.iter().map(|event| event.token().0) {
                self.receive_pending(n, &mut buffer, &mut all[n], &mut latencies)?;
            }
            if is_all_sent() {
                let (now, faults) = (Instant::now(), self.count_faults(&all));
                if faults.lost == 0 || now > *deadline.get_or_insert(now + RESPONSE_TIMEOUT) {
                    break faults;
                }
            }
        };
        faults.check()?;
        Ok(Outcome {
            sent: self.sent.load(Ordering::Acquire),
            rejected: all.iter().map(|received| received.refused).sum(),
            latencies,
            acknowledged_at: self.writers.iter().map(|n| std::mem::take(&mut all[*n].acknowledged)).collect(),
        })
    }

    /// Reads all pending lines of the client at `index`. Records the messages in `received` and their
    /// delivery latencies in `latencies`.
    fn receive_pending(
        &self,
        index: usize,
        buffer: &mut [u8],
        received: &mut ReceivedMessages,
        latencies: &mut Vec<Duration>,
    ) -> Result<()> {
        let (client, writers) = (&self.clients[index], self.writers.len());
        let mut connection = client.connection();
        while connection.read(buffer)? {
            let now = Instant::now();
            connection.drain_lines(|line| {
                match irc::parse_line(line)? {
                    Line::Message(number) if client.role != Role::Publisher => {
                        ensure!(
                            number < self.sent.load(Ordering::Acquire),
                            "message {number} was never sent"
                        );
                        let (count, writer) = (number as usize / writers, number as usize % writers);
                        if received.sequences[writer].receive(count as u64) {
                            latencies.push(now.saturating_duration_since(self.scheduled_at(number)));
                            received.acknowledged.extend((self.writers[writer] == index).then_some(now));
                        }
                    }
                    Line::Rejection => received.refused += 1,
                    Line::Message(_) | Line::Other => {}
                }
                Ok(())
            })?;
        }
        Ok(connection.flush()?)
    }

    /// Counts the lost, duplicated and reordered messages over all clients.
    fn count_faults(&self, all: &[ReceivedMessages]) -> DeliveryFaults {
        let sent = self.sent.load(Ordering::Acquire) as usize;
        let of_writer = |(writer, n): (usize, &usize)| {
            let written = sent.saturating_sub(writer).div_ceil(self.writers.len()) as u64;
            let reads = |client: &Client| {
                client.role != Role::Publisher && client.channel == self.clients[*n].channel
            };
            let readers = self.clients.iter().zip(all).filter(|(client, _)| reads(client));
            let faults = readers.map(|(_, reader)| reader.sequences[writer].faults(written));
            faults.map(|faults| faults.with_rejected(all[*n].refused)).sum::<DeliveryFaults>()
        };
        self.writers.iter().enumerate().map(of_writer).sum()
    }
}
