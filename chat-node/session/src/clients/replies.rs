//! Direct replies to one connection: numerics, standard replies and other lines.

use chat_protocol::{Capability, LineWriter, Numeric, numeric};

use crate::{clients::context::CommandContext, lines::labeled_response::write_tagged, service::Service};

impl<Who> CommandContext<'_, Who> {
    /// Sends the lines that `write` produces to the client.
    ///
    /// `write` receives the server name and a buffer, and must end each line with CR LF. If the command is
    /// labeled, the lines become part of its labeled response.
    pub(crate) fn reply(&mut self, write: impl FnOnce(&str, &mut Vec<u8>)) {
        let mut lines = Vec::new();
        write(&self.room.config.server_name, &mut lines);
        if lines.is_empty() {
            return;
        }
        let connection = self.clients.connections.get_mut(self.id);
        if let Some(label) = self.label {
            if let Some(collected) = connection.commands.labels.reply_buffer(label) {
                collected.extend_from_slice(&lines);
                return;
            }
            if let Some(tag) = connection.commands.labels.tag_for_reply(label) {
                let mut tagged = Vec::with_capacity(lines.len() + 32);
                write_tagged(&tag, &lines, &mut tagged);
                lines = tagged;
            }
        }
        self.clients.send(self.room, self.id, &lines);
    }

    /// Sends a numeric reply with its standard text.
    pub(crate) fn send_numeric(&mut self, numeric: Numeric, params: &[&str]) {
        self.send_numeric_with_text(numeric, params, numeric.text());
    }

    /// Sends a numeric reply with `text` as its trailing parameter, instead of the standard text.
    pub(crate) fn send_numeric_with_text(&mut self, numeric: Numeric, params: &[&str], text: &str) {
        let client = self.client_name();
        self.reply(|server, out| {
            LineWriter::begin(out)
                .numeric(server, numeric, &client)
                .params(params.iter().copied())
                .trailing(text);
        });
    }

    /// Sends a numeric reply that has only `params`, and no trailing text.
    pub(crate) fn send_numeric_without_text(&mut self, numeric: Numeric, params: &[&str]) {
        let client = self.client_name();
        self.reply(|server, out| {
            LineWriter::begin(out).numeric(server, numeric, &client).params(params.iter().copied()).finish();
        });
    }

    /// Sends an IRCv3 standard reply (FAIL, WARN or NOTE). Falls back to a NOTICE if the client lacks
    /// support.
    pub(crate) fn send_standard_reply(
        &mut self,
        kind: &'static str,
        command: &str,
        code: &str,
        context: &[&str],
        text: &str,
    ) {
        let connection = self.connection();
        // The UTF8ONLY specification defines `INVALID_UTF8` for all clients, regardless of capabilities. Likewise, a
        // client that sends `WEBPUSH` is assumed to understand `FAIL WEBPUSH`.
        let understood = connection.has(Capability::StandardReplies)
            || code == "INVALID_UTF8"
            || command == "WEBPUSH"
            || capability_defining_replies(command).is_some_and(|capability| connection.has(capability));
        let client = self.client_name();
        self.reply(|server, out| {
            let line = LineWriter::begin(out);
            if understood {
                line.command(server, kind)
                    .param(command)
                    .param(code)
                    .params(context.iter().copied())
                    .trailing(text);
            } else {
                let mut words = format!("{kind} {command} {code}");
                for word in context {
                    words.push(' ');
                    words.push_str(word);
                }
                line.command(server, "NOTICE").param(&client).trailing(&format!("{words}: {text}"));
            }
        });
    }

    pub(crate) fn fail(&mut self, command: &str, code: &str, context: &[&str], text: &str) {
        self.send_standard_reply("FAIL", command, code, context, text);
    }

    pub(crate) fn need_more_params(&mut self, verb: &str) {
        self.send_numeric(numeric::ERR_NEEDMOREPARAMS, &[verb]);
    }

    pub(crate) fn notice_from(&mut self, service: Service, text: &str) {
        let client = self.client_name();
        self.reply(|server, out| {
            let prefix = format!("{}!services@{server}", service.name());
            LineWriter::begin(out).command(&prefix, "NOTICE").param(&client).trailing(text);
        });
    }

    /// Sends the client a `NOTICE` from `NickServ`.
    pub(crate) fn send_nickserv_notice(&mut self, text: &str) {
        self.notice_from(Service::NickServ, text);
    }
}

/// Returns the capability whose specification defines `FAIL` replies for `command`, if any.
///
/// A client with that capability expects these replies even if it did not request `standard-replies`.
fn capability_defining_replies(command: &str) -> Option<Capability> {
    match command {
        "BATCH" => Some(Capability::Multiline),
        "CHATHISTORY" => Some(Capability::ChatHistory),
        "MARKREAD" => Some(Capability::ReadMarker),
        "NICK" => Some(Capability::Profiles),
        "REDACT" => Some(Capability::Redaction),
        "REGISTER" => Some(Capability::AccountRegistration),
        "SEARCH" => Some(Capability::Search),
        "SETNAME" => Some(Capability::SetName),
        "UNREAD" => Some(Capability::Unread),
        _ => None,
    }
}
