//! A client's view of its channels, from nothing but the lines that it received.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    pub(crate) nick: String,
    /// By case-folded name.
    pub(crate) channels: BTreeMap<String, Channel>,
    /// Nick of each user whom the client met in a channel, by user name.
    names: BTreeMap<String, String>,
    /// User names whose QUIT the client has seen.
    pub(crate) left: BTreeSet<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Channel {
    /// Nicks; `None` until NAMES was answered.
    pub(crate) members: Option<BTreeSet<String>>,
    /// Nicks of an answer to NAMES that is still incomplete.
    pub(crate) named: BTreeSet<String>,
    /// The client was shown as a member, and has lost nothing since that may have been its leaving.
    pub(crate) confirmed: bool,
}

impl Channel {
    /// Forgets who is in the channel.
    pub(crate) fn invalidate(&mut self) {
        self.members = None;
        self.named.clear();
        self.confirmed = false;
    }
}

impl View {
    /// Forgets all users and members: they may belong to another history.
    pub(crate) fn invalidate(&mut self) {
        self.channels.values_mut().for_each(Channel::invalidate);
        self.names.clear();
        self.left.clear();
    }

    pub(crate) fn channel(&mut self, name: &str) -> Option<&mut Channel> {
        self.channels.get_mut(&name.to_ascii_lowercase())
    }

    /// Drops incomplete answers to NAMES. Their rest will not come.
    pub(crate) fn clear_partial_names(&mut self) {
        for channel in self.channels.values_mut() {
            channel.named.clear();
        }
    }

    /// The nick by which the client knows this user now.
    pub(crate) fn nick_of(&self, username: &str) -> Option<&str> {
        self.names.get(username).map(String::as_str)
    }

    pub(crate) fn shares_channel(&self, nick: &str) -> bool {
        self.members().any(|members| members.contains(nick))
    }

    /// Whether the client knows all members of all its channels.
    pub(crate) fn is_complete(&self) -> bool {
        self.channels.values().all(|channel| channel.members.is_some())
    }

    fn members(&self) -> impl Iterator<Item = &BTreeSet<String>> {
        self.channels.values().filter_map(|channel| channel.members.as_ref())
    }

    fn members_mut(&mut self) -> impl Iterator<Item = &mut BTreeSet<String>> {
        self.channels.values_mut().filter_map(|channel| channel.members.as_mut())
    }

    /// Notes the nick of a user, if the user is in a channel with the client.
    pub(crate) fn met(&mut self, username: &str, nick: &str) {
        if self.shares_channel(nick) {
            self.names.insert(username.to_owned(), nick.to_owned());
        }
    }

    pub(crate) fn joined(&mut self, channel: &str, nick: &str) {
        let own = nick == self.nick;
        let known = self.channels.entry(channel.to_ascii_lowercase());
        if own {
            let channel = known.or_default();
            channel.invalidate();
            channel.confirmed = true;
            self.forget_unshared_users();
        } else if let Some(members) = known.or_default().members.as_mut() {
            members.insert(nick.to_owned());
        }
    }

    pub(crate) fn left_channel(&mut self, channel: &str, nick: &str) {
        if nick == self.nick {
            self.channels.remove(&channel.to_ascii_lowercase());
        } else if let Some(members) = self.channel(channel).and_then(|channel| channel.members.as_mut()) {
            members.remove(nick);
        }
        self.forget_unshared_users();
    }

    /// Forgets users who share no channel with the client any more. They may have any nick by now.
    pub(crate) fn forget_unshared_users(&mut self) {
        let shared: BTreeSet<String> = self.members().flatten().cloned().collect();
        self.names.retain(|_, nick| shared.contains(nick));
    }

    pub(crate) fn renamed(&mut self, username: &str, from: &str, to: &str) {
        for members in self.members_mut() {
            if members.remove(from) {
                members.insert(to.to_owned());
            }
        }
        if self.nick == from {
            to.clone_into(&mut self.nick);
        }
        self.met(username, to);
    }

    pub(crate) fn quit(&mut self, username: &str, nick: &str) {
        for members in self.members_mut() {
            members.remove(nick);
        }
        self.names.remove(username);
        self.left.insert(username.to_owned());
    }
}
