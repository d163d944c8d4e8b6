//! A client's way into its channel, without socket and clock: it registers or resumes, and joins. Lines for the server
//! are appended to `out`.

use std::{collections::BTreeMap, fmt::Write as _};

/// Streams in one `RESUME` line.
const STREAMS_A_LINE: usize = 6;

/// The state of a client that outlasts its connections.
#[derive(Default)]
pub(crate) struct Session {
    pub(crate) name: String,
    pub(crate) channel: String,
    /// Resume tokens, newest last. An older one stays valid until the server knows that the newest one has arrived.
    pub(crate) tokens: Vec<String>,
    /// Last position seen in each stream.
    streams: BTreeMap<String, u64>,
    has_joined: bool,
    pub(crate) is_resuming: bool,
}

/// The consequence of a line of the server for a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The line is left to the client.
    Unaffected,
    /// The client is in its channel, and may write.
    Arrived,
    /// The server does not know the newest token. The next connection tries the one before.
    TokenRefused,
    /// The server knows none of the tokens, and the client registers again.
    Lost,
}

impl Session {
    pub(crate) fn new(name: String, channel: String) -> Self {
        Self { name, channel, ..Self::default() }
    }

    /// Resumes or registers, and ends the negotiation of capabilities.
    pub(crate) fn begin(&mut self, out: &mut String) {
        self.is_resuming = !self.tokens.is_empty();
        if let Some(token) = self.tokens.last() {
            let seen: Vec<_> = self.streams.iter().map(|(stream, at)| format!("{stream}-{at}")).collect();
            let mut parts = seen.chunks(STREAMS_A_LINE).map(|seen| seen.join(","));
            line(out, format_args!("RESUME {token} {}", parts.next().as_deref().unwrap_or("*")));
            parts.for_each(|more| line(out, format_args!("RESUME + {more}")));
        } else {
            line(out, format_args!("NICK {0}\r\nUSER {0} 0 * :{0}", self.name));
        }
        line(out, format_args!("CAP END"));
    }

    /// Records the position in a tag of a received line, if it has one. A resume continues from there.
    pub(crate) fn see_tag(&mut self, key: &str, value: &str) {
        if matches!(key, "msgid" | "chatroom.dev/seen")
            && let Some((stream, at)) = value.rsplit_once('-')
            && let Ok(at) = at.parse::<u64>()
        {
            match self.streams.get_mut(stream) {
                Some(last) => *last = at.max(*last),
                None => drop(self.streams.insert(stream.to_owned(), at)),
            }
        }
    }

    /// Handles a line from this nick: its command and its first two parameters.
    pub(crate) fn receive(&mut self, nick: &str, words: [&str; 3], out: &mut String) -> Progress {
        match words {
            ["PING", token, _] => line(out, format_args!("PONG {token}")),
            ["RESUME", "TOKEN", token] => self.tokens.push(token.to_owned()),
            ["BATCH", "-resume", _] if self.is_resuming => {
                self.is_resuming = false;
                if self.has_joined {
                    return Progress::Arrived;
                }
                line(out, format_args!("JOIN {}", self.channel));
            }
            ["376" | "422", ..] if !self.is_resuming => line(out, format_args!("JOIN {}", self.channel)),
            // The connection may end before the list of members does, and a second JOIN has no answer.
            ["JOIN", channel, _] if channel == self.channel && nick == self.name => self.has_joined = true,
            ["366", _, channel] if channel == self.channel => {
                self.has_joined = true;
                return Progress::Arrived;
            }
            ["FAIL", "RESUME", "INVALID_TOKEN"] => {
                self.tokens.pop();
                if !self.tokens.is_empty() {
                    return Progress::TokenRefused;
                }
                self.has_joined = false;
                self.streams.clear();
                self.begin(out);
                return Progress::Lost;
            }
            _ => {}
        }
        Progress::Unaffected
    }

    /// Forgets all resume tokens but so many of the newest.
    pub(crate) fn keep_tokens(&mut self, count: usize) {
        self.tokens.drain(..self.tokens.len().saturating_sub(count));
    }
}

pub(crate) fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    write!(out, "{text}\r\n").expect("writing to a String does not fail");
}
