//! Commands that query the server: MOTD, LUSERS, VERSION, TIME, INFO, ADMIN, LINKS, STATS and HELP.

use chat_protocol::{Line, UnixMillis, numeric};

use crate::{
    commands::table::{COMMANDS, CommandInfo},
    request::Request,
};

/// Number of command names on each line of the HELP reply.
const NAMES_PER_LINE: usize = 8;

impl Request<'_> {
    /// Returns whether the optional parameter at `index` is absent or refers to this server.
    ///
    /// If it refers to another server, sends `ERR_NOSUCHSERVER`.
    fn check_server_param(&mut self, line: &Line<'_>, index: usize) -> bool {
        match line.params.non_empty(index) {
            Some(target) if !self.worker.is_this_server(target) => {
                self.send_numeric(numeric::ERR_NOSUCHSERVER, &[target]);
                false
            }
            _ => true,
        }
    }

    /// Calls `handler` unless the command's optional first parameter refers to another server.
    pub(crate) fn handle_server_query(&mut self, line: &Line<'_>, handler: fn(&mut Self)) {
        if self.check_server_param(line, 0) {
            handler(self);
        }
    }

    pub(crate) fn version(&mut self) {
        let (version, server) = (self.worker.config.version.clone(), self.worker.config.server_name.clone());
        self.send_numeric_with_text(
            numeric::RPL_VERSION,
            &[&version, &server],
            &self.worker.config.network.clone(),
        );
        self.isupport();
    }

    pub(crate) fn time(&mut self) {
        let (server, now) = (self.worker.config.server_name.clone(), UnixMillis(self.worker.now.unix_ms));
        let seconds = now.seconds().to_string();
        self.send_numeric_with_text(numeric::RPL_TIME, &[&server, &seconds, "0"], &now.to_string());
    }

    pub(crate) fn info(&mut self) {
        let version = self.worker.config.version.clone();
        let started = format!("Started {}", self.worker.config.created);
        for text in [&version, &started] {
            self.send_numeric_with_text(numeric::RPL_INFO, &[], text);
        }
        self.send_numeric(numeric::RPL_ENDOFINFO, &[]);
    }

    pub(crate) fn admin(&mut self) {
        let (server, network) = (self.worker.config.server_name.clone(), self.worker.config.network.clone());
        let Some(contact) = self.worker.config.contact.clone() else {
            return self.send_numeric(numeric::ERR_NOADMININFO, &[&server]);
        };
        self.send_numeric(numeric::RPL_ADMINME, &[&server]);
        self.send_numeric_with_text(numeric::RPL_ADMINLOC1, &[], &network);
        self.send_numeric_with_text(numeric::RPL_ADMINEMAIL, &[], &contact);
    }

    /// Handles LINKS. It lists one server, because all chat nodes appear to clients as a single IRC server.
    pub(crate) fn links(&mut self) {
        let (server, network) = (self.worker.config.server_name.clone(), self.worker.config.network.clone());
        self.send_numeric_with_text(numeric::RPL_LINKS, &[&server, &server], &format!("0 {network}"));
        self.send_numeric(numeric::RPL_ENDOFLINKS, &["*"]);
    }

    pub(crate) fn stats(&mut self, line: &Line<'_>) {
        let query = line.params.get_or_empty(0);
        if !self.check_server_param(line, 1) {
            return;
        }
        if query.eq_ignore_ascii_case("k") && self.worker.is_server_operator(self.identity.user) {
            self.list_server_bans();
        }
        let node = self
            .worker
            .incarnation
            .and_then(|incarnation| self.worker.replicas.directory().node(incarnation));
        if let (Some(node), "u") = (node, query) {
            let seconds = self.worker.now.unix_ms.saturating_sub(node.registered_at_ms) / 1000;
            let (days, hours, minutes) = (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60);
            let text = format!("Server Up {days} days {hours}:{minutes:02}:{:02}", seconds % 60);
            self.send_numeric_with_text(numeric::RPL_STATSUPTIME, &[], &text);
        }
        self.send_numeric(numeric::RPL_ENDOFSTATS, &[query]);
    }

    pub(crate) fn help(&mut self, line: &Line<'_>) {
        let Some(subject) = line.params.non_empty(0) else {
            self.send_numeric_with_text(
                numeric::RPL_HELPSTART,
                &["*"],
                "Commands; HELP <command> shows its parameters",
            );
            self.send_numeric_with_text(numeric::RPL_HELPTXT, &["*"], "");
            for names in COMMANDS.chunks(NAMES_PER_LINE) {
                let text = names.iter().map(|command| command.name).collect::<Vec<_>>().join(" ");
                self.send_numeric_with_text(numeric::RPL_HELPTXT, &["*"], &text);
            }
            self.send_numeric(numeric::RPL_ENDOFHELP, &["*"]);
            return;
        };
        match COMMANDS.iter().find(|command| command.name.eq_ignore_ascii_case(subject)) {
            Some(CommandInfo { name, usage, .. }) => {
                self.send_numeric_with_text(numeric::RPL_HELPSTART, &[name], &format!("The command {name}"));
                self.send_numeric_with_text(numeric::RPL_HELPTXT, &[name], "");
                self.send_numeric_with_text(
                    numeric::RPL_HELPTXT,
                    &[name],
                    format!("{name} {usage}").trim_end(),
                );
                self.send_numeric(numeric::RPL_ENDOFHELP, &[name]);
            }
            // A subject with spaces cannot be sent back as one parameter.
            None => {
                self.send_numeric(
                    numeric::ERR_HELPNOTFOUND,
                    &[if subject.contains(' ') { "*" } else { subject }],
                );
            }
        }
    }
}
