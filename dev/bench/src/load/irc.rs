//! A minimal IRC client for the load generators.

use std::net::SocketAddr;

use anyhow::{Result, bail};

use super::{RESPONSE_TIMEOUT, channel_in_shard, closed_loop, connection::Connection, dialect::Dialect};

/// Whether a client requests the IRCv3 `echo-message` capability, with which the server sends each message
/// back to its sender after storing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Echo {
    On,
    Off,
}

/// Connects to `server`, registers as `nick`, and joins `channel`.
pub(crate) fn join(server: SocketAddr, nick: &str, channel: &str, echo: Echo) -> Result<Connection> {
    let mut connection = Connection::open(server)?;
    send_registration_and_join(&mut connection, nick, channel, echo)?;
    wait_joined(&mut connection)?;
    Ok(connection)
}

pub(crate) fn send_registration_and_join(
    connection: &mut Connection,
    nick: &str,
    channel: &str,
    echo: Echo,
) -> Result<()> {
    if echo == Echo::On {
        connection.queue("CAP REQ :echo-message\r\nCAP END\r\n");
    }
    connection.queue(&format!("NICK {nick}\r\nUSER bench 0 * :bench\r\nJOIN {channel}\r\n"));
    Ok(connection.flush()?)
}

pub(crate) fn wait_joined(connection: &mut Connection) -> Result<()> {
    connection.wait_for_line(" 366 ", RESPONSE_TIMEOUT).map(drop)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    Message(u32),
    /// The server rejected a message that this client sent.
    Rejection,
    Other,
}

/// Classifies a line received from a server. Returns an error for an IRC `ERROR` line, which closes the
/// connection.
///
/// This also recognizes messages from Redis and NATS, which deliver the message text on a separate line.
pub(super) fn parse_line(line: &str) -> Result<Line> {
    let text = line.rsplit_once('@').filter(|(head, _)| head.is_empty() || head.ends_with(" :"));
    Ok(match text.and_then(|(_, text)| text.split_once(' ')?.0.parse().ok()) {
        Some(number) => Line::Message(number),
        None if line.starts_with("ERROR ") => bail!("the server disconnected a client: {line}"),
        None if line.contains("FAIL ") => Line::Rejection,
        None => Line::Other,
    })
}

/// Measures the throughput and latency of chat nodes under closed-loop load, with `in_flight` messages
/// awaiting acknowledgement at any time.
///
/// Clients are distributed over `nodes`. Each client sends to its own channel, and the channels are
/// distributed over all `shards` shards.
pub(crate) fn measure_closed_loop(
    nodes: &[SocketAddr],
    shards: u16,
    in_flight: usize,
) -> Result<closed_loop::Measurement> {
    let name = |client| format!("f{in_flight}c{client}");
    let channel = |(client, shard)| channel_in_shard(&format!("#{}n", name(client)), shard, shards);
    let channels = (0..closed_loop::client_count(in_flight)).zip((1..=shards).cycle()).map(channel);
    let mut protocol = IrcProtocol(channels.collect());
    let joined = |(n, channel): (usize, &String)| join(nodes[n % nodes.len()], &name(n), channel, Echo::On);
    let connections = protocol.0.iter().enumerate().map(joined).collect::<Result<_>>()?;
    closed_loop::run(connections, &mut protocol, in_flight)
}

/// The IRC implementation of the closed-loop benchmark. Contains the channel name of each client.
///
/// A message counts as acknowledged when the server echoes it.
struct IrcProtocol(Vec<String>);

impl closed_loop::Protocol for IrcProtocol {
    fn encode_message(&mut self, client: usize, number: u32, out: &mut Vec<u8>) {
        Dialect::Irc.write_message(&self.0[client], number, out);
    }

    fn read_acknowledgements(
        &mut self,
        _: usize,
        connection: &mut Connection,
        numbers: &mut Vec<u32>,
    ) -> Result<()> {
        connection.drain_lines(|line| {
            match parse_line(line)? {
                Line::Message(number) => numbers.push(number),
                Line::Rejection => bail!("the server rejected a message: {line}"),
                Line::Other => {}
            }
            Ok(())
        })
    }
}
