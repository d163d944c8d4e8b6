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
    connection::{credential_check::CredentialCheck, pending::PendingKind},
    types::{ConnectionId, Flow, Identity},
    worker::Worker,
};

/// Maximum number of messages that one session may have in flight.
const MAX_PENDING: usize = 1024;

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
        self.context = label;
        let before = self.connections.get(id).pending.len();
        let flow = self.dispatch(id, identity, &verb, line);
        self.context = None;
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

    fn dispatch(&mut self, id: ConnectionId, identity: Identity, verb: &str, line: &Line<'_>) -> Flow {
        match verb {
            "PRIVMSG" | "NOTICE" | "TAGMSG" => return self.message(id, identity, line),
            "JOIN" => return self.join(id, identity, line),
            "CHANSERV" | "CS" => return self.chan_serv(id, identity, &line.params.join(" ")),
            "PART" => self.part(id, identity, line),
            "TOPIC" => self.topic(id, identity, line),
            "NAMES" => self.names(id, line),
            "NICK" => self.nick(id, identity, line),
            "QUIT" => self.quit(id, identity, line),
            "PING" => self.handle_ping(id, line),
            "PONG" => self.handle_pong(id, identity),
            "CAP" => self.cap(id, line),
            "MODE" => self.mode(id, identity, line),
            "AUTHENTICATE" => self.authenticate(id, line),
            "REGISTER" => self.register_account(id, &self.replicas.nick_or(identity.user, ""), line),
            "SIGNOUT" => self.sign_out(id, identity, line),
            "NICKSERV" | "NS" => self.nick_serv(id, identity, &line.params.join(" ")),
            "OPER" => self.oper(id, identity, line),
            "KILL" => self.kill(id, identity, line),
            "WALLOPS" => self.announce(id, identity, line),
            "KLINE" => self.ban_from_server(id, identity, line),
            "UNKLINE" => self.unban_from_server(id, identity, line),
            "MONITOR" => self.monitor(id, line),
            "KICK" => self.kick(id, identity, line),
            "INVITE" => self.invite(id, identity, line),
            "LIST" => self.list(id, identity, line),
            "WHO" => self.who(id, identity, line),
            "WHOIS" => self.whois(id, identity, line),
            "WHOWAS" => self.whowas(id, line),
            "ISON" => self.ison(id, line),
            "USERHOST" => self.userhost(id, line),
            "AWAY" => self.away(id, identity, line),
            "SETNAME" => self.set_name(id, identity, line),
            "MARKREAD" => self.mark_read(id, identity, line),
            "CHATHISTORY" => self.chat_history(id, identity, line),
            "STATS" => self.stats(id, identity, line),
            "HELP" => self.help(id, line),
            "LUSERS" => self.lusers(id),
            "INFO" => self.info(id),
            "LINKS" => self.links(id),
            "MOTD" | "VERSION" | "TIME" | "ADMIN" => self.about_server(id, verb, line),
            "USER" | "PASS" | "RESUME" | "WEBIRC" => self.numeric(id, numeric::ERR_ALREADYREGISTERED, &[]),
            _ => self.numeric(id, numeric::ERR_UNKNOWNCOMMAND, &[verb]),
        }
        Flow::Done
    }

    pub(crate) fn need_more_params(&mut self, id: ConnectionId, verb: &str) {
        self.numeric(id, numeric::ERR_NEEDMOREPARAMS, &[verb]);
    }

    /// Whether the log accepts requests. If not, the client is told why.
    pub(crate) fn may_write(&mut self, id: ConnectionId, verb: &str) -> bool {
        match self.read_only.clone() {
            Some(reason) => {
                self.fail(id, verb, "READ_ONLY", &[], &reason);
                false
            }
            None => true,
        }
    }

    /// Whether the user may propose to these shards. If not, requests access; the line must then
    /// run again.
    pub(crate) fn reaches(&mut self, id: ConnectionId, identity: Identity, shards: &[ShardId]) -> bool {
        let Some(user) = self.replicas.directory.user(identity.user) else { return false };
        let mut missing: Vec<ShardId> =
            shards.iter().copied().filter(|shard| !user.reach.contains(shard)).collect();
        missing.sort_unstable();
        missing.dedup();
        if missing.is_empty() {
            return true;
        }
        // The label belongs to the line, which will run again.
        let context = self.context.take();
        let command = Command::Directory(DirectoryCommand::Reach { shards: missing });
        self.propose(id, identity, ShardId::DIRECTORY, command, PendingKind::Reach);
        self.context = context;
        false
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
