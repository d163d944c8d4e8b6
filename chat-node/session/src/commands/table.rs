//! The table of all IRC commands, with each command's usage text, requirements and handlers.

use chat_protocol::Line;

use crate::{
    close::CloseReason,
    request::{Anybody, Request},
    types::Flow,
};

/// Describes an IRC command: its syntax, when it may run, and its handlers.
pub(crate) struct CommandInfo {
    pub(crate) name: &'static str,
    /// The parameter syntax that HELP shows.
    pub(crate) parameters: &'static str,
    /// Number of leading parameters that must be present and non-empty for the handler to run.
    needs: usize,
    /// Whether the command sends a message, and so may run while earlier messages are still in flight.
    pub(crate) is_message: bool,
    /// Whether clients typically send the command once per channel after connecting.
    ///
    /// Such commands have an extra rate limit allowance after registration.
    pub(crate) is_for_each_channel: bool,
    /// Whether the command is unavailable until the cluster supports rich messages (multiline, reactions,
    /// redaction).
    ///
    /// See [`Message::RICH_SINCE`](chat_state::command::Message::RICH_SINCE) for the required feature level.
    pub(crate) is_rich: bool,
    /// The handler used before the client has registered, or `None` if the command requires registration.
    pub(crate) early: Option<fn(&mut Request<'_, Anybody>, &Line<'_>)>,
    /// The handler used after the client has registered, or `None` if the command is only valid before that.
    pub(crate) handler: Option<Handler>,
}

/// A function that handles a command from a registered client.
#[derive(Clone, Copy)]
pub(crate) enum Handler {
    /// A handler that never needs to be retried.
    Runs(fn(&mut Request<'_>, &Line<'_>)),
    /// A handler that may return [`Flow::Wait`] to have the command retried later.
    MayWait(fn(&mut Request<'_>, &Line<'_>) -> Flow),
}

/// All supported commands, sorted by name for binary search.
#[expect(
    clippy::redundant_closure_for_method_calls,
    reason = "a method's path is not general over its lifetime"
)]
pub(crate) const COMMANDS: &[CommandInfo] = &[
    command("ACCEPT", "[[-]<nick>{,[-]<nick>}]").rich().runs(|request, line| request.accept(line)),
    command("ADMIN", "").runs(|request, line| request.about_server(line, Request::admin)),
    command("AUTHENTICATE", "PLAIN|SCRAM-SHA-256|EXTERNAL|OAUTHBEARER|*|<response>")
        .needs(1)
        .early(|request, line| request.authenticate(line))
        .runs(|request, line| request.authenticate(line)),
    command("AWAY", "[<message>]")
        .early(|request, line| request.set_away(line))
        .runs(|request, line| request.away(line)),
    command("BATCH", "+<reference> draft/multiline <target> | -<reference>")
        .needs(1)
        .rich()
        .message()
        .may_wait(|request, line| request.batch(line)),
    command("CAP", "LS|LIST|REQ|END [<parameter>]")
        .needs(1)
        .early(|request, line| request.cap(line))
        .runs(|request, line| request.cap(line)),
    command("CHANSERV", "REGISTER|OP|VOICE|ACCESS|INFO|DROP <channel> [<parameter>]")
        .may_wait(|request, line| request.chan_serv(&line.params.join(" "))),
    command("CHATHISTORY", "BEFORE|AFTER|LATEST|AROUND|BETWEEN|TARGETS <target> <from> [<to>] <limit>")
        .for_each_channel()
        .runs(|request, line| request.chat_history(line)),
    command("HELP", "[<command>]").runs(|request, line| request.help(line)),
    command("INFO", "").runs(|request, _| request.info()),
    command("INVITE", "[<nick> <channel>]").may_wait(|request, line| request.invite(line)),
    command("ISON", "<nick> [<nick> ...]").needs(1).runs(|request, line| request.ison(line)),
    command("JOIN", "<channel>{,<channel>} [<key>{,<key>}] | 0")
        .needs(1)
        .for_each_channel()
        .may_wait(|request, line| request.join(line)),
    command("KICK", "<channel> <nick>{,<nick>} [<reason>]").needs(2).runs(|request, line| request.kick(line)),
    command("KILL", "<nick> [<reason>]").needs(1).runs(|request, line| request.kill(line)),
    command("KLINE", "[<duration>] <nick, user@host or network> [<reason>]")
        .needs(1)
        .runs(|request, line| request.ban_from_server(line)),
    command("LINKS", "").runs(|request, _| request.links()),
    command("LIST", "[<channels and masks>] [<conditions>]").runs(|request, line| request.list(line)),
    command("LUSERS", "").runs(|request, _| request.lusers()),
    command("MARKREAD", "<channel or nick> [timestamp=<time>]").runs(|request, line| request.mark_read(line)),
    command("MODE", "<channel or own nick> [<modes> [<parameters>]]")
        .needs(1)
        .for_each_channel()
        .runs(|request, line| request.mode(line)),
    command("MONITOR", "+|- <nick>{,<nick>} | C|L|S").needs(1).runs(|request, line| request.monitor(line)),
    command("MOTD", "").runs(|request, line| request.about_server(line, Request::motd)),
    command("MUTE", "[+|-<channel or nick>]").rich().runs(|request, line| request.mute(line)),
    command("NAMES", "<channel>{,<channel>}").for_each_channel().runs(|request, line| request.names(line)),
    command("NICK", "<nick>")
        .early(|request, line| request.set_nick(line))
        .runs(|request, line| request.nick(line)),
    command("NICKSERV", "REGISTER|IDENTIFY|REGAIN|PASSWD|SET|CERT|INFO|DROP [<parameter>]")
        .runs(|request, line| request.nick_serv(&line.params.join(" "))),
    command("NOTICE", "<target>{,<target>} <text>").message().may_wait(|request, line| request.message(line)),
    command("OPER", "<account> [<password>]").runs(|request, line| request.oper(line)),
    command("PART", "<channel>{,<channel>} [<reason>]").needs(1).runs(|request, line| request.part(line)),
    command("PASS", "[<account>:]<password>").needs(1).early(|request, line| request.set_pass(line)),
    command("PING", "<token>")
        .early(|request, line| request.handle_ping(line))
        .runs(|request, line| request.handle_ping(line)),
    command("PONG", "<token>").early(|_, _| {}).runs(|request, _| request.handle_pong()),
    command("PRIVMSG", "<target>{,<target>} <text>")
        .message()
        .may_wait(|request, line| request.message(line)),
    command("QUIT", "[<reason>]")
        .early(|request, _| request.worker.close(request.id, CloseReason::Quit))
        .runs(|request, line| request.quit(line)),
    command("REDACT", "<target> <msgid> [<reason>]")
        .needs(2)
        .rich()
        .may_wait(|request, line| request.redact(line)),
    command("REGISTER", "<nick or *> <email or *> <password>")
        .early(|request, line| request.register_early(line))
        .runs(|request, line| request.register_own_nick(line)),
    command("RESUME", "<token or +> <msgid>{,<msgid>}|*").early(|request, line| request.set_resume(line)),
    command("SEARCH", "text=<words>[;in=<target>][;from=<nick>][;after=<time>][;before=<time>][;limit=<n>]")
        .needs(1)
        .rich()
        .runs(|request, line| request.search(line)),
    command("SETNAME", "<real name>").needs(1).runs(|request, line| request.set_name(line)),
    command("SIGNOUT", "<token>|*").needs(1).runs(|request, line| request.sign_out(line)),
    command("SILENCE", "[+|-<nick or mask>]").rich().runs(|request, line| request.silence(line)),
    command("STATS", "u|k").needs(1).runs(|request, line| request.stats(line)),
    command("TAGMSG", "<target>{,<target>}").message().may_wait(|request, line| request.message(line)),
    command("TIME", "").runs(|request, line| request.about_server(line, Request::time)),
    command("TOPIC", "<channel> [<topic>]")
        .needs(1)
        .for_each_channel()
        .runs(|request, line| request.topic(line)),
    command("UNKLINE", "<mask>").needs(1).runs(|request, line| request.unban_from_server(line)),
    command("USER", "<username> 0 * <real name>").early(|request, line| request.set_user(line)),
    command("USERHOST", "<nick> [<nick> ...]").needs(1).runs(|request, line| request.userhost(line)),
    command("VERSION", "").runs(|request, line| request.about_server(line, Request::version)),
    command("WALLOPS", "<text>").needs(1).runs(|request, line| request.announce(line)),
    command("WEBIRC", "<password> <gateway> <host> <address> [<options>]")
        .early(|request, line| request.name_client(line)),
    command("WHO", "<channel, nick or mask> [%<fields>[,<token>]]")
        .for_each_channel()
        .runs(|request, line| request.who(line)),
    command("WHOIS", "<nick>").runs(|request, line| request.whois(line)),
    command("WHOWAS", "<nick>").runs(|request, line| request.whowas(line)),
];

/// Looks up the command of `line` in the command table. Returns `None` if the command is unknown.
pub(crate) fn find(line: &Line<'_>) -> Option<&'static CommandInfo> {
    let verb = line.verb_upper();
    let name = match &*verb {
        "CS" => "CHANSERV",
        "NS" => "NICKSERV",
        name => name,
    };
    // Compare byte by byte: most names differ in the first byte, so calling `memcmp` would be slower.
    COMMANDS.binary_search_by(|command| command.name.bytes().cmp(name.bytes())).ok().map(|at| &COMMANDS[at])
}

const fn command(name: &'static str, parameters: &'static str) -> CommandInfo {
    CommandInfo {
        name,
        parameters,
        needs: 0,
        is_message: false,
        is_for_each_channel: false,
        is_rich: false,
        early: None,
        handler: None,
    }
}

impl CommandInfo {
    pub(crate) fn lacks_parameters(&self, line: &Line<'_>) -> bool {
        (0..self.needs).any(|at| line.params.filled(at).is_none())
    }

    const fn needs(self, needs: usize) -> Self {
        Self { needs, ..self }
    }

    const fn message(self) -> Self {
        Self { is_message: true, ..self }
    }

    const fn for_each_channel(self) -> Self {
        Self { is_for_each_channel: true, ..self }
    }

    const fn rich(self) -> Self {
        Self { is_rich: true, ..self }
    }

    const fn early(self, handler: fn(&mut Request<'_, Anybody>, &Line<'_>)) -> Self {
        Self { early: Some(handler), ..self }
    }

    const fn runs(self, handler: fn(&mut Request<'_>, &Line<'_>)) -> Self {
        Self { handler: Some(Handler::Runs(handler)), ..self }
    }

    const fn may_wait(self, handler: fn(&mut Request<'_>, &Line<'_>) -> Flow) -> Self {
        Self { handler: Some(Handler::MayWait(handler)), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_found_and_can_run() {
        for command in COMMANDS {
            let text = command.name.to_ascii_lowercase();
            let found = find(&Line::parse(text.as_bytes()).unwrap());
            assert_eq!(found.map(|found| found.name), Some(command.name), "is the table sorted?");
            assert!(command.early.is_some() || command.handler.is_some(), "{text}");
        }
    }
}
