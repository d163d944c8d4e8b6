//! Load in a closed loop: a fixed number of messages is in flight, and each acknowledged one is
//! followed by a new one.

use std::{
    collections::BTreeMap,
    io::{ErrorKind, Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use mio::{Events, Interest, Poll, Token};

/// Time that is not measured: connections and disks warm up.
const WARM_UP: Duration = Duration::from_millis(500);
const MEASURED: Duration = Duration::from_secs(2);
/// An acknowledgement that has not come this long after the end of the measurement is missing.
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How messages are written to a kind of server, and acknowledgements read.
pub(crate) trait Protocol {
    /// Writes the message of a client that has this number.
    fn write(&mut self, client: usize, number: u32, out: &mut Vec<u8>);
    /// Removes whole replies from `received` and returns the numbers that they acknowledge. Answers
    /// to the server go to `out`.
    fn read(&mut self, client: usize, received: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<Vec<u32>>;
    /// Whether the server acknowledges the messages of a client in the order in which they were
    /// sent.
    fn keeps_order(&self) -> bool {
        true
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Measurement {
    pub(crate) per_second: f64,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
}

struct Client {
    socket: mio::net::TcpStream,
    unsent: Vec<u8>,
    received: Vec<u8>,
    sent: u32,
    /// Messages without an acknowledgement, and when each was sent.
    in_flight: BTreeMap<u32, Instant>,
}

/// Runs the load. Fails unless every message is acknowledged once, and in order where the server
/// keeps it. Returns the number of messages as well.
pub(crate) fn run(
    sockets: Vec<TcpStream>,
    protocol: &mut dyn Protocol,
    in_flight: usize,
) -> Result<(Measurement, u32)> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(256);
    let each = in_flight / sockets.len();
    let mut all = Vec::new();
    for (n, socket) in sockets.into_iter().enumerate() {
        socket.set_nonblocking(true)?;
        let mut socket = mio::net::TcpStream::from_std(socket);
        poll.registry().register(&mut socket, Token(n), Interest::READABLE | Interest::WRITABLE)?;
        let (unsent, received) = (Vec::new(), Vec::new());
        all.push(Client { socket, unsent, received, sent: 0, in_flight: BTreeMap::new() });
    }
    let from = Instant::now() + WARM_UP;
    let until = from + MEASURED;
    for (n, client) in all.iter_mut().enumerate() {
        for _ in 0..each {
            client.send(n, protocol);
        }
        client.flush()?;
    }
    let mut delays = Vec::new();
    let mut buffer = vec![0; 256 << 10];
    loop {
        poll.poll(&mut events, Some(POLL_INTERVAL))?;
        let now = Instant::now();
        if now > until + TIMEOUT {
            let missing: usize = all.iter().map(|client| client.in_flight.len()).sum();
            bail!("{missing} acknowledgements are missing");
        }
        for event in &events {
            let n = event.token().0;
            for sent in all[n].receive(n, protocol, &mut buffer)? {
                let now = Instant::now();
                if now >= from && now < until {
                    delays.push(now - sent);
                }
                if now < until {
                    all[n].send(n, protocol);
                }
            }
            all[n].flush()?;
        }
        if now >= until && all.iter().all(|client| client.in_flight.is_empty()) {
            break;
        }
    }
    delays.sort_unstable();
    let last = delays.len().checked_sub(1).context("nothing was acknowledged in time")?;
    let at = |share: f64| delays[((last as f64) * share).round() as usize];
    let measurement =
        Measurement { per_second: delays.len() as f64 / MEASURED.as_secs_f64(), p50: at(0.5), p99: at(0.99) };
    Ok((measurement, all.iter().map(|client| client.sent).sum()))
}

impl Client {
    fn send(&mut self, own: usize, protocol: &mut dyn Protocol) {
        protocol.write(own, self.sent, &mut self.unsent);
        self.in_flight.insert(self.sent, Instant::now());
        self.sent += 1;
    }

    fn flush(&mut self) -> Result<()> {
        while !self.unsent.is_empty() {
            match self.socket.write(&self.unsent) {
                Ok(written) => drop(self.unsent.drain(..written)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error).context("a client's connection failed"),
            }
        }
        Ok(())
    }

    /// Receives acknowledgements. Returns the times at which the acknowledged messages were sent.
    fn receive(
        &mut self,
        own: usize,
        protocol: &mut dyn Protocol,
        buffer: &mut [u8],
    ) -> Result<Vec<Instant>> {
        let mut done = Vec::new();
        loop {
            let read = match self.socket.read(buffer) {
                Ok(0) => bail!(
                    "the server closed a client's connection: {}",
                    String::from_utf8_lossy(&self.received)
                ),
                Ok(read) => read,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(done),
                Err(error) => return Err(error).context("a client's connection failed"),
            };
            self.received.extend_from_slice(&buffer[..read]);
            for number in protocol.read(own, &mut self.received, &mut self.unsent)? {
                let due = self.in_flight.first_key_value().map(|(due, _)| *due);
                if protocol.keeps_order() && due != Some(number) {
                    bail!("message {number} was acknowledged instead of {due:?}");
                }
                let sent = self.in_flight.remove(&number);
                done.push(
                    sent.with_context(|| format!("message {number} was acknowledged but was not in flight"))?,
                );
            }
        }
    }
}
