//! What members do to a channel, by rank: the column "until" of the table "Enter".

use std::collections::BTreeSet;

use super::{
    Model, Person, VisitNumber,
    enter::{Channel, Invitation},
    peace::list,
    read::{Message, Side},
};
use crate::rights::steps::{Mask, Moderation, Name, Rank};

impl Model {
    /// An attempt without the rank is a valid step that changes nothing.
    pub(super) fn moderate(&mut self, visit: VisitNumber, name: Name, moderation: Moderation) -> Option<()> {
        let (person, at) = (self.visits[&visit].person, self.next_number());
        let channel = self.channels.get(name)?;
        let rank = channel.members.get(&visit).copied().flatten();
        let is_allowed = match moderation {
            Moderation::Register => {
                rank >= Some(Rank::Op) && self.accounts.contains_key(&person) && channel.access.is_empty()
            }
            Moderation::Unregister | Moderation::Access(..) => {
                channel.access.get(&person) == Some(&Rank::Founder)
            }
            Moderation::InviteOnly(_)
            | Moderation::AccountsOnly(_)
            | Moderation::OnlyAccountsSpeak(_)
            | Moderation::Key(_)
            | Moderation::Limit(_) => rank >= Some(Rank::Op),
            Moderation::Invite(_) => {
                rank >= Some(Rank::HalfOp)
                    || (channel.members.contains_key(&visit) && channel.invite_passes.is_none())
            }
            _ => rank >= Some(Rank::HalfOp),
        };
        if !is_allowed {
            return Some(());
        }
        let members = channel.members.keys().map(|member| self.visits[member].person);
        let accounts: BTreeSet<Person> =
            members.filter(|member| self.accounts.contains_key(member)).collect();
        match moderation {
            Moderation::Register => self.channel(name).access.extend([(person, Rank::Founder)]),
            Moderation::Unregister => self.channel(name).access.clear(),
            Moderation::Access(account, rank) => {
                let account = self.account_named(account).filter(|account| *account != person)?;
                self.channel(name).access.remove(&account);
                self.channel(name).access.extend(rank.map(|rank| (account, rank)));
            }
            Moderation::Invite(nick) => self.invite(visit, name, Invitation { at, nick }, rank)?,
            Moderation::Kick(nick) => self.kick(name, nick, rank)?,
            Moderation::InviteOnly(true) => _ = self.channel(name).invite_passes.get_or_insert(accounts),
            Moderation::InviteOnly(false) => self.channel(name).invite_passes = None,
            Moderation::Key(key) => self.channel(name).key = key.map(|key| (key, accounts)),
            Moderation::AccountsOnly(is_set) => self.channel(name).is_accounts_only = is_set,
            Moderation::OnlyAccountsSpeak(is_set) => self.channel(name).only_accounts_speak = is_set,
            Moderation::Limit(limit) => self.channel(name).limit = limit,
            Moderation::Ban(mask, true) => self.ban(name, mask, at)?,
            Moderation::Ban(mask, false) => _ = self.channel(name).bans.remove(&mask),
            // Open: an exception for a name that no account has yet.
            Moderation::BanException(account, is_set) => {
                let account = self.account_named(account)?;
                list(&mut self.channel(name).ban_exceptions, account, is_set);
            }
            Moderation::InviteException(account, is_set) => {
                let account = self.account_named(account)?;
                list(&mut self.channel(name).invite_exceptions, account, is_set);
            }
        }
        self.end_empty_channels();
        Some(())
    }

    /// "An account that is not connected finds a direct message." Only a moderator's invitation gives it a right.
    fn invite(
        &mut self,
        visit: VisitNumber,
        name: Name,
        invitation: Invitation,
        rank: Option<Rank>,
    ) -> Option<()> {
        let (nick, holder) = (invitation.nick, self.holder_of(invitation.nick));
        let person = holder.map(|holder| self.visits[&holder].person).or(self.account_named(nick))?;
        let is_member = holder.is_some_and(|holder| self.channels[name].members.contains_key(&holder));
        if is_member || !self.may_write_to(visit, person, holder)? {
            return Some(());
        }
        let clients = self.devices(|session| Some(session.visit) == holder && session.is_connected);
        if clients.is_empty() && self.accounts.contains_key(&person) {
            let to = Side { person, nick, original: person };
            self.messages.push(Message::generated(self.side(visit), Some(to)));
        }
        self.channel(name).invitations.extend((rank >= Some(Rank::HalfOp)).then_some((person, invitation)));
        Some(())
    }

    fn kick(&mut self, name: Name, nick: Name, own: Option<Rank>) -> Option<()> {
        let member = self.holder_of(nick).and_then(|visit| self.channels[name].members.get_key_value(&visit));
        let person = match member {
            Some((_, rank)) if *rank > own || (*rank == own && own == Some(Rank::HalfOp)) => return Some(()),
            Some((&visit, _)) => {
                self.only_member_of_its_person(visit, name)?;
                self.channel(name).members.remove(&visit);
                self.visits[&visit].person
            }
            None => self.absent_account(name, nick)?,
        };
        self.channel(name).invitations.remove(&person);
        self.end_passes(person, name);
        Some(())
    }

    /// "`KICK` also takes the name of an account that is not in the channel at present."
    fn absent_account(&mut self, name: Name, account: Name) -> Option<Person> {
        let person = self.account_named(account)?;
        let (channel, account) = (self.channels.get_mut(name)?, &self.accounts[&person]);
        let has_right = channel.invitations.contains_key(&person)
            || channel.passes().any(|passes| passes.contains(&person));
        // Open: the account is a member under another nick; it is in ACCESS; it was invited as a guest; it has nothing
        // to lose but the entry in its list of channels.
        let is_open = channel.members.keys().any(|member| self.visits[member].person == person)
            || channel.access.contains_key(&person)
            || self.visits.values().any(|visit| visit.person == person && channel.is_invited(visit.guest))
            || (!has_right && account.channels.contains(name));
        (!is_open).then_some(person)
    }

    /// An invitation lasts until "a later ban" of the person.
    fn ban(&mut self, name: Name, mask: Mask, at: usize) -> Option<()> {
        let channel = &self.channels[name];
        if channel.bans.contains_key(&mask) {
            return Some(());
        }
        let mut cancelled = Vec::new();
        for (person, invitation) in &channel.invitations {
            // Open: which bans and exceptions apply to a guest who has signed in since the invitation.
            if self.visits.values().any(|visit| visit.guest == *person && visit.person != *person) {
                return None;
            }
            let is_meant = match mask {
                Mask::Account(account) => self.account_name(*person) == Some(account),
                Mask::Nick(nick) => {
                    let has_it = self.nicks_of(*person).contains(&nick);
                    // Open: the person has the nick now or had it when it was invited, but not both.
                    (has_it == (invitation.nick == nick)).then_some(has_it)?
                }
            };
            if is_meant && !channel.ban_exceptions.contains(person) {
                cancelled.push(*person);
            }
        }
        self.channel(name).invitations.retain(|person, _| !cancelled.contains(person));
        self.channel(name).bans.insert(mask, at);
        Some(())
    }

    fn channel(&mut self, name: Name) -> &mut Channel {
        self.channels.get_mut(name).expect("the channel exists")
    }
}
