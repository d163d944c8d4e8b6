//! The MONITOR command (IRCv3 `monitor`), which notifies a client when given nicks go online or offline.

use chat_protocol::{Capability, Folded, Line, Numeric, numeric, wire_sizes, write::pack_words};
use chat_state::ids::UserId;

use crate::{limits::MAX_MONITORED_NICKS, request::Request, types::ConnectionId, worker::Worker};

impl Request<'_> {
    pub(crate) fn monitor(&mut self, line: &Line<'_>) {
        let action = line.params.get_or_empty(0);
        let nicks: Vec<&str> =
            line.params.get_or_empty(1).split(',').filter(|nick| !nick.is_empty()).collect();
        match &*action.to_ascii_uppercase() {
            "+" => {
                let capacity = MAX_MONITORED_NICKS.saturating_sub(self.worker.monitors.list(self.id).len());
                let (added, rejected) = nicks.split_at(capacity.min(nicks.len()));
                for nick in added {
                    self.worker.monitors.add(self.id, nick);
                }
                self.send_monitor_status(added.iter().map(|nick| (*nick).to_owned()).collect());
                if !rejected.is_empty() {
                    let params = [&*MAX_MONITORED_NICKS.to_string(), &rejected.join(",")];
                    self.send_numeric(numeric::ERR_MONLISTFULL, &params);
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
                self.send_nick_list(numeric::RPL_MONLIST, list);
                self.send_numeric(numeric::RPL_ENDOFMONLIST, &[]);
            }
            "S" => {
                let list = self.worker.monitors.list(self.id);
                self.send_monitor_status(list);
            }
            _ => self.need_more_params("MONITOR"),
        }
    }
}

impl<Who> Request<'_, Who> {
    /// Sends the online or offline status of each of `nicks`.
    fn send_monitor_status(&mut self, nicks: Vec<String>) {
        let (mut online, mut offline) = (Vec::new(), Vec::new());
        for nick in nicks {
            match self.worker.replicas.user_by_nick(&nick) {
                Some((_, user)) => online.push(user.prefix.to_string()),
                None => offline.push(nick),
            }
        }
        self.send_nick_list(numeric::RPL_MONONLINE, online);
        self.send_nick_list(numeric::RPL_MONOFFLINE, offline);
    }

    fn send_nick_list(&mut self, numeric: Numeric, nicks: Vec<String>) {
        let overhead = self.worker.config.server_name.len() + self.client_name().len() + 9;
        let capacity = wire_sizes::MAX_BODY_TEXT_BYTES.saturating_sub(overhead);
        for text in pack_words(nicks, capacity) {
            self.send_numeric_with_text(numeric, &[], &text.replace(' ', ","));
        }
    }
}

impl Worker {
    /// Returns the connections to notify when a user's account, away status or real name changes.
    ///
    /// Besides clients that share a channel with the user, this includes `extended-monitor` clients that
    /// monitor the nick.
    pub(crate) fn user_change_recipients(&mut self, user: UserId) -> Vec<ConnectionId> {
        let mut found = self.presence_recipients(user);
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
            self.for_connection(id).send_monitor_status(vec![nick.to_owned()]);
        }
    }
}
