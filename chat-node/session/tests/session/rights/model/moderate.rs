//! Rules for channel moderation: which rank may do what, and which permissions an action revokes.

use std::collections::BTreeSet;

use super::{
    Model, PresenceId, User,
    join::{Channel, Invitation},
    preferences::insert_or_remove,
    read::{Message, Side},
};
use crate::rights::steps::{Mask, Moderation, Name, Rank};

impl Model {
    /// Applies a moderation command. An attempt without the required rank is a valid step that changes
    /// nothing.
    pub(super) fn moderate(
        &mut self,
        presence: PresenceId,
        name: Name,
        moderation: Moderation,
    ) -> Option<()> {
        let (user, at) = (self.presences[&presence].user, self.next_number());
        let channel = self.channels.get(name)?;
        let rank = channel.members.get(&presence).copied().flatten();
        let is_allowed = match moderation {
            Moderation::Register | Moderation::Keep if channel.is_temporary() => {
                rank >= Some(Rank::Op) && self.accounts.contains_key(&user)
            }
            Moderation::Register => false,
            Moderation::Access(..) if channel.is_archived() => false,
            Moderation::Archive | Moderation::Reopen => true,
            Moderation::Keep | Moderation::Transfer(_) | Moderation::Unregister | Moderation::Access(..) => {
                channel.founder() == Some(user)
            }
            Moderation::InviteOnly(_)
            | Moderation::AccountsOnly(_)
            | Moderation::OnlyAccountsSpeak(_)
            | Moderation::RestrictBroadcasts(_)
            | Moderation::Key(_)
            | Moderation::Limit(_) => rank >= Some(Rank::Op),
            Moderation::Invite(_) => {
                rank >= Some(Rank::HalfOp)
                    || (channel.members.contains_key(&presence) && channel.invite_passes.is_none())
            }
            _ => rank >= Some(Rank::HalfOp),
        };
        if !is_allowed {
            return Some(());
        }
        let members = channel.members.keys().map(|member| self.presences[member].user);
        let accounts: BTreeSet<User> = members.filter(|member| self.accounts.contains_key(member)).collect();
        match moderation {
            Moderation::Register => self.channel(name).access.extend([(user, Rank::Founder)]),
            Moderation::Keep => {
                self.channel(name).access.insert(user, Rank::Founder);
                self.channel(name).is_kept = true;
            }
            Moderation::Transfer(account) => {
                if let Some(member) = self.account_named(account).filter(|account| accounts.contains(account))
                {
                    self.transfer(name, member)?;
                }
            }
            Moderation::Unregister => self.unregister(name)?,
            Moderation::Archive => self.archive(presence, name)?,
            Moderation::Reopen => self.reopen(presence, name)?,
            Moderation::RestrictBroadcasts(is_set) => self.channel(name).restricts_broadcasts = is_set,
            Moderation::Access(account, rank) => {
                let account = self.account_named(account).filter(|account| *account != user)?;
                self.channel(name).access.remove(&account);
                self.channel(name).access.extend(rank.map(|rank| (account, rank)));
            }
            Moderation::Invite(nick) => self.invite(presence, name, Invitation { at, nick }, rank)?,
            Moderation::Kick(nick) => self.kick(name, nick, rank)?,
            Moderation::InviteOnly(true) => _ = self.channel(name).invite_passes.get_or_insert(accounts),
            Moderation::InviteOnly(false) => self.channel(name).invite_passes = None,
            Moderation::Key(key) => self.channel(name).key = key.map(|key| (key, accounts)),
            Moderation::AccountsOnly(is_set) => self.channel(name).is_accounts_only = is_set,
            Moderation::OnlyAccountsSpeak(is_set) => self.channel(name).only_accounts_speak = is_set,
            Moderation::Limit(limit) => self.channel(name).limit = limit,
            Moderation::Ban(mask, true) => self.ban(name, mask, at)?,
            Moderation::Ban(mask, false) => _ = self.channel(name).bans.remove(&mask),
            // Unspecified: an exception for a name that no account has yet.
            Moderation::BanException(account, is_set) => {
                let account = self.account_named(account)?;
                insert_or_remove(&mut self.channel(name).ban_exceptions, account, is_set);
            }
            Moderation::InviteException(account, is_set) => {
                let account = self.account_named(account)?;
                insert_or_remove(&mut self.channel(name).invite_exceptions, account, is_set);
            }
        }
        self.end_empty_channels();
        Some(())
    }

    /// Invites a user to the channel. An account's invitation is also stored as a direct message.
    ///
    /// Only an invitation by a half-operator or higher rank grants a permission.
    fn invite(
        &mut self,
        presence: PresenceId,
        name: Name,
        invitation: Invitation,
        rank: Option<Rank>,
    ) -> Option<()> {
        let (nick, holder) = (invitation.nick, self.addressee(invitation.nick));
        let user = holder.map(|holder| self.presences[&holder].user).or(self.account_named(nick))?;
        let is_member = holder.is_some_and(|holder| self.channels[name].members.contains_key(&holder));
        if is_member || !self.may_write_to(presence, user, holder)? {
            return Some(());
        }
        if self.accounts.contains_key(&user) {
            let to = Side { user, nick, original: user };
            self.messages.push(Message::between(self.side(presence), Some(to)));
        }
        let nick = holder.map_or(nick, |holder| self.presences[&holder].nick);
        let invitation = Invitation { nick, ..invitation };
        self.channel(name).invitations.extend((rank >= Some(Rank::HalfOp)).then_some((user, invitation)));
        Some(())
    }

    fn kick(&mut self, name: Name, nick: Name, own: Option<Rank>) -> Option<()> {
        let member =
            self.holder_of(nick).and_then(|presence| self.channels[name].members.get_key_value(&presence));
        let user = match member {
            Some((_, rank)) if *rank > own || (*rank == own && own == Some(Rank::HalfOp)) => return Some(()),
            Some((&presence, _)) => {
                self.only_member_of_its_user(presence, name)?;
                self.channel(name).members.remove(&presence);
                self.presences[&presence].user
            }
            None => self.absent_account(name, nick)?,
        };
        self.channel(name).invitations.remove(&user);
        self.end_passes(user, name);
        Some(())
    }

    /// Resolves the target of a `KICK` that names an account which is not currently in the channel.
    fn absent_account(&mut self, name: Name, account: Name) -> Option<User> {
        let user = self.account_named(account)?;
        let (channel, account) = (self.channels.get_mut(name)?, &self.accounts[&user]);
        let has_right =
            channel.invitations.contains_key(&user) || channel.passes().any(|passes| passes.contains(&user));
        // Unspecified if the account:
        // - is a member under another nick;
        // - is in the access list;
        // - was invited as a guest; or
        // - would lose nothing but the entry in its channel list.
        let is_unspecified = channel.members.keys().any(|member| self.presences[member].user == user)
            || channel.access.contains_key(&user)
            || self
                .presences
                .values()
                .any(|presence| presence.user == user && channel.is_invited(presence.guest))
            || (!has_right && account.channels.contains(name));
        (!is_unspecified).then_some(user)
    }

    /// Adds a ban and cancels the invitations of the users that it matches.
    fn ban(&mut self, name: Name, mask: Mask, at: usize) -> Option<()> {
        let channel = &self.channels[name];
        if channel.bans.contains_key(&mask) {
            return Some(());
        }
        let mut cancelled = Vec::new();
        for (user, invitation) in &channel.invitations {
            // Unspecified: which bans and exceptions apply to a guest who has signed in since the invitation.
            if self.presences.values().any(|presence| presence.guest == *user && presence.user != *user) {
                return None;
            }
            let is_meant = match mask {
                Mask::Account(account) => self.account_name(*user) == Some(account),
                Mask::Nick(nick) => {
                    let has_it = self.nicks_of(*user).contains(&nick);
                    // Unspecified: the user has the nick now or had it when invited, but not both.
                    (has_it == (invitation.nick == nick)).then_some(has_it)?
                }
            };
            if is_meant && !channel.ban_exceptions.contains(user) {
                cancelled.push(*user);
            }
        }
        self.channel(name).invitations.retain(|user, _| !cancelled.contains(user));
        self.channel(name).bans.insert(mask, at);
        Some(())
    }

    fn channel(&mut self, name: Name) -> &mut Channel {
        self.channels.get_mut(name).expect("the channel exists")
    }
}
