//! The sans-I/O handshake of a test client: it registers or resumes its session, and joins its channel. Lines
//! for the server are appended to `out`.

use std::fmt::Write as _;

use crate::stream_positions::StreamPositions;

/// Client state that persists across reconnects.
#[derive(Default)]
pub(crate) struct Session {
    pub(crate) name: String,
    pub(crate) channel: String,
    /// Tokens for resuming the session, oldest first. An older token stays valid until the server knows that
    /// the client has received the latest token.
    pub(crate) tokens: Vec<String>,
    pub(crate) stream_positions: StreamPositions,
    has_joined: bool,
    pub(crate) is_resuming: bool,
}

/// The effect that a line from the server had on the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionUpdate {
    /// The line did not change the session. The caller may process the line itself.
    Unaffected,
    /// The client has joined its channel and can send messages.
    Joined,
    /// The server rejected the latest resume token. The next connection tries the previous token.
    TokenRejected,
    /// The server rejected all resume tokens, so the client registers a new session.
    Lost,
}

impl Session {
    pub(crate) fn new(name: String, channel: String) -> Self {
        Self { name, channel, ..Self::default() }
    }

    /// Appends the handshake for a new connection to `out`: `RESUME` if there is a resume token, otherwise
    /// `NICK` and `USER`, and then `CAP END`.
    pub(crate) fn write_handshake(&mut self, out: &mut String) {
        self.is_resuming = !self.tokens.is_empty();
        if let Some(token) = self.tokens.last() {
            self.stream_positions.write_resume(token, out);
        } else {
            push_line(out, format_args!("NICK {0}\r\nUSER {0} 0 * :{0}", self.name));
        }
        push_line(out, format_args!("CAP END"));
    }

    /// Handles a line from the server, and appends any reply to `out`.
    ///
    /// `nick` is the line's sender. `words` holds the command and its first two parameters.
    pub(crate) fn receive(&mut self, nick: &str, words: [&str; 3], out: &mut String) -> SessionUpdate {
        match words {
            ["PING", token, _] => push_line(out, format_args!("PONG {token}")),
            ["RESUME", "TOKEN", token] => self.tokens.push(token.to_owned()),
            ["BATCH", "-resume", _] if self.is_resuming => {
                self.is_resuming = false;
                if self.has_joined {
                    return SessionUpdate::Joined;
                }
                push_line(out, format_args!("JOIN {}", self.channel));
            }
            ["376" | "422", ..] if !self.is_resuming => push_line(out, format_args!("JOIN {}", self.channel)),
            // The connection may close before the end of NAMES, and the server does not reply to a second
            // JOIN.
            ["JOIN", channel, _] if channel == self.channel && nick == self.name => self.has_joined = true,
            ["366", _, channel] if channel == self.channel => {
                self.has_joined = true;
                return SessionUpdate::Joined;
            }
            ["FAIL", "RESUME", "INVALID_TOKEN"] => {
                self.tokens.pop();
                if !self.tokens.is_empty() {
                    return SessionUpdate::TokenRejected;
                }
                self.has_joined = false;
                self.stream_positions = StreamPositions::default();
                self.write_handshake(out);
                return SessionUpdate::Lost;
            }
            _ => {}
        }
        SessionUpdate::Unaffected
    }

    /// Discards all but the latest `count` resume tokens.
    pub(crate) fn retain_latest_tokens(&mut self, count: usize) {
        self.tokens.drain(..self.tokens.len().saturating_sub(count));
    }
}

/// Appends `text` and a line ending to `out`.
pub fn push_line(out: &mut String, text: std::fmt::Arguments<'_>) {
    write!(out, "{text}\r\n").expect("writing to a String does not fail");
}
