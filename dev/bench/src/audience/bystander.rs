//! Measures the echo latency of clients in other channels, which the benchmark's load should not affect.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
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
    /// Connects one client for each of `channels`. The clients take turns to send.
    pub(super) fn start(server: SocketAddr, channels: Vec<String>) -> Result<Self> {
        let join = |(index, channel): (usize, &String)| {
            irc::join(server, &format!("aside{index}"), channel, Echo::On)
        };
        let connections = channels.iter().enumerate().map(join).collect::<Result<Vec<_>>>()?;
        let state = Arc::new(SharedState::default());
        let thread = thread::spawn({
            let state = Arc::clone(&state);
            move || send_probes(connections, &channels, &state)
        });
        Ok(Self { state, thread: Some(thread) })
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

fn send_probes(mut connections: Vec<Connection>, channels: &[String], state: &SharedState) -> Result<()> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(connections.len()));
    connections.iter().enumerate().try_for_each(|(token, connection)| connection.register(&poll, token))?;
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
            let turn = probes.len() % connections.len();
            connections[turn].queue(&format!("PRIVMSG {} :probe {}\r\n", channels[turn], probes.len()));
            probes.push(Probe { sent_at: Instant::now(), latency: None });
            connections[turn].flush()?;
        }
    }
    Ok(())
}
