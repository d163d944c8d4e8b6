//! The load of the `soak` benchmark: guests who connect, write messages and leave.
//!
//! Nicks and temporary channels are never reused, so that any state which outlives them accumulates.

use std::{collections::VecDeque, net::SocketAddr};

use anyhow::{Context, Result, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::rand::{SecureRandom, SystemRandom};

use crate::load::{RESPONSE_TIMEOUT, connection::Connection};

const CONNECTED_GUESTS: usize = 16;
const GUESTS_PER_TEMPORARY_CHANNEL: usize = 4;
/// Number of messages that each guest writes to a declared channel. It is below the default command burst.
const MESSAGES_PER_GUEST: usize = 12;
/// Number of random bytes in a message, which keep the history from being compressed to nothing.
const RANDOM_BYTES_PER_MESSAGE: usize = 240;
/// Number of source addresses that the guests cycle through. They spread the storage quota, which is per address.
const SOURCE_ADDRESSES: usize = 5_000;

/// How a guest leaves the room.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    Quit,
    /// The guest closes its socket, which ends its session.
    Disconnect,
    /// The guest closes its socket, and its resumable session expires later.
    DisconnectResumable,
}

pub(super) struct Guests {
    nodes: Vec<SocketAddr>,
    declared_channels: Vec<String>,
    /// The connected guests, oldest first.
    connected: VecDeque<(Connection, Departure)>,
    session_count: usize,
}

impl Guests {
    pub(super) fn new(nodes: Vec<SocketAddr>, declared_channels: Vec<String>) -> Self {
        Self { nodes, declared_channels, connected: VecDeque::new(), session_count: 0 }
    }

    pub(super) fn session_count(&self) -> usize {
        self.session_count
    }

    /// Connects a new guest, and waits until its messages are acknowledged. Then lets the oldest guest leave.
    pub(super) fn replace_oldest(&mut self) -> Result<()> {
        let number = self.session_count;
        self.session_count += 1;
        let departures = [Departure::Quit, Departure::Disconnect, Departure::DisconnectResumable];
        // The kind changes after each round of the nodes, so that every node sees every kind.
        let departure = departures[number / self.nodes.len() % departures.len()];
        let connection = self.join_and_write(number, departure).with_context(|| format!("guest {number}"))?;
        self.connected.push_back((connection, departure));
        if self.connected.len() > CONNECTED_GUESTS
            && let Some((mut connection, Departure::Quit)) = self.connected.pop_front()
        {
            connection.queue("QUIT\r\n");
            connection.wait_for_line("ERROR ", RESPONSE_TIMEOUT)?;
        }
        Ok(())
    }

    fn join_and_write(&self, number: usize, departure: Departure) -> Result<Connection> {
        let node = self.nodes[number % self.nodes.len()];
        let mut connection = Connection::start_from_address(number % SOURCE_ADDRESSES, node)?;
        let resume = if departure == Departure::DisconnectResumable { " chatroom.dev/resume" } else { "" };
        let declared = &self.declared_channels[number % self.declared_channels.len()];
        let temporary = format!("#temporary{}", number / GUESTS_PER_TEMPORARY_CHANNEL);
        connection.queue(&format!(
            "CAP REQ :batch echo-message message-tags{resume}\r\nNICK guest{number}\r\nUSER guest 0 * :guest\r\n\
             CAP END\r\nJOIN {declared},{temporary}\r\n"
        ));
        for _ in 0..MESSAGES_PER_GUEST {
            let mut bytes = [0; RANDOM_BYTES_PER_MESSAGE];
            SystemRandom::new().fill(&mut bytes).ok().context("cannot generate random bytes")?;
            connection.queue(&format!("PRIVMSG {declared} :{}\r\n", STANDARD.encode(bytes)));
        }
        connection.queue(&format!("PRIVMSG guest{} :hello\r\n", number.saturating_sub(1)));
        connection.queue(&format!("PRIVMSG {temporary} :hello\r\n"));
        let mut unacknowledged = MESSAGES_PER_GUEST + 2;
        let own_prefix = format!(":guest{number}!");
        connection.wait_for("the echoes of all messages", RESPONSE_TIMEOUT, |line| {
            ensure!(!line.contains("FAIL "), "the node rejected a command");
            unacknowledged -= usize::from(line.contains(&own_prefix) && line.contains(" PRIVMSG "));
            Ok(unacknowledged == 0)
        })?;
        // A session can be resumed only if its client was heard from after the welcome.
        connection.queue("PING welcomed\r\n");
        connection.wait_for_line("PONG", RESPONSE_TIMEOUT)?;
        Ok(connection)
    }
}
