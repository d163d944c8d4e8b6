//! Decides who may join a channel, once the feature level supports `Feature::AccountOwnership`.
//! `docs/chat/permissions.md` describes the rules.

use std::{collections::BTreeMap, sync::Arc};

use chat_features::Feature;
use chat_protocol::mask::account_pattern;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{
        Authority, Channel, ChannelShard, ListEntry,
        account_channels::JoinExemptions,
        action::Join,
        channel::{MAX_INVITATIONS, MaskSubject},
        right_sources::Admission,
    },
    command::{
        ChannelFlag, DeletedAccount, Identity, Invitee, JoiningAccount, ListKind, MemberRank, ModeChange,
        Period,
    },
    ids::{AccountNumber, ChannelId, PersonId, Position, UserId},
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

/// Maximum number of invitations per channel.
///
/// At this limit, new invitations are rejected. Old invitations are not evicted, because an invitation for an
/// account must not expire.
const MAX_TOTAL_INVITATIONS: usize = 10_000;

pub(super) type AdmissionStates = SharedMap<ChannelId, Arc<AdmissionState>>;

/// The state that decides who may join a channel: its invitations, and the event positions at which `+i`,
/// `+k` and each ban were set.
///
/// The position of `+i` or `+k` is 0 if the mode was set before the shard recorded these positions.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct AdmissionState {
    pub(super) invite_only_at: Position,
    pub(super) key_at: Position,
    /// The event position at which each ban was set, keyed by case-folded mask. An invitation overrides only
    /// the bans that are older than it.
    ban_positions: BTreeMap<String, Position>,
    /// The invited accounts and guests, each with the position of the INVITE event.
    invitations: BTreeMap<PersonId, (Position, Invitee)>,
}

impl ChannelShard {
    pub(super) fn admission_state(&self, channel: ChannelId) -> Option<&AdmissionState> {
        self.tables.admission_states.get(&channel).map(|admission| &**admission)
    }

    fn admission_state_mut(&mut self, channel: ChannelId) -> &mut AdmissionState {
        Arc::make_mut(self.tables.admission_states.get_or_default(&channel))
    }

    pub(super) fn migrate_legacy_invitations(&mut self) {
        let with_invitations = self.channels().filter(|channel| !channel.legacy_invitations.is_empty());
        for channel in with_invitations.map(|channel| channel.id).collect::<Vec<_>>() {
            for user in std::mem::take(&mut self.channel_mut(channel).legacy_invitations) {
                let _ = self.add_invitation(channel, user, Invitee { prefix: "".into(), account: None });
            }
        }
    }

    /// Returns the event position at which `user` or `account` was last invited to the channel, or `None` if
    /// neither has an invitation.
    fn invitation_position(
        &self,
        channel: ChannelId,
        user: UserId,
        account: Option<AccountNumber>,
    ) -> Option<Position> {
        let invitations = &self.admission_state(channel)?.invitations;
        let people = [PersonId::Guest(user)].into_iter().chain(account.map(PersonId::Account));
        people.filter_map(|person| Some(invitations.get(&person)?.0)).max()
    }

    pub fn is_invited(&self, channel: &Channel, user: UserId, account: Option<AccountNumber>) -> bool {
        channel.legacy_invitations.contains(&user)
            || self.invitation_position(channel.id, user, account).is_some()
    }

    /// Returns whether a joining user may bypass the channel's invite-only (`+i`) and key (`+k`) modes.
    ///
    /// A user is exempt through a guest invitation, the correct key, or an earlier membership of the same
    /// account.
    ///
    /// Exception lists, channel ranks and account invitations are deliberately ignored here. They are checked
    /// on every JOIN, so that removing them revokes access.
    pub(super) fn join_exemptions(
        &self,
        channel: &Channel,
        user: UserId,
        key: Option<&str>,
        entrant: Option<JoiningAccount>,
    ) -> JoinExemptions {
        let account = entrant.map(|entrant| entrant.account);
        let earlier = account.map(|account| self.account_exemptions(account, channel.id)).unwrap_or_default();
        JoinExemptions {
            invite_only: earlier.invite_only || self.invitation_position(channel.id, user, None).is_some(),
            key: earlier.key || channel.key.as_deref() == key,
        }
    }

    /// Returns whether an account has the channel in its channel list, and could join it now with the given
    /// `nick!user@host` and identity. The member limit is ignored, because it does not revoke access.
    pub fn may_rejoin(
        &self,
        channel: &Channel,
        entrant: JoiningAccount,
        prefix: &str,
        identity: &Identity,
    ) -> bool {
        let subject = self.mask_subject(prefix, Some(identity));
        let exemptions = self.account_exemptions(entrant.account, channel.id);
        // An offline account has no user ID. `UserId::HOOK` is a safe placeholder, because that ID is never invited
        // to a channel.
        let admission = self.check_admission(channel, (UserId::HOOK, &subject), exemptions, Some(entrant));
        self.has_account_channel(entrant.account, channel.id)
            && matches!(admission, Ok(()) | Err(Refusal::ChannelFull))
    }

    /// Checks that the channel's bans, modes and member limit allow `join` without server operator status.
    pub fn check_join(&self, channel: &Channel, user: UserId, join: &Join<'_>) -> Result<(), Refusal> {
        let subject = self.mask_subject(join.prefix, join.identity);
        if !self.level().supports(Feature::AccountOwnership) {
            return channel.check_legacy_admission(user, &subject, join.key);
        }
        let exemptions = self.join_exemptions(channel, user, join.key, join.entrant);
        self.check_admission(channel, (user, &subject), exemptions, join.entrant)
    }

    /// Returns the least privileged reason why a user may be in the channel, or `None` if there is none. The member
    /// limit is ignored, because it does not revoke access.
    pub(super) fn find_admission(
        &self,
        channel: &Channel,
        subject: (UserId, &MaskSubject<'_>),
        exemptions: JoinExemptions,
        entrant: Option<JoiningAccount>,
        authority: Authority,
    ) -> Option<Admission> {
        let admits = |entrant| {
            let result = self.check_admission(channel, subject, exemptions, entrant);
            matches!(result, Ok(()) | Err(Refusal::ChannelFull))
        };
        if admits(entrant.map(|entrant| JoiningAccount { rank: None, ..entrant })) {
            Some(Admission::Ordinary)
        } else if admits(entrant) {
            entrant?.rank.map(Admission::AccountRank)
        } else {
            (authority == Authority::ServerOperator).then_some(Admission::ServerOperator)
        }
    }

    /// Checks that a non-member may join the channel, given its bans, modes and member limit.
    pub(super) fn check_admission(
        &self,
        channel: &Channel,
        (user, person): (UserId, &MaskSubject<'_>),
        exemptions: JoinExemptions,
        entrant: Option<JoiningAccount>,
    ) -> Result<(), Refusal> {
        let rank = entrant.and_then(|entrant| entrant.rank);
        if rank >= Some(MemberRank::Operator) {
            return Ok(());
        }
        let inherited = entrant.and_then(|entrant| entrant.previous_owner_period);
        let is_listed = |kind| {
            channel.list(kind).iter().any(|entry| {
                let is_inherited =
                    person.account.is_some_and(|name| entry.is_account_mask_from_period(name, inherited));
                person.matches(&entry.mask) && !is_inherited
            })
        };
        let invited_at = self.invitation_position(channel.id, user, entrant.map(|entrant| entrant.account));
        let applies = |ban: &ListEntry| {
            let set_at = || self.admission_state(channel.id)?.ban_positions.get(&folded(&ban.mask)).copied();
            person.matches(&ban.mask) && (invited_at.is_none() || set_at() > invited_at)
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
        if account.is_some_and(|account| self.is_account_deleted(account)) {
            return Err(Refusal::NoSuchNick);
        }
        let (person, at) = (PersonId::new(user, account), self.state.common.next_position());
        let invitations = &mut self.admission_state_mut(channel).invitations;
        if invitations.len() >= MAX_TOTAL_INVITATIONS && !invitations.contains_key(&person) {
            return Err(Refusal::ListFull);
        }
        invitations.insert(person, (at, invitee));
        // Guests sort before accounts, oldest first, so this evicts the invitation of the oldest guest.
        if matches!(invitations.keys().nth(MAX_INVITATIONS), Some(PersonId::Guest(_))) {
            invitations.pop_first();
        }
        Ok(())
    }

    pub(super) fn remove_invitation(&mut self, channel: ChannelId, person: PersonId) {
        if self.admission_state(channel).is_some_and(|admission| admission.invitations.contains_key(&person))
        {
            self.admission_state_mut(channel).invitations.remove(&person);
        }
    }

    /// Records when `+i`, `+k` and bans are set, and updates the exemptions and invitations that they affect.
    ///
    /// Must be called before the event for `changes` is recorded, because it uses the position of the next
    /// event.
    pub(super) fn track_mode_changes(&mut self, channel: ChannelId, changes: &[ModeChange]) {
        let at = self.state.common.next_position();
        for change in changes {
            match change {
                ModeChange::Flag { flag: ChannelFlag::InviteOnly, set: true } => {
                    self.admission_state_mut(channel).invite_only_at = at;
                    self.exempt_current_members(channel, JoinExemptions { invite_only: true, key: false });
                }
                ModeChange::Key { key: Some(_) } => {
                    self.admission_state_mut(channel).key_at = at;
                    self.exempt_current_members(channel, JoinExemptions { invite_only: false, key: true });
                }
                ModeChange::List { list: ListKind::Ban, mask, set: true } => {
                    self.admission_state_mut(channel).ban_positions.insert(folded(mask), at);
                    self.cancel_banned_invitations(channel, mask);
                }
                ModeChange::List { list: ListKind::Ban, mask, set: false } => {
                    self.admission_state_mut(channel).ban_positions.remove(&folded(mask));
                }
                _ => {}
            }
        }
    }

    /// Cancels the invitations of users who match a new ban mask.
    ///
    /// The mask is matched against the name that each user had when invited. A user who has changed names
    /// since then is checked against the ban on JOIN instead.
    fn cancel_banned_invitations(&mut self, channel: ChannelId, mask: &str) {
        let (Some(found), Some(admission)) = (self.channel(channel), self.admission_state(channel)) else {
            return;
        };
        let is_banned = |Invitee { prefix, account }: &Invitee| {
            let account = account.as_ref().map(|account| &*account.name);
            let person = MaskSubject::new(prefix, None, account, self.level());
            person.matches(mask) && !found.list_matches(ListKind::Exception, &person)
        };
        let banned = admission.invitations.iter().filter(|(_, (_, invitee))| is_banned(invitee));
        for person in banned.map(|(person, _)| *person).collect::<Vec<_>>() {
            self.remove_invitation(channel, person);
        }
    }

    /// Returns whether the account has access to the channel that a KICK would revoke: an invitation, or an
    /// entry in the account's list of joined channels.
    ///
    /// Both can exist while the account is not in the channel.
    pub fn has_revocable_access(&self, account: AccountNumber, channel: ChannelId) -> bool {
        self.has_account_channel(account, channel)
            || self
                .admission_state(channel)
                .is_some_and(|admission| admission.invitations.contains_key(&PersonId::Account(account)))
    }

    /// Revokes all channel access of a deleted account, so that the next owner of its name does not inherit
    /// any.
    pub(super) fn revoke_account_access(&mut self, account: AccountNumber, ended: &DeletedAccount) {
        self.tables.account_channels.remove_account(account);
        let names_account =
            |entry: &ListEntry| entry.is_account_mask_from_period(&ended.name, Some(ended.name_period));
        for channel in self.state.channels.keys().copied().collect::<Vec<_>>() {
            self.remove_invitation(channel, PersonId::Account(account));
            self.tables.registry.remove_former_account(channel, account);
            for kind in [ListKind::Exception, ListKind::Invitation] {
                if self.channel(channel).is_some_and(|found| found.list(kind).iter().any(names_account)) {
                    self.channel_mut(channel).list_mut(kind).retain(|entry| !names_account(entry));
                }
            }
        }
        // In a deleted channel, all other permissions refer to the account's number or ID, which the next owner of the name does not get.
        self.update_deleted_channels(|deleted| {
            for kind in [ListKind::Exception, ListKind::Invitation] {
                if deleted.channel.list(kind).iter().any(names_account) {
                    Arc::make_mut(&mut deleted.channel).list_mut(kind).retain(|entry| !names_account(entry));
                }
            }
        });
    }
}

impl ListEntry {
    /// Returns whether this entry matches only the account `name`, and was added during `period`.
    /// Returns `false` if `period` is `None`.
    pub fn is_account_mask_from_period(&self, name: &str, period: Option<Period>) -> bool {
        period.is_some_and(|period| period.contains(self.at_ms))
            && account_pattern(&self.mask).is_some_and(|named| named.eq_ignore_ascii_case(name))
    }
}
