//! A proxy between a node and a NATS server that simulates a cluster with lagging servers.
//!
//! A real cluster is unsuitable for these tests: it lags only while a server catches up, and it places
//! consumers at random.

use std::{
    collections::BTreeSet,
    io::{self, BufRead, BufReader, Write},
    net::{SocketAddr, TcpStream},
    sync::{Arc, Mutex},
};

use chat_jetstream::{Options, test_server::TestServer};
use chat_log::shared::open::CredentialFiles;
use fixtures::{StoreServer, relay};

pub(crate) struct Relay {
    address: SocketAddr,
    lag: Arc<Mutex<Lag>>,
}

/// The simulated lag of the servers that host consumers.
#[derive(Default)]
struct Lag {
    /// Number of messages that only the stream leader has.
    missing: u64,
    /// Names of all consumers that have delivered a message.
    consumers: BTreeSet<String>,
    /// Names of the consumers whose messages the relay drops.
    stuck: BTreeSet<String>,
}

impl Relay {
    pub(crate) fn start(server: &TestServer) -> Self {
        let (server, lag) = (server.address(), Arc::new(Mutex::new(Lag::default())));
        let of_threads = Arc::clone(&lag);
        let replies =
            move |from: &TcpStream, to: &TcpStream| forward_replies(BufReader::new(from), to, &of_threads);
        let address = relay::start(harness::reserve(), move || server, relay::forward_unchanged, replies);
        Self { address, lag }
    }

    /// Returns the options for a node that connects through this relay.
    pub(crate) fn options(&self, server: &TestServer, shards: u16) -> Options {
        let url = server.write_file("relay", &format!("nats://{}\n", self.address));
        Options { files: CredentialFiles { url, ca: None }, ..server.options(shards) }
    }

    /// Makes the stream leader appear to be `messages` ahead of what consumers deliver.
    pub(crate) fn lag_by(&self, messages: u64) {
        self.lag.lock().expect("no thread panics").missing = messages;
    }

    /// Drops all further messages of the existing consumers. Their idle heartbeats still get through.
    pub(crate) fn stop_consumers(&self) {
        let mut lag = self.lag.lock().expect("no thread panics");
        let consumers = lag.consumers.clone();
        assert!(!consumers.is_empty(), "no consumer has delivered anything");
        lag.stuck.extend(consumers);
    }
}

/// Forwards the server's output to the client, applying `lag`.
///
/// The NATS protocol is line-based. `MSG` and `HMSG` lines end with the size of the payload that follows.
fn forward_replies(mut server: impl BufRead, mut client: &TcpStream, lag: &Mutex<Lag>) -> io::Result<()> {
    loop {
        let mut line = String::new();
        if server.read_line(&mut line)? == 0 {
            return Ok(());
        }
        let tokens: Vec<_> = line.split_whitespace().collect();
        let ["MSG" | "HMSG", ..] = tokens[..] else {
            client.write_all(line.as_bytes())?;
            continue;
        };
        let size: usize = tokens.last().and_then(|size| size.parse().ok()).expect("the size of a payload");
        let mut payload = vec![0; size + "\r\n".len()];
        server.read_exact(&mut payload)?;
        let mut lag = lag.lock().expect("no thread panics");
        // A message from a consumer has the reply subject `$JS.ACK.<stream>.<consumer>.…`.
        let acknowledged = tokens.iter().find_map(|token| token.strip_prefix("$JS.ACK."));
        if let Some(consumer) = acknowledged.and_then(|subject| subject.split('.').nth(1)) {
            lag.consumers.insert(consumer.to_owned());
            if lag.stuck.contains(consumer) {
                continue;
            }
        }
        if let Some(ahead) = add_to_last_sequence(&payload, lag.missing) {
            let head = line.trim_end().strip_suffix(&size.to_string()).expect("it ends with the size");
            line = format!("{head}{}\r\n", ahead.len() - "\r\n".len());
            payload = ahead;
        }
        drop(lag);
        client.write_all(&[line.as_bytes(), &payload].concat())?;
    }
}

/// Adds `messages` to `last_seq` in a stream info response. Returns `None` for any other payload.
fn add_to_last_sequence(payload: &[u8], messages: u64) -> Option<Vec<u8>> {
    const FIELD: &str = "\"last_seq\":";
    let (before, after) = std::str::from_utf8(payload).ok()?.split_once(FIELD)?;
    let end = after.find(|next: char| !next.is_ascii_digit())?;
    let last: u64 = after[..end].parse().ok()?;
    Some(format!("{before}{FIELD}{}{}", last + messages, &after[end..]).into_bytes())
}
