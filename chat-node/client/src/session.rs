//! The sans-I/O handshake of a test client: it registers or resumes its session, and joins its channel. Lines
//! for the server are appended to `out`.

use std::{collections::BTreeMap, fmt::Write as _};

/// Maximum number of event streams whose last received position is sent in one `RESUME` line.
const MAX_STREAMS_PER_LINE: usize = 6;

/// Client state that persists across reconnects.
#[derive(Default)]
pub(crate) struct Session {
    pub(crate) name: String,
    pub(crate) channel: String,
    /// Tokens for resuming the session, oldest first. An older token stays valid until the server knows that
    /// the client has received the latest token.
    pub(crate) tokens: Vec<String>,
    /// The sequence number of the last event received from each of the server's event streams. The key is the
    /// msgid prefix that identifies the stream.
    stream_positions: BTreeMap<String, u64>,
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
            let seen: Vec<_> =
                self.stream_positions.iter().map(|(stream, at)| format!("{stream}-{at}")).collect();
            let mut parts = seen.chunks(MAX_STREAMS_PER_LINE).map(|seen| seen.join(","));
            push_line(out, format_args!("RESUME {token} {}", parts.next().as_deref().unwrap_or("*")));
            parts.for_each(|more| push_line(out, format_args!("RESUME + {more}")));
        } else {
            push_line(out, format_args!("NICK {0}\r\nUSER {0} 0 * :{0}", self.name));
        }
        push_line(out, format_args!("CAP END"));
    }

    /// Updates the resume position from a `msgid` or `chatroom.dev/seen` message tag. Ignores other tags.
    pub(crate) fn record_position_tag(&mut self, key: &str, value: &str) {
        if matches!(key, "msgid" | "chatroom.dev/seen")
            && let Some((stream, at)) = value.rsplit_once('-')
            && let Ok(at) = at.parse::<u64>()
        {
            match self.stream_positions.get_mut(stream) {
                Some(last) => *last = at.max(*last),
                None => drop(self.stream_positions.insert(stream.to_owned(), at)),
            }
        }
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
                self.stream_positions.clear();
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

pub(crate) fn push_line(out: &mut String, text: std::fmt::Arguments<'_>) {
    write!(out, "{text}\r\n").expect("writing to a String does not fail");
}
