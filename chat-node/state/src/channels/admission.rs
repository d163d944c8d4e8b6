//! Decides who may join a channel, from feature level [`AccountNumber::SINCE`] on. `docs/rights.md` describes
//! the rules.

use std::{collections::BTreeMap, sync::Arc};

use chat_protocol::mask::account_in;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{
        Authority, Channel, ChannelShard, ListEntry,
        channel::{MAX_INVITATIONS, Person},
        standings::Passes,
    },
    command::{ChannelFlag, EndedAccount, Entrant, Invitee, ListKind, MemberPrefix, ModeChange, Period},
    event::EventKind,
    ids::{AccountNumber, ChannelId, PersonId, Position, UserId},
    names::folded,
    outcome::Refusal,
};

/// Maximum number of invitations per channel. Invitations of accounts do not expire, so a new invitation is
/// rejected at this limit instead of evicting an old one.
const MAX_LASTING_INVITATIONS: usize = 10_000;

pub(super) type Doors = BTreeMap<ChannelId, Arc<Door>>;

/// A channel's invitations, and the log positions at which its `+i`, `+k` and ban modes were set.
///
/// The position of `+i` or `+k` is 0 if the mode was set at a feature level that did not record it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Door {
    pub(super) invite_only_at: Position,
    pub(super) key_at: Position,
    /// The position at which each ban was set, keyed by case-folded mask.
    bans_at: BTreeMap<String, Position>,
    /// The invited accounts and guests, each with the position of the invitation.
    invitations: BTreeMap<PersonId, (Position, Invitee)>,
}

impl ChannelShard {
    pub(super) fn door(&self, channel: ChannelId) -> Option<&Door> {
        self.doors.get(&channel).map(|admission| &**admission)
    }

    fn door_mut(&mut self, channel: ChannelId) -> &mut Door {
        Arc::make_mut(self.doors.entry(channel).or_default())
    }

    pub(super) fn move_invitations_to_doors(&mut self) {
        let with_invitations = self.channels().filter(|channel| !channel.invited.is_empty());
        for channel in with_invitations.map(|channel| channel.id).collect::<Vec<_>>() {
            for user in std::mem::take(&mut self.channel_mut(channel).invited) {
                let _ = self.add_invitation(channel, user, Invitee { prefix: "".into(), account: None });
            }
        }
    }

    /// Returns the position of the latest invitation of `user` or `account` to the channel.
    fn invited_at(
        &self,
        channel: ChannelId,
        user: UserId,
        account: Option<AccountNumber>,
    ) -> Option<Position> {
        let invitations = &self.door(channel)?.invitations;
        let people = [PersonId::Guest(user)].into_iter().chain(account.map(PersonId::Account));
        people.filter_map(|person| Some(invitations.get(&person)?.0)).max()
    }

    pub fn is_invited(&self, channel: &Channel, user: UserId, account: Option<AccountNumber>) -> bool {
        channel.invited.contains(&user) || self.invited_at(channel.id, user, account).is_some()
    }

    /// Returns which of `+i` and `+k` a joining user is exempt from.
    ///
    /// An exemption comes from a guest's invitation, the correct key, or an earlier membership of the
    /// account. Mask lists, ranks and account invitations do not count here. They are checked at every join,
    /// so that removing an entry revokes the access.
    pub(super) fn passes(
        &self,
        channel: &Channel,
        user: UserId,
        key: Option<&str>,
        entrant: Option<Entrant>,
    ) -> Passes {
        let account = entrant.map(|entrant| entrant.account);
        let earlier = account.map(|account| self.passes_of(account, channel.id)).unwrap_or_default();
        Passes {
            invite_only: earlier.invite_only || self.invited_at(channel.id, user, None).is_some(),
            key: earlier.key || channel.key.as_deref() == key,
        }
    }

    /// Checks that a non-member may join the channel, given its bans, modes and member limit.
    pub(super) fn admit(
        &self,
        channel: &Channel,
        (user, person): (UserId, &Person<'_>),
        exemptions: Passes,
        entrant: Option<Entrant>,
    ) -> Result<(), Refusal> {
        let rank = entrant.and_then(|entrant| entrant.rank);
        if rank >= Some(MemberPrefix::Operator) {
            return Ok(());
        }
        let inherited = entrant.and_then(|entrant| entrant.inherited);
        let is_listed = |kind| {
            channel.list(kind).iter().any(|entry| {
                let is_inherited = person.account.is_some_and(|name| is_for_account(entry, name, inherited));
                person.is(&entry.mask) && !is_inherited
            })
        };
        let invited_at = self.invited_at(channel.id, user, entrant.map(|entrant| entrant.account));
        let applies = |ban: &ListEntry| {
            let set_at = || self.door(channel.id)?.bans_at.get(&folded(&ban.mask)).copied();
            person.is(&ban.mask) && (invited_at.is_none() || set_at() > invited_at)
        };
        if channel.bans.iter().any(applies) && !is_listed(ListKind::Exception) {
            return Err(Refusal::Banned);
        }
        if rank.is_some() {
            return Ok(());
        }
        let is_expected = exemptions.invite_only || invited_at.is_some();
        if channel.has(ChannelFlag::InviteOnly) && !is_expected && !is_listed(ListKind::Invitation) {
            return Err(Refusal::InviteOnly);
        }
        if channel.has(ChannelFlag::AccountsOnly) && invited_at.is_none() && person.account.is_none() {
            return Err(Refusal::NeedsAccount);
        }
        if channel.key.is_some() && !exemptions.key {
            return Err(Refusal::BadKey);
        }
        if channel.is_full() { Err(Refusal::ChannelFull) } else { Ok(()) }
    }

    pub(super) fn add_invitation(
        &mut self,
        channel: ChannelId,
        user: UserId,
        invitee: Invitee,
    ) -> Result<(), Refusal> {
        let account = invitee.account.as_ref().map(|account| account.number);
        if account.is_some_and(|account| self.knows_end_of(account)) {
            return Err(Refusal::NoSuchNick);
        }
        let (person, at) = (PersonId::of(user, account), self.state.common.next_position());
        let invitations = &mut self.door_mut(channel).invitations;
        if invitations.len() >= MAX_LASTING_INVITATIONS && !invitations.contains_key(&person) {
            return Err(Refusal::ListFull);
        }
        invitations.insert(person, (at, invitee));
        // Guests sort before accounts, oldest first, so this evicts the invitation of the oldest guest.
        if matches!(invitations.keys().nth(MAX_INVITATIONS), Some(PersonId::Guest(_))) {
            invitations.pop_first();
        }
        Ok(())
    }

    pub(super) fn end_invitation(&mut self, channel: ChannelId, person: PersonId) {
        if self.door(channel).is_some_and(|admission| admission.invitations.contains_key(&person)) {
            self.door_mut(channel).invitations.remove(&person);
        }
    }

    /// Updates the channel's admission state for changes to `+i`, `+k` and bans. Must be called before the
    /// event for `changes` is recorded.
    pub(super) fn follow_modes(&mut self, channel: ChannelId, changes: &[ModeChange]) {
        let at = self.state.common.next_position();
        for change in changes {
            match change {
                ModeChange::Flag { flag: ChannelFlag::InviteOnly, set: true } => {
                    self.door_mut(channel).invite_only_at = at;
                    self.let_members_pass(channel, Passes { invite_only: true, key: false });
                }
                ModeChange::Key { key: Some(_) } => {
                    self.door_mut(channel).key_at = at;
                    self.let_members_pass(channel, Passes { invite_only: false, key: true });
                }
                ModeChange::List { list: ListKind::Ban, mask, set: true } => {
                    self.door_mut(channel).bans_at.insert(folded(mask), at);
                    self.cancel_invitations(channel, mask);
                }
                ModeChange::List { list: ListKind::Ban, mask, set: false } => {
                    self.door_mut(channel).bans_at.remove(&folded(mask));
                }
                _ => {}
            }
        }
    }

    /// Cancels the invitations of users who match a new ban mask.
    ///
    /// Matching uses the name at the time of the invitation. A user who was renamed since then is checked
    /// against the ban when joining.
    fn cancel_invitations(&mut self, channel: ChannelId, mask: &str) {
        let (Some(found), Some(admission)) = (self.channel(channel), self.door(channel)) else { return };
        let is_banned = |Invitee { prefix, account }: &Invitee| {
            let account = account.as_ref().map(|account| &*account.name);
            let person = Person::new(prefix, None, account, self.level());
            person.is(mask) && !found.matches(ListKind::Exception, &person)
        };
        let banned = admission.invitations.iter().filter(|(_, (_, invitee))| is_banned(invitee));
        for person in banned.map(|(person, _)| *person).collect::<Vec<_>>() {
            self.end_invitation(channel, person);
        }
    }

    /// Returns whether the account has an invitation to the channel or has the channel in its channel list. A
    /// KICK revokes both, even if the account is not currently in the channel.
    pub fn may_return(&self, account: AccountNumber, channel: ChannelId) -> bool {
        self.has_standing(account, channel)
            || self
                .door(channel)
                .is_some_and(|admission| admission.invitations.contains_key(&PersonId::Account(account)))
    }

    /// Applies a KICK to an account that is not currently in the channel. Removes the account's invitation,
    /// and removes the channel from the account's channel list.
    pub(super) fn dismiss(
        &mut self,
        user: UserId,
        channel: ChannelId,
        account: AccountNumber,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        self.known_channel(channel)?.as_rank(user, MemberPrefix::HalfOperator, authority)?;
        self.end_standing(account, channel);
        self.end_invitation(channel, PersonId::Account(account));
        Ok(EventKind::RegistrationChanged { channel })
    }

    /// Revokes all channel access of a deleted account, so that the next owner of its name does not inherit
    /// any.
    pub(super) fn end_rights(&mut self, account: AccountNumber, ended: &EndedAccount) {
        self.standings.remove(&account);
        let names_account = |entry: &ListEntry| is_for_account(entry, &ended.name, Some(ended.had_name));
        for channel in self.state.channels.keys().copied().collect::<Vec<_>>() {
            self.end_invitation(channel, PersonId::Account(account));
            for kind in [ListKind::Exception, ListKind::Invitation] {
                if self.channel(channel).is_some_and(|found| found.list(kind).iter().any(names_account)) {
                    self.channel_mut(channel).list_mut(kind).retain(|entry| !names_account(entry));
                }
            }
        }
    }
}

/// Returns whether the list entry is an account mask for exactly `name` and was added during `period`.
fn is_for_account(entry: &ListEntry, name: &str, period: Option<Period>) -> bool {
    period.is_some_and(|period| period.contains(entry.at_ms))
        && account_in(&entry.mask).is_some_and(|named| named.eq_ignore_ascii_case(name))
}
