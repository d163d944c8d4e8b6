//! A client's view of its channels and their members, built only from the lines that it received.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) nick: String,
    /// The joined channels, keyed by lowercase name.
    pub(crate) channels: BTreeMap<String, Channel>,
    /// The nick of each user who shares a channel with the client, keyed by username.
    nicks_by_username: BTreeMap<String, String>,
    /// The usernames of all users whose `QUIT` the client has seen.
    pub(crate) quit_usernames: BTreeSet<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Channel {
    /// The nicks of the channel's members, or `None` until the `NAMES` reply is complete.
    pub(crate) members: Option<BTreeSet<String>>,
    /// The nicks received so far in an incomplete `NAMES` reply.
    pub(crate) partial_names: BTreeSet<String>,
    /// Whether the client is certain to be a member: it saw its own `JOIN` and has not missed any events
    /// since.
    pub(crate) is_membership_confirmed: bool,
}

impl Channel {
    /// Marks the channel's member list as unknown.
    pub(crate) fn invalidate(&mut self) {
        self.members = None;
        self.partial_names.clear();
        self.is_membership_confirmed = false;
    }
}

impl View {
    /// Clears all known users and channel members. Called after the log has lost entries, because this state
    /// may have been derived from them.
    pub(crate) fn invalidate(&mut self) {
        self.channels.values_mut().for_each(Channel::invalidate);
        self.nicks_by_username.clear();
        self.quit_usernames.clear();
    }

    pub(crate) fn channel(&mut self, name: &str) -> Option<&mut Channel> {
        self.channels.get_mut(&name.to_ascii_lowercase())
    }

    /// Discards incomplete `NAMES` replies, which will never be completed after a disconnect.
    pub(crate) fn clear_partial_names(&mut self) {
        for channel in self.channels.values_mut() {
            channel.partial_names.clear();
        }
    }

    /// Returns the last known nick of the user with the given username.
    pub(crate) fn nick_of(&self, username: &str) -> Option<&str> {
        self.nicks_by_username.get(username).map(String::as_str)
    }

    pub(crate) fn shares_channel(&self, nick: &str) -> bool {
        self.members().any(|members| members.contains(nick))
    }

    /// Returns whether the client knows the members of all its channels.
    pub(crate) fn knows_all_members(&self) -> bool {
        self.channels.values().all(|channel| channel.members.is_some())
    }

    fn members(&self) -> impl Iterator<Item = &BTreeSet<String>> {
        self.channels.values().filter_map(|channel| channel.members.as_ref())
    }

    fn members_mut(&mut self) -> impl Iterator<Item = &mut BTreeSet<String>> {
        self.channels.values_mut().filter_map(|channel| channel.members.as_mut())
    }

    /// Records the nick of a user who shares a channel with the client. Does nothing for other users.
    pub(crate) fn record_nick(&mut self, username: &str, nick: &str) {
        if self.shares_channel(nick) {
            self.nicks_by_username.insert(username.to_owned(), nick.to_owned());
        }
    }

    pub(crate) fn on_join(&mut self, channel: &str, nick: &str) {
        let own = nick == self.nick;
        let known = self.channels.entry(channel.to_ascii_lowercase());
        if own {
            let channel = known.or_default();
            channel.invalidate();
            channel.is_membership_confirmed = true;
            self.forget_unshared_users();
        } else if let Some(members) = known.or_default().members.as_mut() {
            members.insert(nick.to_owned());
        }
    }

    pub(crate) fn on_leave(&mut self, channel: &str, nick: &str) {
        if nick == self.nick {
            self.channels.remove(&channel.to_ascii_lowercase());
        } else if let Some(members) = self.channel(channel).and_then(|channel| channel.members.as_mut()) {
            members.remove(nick);
        }
        self.forget_unshared_users();
    }

    /// Forgets the nicks of users who no longer share a channel with the client, because the client will not
    /// see their nick changes.
    pub(crate) fn forget_unshared_users(&mut self) {
        let shared: BTreeSet<String> = self.members().flatten().cloned().collect();
        self.nicks_by_username.retain(|_, nick| shared.contains(nick));
    }

    pub(crate) fn on_nick_change(&mut self, username: &str, from: &str, to: &str) {
        for members in self.members_mut() {
            if members.remove(from) {
                members.insert(to.to_owned());
            }
        }
        if self.nick == from {
            to.clone_into(&mut self.nick);
        }
        self.record_nick(username, to);
    }

    pub(crate) fn on_quit(&mut self, username: &str, nick: &str) {
        for members in self.members_mut() {
            members.remove(nick);
        }
        self.nicks_by_username.remove(username);
        self.quit_usernames.insert(username.to_owned());
    }
}
