//! A child process that simulates many clients. It prints a report ten times per second until its stdin is
//! closed.

use std::{
    io::Read,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use clap::Args;
use clients::{
    load_client::{LineOutcome, LoadClient, LoadClientConfig},
    sequence::DeliveryFaults,
};
use mio::{Events, Poll};

use crate::load::{RESPONSE_TIMEOUT, connection::Connection};

/// Delay before a disconnected client reconnects. Most real clients wait longer.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Args)]
pub(crate) struct Options {
    /// Index of this process's first client, so that client indexes are unique across processes.
    #[arg(long)]
    first: usize,
    #[arg(long)]
    clients: usize,
    #[arg(long, value_delimiter = ',')]
    nodes: Vec<SocketAddr>,
    #[arg(long)]
    channel_size: usize,
    #[arg(long)]
    write_every_ms: u64,
    #[arg(long)]
    per_second: f64,
    /// Make clients register again after a disconnect instead of resuming their sessions.
    #[arg(long)]
    ordinary: bool,
}

/// Statistics about the clients of one process. Each report is printed as one line on stdout.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Report {
    /// Number of clients that are currently connected and have joined their channel.
    pub(super) joined_clients: u64,
    /// Total number of connection attempts.
    pub(super) connection_attempts: u64,
    /// Maximum time until a message was acknowledged, in milliseconds, since the last report. Only clients
    /// that have never been disconnected are counted.
    pub(super) max_latency_ms: u64,
    pub(super) faults: DeliveryFaults,
    pub(super) lost_sessions: u64,
    /// For each node, the number of clients that were disconnected from it after joining their channel.
    pub(super) disconnects_by_node: Vec<u64>,
}

impl Report {
    fn to_line(&self) -> String {
        let Self {
            joined_clients: here,
            connection_attempts: connections,
            max_latency_ms: slowest_ms,
            faults,
            lost_sessions,
            disconnects_by_node,
        } = self;
        let DeliveryFaults { lost, duplicated, reordered } = faults;
        let ended: Vec<_> = disconnects_by_node.iter().map(u64::to_string).collect();
        let ended = ended.join(" ");
        format!("{here} {connections} {slowest_ms} {lost} {duplicated} {reordered} {lost_sessions} {ended}")
    }

    pub(super) fn parse(line: &str) -> Result<Self> {
        let numbers = line.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>();
        let numbers = numbers.with_context(|| format!("a client process printed {line:?}"))?;
        let [here, connections, slowest_ms, lost, duplicated, reordered, lost_sessions, ref ended @ ..] =
            numbers[..]
        else {
            anyhow::bail!("a client process printed {line:?}");
        };
        let faults = DeliveryFaults { lost, duplicated, reordered };
        Ok(Self {
            joined_clients: here,
            connection_attempts: connections,
            max_latency_ms: slowest_ms,
            faults,
            lost_sessions,
            disconnects_by_node: ended.to_vec(),
        })
    }
}

struct SimulatedClient {
    member: LoadClient,
    /// The index of the client among the clients of all processes.
    index: usize,
    connection: Option<Connection>,
    /// Index of the node that the client is connected to, or will connect to next.
    node: usize,
    /// Earliest time of the next connection attempt, measured from the start of the process.
    next_attempt_at: Duration,
    has_lost_connection: bool,
}

struct Crowd {
    poll: Poll,
    nodes: Vec<SocketAddr>,
    slots: Vec<SimulatedClient>,
    report: Report,
    buffer: Vec<u8>,
    /// Scratch buffer for the lines that a client is about to send.
    outgoing: String,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let behavior = LoadClientConfig {
        channel_size: options.channel_size,
        write_every: Duration::from_millis(options.write_every_ms),
        resumes: !options.ordinary,
    };
    let should_stop = Arc::new(AtomicBool::new(false));
    std::thread::spawn({
        let should_stop = Arc::clone(&should_stop);
        move || {
            // Blocks until the parent closes stdin or exits.
            let _ = std::io::stdin().read_to_end(&mut Vec::new());
            should_stop.store(true, Ordering::Relaxed);
        }
    });
    let began = Instant::now();
    let slot = |n: usize| SimulatedClient {
        member: LoadClient::new(options.first + n, behavior, Duration::ZERO),
        index: options.first + n,
        connection: None,
        node: n % options.nodes.len(),
        next_attempt_at: Duration::from_secs_f64(n as f64 / options.per_second),
        has_lost_connection: false,
    };
    let mut crowd = Crowd {
        poll: Poll::new()?,
        nodes: options.nodes.clone(),
        slots: (0..options.clients).map(slot).collect(),
        report: Report { disconnects_by_node: vec![0; options.nodes.len()], ..Report::default() },
        buffer: vec![0; 64 << 10],
        outgoing: String::new(),
    };
    let mut events = Events::with_capacity(1024);
    let (mut next_report, mut last_messages_until) = (Duration::ZERO, None);
    loop {
        crowd.poll.poll(&mut events, Some(Duration::from_millis(10)))?;
        let now = began.elapsed();
        for event in &events {
            crowd.handle_socket_event(event.token().0, now);
        }
        let writes = !should_stop.load(Ordering::Relaxed);
        if now >= next_report {
            next_report = now + REPORT_INTERVAL;
            crowd.tick(now, writes);
            println!("{}", crowd.take_report().to_line());
        }
        if !writes {
            let until = *last_messages_until.get_or_insert(now + RESPONSE_TIMEOUT);
            if crowd.all_messages_delivered() || now > until {
                println!("{}", Report { faults: crowd.final_faults(), ..crowd.take_report() }.to_line());
                return Ok(());
            }
        }
    }
}

impl Crowd {
    /// Starts the connection attempts that are due, and closes connections that have timed out. Also sends
    /// new messages if `send_messages` is set.
    fn tick(&mut self, now: Duration, send_messages: bool) {
        for n in 0..self.slots.len() {
            let slot = &mut self.slots[n];
            match &slot.connection {
                None if now >= slot.next_attempt_at => self.connect(n, now),
                None => {}
                Some(_) if slot.member.has_timed_out(now) => self.disconnect(n, now),
                Some(_) => {
                    slot.member.send_if_due(now, send_messages, &mut self.outgoing);
                    self.send(n, now);
                }
            }
        }
    }

    fn connect(&mut self, n: usize, now: Duration) {
        let slot = &mut self.slots[n];
        self.report.connection_attempts += 1;
        let Ok(connection) = Connection::start_as_client(slot.index, self.nodes[slot.node]) else {
            return self.disconnect(n, now);
        };
        let connection = slot.connection.insert(connection);
        if connection.register(&self.poll, n).is_err() {
            return self.disconnect(n, now);
        }
        slot.member.on_connect(now, &mut self.outgoing);
        connection.queue(&self.outgoing);
        self.outgoing.clear();
    }

    /// Closes a client's connection and schedules a reconnect to another node.
    ///
    /// The clients of one node are spread over all other nodes, as a Kubernetes Service would do.
    fn disconnect(&mut self, index: usize, now: Duration) {
        let slot = &mut self.slots[index];
        if slot.member.is_joined {
            self.report.disconnects_by_node[slot.node] += 1;
            slot.has_lost_connection = true;
        }
        slot.member.on_disconnect();
        slot.connection = None;
        slot.next_attempt_at = now + RECONNECT_DELAY;
        self.outgoing.clear();
        let others = self.nodes.len() - 1;
        slot.node = (slot.node + 1 + (index / self.nodes.len()) % others.max(1)) % self.nodes.len();
    }

    fn handle_socket_event(&mut self, n: usize, now: Duration) {
        match self.receive(n, now) {
            Some(()) => self.send(n, now),
            None => self.disconnect(n, now),
        }
    }

    /// Reads and handles all lines that have arrived for a client. Returns `None` if the connection must be
    /// closed.
    fn receive(&mut self, index: usize, now: Duration) -> Option<()> {
        let SimulatedClient { member, connection, has_lost_connection, .. } = &mut self.slots[index];
        let Some(connection) = connection else { return Some(()) };
        while connection.read(&mut self.buffer).ok()? {
            let mut leaves = false;
            let taken = connection.drain_lines(|line| {
                match if leaves {
                    LineOutcome::Reconnect
                } else {
                    member.receive(line, now, &mut self.outgoing)
                } {
                    LineOutcome::Acknowledged(after) if !*has_lost_connection => {
                        self.report.max_latency_ms =
                            self.report.max_latency_ms.max(after.as_millis().try_into()?);
                    }
                    LineOutcome::Nothing | LineOutcome::Acknowledged(_) => {}
                    LineOutcome::Reconnect => leaves = true,
                }
                Ok(())
            });
            taken.ok().filter(|()| !leaves)?;
        }
        Some(())
    }

    fn send(&mut self, n: usize, now: Duration) {
        let Some(connection) = &mut self.slots[n].connection else { return };
        connection.queue(&self.outgoing);
        self.outgoing.clear();
        if connection.flush().is_err() {
            self.disconnect(n, now);
        }
    }

    /// Returns whether every client is connected and has received the last message sent to its channel.
    fn all_messages_delivered(&self) -> bool {
        self.slots.iter().all(|slot| slot.member.is_joined && !slot.member.is_awaiting_ack())
            && self.final_faults() == self.detected_faults()
    }

    /// Returns the lost, duplicated and reordered messages that the clients have detected so far.
    fn detected_faults(&self) -> DeliveryFaults {
        self.slots.iter().map(|slot| slot.member.faults(0)).sum()
    }

    /// Returns the final counts of lost, duplicated and reordered messages. Messages that have not been
    /// delivered by now count as lost.
    fn final_faults(&self) -> DeliveryFaults {
        let size = self.slots.first().map_or(1, |slot| slot.member.channel_size());
        let of_channel = |channel: &[SimulatedClient]| {
            channel
                .iter()
                .map(|slot| slot.member.faults(channel[0].member.sent_count()))
                .sum::<DeliveryFaults>()
        };
        self.slots.chunks(size).map(of_channel).sum()
    }

    fn take_report(&mut self) -> Report {
        let of =
            |count: fn(&LoadClient) -> u64| self.slots.iter().map(|slot| count(&slot.member)).sum::<u64>();
        let report = Report {
            joined_clients: of(|member| u64::from(member.is_joined)),
            faults: self.detected_faults(),
            lost_sessions: of(|member| member.lost_sessions),
            ..self.report.clone()
        };
        self.report.max_latency_ms = 0;
        report
    }
}
