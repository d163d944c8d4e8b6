//! Protocols of the servers that `commit` compares.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Context, Result, bail};

use crate::closed_loop::Protocol;

/// Bytes of a message's text.
const TEXT_BYTES: usize = 128;
const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn text(number: u32) -> String {
    const FILLING: &str = match str::from_utf8(&[b'x'; TEXT_BYTES]) {
        Ok(filling) => filling,
        Err(_) => panic!("x is valid UTF-8"),
    };
    let mut text = String::with_capacity(TEXT_BYTES);
    write!(text, "@{number} ").expect("writing to a String does not fail");
    text.push_str(&FILLING[text.len()..]);
    text
}

pub(crate) fn connect(server: SocketAddr) -> Result<TcpStream> {
    let socket = TcpStream::connect(server)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

/// Reads until `what` has arrived.
fn read_until(socket: &mut TcpStream, what: &str) -> Result<String> {
    let mut received = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let so_far = String::from_utf8_lossy(&received);
        if so_far.contains(what) {
            return Ok(so_far.into_owned());
        }
        let read = socket.read(&mut buffer).with_context(|| format!("the server did not send {what:?}"))?;
        if read == 0 {
            bail!("the server closed the connection before it sent {what:?}: {so_far}");
        }
        received.extend_from_slice(&buffer[..read]);
    }
}

/// Removes the complete lines from the received bytes.
fn lines(received: &mut Vec<u8>) -> Result<String> {
    let end = received.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let rest = received.split_off(end);
    let lines = std::mem::replace(received, rest);
    String::from_utf8(lines).context("the server sent a line that is not UTF-8")
}

/// Clients with a channel each. The server echoes their messages once they are stored.
pub(crate) struct Irc {
    /// By client.
    pub(crate) channels: Vec<String>,
}

impl Irc {
    pub(crate) fn join(&self, client: usize, server: SocketAddr, nick: &str) -> Result<TcpStream> {
        let mut socket = connect(server)?;
        let channel = &self.channels[client];
        write!(
            socket,
            "CAP REQ :echo-message\r\nNICK {nick}\r\nUSER bench 0 * :bench\r\nCAP END\r\nJOIN {channel}\r\n"
        )?;
        read_until(&mut socket, " 366 ")?;
        Ok(socket)
    }
}

impl Protocol for Irc {
    fn write(&mut self, client: usize, number: u32, out: &mut Vec<u8>) {
        for part in ["PRIVMSG ", &self.channels[client], " :", &text(number), "\r\n"] {
            out.extend_from_slice(part.as_bytes());
        }
    }

    fn read(&mut self, _: usize, received: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<Vec<u32>> {
        let mut numbers = Vec::new();
        for line in lines(received)?.lines() {
            if let Some((_, text)) = line.split_once(" :@") {
                numbers.push(
                    text.split(' ')
                        .next()
                        .unwrap_or_default()
                        .parse()
                        .context("a message has no valid number")?,
                );
            } else if line.contains("FAIL ") || line.starts_with("ERROR ") {
                bail!("the server refused a message: {line}");
            } else if let Some(token) = line.strip_prefix("PING ") {
                out.extend_from_slice(format!("PONG {token}\r\n").as_bytes());
            }
        }
        Ok(numbers)
    }
}

/// Pushes onto a list. The server replies with the list's length.
#[derive(Default)]
pub(crate) struct Redis {
    answered: Vec<u32>,
    pub(crate) longest: u64,
}

impl Redis {
    pub(crate) fn for_clients(clients: usize) -> Self {
        Self { answered: vec![0; clients], longest: 0 }
    }
}

impl Protocol for Redis {
    fn write(&mut self, _: usize, number: u32, out: &mut Vec<u8>) {
        let text = text(number);
        let command = format!("*3\r\n$5\r\nRPUSH\r\n$5\r\nbench\r\n${}\r\n{text}\r\n", text.len());
        out.extend_from_slice(command.as_bytes());
    }

    /// The server replies to the commands in their order.
    fn read(&mut self, client: usize, received: &mut Vec<u8>, _: &mut Vec<u8>) -> Result<Vec<u32>> {
        let mut numbers = Vec::new();
        for line in lines(received)?.lines() {
            let length =
                line.strip_prefix(':').with_context(|| format!("unexpected reply of the store: {line}"))?;
            self.longest = self.longest.max(length.parse()?);
            numbers.push(self.answered[client]);
            self.answered[client] += 1;
        }
        Ok(numbers)
    }
}

/// Publishes to streams, over which the clients are spread. The server replies with the message's
/// number in its stream.
pub(crate) struct JetStream {
    streams: usize,
    /// By stream, the first and the last number that was stored by this client.
    numbers: BTreeMap<String, (u64, u64)>,
}

impl JetStream {
    pub(crate) fn new(streams: usize) -> Self {
        Self { streams, numbers: BTreeMap::new() }
    }

    /// Number of messages that the streams have stored.
    pub(crate) fn stored(&self) -> u64 {
        self.numbers.values().map(|(first, last)| last - first + 1).sum()
    }

    pub(crate) fn open_connection(client: usize, server: SocketAddr) -> Result<TcpStream> {
        let mut socket = connect(server)?;
        write!(
            socket,
            "CONNECT {{\"verbose\":false,\"pedantic\":false}}\r\nSUB _a.{client}.* 1\r\nPING\r\n"
        )?;
        read_until(&mut socket, "PONG\r\n")?;
        Ok(socket)
    }

    /// Tries once to create a stream. The servers may not have found each other yet.
    pub(crate) fn create(server: SocketAddr, stream: usize, replicas: usize) -> Result<String> {
        let mut socket = Self::open_connection(0, server)?;
        let wanted = format!(
            "{{\"name\":\"S{stream}\",\"subjects\":[\"s{stream}\"],\"storage\":\"file\",\"retention\":\"limits\",\
             \"discard\":\"old\",\"num_replicas\":{replicas}}}"
        );
        let length = wanted.len();
        write!(socket, "PUB $JS.API.STREAM.CREATE.S{stream} _a.0.0 {length}\r\n{wanted}\r\n")?;
        let answer = read_until(&mut socket, "}\r\n")?;
        if answer.contains("\"error\"") || !answer.contains("\"config\"") {
            bail!("cannot create a stream: {answer}");
        }
        Ok(answer)
    }

    fn acknowledged(&mut self, subject: &str, body: &str) -> Result<u32> {
        let answer: serde_json::Value = serde_json::from_str(body).with_context(|| body.to_owned())?;
        let stream =
            answer["stream"].as_str().with_context(|| format!("the server refused a message: {body}"))?;
        let number =
            answer["seq"].as_u64().with_context(|| format!("the server refused a message: {body}"))?;
        let (first, last) = self.numbers.entry(stream.to_owned()).or_insert((number, number));
        (*first, *last) = (number.min(*first), number.max(*last));
        subject
            .rsplit('.')
            .next()
            .and_then(|number| number.parse().ok())
            .context("unexpected subject of a reply")
    }
}

impl Protocol for JetStream {
    fn write(&mut self, client: usize, number: u32, out: &mut Vec<u8>) {
        let (text, stream) = (text(number), client % self.streams);
        let length = text.len();
        let command = format!("PUB s{stream} _a.{client}.{number} {length}\r\n{text}\r\n");
        out.extend_from_slice(command.as_bytes());
    }

    fn read(&mut self, _: usize, received: &mut Vec<u8>, out: &mut Vec<u8>) -> Result<Vec<u32>> {
        let mut numbers = Vec::new();
        let mut taken = 0;
        while let Some(end) = received[taken..].iter().position(|byte| *byte == b'\n') {
            let line = String::from_utf8_lossy(&received[taken..taken + end]).trim_end().to_owned();
            let mut after = taken + end + 1;
            if line == "PING" {
                out.extend_from_slice(b"PONG\r\n");
            } else if line.starts_with("-ERR") {
                bail!("the server refused a message: {line}");
            } else if let Some(head) = line.strip_prefix("MSG ") {
                let words: Vec<&str> = head.split(' ').collect();
                let length: usize = words.last().context("a reply without a length")?.parse()?;
                let Some(body) = received.get(after..after + length + 2) else { break };
                let body = String::from_utf8_lossy(body).into_owned();
                after += length + 2;
                numbers.push(self.acknowledged(words[0], body.trim_end())?);
            }
            taken = after;
        }
        received.drain(..taken);
        Ok(numbers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_acknowledgement_counts_once() {
        let mut protocol = JetStream::new(1);
        let whole = b"MSG _a.3.7 1 25\r\n{\"stream\":\"S0\",\"seq\":912}\r\n";
        let (mut received, mut out) = (whole[..30].to_vec(), Vec::new());
        assert!(protocol.read(3, &mut received, &mut out).unwrap().is_empty());
        received.extend_from_slice(&whole[30..]);
        assert_eq!(protocol.read(3, &mut received, &mut out).unwrap(), [7]);
        assert_eq!((received.len(), protocol.stored()), (0, 1));
    }

    #[test]
    fn only_whole_lines_are_read() {
        let mut received = b":1\r\n:2\r\n:".to_vec();
        let mut redis = Redis::for_clients(1);
        assert_eq!(redis.read(0, &mut received, &mut Vec::new()).unwrap(), [0, 1]);
        assert_eq!((received, redis.longest), (b":".to_vec(), 2));
    }
}
