//! A client of a crowd, without its socket and clock: what it says, and what it makes of the answers. It is much
//! smaller than [`crate::client::Client`], so that one process can have thousands of them.
//!
//! Times count from any moment that all members have in common.

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use crate::irc::resume_lines;

const CAPABILITIES: &str =
    "message-tags server-time batch echo-message labeled-response standard-replies chatroom.dev/id";
const RESUME: &str = "chatroom.dev/resume";
/// Time in which a connection must lead into the room, and a message be acknowledged. Most clients wait for longer.
const PATIENCE: Duration = Duration::from_secs(4);
/// Time until a message that was refused is sent again.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The data that all members have in common.
#[derive(Clone, Copy, Debug)]
pub struct Behavior {
    /// Members of each channel. The first one writes.
    pub channel_size: usize,
    pub write_every: Duration,
    /// Whether members resume their sessions. Others register again, and miss what was said meanwhile.
    pub resumes: bool,
}

pub struct Member {
    name: String,
    channel: String,
    behavior: Behavior,
    writes: bool,
    /// Resume tokens, newest last.
    tokens: Vec<String>,
    /// Last position seen in each stream.
    streams: BTreeMap<String, u64>,
    has_joined: bool,
    is_resuming: bool,
    pub is_here: bool,
    connected_at: Duration,
    /// Number of the last message that was sent, and when, until it is acknowledged.
    sent: u64,
    sent_at: Option<Duration>,
    next_write: Duration,
    /// Set while the room refuses to write: when to try again.
    retry_at: Option<Duration>,
    /// Number of the last message of the channel's writer.
    seen: u64,
    pub lost: u64,
    pub repeated: u64,
    pub lost_sessions: u64,
}

/// The consequence of a line of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Nothing,
    /// The member's message has been stored after so long.
    Acknowledged(Duration),
    /// The member closes its connection, and tries another one.
    Leave,
}

impl Member {
    /// `number` is unique in the room.
    pub fn new(number: usize, behavior: Behavior, now: Duration) -> Self {
        let place = number % behavior.channel_size;
        let part = number as f64 * 0.618;
        Self {
            name: format!("m{number}"),
            channel: format!("#crowd{}", number / behavior.channel_size),
            behavior,
            writes: place == 0,
            tokens: Vec::new(),
            streams: BTreeMap::new(),
            has_joined: false,
            is_resuming: false,
            is_here: false,
            connected_at: now,
            sent: 0,
            sent_at: None,
            // Each writes at a moment of its own.
            next_write: now + behavior.write_every.mul_f64(part.fract()),
            retry_at: None,
            seen: 0,
            lost: 0,
            repeated: 0,
            lost_sessions: 0,
        }
    }

    pub fn channel_size(&self) -> usize {
        self.behavior.channel_size
    }

    /// Whether a message waits for its acknowledgement.
    pub fn waits(&self) -> bool {
        self.sent_at.is_some()
    }

    /// Number of messages of the channel's writer, as this member knows it.
    pub fn messages(&self) -> u64 {
        if self.writes { self.sent } else { self.seen }
    }

    /// Whether the member has waited for too long, and closes its connection.
    pub fn gives_up(&self, now: Duration) -> bool {
        let waits = self.sent_at.filter(|_| self.retry_at.is_none());
        let since = if self.is_here { waits } else { Some(self.connected_at) };
        since.is_some_and(|since| now > since.max(self.connected_at) + PATIENCE)
    }

    /// The first lines on a new connection.
    pub fn connected(&mut self, now: Duration, out: &mut String) {
        (self.is_here, self.connected_at) = (false, now);
        line(out, format_args!("CAP REQ :{CAPABILITIES}"));
        if self.behavior.resumes {
            line(out, format_args!("CAP REQ :{RESUME}"));
        }
        match self.tokens.last() {
            Some(token) => {
                self.is_resuming = true;
                resume_lines(token, &self.streams).iter().for_each(|text| line(out, format_args!("{text}")));
            }
            None => self.register(out),
        }
        line(out, format_args!("CAP END"));
    }

    pub fn disconnected(&mut self) {
        self.is_here = false;
        if !self.behavior.resumes {
            self.forget();
        }
    }

    fn forget(&mut self) {
        self.tokens.clear();
        self.streams.clear();
        (self.has_joined, self.seen) = (false, 0);
        // Nobody knows whether the message was stored, so its number is used again.
        self.sent -= u64::from(self.sent_at.take().is_some());
    }

    fn register(&self, out: &mut String) {
        line(out, format_args!("NICK {}\r\nUSER crowd 0 * :{}", self.name, self.name));
    }

    /// Sends a refused message again, or the next one if there is to be one, when it is time.
    pub fn write(&mut self, now: Duration, may_begin: bool, out: &mut String) {
        if self.retry_at.take_if(|at| now >= *at).is_some() && self.is_here {
            self.send(out);
        }
        if may_begin && self.writes && self.is_here && self.sent_at.is_none() && now >= self.next_write {
            self.sent += 1;
            self.sent_at = Some(now);
            self.next_write = (self.next_write + self.behavior.write_every).max(now);
            self.send(out);
        }
    }

    fn send(&self, out: &mut String) {
        let (id, channel) = (self.sent, &self.channel);
        line(out, format_args!("@chatroom.dev/id={id} PRIVMSG {channel} :{id}"));
    }

    pub fn receive(&mut self, text: &str, now: Duration, out: &mut String) -> Answer {
        let (tags, text) = match text.strip_prefix('@') {
            Some(tagged) => tagged.split_once(' ').unwrap_or((tagged, "")),
            None => ("", text),
        };
        for tag in tags.split(';') {
            let Some((key, value)) = tag.split_once('=') else { continue };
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
        let (source, text) = match text.strip_prefix(':') {
            Some(text) => text.split_once(' ').unwrap_or((text, "")),
            None => ("", text),
        };
        let mut words = text.split(' ');
        let (verb, first, second) =
            (words.next().unwrap_or(""), words.next().unwrap_or(""), words.next().unwrap_or(""));
        match verb {
            "PING" => line(out, format_args!("PONG {first}")),
            "RESUME" if first == "TOKEN" => {
                // The one before stays valid until the server knows that this one has arrived.
                self.tokens.drain(..self.tokens.len().saturating_sub(1));
                self.tokens.push(second.to_owned());
            }
            "BATCH" if first == "-resume" => {
                self.is_resuming = false;
                if self.has_joined {
                    self.arrived(out);
                } else {
                    line(out, format_args!("JOIN {}", self.channel));
                }
            }
            "376" | "422" if !self.is_resuming => line(out, format_args!("JOIN {}", self.channel)),
            // The connection may end before the list of members does, and a second JOIN has no answer.
            "JOIN" if first == self.channel && source.split('!').next() == Some(&self.name) => {
                self.has_joined = true;
            }
            "366" if second == self.channel => {
                self.has_joined = true;
                self.arrived(out);
            }
            "FAIL" if (first, second) == ("RESUME", "INVALID_TOKEN") => {
                self.tokens.pop();
                if !self.tokens.is_empty() {
                    return Answer::Leave;
                }
                self.lost_sessions += 1;
                self.is_resuming = false;
                self.forget();
                self.register(out);
                line(out, format_args!("CAP END"));
            }
            "NOTE" if second == "DUPLICATE" => return self.acknowledge(now),
            "PRIVMSG" if first == self.channel => {
                let number = second.strip_prefix(':').unwrap_or(second).parse().unwrap_or(0);
                if self.writes {
                    return if number == self.sent { self.acknowledge(now) } else { Answer::Nothing };
                }
                if self.seen > 0 && number <= self.seen {
                    self.repeated += 1;
                } else if self.seen > 0 {
                    self.lost += number - self.seen - 1;
                }
                self.seen = self.seen.max(number);
            }
            "FAIL" if first == "PRIVMSG" => self.retry_at = Some(now + RETRY_AFTER),
            // The nick of a session that still exists: its connection has not ended for the server yet.
            "433" | "ERROR" | "FAIL" => return Answer::Leave,
            _ => {}
        }
        Answer::Nothing
    }

    fn acknowledge(&mut self, now: Duration) -> Answer {
        self.sent_at.take().map_or(Answer::Nothing, |at| Answer::Acknowledged(now - at))
    }

    fn arrived(&mut self, out: &mut String) {
        if !self.is_here {
            self.is_here = true;
            if self.sent_at.is_some() {
                self.send(out);
            }
        }
    }
}

fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    write!(out, "{text}\r\n").expect("writing to a String does not fail");
}
