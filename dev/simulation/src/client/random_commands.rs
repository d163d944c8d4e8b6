//! Generates the random commands that a simulated client sends, and retries unacknowledged messages.

use super::{Client, PendingMessage, Phase, RETRY_INTERVAL_MS};
use crate::env::Env;

pub(crate) const CHANNELS: &[&str] = &["#a", "#Bee", "#c", "#lounge"];
const FLOODED_CHANNEL: &str = "#lounge";
/// The only channel that clients archive, drop and restore.
const ARCHIVED_CHANNEL: &str = "#c";
/// Maximum number of unacknowledged messages per client.
const MAX_PENDING_MESSAGES: usize = 24;
/// Maximum length of an IRC line in bytes, excluding tags and the line ending.
const MAX_LINE_BYTES: usize = 510;

impl Client {
    /// Sends a randomly chosen IRC command.
    pub(crate) fn send_random_command(
        &mut self,
        online_nicks: &[String],
        accounts: &[String],
        env: &mut Env,
    ) {
        if std::mem::take(&mut self.should_quit) {
            return self.quit();
        }
        let channel = self.random_joined_channel(env);
        let channel_with_members =
            channel.clone().filter(|channel| self.view.channels[channel].members.is_some());
        match (env.rng.below(100), channel) {
            (_, None) if self.joins_flooded_channel => self.send_line(&format!("JOIN {FLOODED_CHANNEL}")),
            (0..=9, _) if !self.redaction_candidates.is_empty() => self.redact_random_message(env),
            (0..=89, _) if self.floods && self.view.channels.contains_key(FLOODED_CHANNEL) => {
                for _ in 0..env.rng.between(4, 12) {
                    self.send_message(FLOODED_CHANNEL, env);
                }
            }
            (0..=54, Some(channel)) => {
                for _ in 0..env.rng.between(1, 3) {
                    self.send_message(&channel, env);
                }
            }
            (55..=64, _) if !online_nicks.is_empty() => {
                let other = env.rng.pick(online_nicks).clone();
                if !other.eq_ignore_ascii_case(&self.view.nick) {
                    self.send_message(&other, env);
                }
            }
            (65..=68, Some(channel)) => {
                let reason = self.next_unique_text();
                self.send_line(&format!("PART {channel} :{reason}"));
            }
            (69..=72, Some(channel)) => {
                let topic = self.next_unique_text();
                self.send_line(&format!("TOPIC {channel} :{topic}"));
            }
            (73..=77, _) => {
                let nick = self.new_nick(env);
                self.send_line(&format!("NICK {nick}"));
            }
            (78..=80, Some(channel)) => self.send_line(&format!("NAMES {channel}")),
            (81..=87, _) if channel_with_members.is_some() => {
                self.send_moderation_command(&channel_with_members.unwrap_or_default(), env);
            }
            (88, _) => {
                let message = self.next_unique_text();
                self.send_line(&if env.rng.one_in(2) {
                    format!("AWAY :{message}")
                } else {
                    "AWAY".to_owned()
                });
            }
            (89, _) => {
                let name = self.next_unique_text();
                self.send_line(&format!("SETNAME :{name}"));
            }
            (90, _) if env.rng.one_in(3) => self.quit(),
            (91..=93, Some(channel)) if self.capabilities.reads_history() => {
                // The label carries the next message ID, which identifies the messages sent before this
                // request.
                let label = if self.capabilities.labels {
                    format!("@label=h{} ", self.next_message_id)
                } else {
                    String::new()
                };
                self.send_line(&format!("{label}CHATHISTORY LATEST {channel} * {}", env.rng.between(1, 60)));
            }
            (94, _) => self.send_line("PING still-here"),
            (95..=97, _) => self.send_account_command(accounts, env),
            _ => {
                let channel = *env.rng.pick(CHANNELS);
                self.send_line(&format!("JOIN {channel}"));
            }
        }
    }

    fn random_joined_channel(&self, env: &mut Env) -> Option<String> {
        let joined: Vec<&String> = self.view.channels.keys().collect();
        (!joined.is_empty()).then(|| (*env.rng.pick(&joined)).clone())
    }

    fn send_moderation_command(&mut self, channel: &str, env: &mut Env) {
        let members = self.view.channels.get(channel).and_then(|channel| channel.members.as_ref());
        let members: Vec<String> = members.into_iter().flatten().cloned().collect();
        if members.is_empty() {
            return;
        }
        let member = env.rng.pick(&members).clone();
        let line = match env.rng.below(5) {
            0 | 1 if member != self.view.nick => {
                let reason = self.next_unique_text();
                format!("KICK {channel} {member} :{reason}")
            }
            2 if self.has_account && channel == ARCHIVED_CHANNEL => {
                self.send_line(&format!("CHANSERV ARCHIVE {channel}"));
                if env.rng.one_in(2) {
                    self.send_line(&format!("CHANSERV DROP {channel}"));
                    self.send_line(&format!("CHANSERV RESTORE {channel}"));
                }
                format!("CHANSERV REOPEN {channel}")
            }
            2 => format!("MODE {channel} +o {member}"),
            3 => format!("MODE {channel} {}v {member}", env.rng.pick(&["+", "-"])),
            _ => {
                let (sign, flag) = (env.rng.pick(&["+", "-"]), env.rng.pick(&["t", "C"]));
                format!("MODE {channel} {sign}{flag}")
            }
        };
        self.send_line(&line);
    }

    /// Returns a message text that is unique across all clients and sessions.
    fn next_unique_text(&mut self) -> String {
        self.texts_generated += 1;
        format!("m{}.{}.{}", self.number, self.sessions.len(), self.texts_generated)
    }

    pub(crate) fn send_message(&mut self, target: &str, env: &mut Env) {
        if self.pending_messages.len() >= MAX_PENDING_MESSAGES {
            return;
        }
        let mut text = self.next_unique_text();
        self.session().sent_messages.push(text.clone());
        if env.rng.one_in(6) {
            // Some texts fill the whole line. The server truncates them to make room for the sender's prefix.
            let used_bytes = "PRIVMSG  : ".len() + target.len() + text.len();
            let max_filler = if env.rng.one_in(3) { MAX_LINE_BYTES - used_bytes } else { 300 };
            let min_filler = if max_filler == 300 { 0 } else { max_filler - 20 };
            let filler = env.rng.between(min_filler as u64, max_filler as u64);
            text = format!("{text} {}", "y".repeat(usize::try_from(filler).unwrap_or(0)));
        }
        let text = text.trim_end().to_owned();
        if !self.capabilities.message_ids {
            self.send_line(&format!("PRIVMSG {target} :{text}"));
            return;
        }
        let id = self.next_message_id;
        self.next_message_id += 1 + env.rng.below(2);
        let is_long = text.len() > 300;
        self.pending_messages.insert(
            id,
            PendingMessage { target: target.to_owned(), text, sent_at_ms: env.now_ms(), was_rejected: false },
        );
        self.send_pending_message(id);
        if is_long && env.rng.one_in(3) {
            // A longer nick leaves less room for the text. The server must still recognize a retry as the
            // same message.
            let nick = self.new_nick(env);
            self.send_line(&format!("NICK {nick}-the-longer"));
        }
    }

    fn send_pending_message(&mut self, id: u64) {
        let Some(pending) = self.pending_messages.get(&id) else { return };
        let label = if self.capabilities.labels { format!("label=m{id};") } else { String::new() };
        let line = format!("@{label}chatroom.dev/id={id} PRIVMSG {} :{}", pending.target, pending.text);
        self.send_line(&line);
    }

    /// Resends all unacknowledged messages in their original order.
    pub(super) fn resend_pending(&mut self, env: &mut Env) {
        let pending_ids: Vec<u64> = self.pending_messages.keys().copied().collect();
        // The retry of a rejected message may be accepted later, once its target nick exists.
        self.session().may_be_reordered |= !pending_ids.is_empty();
        for id in pending_ids {
            if let Some(pending) = self.pending_messages.get_mut(&id) {
                pending.sent_at_ms = env.now_ms();
            }
            self.send_pending_message(id);
        }
    }

    pub(crate) fn retry_is_due(&self, now_ms: u64) -> bool {
        self.phase == Phase::Ready && self.retry_at_ms().is_some_and(|at| at <= now_ms)
    }

    pub(crate) fn retry_at_ms(&self) -> Option<u64> {
        self.pending_messages.values().map(|pending| pending.sent_at_ms + RETRY_INTERVAL_MS).min()
    }

    pub(crate) fn quit(&mut self) {
        self.send_line("QUIT :enough");
        self.session().has_ended = true;
    }

    pub(crate) fn retry(&mut self, env: &mut Env) {
        self.resend_pending(env);
    }
}
