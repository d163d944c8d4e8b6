//! One client without I/O: it joins its channels, and checks that it receives each broadcast once and in order.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clients::{
    push_line,
    sequence::{DeliveryFaults, SequenceTracker},
};

use super::{Totals, browser::Browser, line::Line};
use crate::{
    audience::plan::{Plan, nick},
    fanout::bare_loop,
    load::TEXT_BYTES,
};

/// The start of a broadcast's text, which its number follows.
const BROADCAST_PREFIX: &str = "broadcast ";
/// Delay before a rejected broadcast is sent again.
const RESEND_DELAY: Duration = Duration::from_millis(500);

/// Returns the text of the broadcast `number`. It mentions no user, so it causes no push notification.
pub(in crate::audience) fn broadcast_text(number: u64) -> String {
    format!("{:x<TEXT_BYTES$}", format!("{BROADCAST_PREFIX}{number} "))
}

/// What a client needs to handle an event.
pub(super) struct Context {
    pub(super) now: Instant,
    /// Number of broadcasts so far.
    pub(super) broadcasts: u64,
    /// The lines that the client sends in response to the current event.
    pub(super) out: String,
    pub(super) totals: Totals,
}

/// A client's nick and channels.
pub(super) struct Identity {
    pub(super) nick: String,
    /// The first channel receives the broadcasts.
    pub(super) channels: Vec<String>,
}

pub(super) enum Behavior {
    /// A plain IRC client without an account.
    Guest {
        joined_channels: usize,
    },
    Browser(Box<Browser>),
    /// A reader of the bare copy loop.
    Bare {
        is_welcomed: bool,
    },
}

pub(super) struct Member {
    identity: Identity,
    behavior: Behavior,
    is_writer: bool,
    /// When to send the latest broadcast again.
    resend_at: Option<Instant>,
    /// Tracks the broadcasts since the current session started. `None` without a session.
    received: Option<SequenceTracker>,
    earlier_faults: DeliveryFaults,
}

impl Member {
    pub(super) fn new(plan: &Plan, client: usize, behavior: Behavior) -> Self {
        Self {
            identity: Identity { nick: nick(client), channels: plan.channels(client) },
            behavior,
            is_writer: plan.is_writer(client),
            resend_at: None,
            received: None,
            earlier_faults: DeliveryFaults::default(),
        }
    }

    /// Returns whether the client is in its channels, and has the responses to its initial requests.
    pub(super) fn has_joined(&self) -> bool {
        match &self.behavior {
            Behavior::Guest { joined_channels } => *joined_channels >= self.identity.channels.len(),
            Behavior::Browser(browser) => browser.has_loaded(),
            Behavior::Bare { is_welcomed } => *is_welcomed,
        }
    }

    pub(super) fn is_behind(&self, broadcasts: u64) -> bool {
        self.received.as_ref().is_some_and(|received| received.next_expected() < broadcasts)
    }

    pub(super) fn is_marking(&self) -> bool {
        self.browser().is_some_and(Browser::is_marking)
    }

    /// Returns the faults of all sessions, given that `broadcasts` messages were sent.
    pub(super) fn faults(&self, broadcasts: u64) -> DeliveryFaults {
        self.received.iter().map(|received| received.faults(broadcasts)).chain([self.earlier_faults]).sum()
    }

    fn browser(&self) -> Option<&Browser> {
        if let Behavior::Browser(browser) = &self.behavior { Some(browser) } else { None }
    }

    pub(super) fn on_connect(&mut self, cx: &mut Context) {
        self.received.get_or_insert_with(|| SequenceTracker::starting_at(cx.broadcasts));
        match &mut self.behavior {
            Behavior::Guest { joined_channels } => {
                *joined_channels = 0;
                // A server rejects a whole request if it lacks one capability, so each has its own line.
                cx.out.push_str("CAP REQ :multi-prefix\r\nCAP REQ :standard-replies\r\n");
                if self.is_writer {
                    cx.out.push_str("CAP REQ :echo-message\r\n");
                }
                push_line(
                    &mut cx.out,
                    format_args!("NICK {0}\r\nUSER {0} 0 * :{0}\r\nCAP END", self.identity.nick),
                );
            }
            Behavior::Browser(browser) => browser.on_connect(cx),
            Behavior::Bare { .. } => cx.out.push_str(bare_loop::READER_GREETING),
        }
    }

    /// Handles a connection that ended without a `QUIT`. Only a web client keeps its session.
    pub(super) fn on_connection_lost(&mut self, cx: &Context) {
        if !self.browser().is_some_and(Browser::can_resume) {
            self.end_session(cx);
        }
    }

    /// Ends the session. Broadcasts that have not arrived count as lost.
    pub(super) fn end_session(&mut self, cx: &Context) {
        self.earlier_faults = self.faults(cx.broadcasts);
        self.received = None;
        if let Behavior::Browser(browser) = &mut self.behavior {
            browser.end_session();
        }
    }

    /// Sends the latest broadcast, if this client is its channel's writer.
    pub(super) fn broadcast(&self, cx: &mut Context) {
        if self.is_writer {
            let tag =
                self.browser().map(|_| format!("@chatroom.dev/id={} ", cx.broadcasts)).unwrap_or_default();
            let text = broadcast_text(cx.broadcasts - 1);
            push_line(&mut cx.out, format_args!("{tag}PRIVMSG {} :{text}", self.identity.channels[0]));
        }
    }

    /// Returns when [`Self::on_timer`] must be called next.
    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.resend_at.into_iter().chain(self.browser().and_then(Browser::next_timer)).min()
    }

    pub(super) fn on_timer(&mut self, cx: &mut Context) {
        if self.resend_at.take_if(|at| *at <= cx.now).is_some() {
            self.broadcast(cx);
        }
        if let Behavior::Browser(browser) = &mut self.behavior {
            browser.on_timer(&self.identity, cx);
        }
    }

    /// Handles a line from the server. Returns an error if the connection must be closed.
    pub(super) fn receive(&mut self, text: &str, cx: &mut Context) -> Result<()> {
        let line = Line::parse(text);
        if line.command == "PING" {
            push_line(&mut cx.out, format_args!("PONG :{}", line.param(0)));
        }
        match &mut self.behavior {
            Behavior::Guest { joined_channels } => match line.command {
                "376" | "422" => {
                    push_line(&mut cx.out, format_args!("JOIN {}", self.identity.channels.join(",")));
                }
                "366" => *joined_channels += 1,
                _ => {}
            },
            Behavior::Browser(browser) => browser.receive(&line, &self.identity, cx),
            Behavior::Bare { is_welcomed } => *is_welcomed |= text == bare_loop::WELCOME,
        }
        match line.command {
            "PRIVMSG" => self.record_broadcast(&line, cx),
            "ERROR" => bail!("{text}"),
            _ if line.is_rejection() => self.handle_rejection(&line, cx)?,
            _ => {}
        }
        Ok(())
    }

    fn record_broadcast(&mut self, line: &Line<'_>, cx: &mut Context) {
        let number = line
            .param(1)
            .strip_prefix(BROADCAST_PREFIX)
            .and_then(|rest| rest.split_once(' ')?.0.parse().ok());
        let has_gap = self.browser().is_some_and(Browser::has_gap);
        let (Some(number), Some(received)) = (number, &mut self.received) else { return };
        if !line.is_in_response_batch() {
            received.receive(number);
        } else if has_gap {
            cx.totals.recovered += u64::from(received.recover(number));
        }
    }

    fn handle_rejection(&mut self, line: &Line<'_>, cx: &mut Context) -> Result<()> {
        let failed_command = if line.command == "FAIL" { line.param(0) } else { "" };
        let prevents_joining = match line.command {
            "FAIL" => matches!(failed_command, "RESUME" | "JOIN" | "AUTHENTICATE" | "*"),
            // 433 and 437 mean that the previous session still holds the nick.
            numeric => matches!(numeric, "433" | "437" | "902" | "904" | "905"),
        };
        if prevents_joining {
            bail!("{}", line.text);
        }
        cx.totals.rejected_commands += 1;
        cx.totals.last_problem = Some(line.text.to_owned());
        if failed_command == "PRIVMSG" {
            self.resend_at = Some(cx.now + RESEND_DELAY);
        }
        Ok(())
    }
}
