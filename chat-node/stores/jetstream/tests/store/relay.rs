//! A relay between a node and a server, which shows the node a cluster whose servers are not equally
//! far. A real one is so only while a server catches up, and places consumers at random.

use std::{
    collections::BTreeSet,
    io::{self, BufRead, BufReader, Write},
    net::{SocketAddr, TcpStream},
    sync::{Arc, Mutex},
};

use chat_jetstream::{Options, test_server::TestServer};
use chat_log::shared::opening::CredentialFiles;
use fixtures::{StoreServer, relay};

pub(crate) struct Relay {
    address: SocketAddr,
    lag: Arc<Mutex<Lag>>,
}

/// Messages that the servers of consumers lack.
#[derive(Default)]
struct Lag {
    /// Messages that only the stream's leader has.
    missing: u64,
    /// The names of all consumers that have delivered something.
    consumers: BTreeSet<String>,
    /// The names of consumers that deliver nothing more.
    stuck: BTreeSet<String>,
}

impl Relay {
    pub(crate) fn start(server: &TestServer) -> Self {
        let (server, lag) = (server.address(), Arc::new(Mutex::new(Lag::default())));
        let of_threads = Arc::clone(&lag);
        let replies = move |from: &TcpStream, to: &TcpStream| pass_on(BufReader::new(from), to, &of_threads);
        let address = relay::start(harness::reserve(), move || server, relay::unchanged, replies);
        Self { address, lag }
    }

    /// Options of a node that connects through this relay.
    pub(crate) fn options(&self, server: &TestServer, shards: u16) -> Options {
        let url = server.write("relay", &format!("nats://{}\n", self.address));
        Options { files: CredentialFiles { url, ca: None }, ..server.options(shards) }
    }

    /// From now on the stream's leader reports so many messages more than consumers deliver.
    pub(crate) fn lag_by(&self, messages: u64) {
        self.lag.lock().expect("no thread panics").missing = messages;
    }

    /// The present consumers deliver nothing more, but send their idle heartbeats.
    pub(crate) fn stop_consumers(&self) {
        let mut lag = self.lag.lock().expect("no thread panics");
        let consumers = lag.consumers.clone();
        assert!(!consumers.is_empty(), "no consumer has delivered anything");
        lag.stuck.extend(consumers);
    }
}

/// Passes on what a server sends: lines, of which `MSG` and `HMSG` end with the size of a payload.
fn pass_on(mut server: impl BufRead, mut client: &TcpStream, lag: &Mutex<Lag>) -> io::Result<()> {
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
        // What a consumer delivers can be acknowledged to `$JS.ACK.stream.consumer.…`.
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

/// Changes the description of a stream; `None` if this is none.
fn add_to_last_sequence(payload: &[u8], messages: u64) -> Option<Vec<u8>> {
    const FIELD: &str = "\"last_seq\":";
    let (before, after) = std::str::from_utf8(payload).ok()?.split_once(FIELD)?;
    let end = after.find(|next: char| !next.is_ascii_digit())?;
    let last: u64 = after[..end].parse().ok()?;
    Some(format!("{before}{FIELD}{}{}", last + messages, &after[end..]).into_bytes())
}
