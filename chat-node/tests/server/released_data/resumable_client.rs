//! An IRC client that tracks the state needed to resume its session.

use std::{collections::BTreeMap, net::SocketAddr};

use serde::{Deserialize, Serialize};

use crate::client::{Client, tag};

/// Capabilities of a client that can resume its session.
pub(super) const RESUMABLE: &str = "message-tags batch echo-message server-time standard-replies setname \
                                    draft/chathistory chatroom.dev/id chatroom.dev/resume";

/// A connected client with its session.
pub(super) struct ResumableClient {
    client: Client,
    session: Session,
    /// All lines received since the registration.
    received: Vec<String>,
}

/// The data that a client needs to resume its session.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) nick: String,
    pub(super) token: String,
    /// Latest position seen in each stream, keyed by the part of the msgid before the position.
    seen: BTreeMap<String, u64>,
}

impl Session {
    /// Returns the IRC commands that resume this session.
    pub(super) fn resume_commands(&self) -> [String; 4] {
        let seen: Vec<_> =
            self.seen.iter().map(|(stream, position)| format!("{stream}-{position}")).collect();
        [
            "CAP LS 302".to_owned(),
            format!("CAP REQ :{RESUMABLE}"),
            format!(
                "RESUME {} {}",
                self.token,
                if seen.is_empty() { "*".to_owned() } else { seen.join(",") }
            ),
            "CAP END".to_owned(),
        ]
    }
}

/// Returns the text of a PRIVMSG line.
pub(super) fn privmsg_text(line: &str) -> Option<&str> {
    Some(line.split_once(" PRIVMSG ")?.1.split_once(" :")?.1)
}

impl ResumableClient {
    /// Connects and registers a new client.
    pub(super) fn register(address: SocketAddr, nick: &str, capabilities: &str) -> Self {
        Self::from_registered(Client::connect(address).register(nick, capabilities), nick)
    }

    /// Connects and signs in to the account named `nick`.
    pub(super) fn sign_in(address: SocketAddr, nick: &str, password: &str) -> Self {
        Self::sign_in_with(address, nick, password, "")
    }

    pub(super) fn sign_in_with(address: SocketAddr, nick: &str, password: &str, capabilities: &str) -> Self {
        let mut client = Client::connect(address);
        client.send(&format!("PASS {password}"));
        Self::from_registered(client.register(nick, capabilities), nick)
    }

    pub(super) fn from_registered(client: Client, nick: &str) -> Self {
        let session = Session { nick: nick.to_owned(), ..Session::default() };
        let mut this = Self { client, session, received: Vec::new() };
        this.sync();
        this
    }

    /// Resumes a session on a new connection, and reads the missed messages.
    pub(super) fn resume(address: SocketAddr, session: Session) -> Self {
        let mut this = Self { client: Client::connect(address), session, received: Vec::new() };
        for line in this.session.resume_commands() {
            this.client.send(&line);
        }
        this.wait("RESUME SUCCESS");
        // The client's PONG invalidates the previous token.
        this.wait("PING ");
        this.sync();
        this
    }

    pub(super) fn quit(mut self, reason: &str) {
        self.client.send(&format!("QUIT :{reason}"));
        self.client.read_until_closed();
    }

    /// Closes the connection without a QUIT.
    pub(super) fn drop_connection(self) -> Session {
        self.session
    }

    pub(super) fn session(&self) -> &Session {
        &self.session
    }

    /// Sends commands, and waits after each until the server has processed it.
    pub(super) fn run<'a>(&mut self, commands: impl IntoIterator<Item = &'a str>) {
        for command in commands {
            self.client.send(command);
            self.sync();
        }
    }

    /// Sends `command`, and reads until a line contains `expected`.
    pub(super) fn send_and_wait(&mut self, command: &str, expected: &str) {
        self.send_and_wait_any(command, &[expected]);
    }

    /// Sends `command`, reads until a line contains any of the `expected` texts, and returns that line.
    pub(super) fn send_and_wait_any(&mut self, command: &str, expected: &[&str]) -> String {
        self.client.send(command);
        self.wait_any(expected)
    }

    /// Returns the texts of the latest 100 messages in the conversation with `target`, oldest first.
    pub(super) fn history(&mut self, target: &str) -> Vec<String> {
        self.request(&format!("CHATHISTORY LATEST {target} * 100"))
            .iter()
            .filter_map(|line| privmsg_text(line))
            .map(str::to_owned)
            .collect()
    }

    /// Sends a command, and returns the lines that arrive until the server has processed it.
    pub(super) fn request(&mut self, command: &str) -> Vec<String> {
        let before = self.received.len();
        self.run([command]);
        self.received[before..].to_vec()
    }

    /// Returns the latest received line that contains `part`. Waits for such a line if none has arrived yet.
    pub(super) fn find_or_wait(&mut self, part: &str) -> String {
        let found = self.received.iter().rfind(|line| line.contains(part)).cloned();
        found.unwrap_or_else(|| self.wait(part))
    }

    /// Sends a PING and reads until its PONG, so that the server has replied to all earlier commands.
    pub(super) fn sync(&mut self) {
        self.client.send("PING settled");
        self.wait("PONG");
    }

    /// Reads until a line contains `part`, and returns that line.
    pub(super) fn wait(&mut self, part: &str) -> String {
        self.wait_any(&[part])
    }

    fn wait_any(&mut self, parts: &[&str]) -> String {
        let is_last = |line: &str| parts.iter().any(|part| line.contains(part));
        let mut lines = self.client.read_until(&format!("a line with any of {parts:?}"), is_last);
        lines.iter().for_each(|line| self.record_line(line));
        let last = lines.pop().expect("the awaited line");
        self.client.reply_to_ping(&last);
        last
    }

    fn record_line(&mut self, line: &str) {
        self.received.push(line.to_owned());
        if let Some((_, token)) = line.split_once(" RESUME TOKEN ") {
            token.clone_into(&mut self.session.token);
        }
        for name in ["msgid", "chatroom.dev/seen"] {
            let Some((stream, position)) = tag(line, name).and_then(|msgid| msgid.rsplit_once('-')) else {
                continue;
            };
            let newest = self.session.seen.entry(stream.to_owned()).or_default();
            *newest = position.parse::<u64>().expect("a position").max(*newest);
        }
    }
}
