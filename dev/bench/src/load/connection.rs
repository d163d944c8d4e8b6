//! A buffered, non-blocking client connection.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    os::fd::AsRawFd,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use mio::{Interest, Poll, Token, unix::SourceFd};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::{Domain, Socket, Type};

use super::{
    RESPONSE_TIMEOUT,
    layer::{Framing, Layer},
};

/// Number of clients that share a source IP address. It is kept low because Linux takes longer to find a free
/// port as an address gets more connections.
const CLIENTS_PER_ADDRESS: usize = 100;

pub(crate) struct Connection {
    socket: TcpStream,
    layer: Option<Layer>,
    /// Bytes encoded by the TLS or WebSocket layer that have not been written to the socket yet.
    encoded: Vec<u8>,
    pub(crate) unsent: Vec<u8>,
    /// Received bytes that have not been processed yet.
    pub(crate) received: Vec<u8>,
}

impl Connection {
    pub(crate) fn open(server: SocketAddr) -> Result<Self> {
        let socket = TcpStream::connect_timeout(&server, RESPONSE_TIMEOUT)
            .with_context(|| format!("cannot connect to {server}"))?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        Ok(Self::from_socket(socket))
    }

    /// Starts to connect one of many clients, without blocking. `client_index` determines the loopback address that
    /// the client connects from.
    pub(crate) fn start_as_client(client_index: usize, server: SocketAddr) -> io::Result<Self> {
        Self::start_from_address(client_index / CLIENTS_PER_ADDRESS, server)
    }

    /// Starts to connect from the loopback address with this index, without blocking.
    pub(crate) fn start_from_address(address_index: usize, server: SocketAddr) -> io::Result<Self> {
        let offset = u32::try_from(address_index).unwrap_or_default();
        let source = Ipv4Addr::from_bits(Ipv4Addr::new(127, 0, 1, 1).to_bits() + offset);
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        socket.bind(&SocketAddr::from((source, 0)).into())?;
        match socket.connect(&server.into()) {
            Err(error) if error.raw_os_error() != Some(rustix::io::Errno::INPROGRESS.raw_os_error()) => {
                Err(error)
            }
            _ => Ok(Self::from_socket(socket.into())),
        }
    }

    pub(crate) fn open_websocket(server: SocketAddr, payload: Framing) -> Result<Self> {
        let mut connection = Self::open(server)?;
        connection.queue(&websocket_request(server, ""));
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        // Read one byte at a time, because WebSocket frames may directly follow the HTTP response.
        while !connection.received.ends_with(b"\r\n\r\n") {
            ensure!(Instant::now() < deadline, "{server} did not respond to the WebSocket handshake");
            connection.flush_and_read(&mut [0], deadline)?;
        }
        let head = String::from_utf8(std::mem::take(&mut connection.received))?;
        ensure!(head.starts_with("HTTP/1.1 101"), "{server} rejected the WebSocket upgrade: {head}");
        Ok(connection.with_layer(Layer::WebSocket { payload, partial_frame: Vec::new() }))
    }

    pub(crate) fn with_layer(self, layer: Layer) -> Self {
        Self { layer: Some(layer), ..self }
    }

    /// Wraps a non-blocking socket, which may still be connecting.
    fn from_socket(socket: TcpStream) -> Self {
        Self { socket, layer: None, encoded: Vec::new(), unsent: Vec::new(), received: Vec::new() }
    }

    /// Registers the socket with `poll` for read and write events.
    ///
    /// The raw file descriptor is registered so that the connection can be reused. Each benchmark run creates
    /// a new `Poll`, and `mio`'s socket types cannot be moved from one `Poll` to another.
    pub(crate) fn register(&self, poll: &Poll, token: usize) -> io::Result<()> {
        poll.registry().register(
            &mut SourceFd(&self.socket.as_raw_fd()),
            Token(token),
            Interest::READABLE | Interest::WRITABLE,
        )
    }

    /// Appends `text` to the send buffer. It is sent by the next flush.
    pub(crate) fn queue(&mut self, text: &str) {
        self.unsent.extend_from_slice(text.as_bytes());
    }

    /// Writes as much buffered data as the socket accepts without blocking.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let wire = match &mut self.layer {
            Some(layer) => {
                layer.encode(&self.unsent, &mut self.encoded)?;
                self.unsent.clear();
                &mut self.encoded
            }
            None => &mut self.unsent,
        };
        while !wire.is_empty() {
            match self.socket.write(wire) {
                Ok(written) => drop(wire.drain(..written)),
                Err(error) if would_block(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads from the socket once into the receive buffer, using `buffer` as scratch space. Returns whether
    /// any data was available.
    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> io::Result<bool> {
        Ok(self.read_counted(buffer)? > 0)
    }

    /// Like [`Self::read`], but returns the number of bytes that the socket delivered.
    pub(crate) fn read_counted(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.socket.read(buffer) {
            Ok(0) => Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")),
            Ok(read) => {
                match &mut self.layer {
                    Some(layer) => layer.decode(&buffer[..read], &mut self.received)?,
                    None => self.received.extend_from_slice(&buffer[..read]),
                }
                Ok(read)
            }
            Err(error) if would_block(&error) => Ok(0),
            Err(error) => Err(error),
        }
    }

    /// Removes all complete lines from the receive buffer and passes them to `handle_line`.
    ///
    /// IRC and NATS `PING` lines are not passed on. Instead, a `PONG` is queued for the next flush.
    pub(crate) fn drain_lines(&mut self, mut handle_line: impl FnMut(&str) -> Result<()>) -> Result<()> {
        let end = self.received.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines =
            str::from_utf8(&self.received[..end]).context("the server sent a line that is not UTF-8")?;
        for line in lines.lines() {
            match line.strip_prefix("PING") {
                Some(token) => write!(self.unsent, "PONG{token}\r\n")?,
                None => handle_line(line)?,
            }
        }
        self.received.drain(..end);
        Ok(())
    }

    /// Flushes the send buffer, then waits for a line that contains `needle` and returns it.
    pub(crate) fn wait_for_line(&mut self, needle: &str, timeout: Duration) -> Result<String> {
        self.wait_for(&format!("a line with {needle:?}"), timeout, |line| Ok(line.contains(needle)))
    }

    /// Flushes the send buffer, then waits for a line that satisfies `predicate` and returns it.
    ///
    /// Other lines are discarded, including later lines from the same read. `timeout` applies to the whole
    /// wait. `description` names the expected line in error messages.
    pub(crate) fn wait_for(
        &mut self,
        description: &str,
        timeout: Duration,
        mut predicate: impl FnMut(&str) -> Result<bool>,
    ) -> Result<String> {
        let deadline = Instant::now() + timeout;
        let (mut last, mut is_found) = (String::new(), false);
        let mut buffer = [0; 16 << 10];
        let mut wait = || {
            while !is_found {
                ensure!(Instant::now() < deadline, "timed out after {timeout:?}");
                self.flush_and_read(&mut buffer, deadline)?;
                self.drain_lines(|line| {
                    if !is_found {
                        line.clone_into(&mut last);
                        is_found = predicate(line)?;
                    }
                    Ok(())
                })?;
            }
            Ok(())
        };
        wait().with_context(|| format!("while waiting for {description}, after the line {last:?}"))?;
        Ok(last)
    }

    /// Flushes the send buffer, waits until the socket is ready or `deadline` passes, and reads once.
    fn flush_and_read(&mut self, buffer: &mut [u8], deadline: Instant) -> Result<()> {
        self.flush()?;
        let is_sent = self.unsent.is_empty() && self.encoded.is_empty();
        let writable = if is_sent { PollFlags::empty() } else { PollFlags::OUT };
        let left = Timespec::try_from(deadline.saturating_duration_since(Instant::now()))?;
        poll(&mut [PollFd::new(&self.socket, PollFlags::IN | writable)], Some(&left))?;
        self.read(buffer)?;
        Ok(())
    }
}

/// Returns the HTTP request that opens a WebSocket. Each of `more_headers` ends with CR LF.
pub(crate) fn websocket_request(server: SocketAddr, more_headers: &str) -> String {
    format!(
        "GET / HTTP/1.1\r\nHost: {server}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n{more_headers}\r\n"
    )
}

fn would_block(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected)
}
