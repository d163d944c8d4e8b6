//! A client of a crowd, without its socket and clock: what it says, and what it makes of the answers. It is much
//! smaller than [`crate::client::Client`], so that one process can have thousands of them.
//!
//! Times count from any moment that all members have in common.

use std::time::Duration;

use crate::{
    sequence::{Faults, Sequence},
    session::{Progress, Session, line},
};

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
    session: Session,
    behavior: Behavior,
    writes: bool,
    pub is_here: bool,
    connected_at: Duration,
    /// Number of the last message that was sent, and when, until it is acknowledged.
    sent: u64,
    sent_at: Option<Duration>,
    next_write: Duration,
    /// Set while the room refuses to write: when to try again.
    retry_at: Option<Duration>,
    /// Messages of the channel's writer in this session; `None` before the first one.
    seen: Option<Sequence>,
    /// Faults of earlier sessions.
    earlier: Faults,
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
            session: Session::new(format!("m{number}"), format!("#crowd{}", number / behavior.channel_size)),
            behavior,
            writes: place == 0,
            is_here: false,
            connected_at: now,
            sent: 0,
            sent_at: None,
            // Each writes at a moment of its own.
            next_write: now + behavior.write_every.mul_f64(part.fract()),
            retry_at: None,
            seen: None,
            earlier: Faults::default(),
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

    /// Number of messages that this member has written.
    pub fn written(&self) -> u64 {
        self.sent
    }

    /// The faults that this member has seen, if its channel's writer has written at least so many messages. A member
    /// without any message may have joined after the last one.
    pub fn faults(&self, written: u64) -> Faults {
        self.seen.iter().map(|seen| seen.faults(written)).chain([self.earlier]).sum()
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
        self.session.begin(out);
    }

    pub fn disconnected(&mut self) {
        self.is_here = false;
        if !self.behavior.resumes {
            self.forget();
        }
    }

    fn forget(&mut self) {
        (self.earlier, self.seen) = (self.faults(0), None);
        // Nobody knows whether the message was stored, so its number is used again.
        self.sent -= u64::from(self.sent_at.take().is_some());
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
        let (id, channel) = (self.sent, &self.session.channel);
        line(out, format_args!("@chatroom.dev/id={id} PRIVMSG {channel} :{id}"));
    }

    pub fn receive(&mut self, text: &str, now: Duration, out: &mut String) -> Answer {
        let (tags, text) = match text.strip_prefix('@') {
            Some(tagged) => tagged.split_once(' ').unwrap_or((tagged, "")),
            None => ("", text),
        };
        for (key, value) in tags.split(';').filter_map(|tag| tag.split_once('=')) {
            self.session.see_tag(key, value);
        }
        let (source, text) = match text.strip_prefix(':') {
            Some(text) => text.split_once(' ').unwrap_or((text, "")),
            None => ("", text),
        };
        let mut words = text.split(' ');
        let words = [(); 3].map(|()| words.next().unwrap_or(""));
        match self.session.receive(source.split('!').next().unwrap_or(""), words, out) {
            Progress::Unaffected => return self.receive_other(words, now),
            Progress::Arrived => self.arrived(out),
            Progress::TokenRefused => return Answer::Leave,
            Progress::Lost => {
                self.lost_sessions += 1;
                self.forget();
            }
        }
        Answer::Nothing
    }

    fn receive_other(&mut self, words: [&str; 3], now: Duration) -> Answer {
        match words {
            ["RESUME", "TOKEN", _] => self.session.keep_tokens(2),
            ["NOTE", _, "DUPLICATE"] => return self.acknowledge(now),
            ["PRIVMSG", channel, text] if channel == self.session.channel => {
                // Members count their messages from 1.
                let count: u64 = text.strip_prefix(':').unwrap_or(text).parse().unwrap_or(0);
                if self.writes {
                    return if count == self.sent { self.acknowledge(now) } else { Answer::Nothing };
                }
                let number = count.saturating_sub(1);
                self.seen.get_or_insert_with(|| Sequence::beginning_at(number)).receive(number);
            }
            ["FAIL", "PRIVMSG", _] => self.retry_at = Some(now + RETRY_AFTER),
            // The nick of a session that still exists: its connection has not ended for the server yet.
            ["433" | "ERROR" | "FAIL", ..] => return Answer::Leave,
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
