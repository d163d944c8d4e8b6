//! Writers in an open loop: each sends to its channel at fixed times, whatever comes back. They
//! record every message that each of them sent, and every one that each client in its channel
//! received.

use std::{
    io::{ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use mio::{Events, Interest, Poll, Token};

/// Bytes of a message's text.
const TEXT_BYTES: usize = 128;
/// A message that has not come back this long after the last one was sent is lost.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Longest time between two checks whether the loop must end.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Server and channel of a writer.
#[derive(Clone, Debug)]
pub(crate) struct WriterTarget {
    pub(crate) server: SocketAddr,
    pub(crate) channel: String,
}

/// Results of a writer's messages.
#[derive(Debug, Default)]
pub(crate) struct DeliveryStats {
    pub(crate) sent: u32,
    /// Time of each acknowledgement, which is the echo of the message itself.
    pub(crate) acknowledged: Vec<Instant>,
    /// Messages that the server refused and did not store.
    pub(crate) refused: u32,
    /// Lost deliveries. Deliveries are counted over all clients in the channel, the writer
    /// included.
    pub(crate) lost: u32,
    pub(crate) duplicated: u32,
    pub(crate) reordered: u32,
}

pub(crate) struct Writers(Vec<Writer>);

struct Writer {
    socket: mio::net::TcpStream,
    channel: String,
    unsent: Vec<u8>,
    rest: Vec<u8>,
    sent: u32,
    refused: u32,
    acknowledged: Vec<Instant>,
    /// By author.
    deliveries: Vec<Deliveries>,
}

/// Messages that a client received from one author.
#[derive(Clone, Debug, Default)]
struct Deliveries {
    /// Whether each message was received, by number.
    received: Vec<bool>,
    different: u32,
    duplicated: u32,
    reordered: u32,
}

impl Deliveries {
    fn take(&mut self, number: usize) {
        if self.received.get(number) == Some(&true) {
            self.duplicated += 1;
            return;
        }
        if number < self.received.len() {
            self.reordered += 1;
        } else {
            self.received.resize(number + 1, false);
        }
        self.received[number] = true;
        self.different += 1;
    }
}

impl Writers {
    /// Connects the writers one after the other and joins their channels. The tag keeps nicks of
    /// different runs apart.
    pub(crate) fn join(writer_targets: &[WriterTarget], tag: &str) -> Result<Self> {
        let mut writers = Vec::new();
        for (n, target) in writer_targets.iter().enumerate() {
            let socket = join(target, &format!("{tag}w{n}"))?;
            socket.set_nonblocking(true)?;
            writers.push(Writer {
                socket: mio::net::TcpStream::from_std(socket),
                channel: target.channel.clone(),
                unsent: Vec::new(),
                rest: Vec::new(),
                sent: 0,
                refused: 0,
                acknowledged: Vec::new(),
                deliveries: vec![Deliveries::default(); writer_targets.len()],
            });
        }
        Ok(Self(writers))
    }

    /// Sends until `stop` is set, then waits for the messages in flight.
    pub(crate) fn run(self, every: Duration, stop: &AtomicBool) -> Result<Vec<DeliveryStats>> {
        let Self(mut all) = self;
        let mut poll = Poll::new()?;
        let mut events = Events::with_capacity(256);
        for (n, writer) in all.iter_mut().enumerate() {
            let interest = Interest::READABLE | Interest::WRITABLE;
            poll.registry().register(&mut writer.socket, Token(n), interest)?;
        }
        let began = Instant::now();
        let apart = every / u32::try_from(all.len())?;
        let mut buffer = vec![0; 64 << 10];
        let mut deadline = None;
        loop {
            let mut next = Instant::now() + POLL_INTERVAL;
            if stop.load(Ordering::Relaxed) {
                let end = *deadline.get_or_insert_with(|| Instant::now() + TIMEOUT);
                if Instant::now() > end || is_complete(&all) {
                    return Ok(delivery_stats(&all));
                }
            } else {
                for (n, writer) in (0_u32..).zip(&mut all) {
                    let due = |sent| began + apart * n + every * sent;
                    while due(writer.sent) <= Instant::now() {
                        writer.send(n)?;
                    }
                    next = next.min(due(writer.sent));
                }
            }
            poll.poll(&mut events, Some(next.saturating_duration_since(Instant::now())))?;
            for event in &events {
                let writer = &mut all[event.token().0];
                writer.flush()?;
                writer.receive(event.token().0, &mut buffer)?;
            }
        }
    }
}

fn is_complete(all: &[Writer]) -> bool {
    of_channel(all).all(|(author, deliveries)| deliveries.different >= author.sent - author.refused)
}

/// Every author, paired with what each client in its channel received of it.
fn of_channel(all: &[Writer]) -> impl Iterator<Item = (&Writer, &Deliveries)> {
    all.iter().enumerate().flat_map(move |(n, author)| {
        let there = all.iter().filter(|client| client.channel == author.channel);
        there.map(move |client| (author, &client.deliveries[n]))
    })
}

fn delivery_stats(all: &[Writer]) -> Vec<DeliveryStats> {
    let stats = |(n, author): (usize, &Writer)| {
        let mut stats = DeliveryStats {
            sent: author.sent,
            acknowledged: author.acknowledged.clone(),
            refused: author.refused,
            ..DeliveryStats::default()
        };
        for client in all.iter().filter(|client| client.channel == author.channel) {
            let deliveries = &client.deliveries[n];
            stats.lost += (author.sent - author.refused).saturating_sub(deliveries.different);
            // A message that was refused and delivered all the same counts as a duplicate.
            stats.duplicated +=
                deliveries.duplicated + deliveries.different.saturating_sub(author.sent - author.refused);
            stats.reordered += deliveries.reordered;
        }
        stats
    };
    all.iter().enumerate().map(stats).collect()
}

impl Writer {
    fn send(&mut self, author: u32) -> Result<()> {
        let mut text = format!("@{author}.{} ", self.sent);
        while text.len() < TEXT_BYTES {
            text.push('x');
        }
        write!(self.unsent, "PRIVMSG {} :{text}\r\n", self.channel)?;
        self.sent += 1;
        self.flush()
    }

    fn flush(&mut self) -> Result<()> {
        while !self.unsent.is_empty() {
            match self.socket.write(&self.unsent) {
                Ok(written) => drop(self.unsent.drain(..written)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error).context("a writer's connection failed"),
            }
        }
        Ok(())
    }

    fn receive(&mut self, own: usize, buffer: &mut [u8]) -> Result<()> {
        loop {
            let read = match self.socket.read(buffer) {
                Ok(0) => {
                    bail!("the server closed a writer's connection: {}", String::from_utf8_lossy(&self.rest))
                }
                Ok(read) => read,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error).context("a writer's connection failed"),
            };
            let now = Instant::now();
            self.rest.extend_from_slice(&buffer[..read]);
            let Some(end) = self.rest.iter().rposition(|byte| *byte == b'\n') else { continue };
            let lines: Vec<u8> = self.rest.drain(..=end).collect();
            for line in String::from_utf8_lossy(&lines).lines() {
                self.take(own, line, now)?;
            }
        }
    }

    fn take(&mut self, own: usize, line: &str, now: Instant) -> Result<()> {
        if let Some((author, number)) = parse_message(line) {
            let deliveries = self
                .deliveries
                .get_mut(author)
                .with_context(|| format!("a message from an unknown author: {line}"))?;
            let before = deliveries.different;
            deliveries.take(number);
            if author == own && deliveries.different > before {
                self.acknowledged.push(now);
            }
        } else if line.contains("FAIL PRIVMSG ") {
            self.refused += 1;
        } else if let Some(token) = line.strip_prefix("PING ").or_else(|| Some(line.split_once(" PING ")?.1))
        {
            write!(self.unsent, "PONG {token}\r\n")?;
            self.flush()?;
        } else if line.starts_with("ERROR ") {
            bail!("the server disconnected a writer: {line}");
        }
        Ok(())
    }
}

/// Author and number of a message; `None` if the line is something else.
fn parse_message(line: &str) -> Option<(usize, usize)> {
    let (_, text) = line.split_once(" PRIVMSG ")?;
    let (_, text) = text.split_once(" :@")?;
    let (author, number) = text.split(' ').next()?.split_once('.')?;
    Some((author.parse().ok()?, number.parse().ok()?))
}

fn join(target: &WriterTarget, nick: &str) -> Result<TcpStream> {
    let mut socket = TcpStream::connect(target.server)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    write!(
        socket,
        "CAP REQ :echo-message\r\nNICK {nick}\r\nUSER bench 0 * :bench\r\nCAP END\r\nJOIN {}\r\n",
        target.channel
    )?;
    let mut received = Vec::new();
    let mut buffer = [0; 4096];
    while !received.windows(5).any(|five| five == b" 366 ") {
        let read = socket.read(&mut buffer).context("while joining")?;
        if read == 0 {
            bail!("the server closed the connection while joining: {}", String::from_utf8_lossy(&received));
        }
        received.extend_from_slice(&buffer[..read]);
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_messages_have_an_author_and_a_number() {
        assert_eq!(parse_message(":ann!bench@host PRIVMSG #room :@3.17 xxx"), Some((3, 17)));
        assert_eq!(parse_message(":ann!bench@host JOIN #room"), None);
        assert_eq!(parse_message(":ann!bench@host PRIVMSG #room :hello"), None);
    }

    #[test]
    fn duplicated_and_reordered_messages_are_counted() {
        let mut deliveries = Deliveries::default();
        for number in [0, 1, 1, 3, 2] {
            deliveries.take(number);
        }
        assert_eq!((deliveries.different, deliveries.duplicated, deliveries.reordered), (4, 1, 1));
    }
}
