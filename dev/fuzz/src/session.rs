//! Fuzz targets that feed client input to a worker of the session layer, backed by the real state machines.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use chat_features::FeatureLevel;
use chat_session::{ClientInfo, ConnectionId, Framing};
use chat_state::{command::Fingerprint, settings::Settings};
use contract::config::ConnectionLimits;

use self::room::Room;
use crate::{irc, samples, state};

#[path = "../../../chat-node/session/tests/session/harness/random.rs"]
mod random;
#[path = "../../../chat-node/session/tests/session/harness/room.rs"]
#[allow(dead_code, reason = "the transcript tests use more of this module than the fuzz targets do")]
mod room;

const PASSWORD: &str = "correct-horse";
const MAX_CLIENTS: usize = 12;
/// Simulated time in seconds within which a client must get a reply or be disconnected. This is long enough
/// to process a full queue of rate-limited commands.
const REPLY_TIMEOUT_SECS: usize = 3600;
/// Maximum total time in milliseconds by which the `@wait` commands in a fuzz input may advance the simulated
/// clock. This is long enough for a disconnected session to expire.
const MAX_WAIT_MS: u64 = 400_000;
/// Maximum number of Base64 characters in one `AUTHENTICATE` line.
const MAX_SASL_CHUNK_LEN: usize = 400;

/// Fuzzes IRC registration by sending `input` on a new connection, with the default rate limit.
pub(crate) fn fuzz_registration(input: &[u8]) {
    let mut chat = FuzzRoom::new(ConnectionLimits::default().command_burst);
    chat.register("bob", "");
    chat.send("bob", b"JOIN #a");
    for line in irc::split_lines(input, usize::MAX) {
        chat.send_line("alice", line.as_deref());
    }
    chat.assert_healthy();
}

/// Fuzzes a conversation between several IRC clients. `input` is a script in the format of the IRC test
/// transcripts.
///
/// A line that is not a valid script command is sent to the server verbatim, by a registered client.
///
/// `$token` expands to the sender's latest session resume token. Clients whose names start with the same
/// letter share that token.
pub(crate) fn fuzz_conversation(input: &[u8]) {
    let mut chat = FuzzRoom::new(10_000);
    chat.register("zoe", "message-tags labeled-response batch echo-message");
    for line in irc::split_lines(input, usize::MAX) {
        let text = line.as_deref().and_then(|line| str::from_utf8(line).ok());
        if text.and_then(|text| chat.run_step(text)).is_none() {
            chat.send_line("zoe", line.as_deref());
        }
    }
    chat.room.pause_logs(true, false);
    chat.room.pause_logs(false, false);
    chat.assert_healthy();
}

/// Returns the scripted IRC conversations of the test suite as fuzzer seeds, with the expected replies
/// removed.
pub(crate) fn transcript_seeds() -> Vec<Vec<u8>> {
    let without_captures = |line: &str| {
        let mut parts = line.split("${");
        let mut line = parts.next().unwrap_or_default().to_owned();
        for (_, rest) in parts.filter_map(|part| part.split_once('}')) {
            line += if line.ends_with("RESUME ") { "$token" } else { "1.0-4" };
            line += rest;
        }
        line + "\n"
    };
    let is_input = |line: &&str| {
        let first = line.split(' ').next().unwrap_or_default();
        let is_client_line = first.ends_with('>');
        let is_supported_step = first.starts_with('@') && !["@clear", "@closed", "@set"].contains(&first);
        is_client_line || is_supported_step
    };
    let inputs = |text: &Vec<u8>| {
        String::from_utf8_lossy(text)
            .lines()
            .filter(is_input)
            .map(without_captures)
            .collect::<String>()
            .into()
    };
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../chat-node/session/tests/transcripts");
    samples::read_files(directory, "").iter().map(inputs).collect()
}

/// Fuzzes SASL authentication.
///
/// The first line of `input` is the mechanism. Each further line is a client message before Base64 encoding,
/// in which `$nonce` is replaced by the server's nonce.
pub(crate) fn fuzz_sasl(input: &[u8]) {
    let mut chat = FuzzRoom::new(10_000);
    let text = String::from_utf8_lossy(input);
    let (mechanism, messages) = text.split_once('\n').unwrap_or(("PLAIN", &text));
    chat.send("ann", b"CAP REQ sasl");
    chat.send("ann", format!("AUTHENTICATE {mechanism}").as_bytes());
    let mut nonce = String::new();
    for message in messages.split('\n').take(8) {
        let encoded = STANDARD.encode(message.replacen("$nonce", &nonce, 1));
        let end = encoded.len().is_multiple_of(MAX_SASL_CHUNK_LEN).then_some(&b"+"[..]);
        let chunks = encoded.as_bytes().chunks(MAX_SASL_CHUNK_LEN).chain(end);
        let replies: Vec<_> =
            chunks.flat_map(|chunk| chat.send("ann", &[b"AUTHENTICATE ", chunk].concat())).collect();
        assert!(!replies.is_empty() || !chat.clients.contains_key("ann"), "a message got no reply");
        if replies.iter().any(|reply| reply.ends_with("logged in as ann")) {
            // Non-ASCII input may be normalized to the correct password.
            assert!(message.contains(PASSWORD) || !message.is_ascii(), "signed in without the password");
        }
        let challenge: Vec<_> =
            replies.iter().filter_map(|reply| reply.strip_prefix("AUTHENTICATE ")).collect();
        if let Some((last, full)) = challenge.split_last() {
            assert!(
                last.len() < MAX_SASL_CHUNK_LEN && full.iter().all(|chunk| chunk.len() == MAX_SASL_CHUNK_LEN),
                "{replies:?}"
            );
            let encoded = full.concat() + if *last == "+" { "" } else { last };
            let decoded = STANDARD.decode(encoded).expect("a challenge is Base64");
            nonce =
                String::from_utf8_lossy(&decoded).chars().skip(2).take_while(|char| *char != ',').collect();
        }
    }
    chat.assert_healthy();
}

/// An in-memory chat room with simulated clients, which validate every line that they receive.
struct FuzzRoom {
    room: Room,
    /// The open connections, keyed by client name.
    clients: BTreeMap<String, ConnectionId>,
    /// The latest session resume tokens, keyed by the first letter of the client's name. This lets a client
    /// resume the session of another client with the same initial.
    resume_tokens: BTreeMap<Option<char>, String>,
}

impl FuzzRoom {
    fn new(command_burst: u32) -> Self {
        let limits = ConnectionLimits { command_burst, ..ConnectionLimits::default() };
        let mut room = Room::new(2, Settings::default(), limits, FeatureLevel::SUPPORTED, |config| {
            config.identity_provider = Some("https://id.invalid".into());
            config.access.server_operators = vec!["ann".into()];
        });
        room.manage_account("ann", Some(PASSWORD));
        Self { room, clients: BTreeMap::new(), resume_tokens: BTreeMap::new() }
    }

    /// Executes `line` as a command of a test script. Returns `None` if it is not a valid command.
    fn run_step(&mut self, line: &str) -> Option<()> {
        let (verb, rest) = line.split_once(' ')?;
        let (first, others) = rest.split_once(' ').unwrap_or((rest, ""));
        match verb {
            "@register" => self.register(first, others),
            "@disconnect" => self.room.disconnect(self.clients.remove(first)?),
            "@account" if chat_protocol::name::is_valid_nick(first, 30) => {
                self.room.manage_account(first, Some(others));
            }
            "@hold" | "@release" => self.room.pause_logs(first == "directory", verb == "@hold"),
            "@wait" => {
                let left_ms = MAX_WAIT_MS.saturating_sub(self.room.now.monotonic_ms);
                self.room.advance_time(left_ms.min(u64::from(first.parse::<u16>().ok()?) * 1000));
            }
            _ => {
                let name = verb.strip_suffix('>')?;
                let token = self.resume_tokens.get(&name.chars().next()).map_or("", String::as_str);
                let line = rest.replacen("$token", token, 1);
                self.send(name, line.as_bytes());
            }
        }
        self.receive("");
        Some(())
    }

    fn register(&mut self, name: &str, capabilities: &str) {
        for line in format!("CAP REQ :{capabilities}\nNICK {name}\nUSER {name} 0 * :{name}\nCAP END").lines()
        {
            self.send(name, line.as_bytes());
        }
    }

    fn send(&mut self, name: &str, line: &[u8]) -> Vec<String> {
        self.send_line(name, Some(line))
    }

    /// Sends a line as the client `name`, connecting first if necessary, and returns the replies.
    ///
    /// A `line` of `None` simulates a line that exceeds the length limit.
    fn send_line(&mut self, name: &str, line: Option<&[u8]>) -> Vec<String> {
        if !self.clients.contains_key(name) && self.clients.len() < MAX_CLIENTS {
            let id = self.room.connect_as(ClientInfo {
                host: format!("192.0.2.{}", self.clients.len()),
                secure: true,
                framing: Framing::Tcp,
                certificate: Some(Fingerprint([1; 32])),
                is_gateway: true,
                must_resume: false,
            });
            self.clients.insert(name.to_owned(), id);
        }
        match (self.clients.get(name), line) {
            (Some(id), Some(line)) => self.room.send(*id, line),
            (Some(id), None) => self.room.send_too_long(*id),
            (None, _) => {}
        }
        self.receive(name)
    }

    /// Reads and validates the pending output of all clients. Returns the lines sent to `recipient`.
    fn receive(&mut self, recipient: &str) -> Vec<String> {
        let mut lines = Vec::new();
        self.clients.retain(|name, id| {
            let output = String::from_utf8(self.room.output(*id)).expect("output is UTF-8");
            for line in output.split_inclusive('\n').map(|line| irc::assert_valid_line(line.as_bytes())) {
                if let Some(token) = line.strip_prefix(":irc.test RESUME TOKEN ") {
                    self.resume_tokens.insert(name.chars().next(), token.to_owned());
                }
                if name == recipient {
                    lines.push(line.to_owned());
                }
            }
            let is_closed = self.room.closed.remove(id).is_some();
            if is_closed {
                assert!(output.contains("ERROR "), "a connection was closed without a reason");
                self.room.worker.remove_connection(*id);
            }
            !is_closed
        });
        lines
    }

    /// Asserts that the room still works after the fuzz input.
    ///
    /// Every client must get a reply to `PING` or be disconnected, and the room's state must be restorable
    /// from a snapshot.
    fn assert_healthy(mut self) {
        self.receive("");
        for name in self.clients.clone().keys() {
            let mut replies = self.send(name, b"PING end");
            let mut seconds = 0..REPLY_TIMEOUT_SECS;
            while self.clients.contains_key(name) && !replies.iter().any(|line| line.contains(" PONG ")) {
                seconds.next().expect("a client got no reply and was not disconnected");
                self.room.advance_time(1000);
                replies = self.receive(name);
            }
        }
        assert!(self.room.worker.stop_reason().is_none());
        state::assert_directory_round_trips(self.room.worker.directory());
        self.room.worker.channels().iter().for_each(state::assert_channel_shard_round_trips);
    }
}
