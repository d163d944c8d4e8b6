//! Minimal Redis and JetStream clients for the `commit` benchmark.

use std::{collections::BTreeMap, io::Write, net::SocketAddr};

use anyhow::{Context, Result, bail};

use super::{RESPONSE_TIMEOUT, TEXT_BYTES, closed_loop::Protocol, connection::Connection, write_text};

/// A load generator protocol that appends each message to a Redis list with `RPUSH`. Each reply contains the
/// list's new length.
pub(crate) struct RedisProtocol {
    /// Number of replies that each client has received.
    reply_counts: Vec<u32>,
    /// Length of the list before the run.
    initial_length: u64,
    /// The greatest list length that the server has reported.
    max_length: u64,
}

impl RedisProtocol {
    pub(crate) fn new(server: SocketAddr, clients: usize) -> Result<Self> {
        let mut connection = Connection::open(server)?;
        connection.queue("LLEN bench\r\n");
        let length =
            parse_integer_reply(
                &connection.wait_for("the length of the list", RESPONSE_TIMEOUT, |_| Ok(true))?,
            )?;
        Ok(Self { reply_counts: vec![0; clients], initial_length: length, max_length: length })
    }
}

fn parse_integer_reply(reply: &str) -> Result<u64> {
    Ok(reply
        .strip_prefix(':')
        .with_context(|| format!("unexpected reply from the store: {reply}"))?
        .parse()?)
}

impl Protocol for RedisProtocol {
    fn encode_message(&mut self, _: usize, number: u32, out: &mut Vec<u8>) {
        write!(out, "*3\r\n$5\r\nRPUSH\r\n$5\r\nbench\r\n${TEXT_BYTES}\r\n").expect("a Vec grows");
        write_text(number, out);
        out.extend_from_slice(b"\r\n");
    }

    /// Treats each reply as the acknowledgement of the client's oldest outstanding message, because Redis
    /// replies in order.
    fn read_acknowledgements(
        &mut self,
        client: usize,
        connection: &mut Connection,
        numbers: &mut Vec<u32>,
    ) -> Result<()> {
        connection.drain_lines(|line| {
            self.max_length = self.max_length.max(parse_integer_reply(line)?);
            numbers.push(self.reply_counts[client]);
            self.reply_counts[client] += 1;
            Ok(())
        })
    }

    fn stored_count(&self) -> Option<u64> {
        Some(self.max_length - self.initial_length)
    }
}

/// A load generator protocol that publishes to JetStream, spreading the clients over several streams. Each
/// reply contains the message's stream sequence number.
pub(crate) struct JetStreamProtocol {
    streams: usize,
    /// The lowest and highest acknowledged sequence number of each stream, keyed by stream name.
    sequence_ranges: BTreeMap<String, (u64, u64)>,
}

impl JetStreamProtocol {
    pub(crate) fn new(streams: usize) -> Self {
        Self { streams, sequence_ranges: BTreeMap::new() }
    }

    pub(crate) fn open_connection(client: usize, server: SocketAddr) -> Result<Connection> {
        let mut connection = Connection::open(server)?;
        connection.queue("CONNECT {\"verbose\":false,\"pedantic\":false}\r\n");
        connection.queue(&format!("SUB _a.{client}.* 1\r\nPING\r\n"));
        connection.wait_for_line("PONG", RESPONSE_TIMEOUT)?;
        Ok(connection)
    }

    /// Makes one attempt to create a stream, and returns the server's response. This can fail while the
    /// cluster is still forming.
    pub(crate) fn create_stream(server: SocketAddr, stream: usize, replicas: usize) -> Result<String> {
        let mut connection = Self::open_connection(0, server)?;
        let config = format!(
            "{{\"name\":\"S{stream}\",\"subjects\":[\"s{stream}\"],\"storage\":\"file\",\"retention\":\"limits\",\
             \"discard\":\"old\",\"num_replicas\":{replicas}}}"
        );
        let length = config.len();
        connection.queue(&format!("PUB $JS.API.STREAM.CREATE.S{stream} _a.0.0 {length}\r\n{config}\r\n"));
        let response =
            connection.wait_for("the new stream", RESPONSE_TIMEOUT, |line| Ok(line.starts_with('{')))?;
        if response.contains("\"error\"") || !response.contains("\"config\"") {
            bail!("cannot create a stream: {response}");
        }
        Ok(response)
    }

    fn record_acknowledgement(&mut self, subject: &str, body: &str) -> Result<u32> {
        let response: serde_json::Value = serde_json::from_str(body).with_context(|| body.to_owned())?;
        let stream =
            response["stream"].as_str().with_context(|| format!("the server rejected a message: {body}"))?;
        let number =
            response["seq"].as_u64().with_context(|| format!("the server rejected a message: {body}"))?;
        let (first, last) = self.sequence_ranges.entry(stream.to_owned()).or_insert((number, number));
        (*first, *last) = (number.min(*first), number.max(*last));
        subject
            .rsplit('.')
            .next()
            .and_then(|number| number.parse().ok())
            .context("unexpected subject of a reply")
    }
}

impl Protocol for JetStreamProtocol {
    fn encode_message(&mut self, client: usize, number: u32, out: &mut Vec<u8>) {
        write!(out, "PUB s{} _a.{client}.{number} {TEXT_BYTES}\r\n", client % self.streams)
            .expect("a Vec grows");
        write_text(number, out);
        out.extend_from_slice(b"\r\n");
    }

    fn read_acknowledgements(
        &mut self,
        _: usize,
        connection: &mut Connection,
        numbers: &mut Vec<u32>,
    ) -> Result<()> {
        let Connection { received, unsent: out, .. } = connection;
        let mut consumed = 0;
        while let Some(end) = received[consumed..].iter().position(|byte| *byte == b'\n') {
            let line = String::from_utf8_lossy(&received[consumed..consumed + end]).trim_end().to_owned();
            let mut after = consumed + end + 1;
            if line == "PING" {
                out.extend_from_slice(b"PONG\r\n");
            } else if line.starts_with("-ERR") {
                bail!("the server rejected a message: {line}");
            } else if let Some(head) = line.strip_prefix("MSG ") {
                let words: Vec<&str> = head.split(' ').collect();
                let length: usize = words.last().context("a reply without a length")?.parse()?;
                let Some(body) = received.get(after..after + length + 2) else { break };
                let body = String::from_utf8_lossy(body).into_owned();
                after += length + 2;
                numbers.push(self.record_acknowledgement(words[0], body.trim_end())?);
            }
            consumed = after;
        }
        received.drain(..consumed);
        Ok(())
    }

    fn stored_count(&self) -> Option<u64> {
        Some(self.sequence_ranges.values().map(|(first, last)| last - first + 1).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_acknowledgement_counts_once() {
        let mut protocol = JetStreamProtocol::new(1);
        let whole = b"MSG _a.3.7 1 25\r\n{\"stream\":\"S0\",\"seq\":912}\r\n";
        let mut connection = Connection::idle();
        assert!(connection.feed(&mut protocol, &whole[..30]).is_empty());
        assert_eq!(connection.feed(&mut protocol, &whole[30..]), [7]);
        assert_eq!((connection.received.len(), protocol.stored_count()), (0, Some(1)));
    }

    #[test]
    fn only_whole_lines_are_read() {
        let mut redis = RedisProtocol { reply_counts: vec![0], initial_length: 0, max_length: 0 };
        let mut connection = Connection::idle();
        assert_eq!(connection.feed(&mut redis, b":1\r\n:2\r\n:"), [0, 1]);
        assert_eq!((connection.received, redis.stored_count()), (b":".to_vec(), Some(2)));
    }
}
