//! Rules for the lifetime and ownership of channels: "Keep a channel" in `docs/chat/permissions.md`.

use std::collections::BTreeSet;

use super::{Expected, Model, PresenceId, User, join::Channel, sources::Basis};
use crate::rights::steps::{Name, Rank};

impl Channel {
    pub(super) fn is_temporary(&self) -> bool {
        self.access.is_empty() && !self.is_kept && !self.is_declared
    }

    pub(crate) fn founder(&self) -> Option<User> {
        self.access.iter().find(|(_, rank)| **rank == Rank::Founder).map(|(account, _)| *account)
    }
}

impl Model {
    /// Joins a channel, and keeps it if an account has created it with this JOIN.
    pub(super) fn join_and_keep(&mut self, presence: PresenceId, name: Name) -> Option<Expected> {
        let user = self.presences[&presence].user;
        let is_new = !self.channels.contains_key(name);
        let expected = self.join(presence, name, None)?;
        if is_new && self.accounts.contains_key(&user) {
            let channel = self.channels.get_mut(name)?;
            channel.access.insert(user, Rank::Founder);
            self.transfer(name, user)?;
        }
        Some(expected)
    }

    /// Makes `account` the founder of a registered channel, which becomes kept.
    pub(super) fn transfer(&mut self, name: Name, account: User) -> Option<()> {
        let channel = self.channels.get_mut(name)?;
        if !channel.is_declared && !channel.is_temporary() {
            channel.access.retain(|_, rank| *rank != Rank::Founder);
            channel.access.insert(account, Rank::Founder);
            channel.is_kept = true;
        }
        Some(())
    }

    /// Ends a registration. The founder's nicks retain their rank and their membership.
    pub(super) fn unregister_as_founder(&mut self, presence: PresenceId, name: Name) -> Option<()> {
        for id in self.memberships(self.presences[&presence].user, name) {
            let member = self.channel(name).members.get_mut(&id)?;
            member.independent_ranks.insert(Rank::Founder);
            member.basis = Basis::Nothing;
        }
        self.unregister(name)
    }

    pub(super) fn unregister(&mut self, name: Name) -> Option<()> {
        let channel = self.channels.get_mut(name)?;
        if !channel.is_declared {
            channel.access.clear();
            channel.is_kept = false;
            channel.former_members = None;
        }
        self.end_empty_channels();
        Some(())
    }

    /// Returns the lifetime of an existing channel, as `CHANNELINFO` reports it.
    pub(crate) fn lifetime(&self, name: Name) -> &'static str {
        match &self.channels[name] {
            channel if channel.is_declared => "declared",
            channel if channel.is_kept => "kept",
            channel if channel.is_temporary() => "temporary",
            _ => "registered",
        }
    }

    /// Returns the accounts that belong to an existing channel, but are not in it at the moment.
    pub(crate) fn absent_members(&self, name: Name) -> BTreeSet<Name> {
        let channel = &self.channels[name];
        if channel.is_temporary() {
            return BTreeSet::new();
        }
        let is_present =
            |account| self.presences_of(account).any(|presence| channel.members.contains_key(&presence));
        let absent = channel.joined_accounts.iter().filter(|account| !is_present(**account));
        let accounts = absent.filter_map(|account| self.accounts.get(account));
        accounts
            .filter(|account| !account.is_locked && !self.suspended.contains(account.name))
            .map(|account| account.name)
            .collect()
    }
}
