//! The MONITOR command (IRCv3 `monitor`), which notifies a client when given nicks go online or offline.

use chat_protocol::{Capability, Folded, Line, Numeric, numeric, wire_sizes, write::pack_words};
use chat_state::ids::UserId;

use crate::{limits::MAX_MONITORED, request::Request, types::ConnectionId, worker::Worker};

impl Request<'_> {
    pub(crate) fn monitor(&mut self, line: &Line<'_>) {
        let action = line.params.text(0);
        let nicks: Vec<&str> = line.params.text(1).split(',').filter(|nick| !nick.is_empty()).collect();
        match &*action.to_ascii_uppercase() {
            "+" => {
                let capacity = MAX_MONITORED.saturating_sub(self.worker.monitors.list(self.id).len());
                let (added, rejected) = nicks.split_at(capacity.min(nicks.len()));
                for nick in added {
                    self.worker.monitors.add(self.id, nick);
                }
                self.show_monitored(added.iter().map(|nick| (*nick).to_owned()).collect());
                if !rejected.is_empty() {
                    let params = [&*MAX_MONITORED.to_string(), &rejected.join(",")];
                    self.numeric(numeric::ERR_MONLISTFULL, &params);
                }
            }
            "-" => {
                for nick in nicks {
                    self.worker.monitors.remove(self.id, Folded::new(nick).as_str());
                }
            }
            "C" => self.worker.monitors.clear(self.id),
            "L" => {
                let list = self.worker.monitors.list(self.id);
                self.list_nicks(numeric::RPL_MONLIST, list);
                self.numeric(numeric::RPL_ENDOFMONLIST, &[]);
            }
            "S" => {
                let list = self.worker.monitors.list(self.id);
                self.show_monitored(list);
            }
            _ => self.need_more_params("MONITOR"),
        }
    }
}

impl<Who> Request<'_, Who> {
    /// Sends the online or offline status of each of `nicks`.
    fn show_monitored(&mut self, nicks: Vec<String>) {
        let (mut online, mut offline) = (Vec::new(), Vec::new());
        for nick in nicks {
            match self.worker.replicas.user_named(&nick) {
                Some((_, user)) => online.push(user.prefix.to_string()),
                None => offline.push(nick),
            }
        }
        self.list_nicks(numeric::RPL_MONONLINE, online);
        self.list_nicks(numeric::RPL_MONOFFLINE, offline);
    }

    fn list_nicks(&mut self, numeric: Numeric, nicks: Vec<String>) {
        let overhead = self.worker.config.server_name.len() + self.client_name().len() + 9;
        let capacity = wire_sizes::BODY_TEXT_BYTES.saturating_sub(overhead);
        for text in pack_words(nicks, capacity) {
            self.numeric_text(numeric, &[], &text.replace(' ', ","));
        }
    }
}

impl Worker {
    /// Returns the connections to notify when a user's account, away status or real name changes.
    ///
    /// Besides clients that share a channel with the user, this includes `extended-monitor` clients that
    /// monitor the nick.
    pub(crate) fn told_of_details(&mut self, user: UserId) -> Vec<ConnectionId> {
        let mut found = self.told_in_all_channels(user);
        let nick = self.replicas.nick_or(user, "");
        let watchers = self.monitors.watchers.get(Folded::new(&nick).as_str()).into_iter().flatten();
        found.extend(watchers.filter(|id| self.connections.get(**id).has(Capability::ExtendedMonitor)));
        found
    }

    /// Notifies the clients that monitor `nick` that it has gone online or offline.
    pub(crate) fn notify_monitors(&mut self, nick: &str) {
        let mut watchers =
            self.monitors.watchers.get(Folded::new(nick).as_str()).cloned().unwrap_or_default();
        watchers.retain(|id| self.connections.get(*id).identity().is_some());
        for id in watchers {
            self.to(id).show_monitored(vec![nick.to_owned()]);
        }
    }
}
