//! A simulated IRC client. It sends real IRC lines, records the events that it receives, and reports
//! invariant violations.

mod account;
mod handle_line;
mod line;
mod log_loss;
mod random_commands;
mod redaction;
mod resume;
mod session;
mod view;

pub(crate) use random_commands::CHANNELS;
use std::collections::BTreeMap;

use self::redaction::RedactionCandidate;
pub(crate) use self::{
    account::check_accounts,
    session::{Capabilities, ClientSession, SeenEvent, describe_event, first_word},
    view::View,
};
use crate::{env::Env, plan::Plan, reference_replica::ReferenceReplica, rng::Rng, violation::Violation};

/// Time after which an unacknowledged message is sent again with the same message ID.
const RETRY_INTERVAL_MS: u64 = 3_000;

/// The state of a client's connection to the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Offline,
    Registering,
    Resuming,
    Ready,
}

/// A simulated IRC client that checks every line from the server.
pub(crate) struct Client {
    number: usize,
    capabilities: Capabilities,
    pub(crate) phase: Phase,
    /// The client's sessions, one per IRC registration. The last session is the current one.
    pub(crate) sessions: Vec<ClientSession>,
    pub(crate) view: View,
    resume_window_ms: u64,
    /// Whether the client sends most of its messages to one channel, many at a time.
    floods: bool,
    /// Whether the first channel that the client joins is the channel with the flood.
    joins_flooded_channel: bool,
    redacts: bool,
    redaction_candidates: Vec<RedactionCandidate>,
    /// Whether the client has registered its account with the `REGISTER` command.
    has_account: bool,
    resume_token: Option<String>,
    /// The resume token that was issued before the current one. The client falls back to it if the server
    /// rejects the current token.
    previous_resume_token: Option<String>,
    /// The latest event received from each event stream. The key is the stream name, which consists of the
    /// shard ID and the shard's epoch number (lineage).
    last_seen: BTreeMap<String, LastSeenEvent>,
    /// The latest `RESUME GAP` that the server reported for each shard.
    reported_gaps: BTreeMap<u16, ReportedGap>,
    /// Position of the latest message seen in each joined channel, keyed by lowercase channel name.
    last_message_positions: BTreeMap<String, u64>,
    open_batches: BTreeMap<String, Batch>,
    /// Sent messages that the server has not acknowledged yet, keyed by message ID.
    pending_messages: BTreeMap<u64, PendingMessage>,
    next_message_id: u64,
    texts_generated: u64,
    /// Whether the server has confirmed the registration or resume on the current connection.
    is_attached: bool,
    /// Whether the client is waiting for the server to resend its channel list, after the server reported
    /// missed events with `RESUME GAP`.
    awaits_channels_after_gap: bool,
    /// Simulation time at which the session last lost its connection.
    disconnected_at_ms: u64,
    /// Time at which the server closed the current connection, or `None` if it has not. The client may notice
    /// the close later.
    closed_by_server_at_ms: Option<u64>,
    resumed_nick: String,
    nicks_tried: u64,
    pub(crate) connect_at_ms: u64,
    /// Time until which the client neither reads nor writes.
    pub(crate) stalled_until_ms: u64,
    /// Whether the client's next command will be `QUIT`.
    pub(crate) should_quit: bool,
    output: Vec<u8>,
    input: Vec<u8>,
}

/// The latest event that a client has received from one shard's event stream.
#[derive(Debug, Default)]
struct LastSeenEvent {
    position: u64,
    /// The IRC command that delivered the event, such as `JOIN`. Empty if only the event's position is known.
    command: String,
}

/// A range of missed events that the server reported with `RESUME GAP`.
struct ReportedGap {
    lineage: u32,
    /// Position of the first event after the gap.
    next_position: u64,
}

/// A sent message that the server has not acknowledged yet.
struct PendingMessage {
    target: String,
    text: String,
    sent_at_ms: u64,
    /// Whether the server rejected the message with a transient error, so that the client will retry it.
    was_rejected: bool,
}

/// An IRCv3 batch that the server has started but not finished.
struct Batch {
    kind: String,
    label: Option<String>,
    /// The shard and position of each message received so far, if this is a `chathistory` batch.
    history_positions: Vec<(u16, u64)>,
    target: String,
}

impl Client {
    pub(crate) fn new(number: usize, plan: &Plan, rng: &mut Rng) -> Self {
        let extras = u8::try_from(rng.below(64)).unwrap_or(0);
        let capabilities = match if number == 0 { 0 } else { rng.below(4) } {
            0 | 1 => Capabilities {
                resume: true,
                message_ids: true,
                echo: true,
                labels: !rng.one_in(3),
                tags: true,
                extra_capability_bits: extras,
            },
            2 => {
                let tags = rng.one_in(2);
                let echo = tags && rng.one_in(2);
                Capabilities {
                    resume: false,
                    message_ids: tags && echo && rng.one_in(2),
                    echo,
                    labels: tags,
                    tags,
                    extra_capability_bits: extras,
                }
            }
            _ => Capabilities::default(),
        };
        Self {
            number,
            capabilities,
            phase: Phase::Offline,
            sessions: Vec::new(),
            view: View::default(),
            resume_window_ms: plan.resume_window_ms,
            floods: plan.has_flood && number == 0,
            joins_flooded_channel: plan.has_flood,
            redacts: plan.has_redactions,
            redaction_candidates: Vec::new(),
            has_account: false,
            resume_token: None,
            previous_resume_token: None,
            last_seen: BTreeMap::new(),
            reported_gaps: BTreeMap::new(),
            last_message_positions: BTreeMap::new(),
            open_batches: BTreeMap::new(),
            pending_messages: BTreeMap::new(),
            next_message_id: 1,
            texts_generated: 0,
            is_attached: false,
            awaits_channels_after_gap: false,
            disconnected_at_ms: 0,
            closed_by_server_at_ms: None,
            resumed_nick: String::new(),
            nicks_tried: 0,
            connect_at_ms: 0,
            stalled_until_ms: 0,
            should_quit: false,
            output: Vec::new(),
            input: Vec::new(),
        }
    }

    pub(crate) fn session(&mut self) -> &mut ClientSession {
        self.sessions.last_mut().expect("a client registers before it sends other commands")
    }

    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Returns whether the client is registered, has nothing left to send, and is not waiting for any reply.
    pub(crate) fn is_settled(&self) -> bool {
        self.phase == Phase::Ready
            && self.pending_messages.is_empty()
            && self.open_batches.is_empty()
            && self.view.knows_all_members()
            && self.output.is_empty()
    }

    pub(crate) fn pending_count(&self) -> usize {
        self.pending_messages.len()
    }

    fn send_line(&mut self, line: &str) {
        self.output.extend_from_slice(line.as_bytes());
        self.output.extend_from_slice(b"\r\n");
    }

    /// Handles a new connection: resumes the session if the client has a resume token, and registers
    /// otherwise.
    pub(crate) fn on_connect(&mut self, env: &mut Env) {
        self.closed_by_server_at_ms = None;
        self.input.clear();
        self.output.clear();
        self.open_batches.clear();
        let capabilities = self.capabilities.request_list();
        if !capabilities.is_empty() {
            self.send_line("CAP LS 302");
            self.send_line(&format!("CAP REQ :{capabilities}"));
        }
        match self.resume_token.clone() {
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
            self.last_seen.iter().map(|(stream, last)| format!("{stream}-{}", last.position)).collect();
        if seen.is_empty() {
            self.send_line(&format!("RESUME {token} *"));
        } else if !self.output.ends_with(b"\r\n") {
            // Capability negotiation has finished, so the server acts on the first `RESUME` line. All
            // positions must be in that line.
            self.send_line(&format!("RESUME {token} {}", seen.join(",")));
        } else {
            let (first, more) = seen.split_at(1 + env.rng.index(seen.len()));
            self.send_line(&format!("RESUME {token} {}", first.join(",")));
            if !more.is_empty() {
                self.send_line(&format!("RESUME + {}", more.join(",")));
            }
        }
    }

    /// Starts a new session by registering with `NICK` and `USER`.
    fn register(&mut self, env: &mut Env) {
        if let Some(session) = self.sessions.last_mut() {
            session.has_ended = true;
        }
        let username = format!("c{}l{}", self.number, self.sessions.len());
        // The server marks an unverified user name with a tilde.
        self.sessions.push(ClientSession {
            username: format!("~{username}"),
            capabilities: self.capabilities,
            ..ClientSession::default()
        });
        self.view = View::default();
        self.last_seen.clear();
        self.reported_gaps.clear();
        self.last_message_positions.clear();
        self.pending_messages.clear();
        self.redaction_candidates.clear();
        self.next_message_id = 1 + env.rng.below(3);
        self.resume_token = None;
        self.previous_resume_token = None;
        self.is_attached = false;
        self.phase = Phase::Registering;
        self.maybe_sign_in(env);
        let nick = self.new_nick(env);
        self.send_line(&format!("NICK {nick}"));
        self.send_line(&format!("USER {username} 0 * :client {}", self.number));
    }

    fn new_nick(&mut self, env: &mut Env) -> String {
        self.nicks_tried += 1;
        // Clients sometimes compete for the same nick. Clients with an account do not: after signing in, they
        // would share the user of an earlier session that still has the nick.
        if !self.has_account && env.rng.one_in(4) {
            return (*env.rng.pick(&["fox", "Owl", "hare"])).to_owned();
        }
        format!("n{}x{}", self.number, self.nicks_tried)
    }

    /// Records the time at which the server closed the connection.
    pub(crate) fn on_server_close(&mut self, env: &Env) {
        self.closed_by_server_at_ms = Some(env.now_ms());
    }

    /// Resets the connection state after a disconnect, and schedules the reconnect.
    pub(crate) fn on_disconnect(&mut self, env: &mut Env) {
        self.phase = Phase::Offline;
        self.view.clear_partial_names();
        let gap_was_reported = std::mem::take(&mut self.awaits_channels_after_gap);
        if let Some(session) = self.sessions.last_mut() {
            session.membership_unknown |= gap_was_reported;
        }
        self.output.clear();
        self.input.clear();
        self.open_batches.clear();
        if std::mem::take(&mut self.is_attached) {
            self.disconnected_at_ms = self.closed_by_server_at_ms.unwrap_or_else(|| env.now_ms());
        }
        if let Some(session) = self.sessions.last_mut()
            && !self.pending_messages.is_empty()
        {
            // The server may have rejected a pending message, and the reply may be lost. The retry is then
            // stored after later messages.
            session.may_be_reordered = true;
        }
        let has_ended = self.sessions.last().is_some_and(|session| session.has_ended);
        if self.resume_token.is_none() || has_ended {
            self.resume_token = None;
            if let Some(session) = self.sessions.last_mut() {
                session.has_ended = true;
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

    /// Buffers bytes received from the server, and handles each complete line.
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
            env.trace_event(format_args!("c{} < {text}", self.number));
            self.handle_line(&line::Line::parse(&text), env, reference).map_err(|mut violation| {
                violation.message = format!("client {} on {text:?}: {}", self.number, violation.message);
                violation
            })?;
        }
        Ok(())
    }
}
