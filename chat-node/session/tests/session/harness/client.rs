//! Shortcuts for tests that drive clients of a [`Room`] from Rust code instead of a transcript.

use chat_session::{ConnectionId, Framing};

use super::room::Room;

impl Room {
    /// Connects from `host`, registers with `nick`, and discards the welcome messages.
    pub(crate) fn register(&mut self, nick: &str, host: &str) -> ConnectionId {
        let id = self.connect(host, Framing::Tcp, false);
        let capabilities = "CAP REQ :echo-message message-tags standard-replies draft/message-redaction";
        let welcome =
            self.run(id, &[capabilities, &format!("NICK {nick}"), "USER test 0 * :Test", "CAP END"]);
        assert!(welcome.contains(" 001 "), "{welcome}");
        id
    }

    /// Sends `lines`, and returns all output that the connection has not read yet.
    pub(crate) fn run(&mut self, id: ConnectionId, lines: &[&str]) -> String {
        for line in lines {
            self.send(id, line.as_bytes());
        }
        String::from_utf8(self.output(id)).expect("the server writes UTF-8")
    }
}
