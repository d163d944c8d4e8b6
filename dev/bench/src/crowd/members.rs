//! A process with many clients. It reports ten times a second what they experience, until its input ends.

use std::{
    io::{ErrorKind, Read, Write},
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use clap::Args;
use clients::member::{Answer, Behavior, Member};
use mio::{Events, Interest, Poll, Token, net::TcpStream};
use socket2::{Domain, Socket, Type};

/// Time between a lost connection and the next attempt. Most clients wait for longer.
const PAUSE: Duration = Duration::from_millis(200);
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// The more connections one address has to the same node, the longer Linux searches for a free port.
const CLIENTS_PER_ADDRESS: usize = 100;
/// Time for the last messages to arrive.
const LAST_MESSAGES_WITHIN: Duration = Duration::from_secs(20);

#[derive(Args)]
pub(crate) struct Options {
    /// Number of the first client; those of other processes have others.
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
    /// Clients register again instead of resuming their sessions.
    #[arg(long)]
    ordinary: bool,
}

/// Counts of a process's clients so far: one line of its output.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Report {
    /// Clients that are in the room and in their channel now.
    pub(super) here: u64,
    /// Connections that were opened.
    pub(super) connections: u64,
    /// Slowest acknowledgement since the last report, of a client that has never lost its connection.
    pub(super) slowest_ms: u64,
    pub(super) lost: u64,
    pub(super) repeated: u64,
    pub(super) lost_sessions: u64,
    /// Connections to each node that were lost after they had led into the room.
    pub(super) ended: Vec<u64>,
}

impl Report {
    fn line(&self) -> String {
        let Self { here, connections, slowest_ms, lost, repeated, lost_sessions, ended } = self;
        let ended: Vec<_> = ended.iter().map(u64::to_string).collect();
        format!("{here} {connections} {slowest_ms} {lost} {repeated} {lost_sessions} {}", ended.join(" "))
    }

    pub(super) fn parse(line: &str) -> Result<Self> {
        let numbers = line.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>();
        let numbers = numbers.with_context(|| format!("a client process printed {line:?}"))?;
        let [here, connections, slowest_ms, lost, repeated, lost_sessions, ended @ ..] = &numbers[..] else {
            anyhow::bail!("a client process printed {line:?}");
        };
        Ok(Self {
            here: *here,
            connections: *connections,
            slowest_ms: *slowest_ms,
            lost: *lost,
            repeated: *repeated,
            lost_sessions: *lost_sessions,
            ended: ended.to_vec(),
        })
    }
}

struct Slot {
    member: Member,
    address: Ipv4Addr,
    socket: Option<TcpStream>,
    /// The node of the current or last connection.
    node: usize,
    /// When the next connection may begin.
    at: Duration,
    /// The beginning of a line whose end has not arrived.
    rest: Vec<u8>,
    unsent: String,
    has_lost_connection: bool,
}

struct Crowd {
    poll: Poll,
    nodes: Vec<SocketAddr>,
    slots: Vec<Slot>,
    report: Report,
    buffer: Vec<u8>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let behavior = Behavior {
        channel_size: options.channel_size,
        write_every: Duration::from_millis(options.write_every_ms),
        resumes: !options.ordinary,
    };
    let ends = Arc::new(AtomicBool::new(false));
    std::thread::spawn({
        let ends = Arc::clone(&ends);
        move || {
            // The parent closes the input, or has ended.
            let _ = std::io::stdin().read_to_end(&mut Vec::new());
            ends.store(true, Ordering::Relaxed);
        }
    });
    let began = Instant::now();
    let slot = |n: usize| Slot {
        member: Member::new(options.first + n, behavior, Duration::ZERO),
        address: address(options.first + n),
        socket: None,
        node: n % options.nodes.len(),
        at: Duration::from_secs_f64(n as f64 / options.per_second),
        rest: Vec::new(),
        unsent: String::new(),
        has_lost_connection: false,
    };
    let mut crowd = Crowd {
        poll: Poll::new()?,
        nodes: options.nodes.clone(),
        slots: (0..options.clients).map(slot).collect(),
        report: Report { ended: vec![0; options.nodes.len()], ..Report::default() },
        buffer: vec![0; 64 << 10],
    };
    let mut events = Events::with_capacity(1024);
    let (mut next_report, mut last_messages_until) = (Duration::ZERO, None);
    loop {
        crowd.poll.poll(&mut events, Some(Duration::from_millis(10)))?;
        let now = began.elapsed();
        for event in &events {
            crowd.transfer(event.token().0, now);
        }
        let writes = !ends.load(Ordering::Relaxed);
        if now >= next_report {
            next_report = now + REPORT_EVERY;
            crowd.advance(now, writes);
            println!("{}", crowd.take_report().line());
        }
        if !writes {
            let until = *last_messages_until.get_or_insert(now + LAST_MESSAGES_WITHIN);
            if crowd.is_complete() || now > until {
                crowd.count_missing();
                println!("{}", crowd.take_report().line());
                return Ok(());
            }
        }
    }
}

/// The loopback address of a client.
fn address(number: usize) -> Ipv4Addr {
    let number = u32::try_from(number / CLIENTS_PER_ADDRESS).unwrap_or_default();
    Ipv4Addr::from_bits(Ipv4Addr::new(127, 0, 1, 1).to_bits() + number)
}

/// Begins a connection.
fn open(from: Ipv4Addr, to: SocketAddr) -> std::io::Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((from, 0)).into())?;
    match socket.connect(&to.into()) {
        Err(error) if error.raw_os_error() != Some(rustix::io::Errno::INPROGRESS.raw_os_error()) => {
            Err(error)
        }
        _ => Ok(TcpStream::from_std(socket.into())),
    }
}

impl Crowd {
    /// Opens connections that are due, ends those that take too long, and writes messages.
    fn advance(&mut self, now: Duration, writes: bool) {
        for n in 0..self.slots.len() {
            let slot = &mut self.slots[n];
            match &slot.socket {
                None if now >= slot.at => self.connect(n, now),
                None => {}
                Some(_) if slot.member.gives_up(now) => self.leave(n, now),
                Some(_) => {
                    slot.member.write(now, writes, &mut slot.unsent);
                    self.send(n, now);
                }
            }
        }
    }

    fn connect(&mut self, n: usize, now: Duration) {
        let slot = &mut self.slots[n];
        self.report.connections += 1;
        let opened = open(slot.address, self.nodes[slot.node]).and_then(|mut stream| {
            let interest = Interest::READABLE | Interest::WRITABLE;
            self.poll.registry().register(&mut stream, Token(n), interest)?;
            Ok(stream)
        });
        slot.rest.clear();
        slot.unsent.clear();
        match opened {
            Ok(stream) => {
                slot.socket = Some(stream);
                slot.member.connected(now, &mut slot.unsent);
            }
            Err(_) => self.leave(n, now),
        }
    }

    /// Ends a connection; the next one leads to another node. Clients of one node spread over all others, as behind
    /// a Service.
    fn leave(&mut self, n: usize, now: Duration) {
        let slot = &mut self.slots[n];
        if slot.member.is_here {
            self.report.ended[slot.node] += 1;
            slot.has_lost_connection = true;
        }
        slot.member.disconnected();
        (slot.socket, slot.at) = (None, now + PAUSE);
        let others = self.nodes.len() - 1;
        slot.node = (slot.node + 1 + (n / self.nodes.len()) % others.max(1)) % self.nodes.len();
    }

    fn transfer(&mut self, n: usize, now: Duration) {
        self.send(n, now);
        loop {
            let slot = &mut self.slots[n];
            let Some(socket) = &mut slot.socket else { return };
            let read = match socket.read(&mut self.buffer) {
                Ok(0) => return self.leave(n, now),
                Ok(read) => read,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => {
                    break;
                }
                Err(_) => return self.leave(n, now),
            };
            slot.rest.extend_from_slice(&self.buffer[..read]);
            let Some(end) = slot.rest.iter().rposition(|byte| *byte == b'\n') else { continue };
            let whole: Vec<u8> = slot.rest.drain(..=end).collect();
            for line in whole.split(|byte| *byte == b'\n') {
                let text = String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(line));
                match slot.member.receive(&text, now, &mut slot.unsent) {
                    Answer::Nothing => {}
                    Answer::Acknowledged(after) if !slot.has_lost_connection => {
                        let after_ms = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
                        self.report.slowest_ms = self.report.slowest_ms.max(after_ms);
                    }
                    Answer::Acknowledged(_) => {}
                    Answer::Leave => return self.leave(n, now),
                }
            }
        }
        self.send(n, now);
    }

    fn send(&mut self, n: usize, now: Duration) {
        let slot = &mut self.slots[n];
        let Some(socket) = &mut slot.socket else { return };
        while !slot.unsent.is_empty() {
            match socket.write(slot.unsent.as_bytes()) {
                Ok(written) => drop(slot.unsent.drain(..written)),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => {
                    return;
                }
                Err(_) => return self.leave(n, now),
            }
        }
    }

    /// Whether everybody is there, and has every message of the channel's writer.
    fn is_complete(&self) -> bool {
        self.slots.iter().all(|slot| slot.member.is_here && !slot.member.waits()) && self.missing() == 0
    }

    /// Messages that have not reached a member of their channel.
    fn missing(&self) -> u64 {
        let size = self.slots.first().map_or(1, |slot| slot.member.channel_size());
        let channels = self.slots.chunks(size);
        let missing = |channel: &[Slot]| {
            let written = channel[0].member.messages();
            // A member without any may have joined after the last one.
            let seen = channel.iter().map(|slot| slot.member.messages()).filter(|seen| *seen > 0);
            seen.map(|seen| written.saturating_sub(seen)).sum::<u64>()
        };
        channels.map(missing).sum()
    }

    fn count_missing(&mut self) {
        self.report.lost += self.missing();
    }

    fn take_report(&mut self) -> Report {
        let of = |count: fn(&Member) -> u64| self.slots.iter().map(|slot| count(&slot.member)).sum::<u64>();
        let report = Report {
            here: of(|member| u64::from(member.is_here)),
            lost: self.report.lost + of(|member| member.lost),
            repeated: of(|member| member.repeated),
            lost_sessions: of(|member| member.lost_sessions),
            ..self.report.clone()
        };
        self.report.slowest_ms = 0;
        report
    }
}
