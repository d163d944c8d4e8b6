//! Measures the echo latency of clients in other channels, which the benchmark's load should not affect.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use harness::Deadline;
use mio::{Events, Poll};

use crate::load::{
    RESPONSE_TIMEOUT,
    connection::Connection,
    irc::{self, Echo},
    median_and_p99,
};

/// Interval between the messages of one connection. It stays below the default limit of five commands per second.
const SEND_INTERVAL: Duration = Duration::from_millis(250);

struct Probe {
    sent_at: Instant,
    /// `None` until the echo arrives.
    latency: Option<Duration>,
}

#[derive(Default)]
struct SharedState {
    probes: Mutex<Vec<Probe>>,
    reconnect_count: AtomicUsize,
    is_paused: AtomicBool,
    should_stop: AtomicBool,
}

impl SharedState {
    fn probes(&self) -> MutexGuard<'_, Vec<Probe>> {
        self.probes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A thread that sends messages at a fixed rate, whether or not the earlier messages were echoed.
pub(super) struct Bystander {
    state: Arc<SharedState>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl Bystander {
    /// Connects one client for each of `channels` to the first of `servers`. The clients take turns to send.
    ///
    /// If they lose a connection, for example because their node has stalled, they move to the next server.
    pub(super) fn start(servers: Vec<SocketAddr>, channels: Vec<String>) -> Result<Self> {
        let mut connections = connect(&servers, &channels, 0)?;
        let state = Arc::new(SharedState::default());
        let thread = thread::spawn({
            let state = Arc::clone(&state);
            move || {
                while let Err(error) = send_probes(connections, &channels, &state) {
                    let attempt = state.reconnect_count.fetch_add(1, Ordering::Relaxed) + 1;
                    connections = connect(&servers, &channels, attempt)
                        .with_context(|| format!("cannot reconnect after this error: {error:#}"))?;
                }
                Ok(())
            }
        });
        Ok(Self { state, thread: Some(thread) })
    }

    /// Returns how often the clients have reconnected.
    pub(super) fn reconnect_count(&self) -> usize {
        self.state.reconnect_count.load(Ordering::Relaxed)
    }

    /// Stops or resumes sending messages.
    pub(super) fn set_paused(&self, is_paused: bool) {
        self.state.is_paused.store(is_paused, Ordering::Relaxed);
    }

    /// Returns the p99 latency of the messages that were sent since `start`, after waiting for their echoes.
    ///
    /// A message that still has no echo counts with its current age.
    pub(super) fn p99_since(&mut self, start: Instant) -> Result<Option<Duration>> {
        if let Some(thread) = self.thread.take_if(|thread| thread.is_finished()) {
            let outcome = thread.join().map_err(|_| anyhow!("the bystander's thread panicked"))?;
            outcome.context("the bystander lost its connection")?;
        }
        let range = {
            let probes = self.state.probes();
            probes.partition_point(|probe| probe.sent_at < start)..probes.len()
        };
        let are_echoed = || self.state.probes()[range.clone()].iter().all(|probe| probe.latency.is_some());
        // A timeout shows in the result.
        let _ = Deadline::after(RESPONSE_TIMEOUT).until("the echoes arrive", || are_echoed().then_some(()));
        let latency = |probe: &Probe| probe.latency.unwrap_or_else(|| probe.sent_at.elapsed());
        Ok(median_and_p99(self.state.probes()[range].iter().map(latency).collect()).map(|[_, p99]| p99))
    }
}

impl Drop for Bystander {
    fn drop(&mut self) {
        self.state.should_stop.store(true, Ordering::Relaxed);
    }
}

/// Connects one client for each of `channels`. Each `attempt` uses the next server, and new nicks.
fn connect(servers: &[SocketAddr], channels: &[String], attempt: usize) -> Result<Vec<Connection>> {
    let server = servers[attempt % servers.len()];
    let join = |(index, channel): (usize, &String)| {
        irc::join(server, &format!("aside{attempt}-{index}"), channel, Echo::On)
    };
    channels.iter().enumerate().map(join).collect()
}

/// Sends messages until the bystander is dropped, or a connection fails.
///
/// Messages without an echo from an earlier connection are sent again. Their latency includes the reconnect.
fn send_probes(mut connections: Vec<Connection>, channels: &[String], state: &SharedState) -> Result<()> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(connections.len()));
    connections.iter().enumerate().try_for_each(|(token, connection)| connection.register(&poll, token))?;
    for (number, _) in state.probes().iter().enumerate().filter(|(_, probe)| probe.latency.is_none()) {
        send_probe(&mut connections, channels, number)?;
    }
    let interval = SEND_INTERVAL / u32::try_from(connections.len())?;
    let (mut buffer, mut next_send) = ([0; 4_096], Instant::now());
    while !state.should_stop.load(Ordering::Relaxed) {
        poll.poll(&mut events, Some(next_send.saturating_duration_since(Instant::now())))?;
        let mut probes = state.probes();
        for event in &events {
            let connection = &mut connections[event.token().0];
            while connection.read(&mut buffer)? {}
            connection.drain_lines(|line| {
                let number = line.split_once(" :probe ").and_then(|(_, number)| number.parse::<usize>().ok());
                if let Some(probe) = number.and_then(|number| probes.get_mut(number)) {
                    probe.latency = Some(probe.sent_at.elapsed());
                }
                Ok(())
            })?;
            connection.flush()?;
        }
        if Instant::now() >= next_send {
            next_send += interval;
            if state.is_paused.load(Ordering::Relaxed) {
                continue;
            }
            probes.push(Probe { sent_at: Instant::now(), latency: None });
            send_probe(&mut connections, channels, probes.len() - 1)?;
        }
    }
    Ok(())
}

fn send_probe(connections: &mut [Connection], channels: &[String], number: usize) -> Result<()> {
    let turn = number % connections.len();
    connections[turn].queue(&format!("PRIVMSG {} :probe {number}\r\n", channels[turn]));
    Ok(connections[turn].flush()?)
}
