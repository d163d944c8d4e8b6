//! A client's socket, which never blocks, and its buffers.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::{SocketAddr, TcpStream},
    os::fd::AsRawFd,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use mio::{Interest, Poll, Token, unix::SourceFd};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::ANSWERED_WITHIN;

pub(crate) struct Connection {
    socket: TcpStream,
    pub(crate) unsent: Vec<u8>,
    /// Bytes that were read and not handled yet.
    pub(crate) received: Vec<u8>,
}

impl Connection {
    pub(crate) fn open(server: SocketAddr) -> Result<Self> {
        let socket = TcpStream::connect_timeout(&server, ANSWERED_WITHIN)
            .with_context(|| format!("cannot connect to {server}"))?;
        socket.set_nodelay(true)?;
        socket.set_nonblocking(true)?;
        Ok(Self::over(socket))
    }

    /// Uses a socket that does not block. It may still be connecting.
    pub(crate) fn over(socket: TcpStream) -> Self {
        Self { socket, unsent: Vec::new(), received: Vec::new() }
    }

    /// Each run has a poll of its own, which the sockets of `mio` would refuse.
    pub(crate) fn register(&self, poll: &Poll, token: usize) -> io::Result<()> {
        poll.registry().register(
            &mut SourceFd(&self.socket.as_raw_fd()),
            Token(token),
            Interest::READABLE | Interest::WRITABLE,
        )
    }

    /// Adds text to what the next flush sends.
    pub(crate) fn queue(&mut self, text: &str) {
        self.unsent.extend_from_slice(text.as_bytes());
    }

    /// Sends as much as the socket takes.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        while !self.unsent.is_empty() {
            match self.socket.write(&self.unsent) {
                Ok(written) => drop(self.unsent.drain(..written)),
                Err(error) if would_block(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Reads once, through `buffer`. Returns whether anything had arrived.
    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> io::Result<bool> {
        match self.socket.read(buffer) {
            Ok(0) => Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")),
            Ok(read) => {
                self.received.extend_from_slice(&buffer[..read]);
                Ok(true)
            }
            Err(error) if would_block(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Removes the complete lines from the received bytes. PINGs, which IRC and NATS share, are answered with the next
    /// flush; all other lines go to `take`.
    pub(crate) fn take_lines(&mut self, mut take: impl FnMut(&str) -> Result<()>) -> Result<()> {
        let end = self.received.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        let lines =
            str::from_utf8(&self.received[..end]).context("the server sent a line that is not UTF-8")?;
        for line in lines.lines() {
            match line.strip_prefix("PING") {
                Some(token) => write!(self.unsent, "PONG{token}\r\n")?,
                None => take(line)?,
            }
        }
        self.received.drain(..end);
        Ok(())
    }

    /// Sends what is queued, and returns the first line that contains `part`.
    pub(crate) fn wait_for_line(&mut self, part: &str, within: Duration) -> Result<String> {
        self.wait_for(&format!("a line with {part:?}"), within, |line| Ok(line.contains(part)))
    }

    /// Sends what is queued, and returns the first line that fits. Lines that arrive with it are dropped. `within`
    /// limits the whole wait, and `what` names the line in errors.
    pub(crate) fn wait_for(
        &mut self,
        what: &str,
        within: Duration,
        mut fits: impl FnMut(&str) -> Result<bool>,
    ) -> Result<String> {
        let deadline = Instant::now() + within;
        let (mut last, mut is_found) = (String::new(), false);
        let mut buffer = [0; 16 << 10];
        let mut wait = || {
            while !is_found {
                let left = deadline.saturating_duration_since(Instant::now());
                ensure!(!left.is_zero(), "timed out after {within:?}");
                self.flush()?;
                let writable = if self.unsent.is_empty() { PollFlags::empty() } else { PollFlags::OUT };
                let socket = PollFd::new(&self.socket, PollFlags::IN | writable);
                poll(&mut [socket], Some(&Timespec::try_from(left)?))?;
                self.read(&mut buffer)?;
                self.take_lines(|line| {
                    if !is_found {
                        line.clone_into(&mut last);
                        is_found = fits(line)?;
                    }
                    Ok(())
                })?;
            }
            Ok(())
        };
        wait().with_context(|| format!("while waiting for {what}, after the line {last:?}"))?;
        Ok(last)
    }
}

fn would_block(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected)
}
