//! A simulated client. It sends real IRC lines, records everything that it receives, and reports
//! violations.

mod account;
mod act;
mod handle_line;
mod line;
mod loss;
mod resume;
mod session;
mod view;

pub(crate) use act::CHANNELS;
use std::collections::BTreeMap;

pub(crate) use self::{
    account::check_accounts,
    session::{Capabilities, ClientSession, SeenEvent, describe_event, first_word},
    view::View,
};
use crate::{env::Env, reference::ReferenceReplica, rng::Rng, violation::Violation};

/// A message without an answer is sent again after this time, with the same id.
const RETRY_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Offline,
    Registering,
    Resuming,
    Ready,
}

pub(crate) struct Client {
    number: usize,
    kind: Capabilities,
    pub(crate) phase: Phase,
    /// One for each registration; the last is the current one.
    pub(crate) sessions: Vec<ClientSession>,
    pub(crate) view: View,
    resume_window_ms: u64,
    /// The client's own nick is an account.
    is_registered: bool,
    token: Option<String>,
    /// The token before. It is valid until the newest one is confirmed.
    previous_token: Option<String>,
    /// Newest position seen in each stream, and the command of its line.
    newest: BTreeMap<String, (u64, String)>,
    /// The last gap that was reported in each shard: the lineage and the position at which the
    /// stream continues.
    reported_gaps: BTreeMap<u16, (u32, u64)>,
    /// Newest message in each channel that the client is in.
    newest_message: BTreeMap<String, u64>,
    batches: BTreeMap<String, Batch>,
    /// Messages without an answer, by id.
    pending_messages: BTreeMap<u64, PendingMessage>,
    next_id: u64,
    texts: u64,
    /// The server confirmed the session on this connection.
    attached: bool,
    /// A gap was reported, and the client has not received its channels again yet.
    gap_reported: bool,
    /// Time since which the session has no connection, as far as the client knows.
    cut_at_ms: u64,
    /// Time at which the server ended the current connection. The client may notice later.
    ended_at_ms: Option<u64>,
    resumed_nick: String,
    nicks_tried: u64,
    pub(crate) connect_at_ms: u64,
    /// The client does not read or write until then.
    pub(crate) stalled_until_ms: u64,
    /// Its next command is QUIT.
    pub(crate) quits_next: bool,
    output: Vec<u8>,
    input: Vec<u8>,
}

struct PendingMessage {
    target: String,
    text: String,
    sent_at_ms: u64,
    /// The message was refused for now, and is sent again.
    refused: bool,
}

struct Batch {
    kind: String,
    label: Option<String>,
    /// Shard and position of each message in a history batch.
    history: Vec<(u16, u64)>,
    target: String,
}

impl Client {
    pub(crate) fn new(number: usize, resume_window_ms: u64, rng: &mut Rng) -> Self {
        let extras = u8::try_from(rng.below(64)).unwrap_or(0);
        let kind = match if number == 0 { 0 } else { rng.below(4) } {
            0 | 1 => Capabilities {
                resume: true,
                ids: true,
                echo: true,
                labels: !rng.one_in(3),
                tags: true,
                extras,
            },
            2 => {
                let tags = rng.one_in(2);
                let echo = tags && rng.one_in(2);
                Capabilities {
                    resume: false,
                    ids: tags && echo && rng.one_in(2),
                    echo,
                    labels: tags,
                    tags,
                    extras,
                }
            }
            _ => Capabilities::default(),
        };
        Self {
            number,
            kind,
            phase: Phase::Offline,
            sessions: Vec::new(),
            view: View::default(),
            resume_window_ms,
            is_registered: false,
            token: None,
            previous_token: None,
            newest: BTreeMap::new(),
            reported_gaps: BTreeMap::new(),
            newest_message: BTreeMap::new(),
            batches: BTreeMap::new(),
            pending_messages: BTreeMap::new(),
            next_id: 1,
            texts: 0,
            attached: false,
            gap_reported: false,
            cut_at_ms: 0,
            ended_at_ms: None,
            resumed_nick: String::new(),
            nicks_tried: 0,
            connect_at_ms: 0,
            stalled_until_ms: 0,
            quits_next: false,
            output: Vec::new(),
            input: Vec::new(),
        }
    }

    pub(crate) fn session(&mut self) -> &mut ClientSession {
        self.sessions.last_mut().expect("a client registers before it speaks")
    }

    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Whether the client is connected and waits for nothing.
    pub(crate) fn is_settled(&self) -> bool {
        self.phase == Phase::Ready
            && self.pending_messages.is_empty()
            && self.batches.is_empty()
            && self.view.is_complete()
            && self.output.is_empty()
    }

    pub(crate) fn pending_count(&self) -> usize {
        self.pending_messages.len()
    }

    fn send_line(&mut self, line: &str) {
        self.output.extend_from_slice(line.as_bytes());
        self.output.extend_from_slice(b"\r\n");
    }

    /// Registers or resumes on a new connection.
    pub(crate) fn connected(&mut self, env: &mut Env) {
        self.ended_at_ms = None;
        self.input.clear();
        self.output.clear();
        self.batches.clear();
        let capabilities = self.kind.request_list();
        if !capabilities.is_empty() {
            self.send_line("CAP LS 302");
            self.send_line(&format!("CAP REQ :{capabilities}"));
        }
        match self.token.clone() {
            Some(token) => {
                self.phase = Phase::Resuming;
                self.request_resume(&token, env);
            }
            None => self.register(env),
        }
        if !capabilities.is_empty() {
            self.send_line("CAP END");
        }
    }

    fn request_resume(&mut self, token: &str, env: &mut Env) {
        let seen: Vec<String> =
            self.newest.iter().map(|(stream, (position, _))| format!("{stream}-{position}")).collect();
        if seen.is_empty() {
            self.send_line(&format!("RESUME {token} *"));
        } else if !self.output.ends_with(b"\r\n") {
            // Capability negotiation is over, so the server acts on the first line.
            self.send_line(&format!("RESUME {token} {}", seen.join(",")));
        } else {
            let (first, more) = seen.split_at(1 + env.rng.index(seen.len()));
            self.send_line(&format!("RESUME {token} {}", first.join(",")));
            if !more.is_empty() {
                self.send_line(&format!("RESUME + {}", more.join(",")));
            }
        }
    }

    /// Registers as a new user.
    fn register(&mut self, env: &mut Env) {
        if let Some(session) = self.sessions.last_mut() {
            session.over = true;
        }
        let username = format!("c{}l{}", self.number, self.sessions.len());
        // The server marks an unverified user name with a tilde.
        self.sessions.push(ClientSession {
            username: format!("~{username}"),
            kind: self.kind,
            ..ClientSession::default()
        });
        self.view = View::default();
        self.newest.clear();
        self.reported_gaps.clear();
        self.newest_message.clear();
        self.pending_messages.clear();
        self.next_id = 1 + env.rng.below(3);
        self.token = None;
        self.previous_token = None;
        self.attached = false;
        self.phase = Phase::Registering;
        self.sign_in(env);
        let nick = self.new_nick(env);
        self.send_line(&format!("NICK {nick}"));
        self.send_line(&format!("USER {username} 0 * :client {}", self.number));
    }

    fn new_nick(&mut self, env: &mut Env) -> String {
        self.nicks_tried += 1;
        // Some nicks are wanted by several clients. Somebody who signs in would share the user of an earlier
        // session that still has the nick.
        if !self.is_registered && env.rng.one_in(4) {
            return (*env.rng.pick(&["fox", "Owl", "hare"])).to_owned();
        }
        format!("n{}x{}", self.number, self.nicks_tried)
    }

    /// Notes that the server ends the connection.
    pub(crate) fn ended(&mut self, env: &Env) {
        self.ended_at_ms = Some(env.now_ms());
    }

    /// Handles the loss of the connection, whatever its reason.
    pub(crate) fn disconnected(&mut self, env: &mut Env) {
        self.phase = Phase::Offline;
        self.view.clear_partial_names();
        let gap_was_reported = std::mem::take(&mut self.gap_reported);
        if let Some(session) = self.sessions.last_mut() {
            session.membership_unknown |= gap_was_reported;
        }
        self.output.clear();
        self.input.clear();
        self.batches.clear();
        if std::mem::take(&mut self.attached) {
            self.cut_at_ms = self.ended_at_ms.unwrap_or_else(|| env.now_ms());
        }
        if let (Some(session), false) = (self.sessions.last_mut(), self.pending_messages.is_empty()) {
            // A message may have been refused and the answer lost. It is then stored after later
            // ones.
            session.reordered = true;
        }
        let over = self.sessions.last().is_some_and(|session| session.over);
        if self.token.is_none() || over {
            self.token = None;
            if let Some(session) = self.sessions.last_mut() {
                session.over = true;
            }
        }
        let window = self.resume_window_ms;
        let wait = match env.rng.below(8) {
            0 if window <= 20_000 => window.saturating_sub(500) + env.rng.below(1_500),
            1 if window <= 20_000 => window + env.rng.below(2_000),
            2 => env.rng.below(5_000),
            _ => env.rng.below(300),
        };
        self.connect_at_ms = env.now_ms() + wait;
    }

    /// Handles bytes from the server.
    pub(crate) fn receive(
        &mut self,
        bytes: &[u8],
        env: &mut Env,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        self.input.extend_from_slice(bytes);
        while let Some(end) = self.input.windows(2).position(|pair| pair == b"\r\n") {
            let line: Vec<u8> = self.input.drain(..end + 2).collect();
            let text = String::from_utf8_lossy(&line[..end]).into_owned();
            env.note(format_args!("c{} < {text}", self.number));
            self.handle_line(&line::Line::parse(&text), env, reference).map_err(|mut violation| {
                violation.message = format!("client {} on {text:?}: {}", self.number, violation.message);
                violation
            })?;
        }
        Ok(())
    }
}
