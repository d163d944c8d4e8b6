//! Commands of registered clients: dispatch, and the order in which commands run.
//!
//! Commands take effect in the order in which they were sent. Messages may be in flight in the log
//! together. Every other command, and a message behind one, waits until everything before it has
//! been answered. A reply therefore always reflects the client's earlier commands.

mod account;
mod channel;
mod channel_service;
mod history;
pub(crate) mod input;
mod list;
mod long_reply;
mod message;
mod mode;
mod moderate;
mod monitor;
mod read_marker;
mod server;
mod server_operator;
mod session;
pub(crate) mod timers;
mod users;
mod who;

use chat_protocol::{Capability, Line, numeric};
use chat_state::{
    command::{Command, DirectoryCommand},
    ids::ShardId,
};

use crate::{
    connection::{
        credential_check::CredentialCheck,
        pending::{Asker, PendingKind},
    },
    request::Request,
    types::{ConnectionId, Flow, Identity},
    worker::Worker,
};

/// Maximum number of messages that one session may have in flight.
const MAX_PENDING: usize = 1024;

impl Request<'_> {
    fn dispatch(&mut self, verb: &str, line: &Line<'_>) -> Flow {
        match verb {
            "PRIVMSG" | "NOTICE" | "TAGMSG" => return self.message(line),
            "JOIN" => return self.join(line),
            "CHANSERV" | "CS" => return self.chan_serv(&line.params.join(" ")),
            "PART" => self.part(line),
            "TOPIC" => self.topic(line),
            "NAMES" => self.names(line),
            "NICK" => self.nick(line),
            "QUIT" => self.quit(line),
            "PING" => self.handle_ping(line),
            "PONG" => self.handle_pong(),
            "CAP" => self.cap(line),
            "MODE" => self.mode(line),
            "AUTHENTICATE" => self.authenticate(line),
            "REGISTER" => self.register_account(&self.worker.replicas.nick_or(self.identity.user, ""), line),
            "SIGNOUT" => self.sign_out(line),
            "NICKSERV" | "NS" => self.nick_serv(&line.params.join(" ")),
            "OPER" => self.oper(line),
            "KILL" => self.kill(line),
            "WALLOPS" => self.announce(line),
            "KLINE" => self.ban_from_server(line),
            "UNKLINE" => self.unban_from_server(line),
            "MONITOR" => self.monitor(line),
            "KICK" => self.kick(line),
            "INVITE" => self.invite(line),
            "LIST" => self.list(line),
            "WHO" => self.who(line),
            "WHOIS" => self.whois(line),
            "WHOWAS" => self.whowas(line),
            "ISON" => self.ison(line),
            "USERHOST" => self.userhost(line),
            "AWAY" => self.away(line),
            "SETNAME" => self.set_name(line),
            "MARKREAD" => self.mark_read(line),
            "CHATHISTORY" => self.chat_history(line),
            "STATS" => self.stats(line),
            "HELP" => self.help(line),
            "LUSERS" => self.lusers(),
            "INFO" => self.info(),
            "LINKS" => self.links(),
            "MOTD" | "VERSION" | "TIME" | "ADMIN" => self.about_server(verb, line),
            "USER" | "PASS" | "RESUME" | "WEBIRC" => self.numeric(numeric::ERR_ALREADYREGISTERED, &[]),
            _ => self.numeric(numeric::ERR_UNKNOWNCOMMAND, &[verb]),
        }
        Flow::Done
    }

    /// Whether the user may propose to these shards. If not, requests access; the line must then
    /// run again.
    pub(crate) fn reaches(&mut self, shards: &[ShardId]) -> bool {
        let Some(user) = self.worker.replicas.directory.user(self.identity.user) else { return false };
        let mut missing: Vec<ShardId> =
            shards.iter().copied().filter(|shard| !user.reach.contains(shard)).collect();
        missing.sort_unstable();
        missing.dedup();
        if missing.is_empty() {
            return true;
        }
        // The label belongs to the line, which will run again.
        let command = Command::Directory(DirectoryCommand::Reach { shards: missing });
        self.unlabelled().propose(ShardId::DIRECTORY, command, PendingKind::Reach);
        false
    }
}

impl<Who> Request<'_, Who> {
    pub(crate) fn need_more_params(&mut self, verb: &str) {
        self.numeric(numeric::ERR_NEEDMOREPARAMS, &[verb]);
    }

    /// Whether the log accepts requests. If not, the client is told why.
    pub(crate) fn may_write(&mut self, verb: &str) -> bool {
        match self.worker.read_only.clone() {
            Some(reason) => {
                self.fail(verb, "READ_ONLY", &[], &reason);
                false
            }
            None => true,
        }
    }
}

impl Worker {
    pub(crate) fn run_command(&mut self, id: ConnectionId, identity: Identity, line: &Line<'_>) -> Flow {
        let verb = line.verb_upper();
        let is_message = matches!(&*verb, "PRIVMSG" | "NOTICE" | "TAGMSG");
        if !self.may_run(id, is_message) {
            return Flow::Wait;
        }
        let label = match line.label() {
            Some(label) if self.connections.get(id).has(Capability::LabeledResponse) => {
                Some(self.connections.get_mut(id).labels.begin(&label))
            }
            _ => None,
        };
        let before = self.connections.get(id).pending.len();
        let flow = self.answer(Asker { id, label }).of(identity).dispatch(&verb, line);
        if let Some(label) = label {
            self.end_of_labelled(id, label, flow, before);
        }
        flow
    }

    fn may_run(&self, id: ConnectionId, is_message: bool) -> bool {
        #[cfg(feature = "mutations")]
        if chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::ReadWithoutBarrier) {
            return true;
        }
        let pending = &self.connections.get(id).pending;
        let behind_messages =
            || pending.iter().all(|pending| matches!(pending.kind, PendingKind::Message { .. }));
        pending.is_empty() || (is_message && pending.len() < MAX_PENDING && behind_messages())
    }

    pub(crate) fn end_of_labelled(&mut self, id: ConnectionId, label: u32, flow: Flow, before: usize) {
        let Some(connection) = self.connections.find_mut(id) else { return };
        if flow == Flow::Wait || connection.is_closed() {
            connection.labels.abort(label);
            return;
        }
        let asked = connection.pending.iter().skip(before).filter(|pending| pending.label == Some(label));
        let (mut remaining, mut single) = (0, true);
        for pending in asked {
            remaining += pending.kind.replies();
            single &= pending.kind.is_answered_by_one_line() && remaining == 1;
        }
        let is_checking = |check: &CredentialCheck| check.label == Some(label);
        if connection.credential_check.as_ref().is_some_and(is_checking) {
            (remaining, single) = (remaining + 1, false);
        }
        let mut lines = Vec::new();
        connection.labels.finish_command(label, remaining, single, &self.config.server_name, &mut lines);
        self.send(id, &lines);
    }
}

impl PendingKind {
    /// Number of replies from the log that the command still causes.
    fn replies(&self) -> usize {
        match self {
            Self::Join { rest, .. } => 1 + rest.len(),
            _ => 1,
        }
    }

    /// Whether the reply is always a single line, so that a label needs no batch.
    fn is_answered_by_one_line(&self) -> bool {
        match self {
            Self::Message { away, .. } => away.is_none(),
            Self::Join { .. } | Self::SignIn(_) | Self::Register(_) | Self::ServerOperator => false,
            _ => true,
        }
    }
}
