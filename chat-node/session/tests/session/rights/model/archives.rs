//! Rules for archived channels: "Archive a channel" in `docs/chat/permissions.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    MessageNumber, Model, Presence, PresenceId, Right, User,
    join::{Channel, Invitation},
    sources::Basis,
};
use crate::rights::steps::{Device, Name, Rank};

/// The users who were in a channel when it was archived, each with its rank.
pub(super) type FormerMembers = BTreeMap<User, Option<Rank>>;

impl Channel {
    pub(crate) fn is_archived(&self) -> bool {
        self.former_members.is_some()
    }

    /// Returns the rank that `user` has through its account, or had when the channel was archived.
    pub(super) fn rank_without_membership(&self, user: User) -> Option<Rank> {
        let former = self.former_members.as_ref().and_then(|members| *members.get(&user)?);
        former.max(self.account_rank(user))
    }

    pub(super) fn was_member(&self, user: User) -> bool {
        self.former_members.as_ref().is_some_and(|members| members.contains_key(&user))
    }
}

impl Model {
    pub(super) fn archive(&mut self, presence: PresenceId, name: Name) -> Option<()> {
        let user = self.presences[&presence].user;
        let channel = self.channels.get_mut(name)?;
        let rank = channel.rank_of(presence).max(channel.rank_without_membership(user));
        let lacks_founder = channel.is_temporary() && !self.accounts.contains_key(&user);
        if rank < Some(Rank::Op) || channel.is_declared || channel.is_archived() || lacks_founder {
            return Some(());
        }
        if channel.is_temporary() {
            channel.access.insert(user, Rank::Founder);
        }
        channel.is_kept = true;
        channel.dropped = None;
        channel.awaits_return = false;
        channel.has_lost_member_to_outage = false;
        let mut former_members = FormerMembers::new();
        let members = std::mem::take(&mut channel.members);
        for (id, member) in members.iter().filter(|(_, member)| member.basis != Basis::ServerOperator) {
            let highest = former_members.entry(self.presences[id].user).or_default();
            *highest = member.independent_ranks.last().copied().max(*highest);
        }
        channel.joined_accounts.extend(former_members.keys().filter(|user| self.accounts.contains_key(user)));
        channel.former_members = Some(former_members);
        for account in &channel.joined_accounts {
            self.accounts.entry(*account).and_modify(|account| _ = account.channels.remove(name));
        }
        Some(())
    }

    /// Reopens a channel. Its accounts get it back, and the requester joins it.
    pub(super) fn reopen(&mut self, presence: PresenceId, name: Name) -> Option<()> {
        let Presence { user, nick, .. } = self.presences[&presence];
        let at = self.next_number();
        let channel = self.channels.get_mut(name)?;
        if !channel.is_archived() || channel.rank_without_membership(user) < Some(Rank::Op) {
            return Some(());
        }
        let listed_rank = channel.access.get(&user).copied();
        if listed_rank < Some(Rank::Op) {
            // Unspecified: a former operator who is a guest, or has a lower rank in the access list.
            (self.accounts.contains_key(&user) && listed_rank.is_none()).then_some(())?;
            channel.invitations.insert(user, Invitation { at, nick });
        }
        channel.former_members = None;
        for account in &channel.joined_accounts {
            self.accounts.entry(*account).and_modify(|account| account.channels.extend([name]));
        }
        let key = channel.key.as_ref().map(|(key, _)| *key);
        self.join(presence, name, key)?;
        self.channels
            .get_mut(name)?
            .members
            .get_mut(&presence)?
            .independent_ranks
            .extend(listed_rank.is_none().then_some(Rank::Op));
        Some(())
    }

    /// Handles a `JOIN` or `PART` of an archived channel, which only removes an earlier channel of that name from the
    /// account's list. Returns `false` if the channel is not archived.
    pub(super) fn forget_if_archived(&mut self, user: User, name: Name) -> bool {
        let is_archived = self.channels.get(name).is_some_and(Channel::is_archived);
        if is_archived && let Some(account) = self.accounts.get_mut(&user) {
            account.channels.remove(name);
        }
        is_archived
    }

    /// Returns the history of an archived channel, or `None` if the channel is open or the client may not read it.
    pub(super) fn archived_history(&self, device: Device, name: &str) -> Option<Vec<MessageNumber>> {
        let channel = self.channels.get(name).filter(|channel| channel.is_archived())?;
        let presence = self.presence_of(device);
        let may_read = presence.operator_account.is_some() || self.is_archive_reader(presence, channel);
        may_read.then(|| channel.history.iter().copied().filter(|number| self.is_shown(*number)).collect())
    }

    /// Returns whether a user may read an archived channel without being a server operator.
    pub(super) fn is_archive_reader(
        &self,
        presence @ Presence { user, .. }: Presence,
        channel: &Channel,
    ) -> bool {
        let obstacles = channel.obstacles(presence, self.account_name(user), None);
        let may_join =
            obstacles.into_iter().all(|obstacle| channel.bypasses(presence, obstacle, &Right::ALL));
        let knows_channel = !channel.is_secret
            || channel.joined_accounts.contains(&user)
            || channel.has(presence, Right::Invitation)
            || channel.account_rank(user).is_some();
        channel.was_member(user) || (may_join && knows_channel)
    }

    /// Returns the archived channels that the client must be able to list.
    pub(crate) fn readable_archives(&self, device: Device) -> BTreeSet<Name> {
        self.channels.keys().copied().filter(|name| self.archived_history(device, name).is_some()).collect()
    }
}
