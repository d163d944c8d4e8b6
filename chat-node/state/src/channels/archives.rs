//! Archived channels, which are read-only and have no members.
//!
//! An archived channel is a kept channel whose modes, lists and registration no longer change. It can be read by the
//! users who were in it when it was archived, and by those who could join it if it were open.
//! `docs/chat/permissions.md` describes the rules.

use std::{collections::BTreeMap, sync::Arc};

use chat_protocol::name::nick_of;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{
        Authority, Channel, ChannelShard, Member,
        account_channels::JoinExemptions,
        action::{Invite, Kick, UserAction},
    },
    command::{
        ActingAccount, ChannelFlag, Identity, Invitee, JoiningAccount, MemberRank, NamedAccount, Period,
    },
    event::EventKind,
    ids::{AccountNumber, ChannelId, PersonId, Position, UserId},
    outcome::Refusal,
};

/// Maximum number of archived channels per shard.
pub const MAX_ARCHIVED_CHANNELS: usize = 10_000;

/// What a shard records about a channel when it is archived.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Archive {
    pub archived_at_ms: u64,
    /// The nick of the user who archived the channel.
    pub archived_by: Arc<str>,
    /// The users who were in the channel, and the accounts that had it in their channel list.
    former_members: BTreeMap<PersonId, FormerMember>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct FormerMember {
    /// Whether the member was in the channel when it was archived. Such a member may read the archive regardless of
    /// the channel's modes and bans.
    was_present: bool,
    rank: Option<MemberRank>,
    /// What the member may bypass when joining the reopened channel.
    exemptions: JoinExemptions,
}

/// A user who wants to read archived channels, with the attributes that decide whether the user could join them.
#[derive(Clone, Debug)]
pub struct ArchiveReader {
    pub user: UserId,
    pub account: Option<ActingAccount>,
    /// See [`JoiningAccount::previous_owner_period`].
    pub previous_owner_period: Option<Period>,
    /// The user's `nick!user@host`.
    pub prefix: Arc<str>,
    pub identity: Identity,
}

impl Archive {
    /// Returns the combined former membership of a user and the user's account.
    fn former_member(&self, user: UserId, account: Option<&ActingAccount>) -> Option<FormerMember> {
        let people = account.map(|account| PersonId::Account(account.number)).into_iter();
        let people = people.chain([PersonId::Guest(user)]);
        people.filter_map(|person| self.former_members.get(&person).copied()).reduce(FormerMember::union)
    }

    fn add_former_member(&mut self, person: PersonId, member: FormerMember) {
        self.former_members.entry(person).and_modify(|known| *known = known.union(member)).or_insert(member);
    }

    pub(super) fn has_former_member(&self, person: PersonId) -> bool {
        self.former_members.contains_key(&person)
    }

    /// Removes a former member, and passes its entry on to the account `heir`.
    pub(super) fn remove_former_member(&mut self, person: PersonId, heir: Option<AccountNumber>) {
        if let Some((former, account)) = self.former_members.remove(&person).zip(heir) {
            self.add_former_member(PersonId::Account(account), former);
        }
    }

    /// Returns the accounts among the former members.
    pub fn accounts(&self) -> impl Iterator<Item = AccountNumber> {
        self.former_members.keys().filter_map(|person| match person {
            PersonId::Account(account) => Some(*account),
            PersonId::Guest(_) => None,
        })
    }

    pub(super) fn guests(&self) -> impl Iterator<Item = UserId> {
        // Guests sort before accounts.
        self.former_members.keys().map_while(|person| person.guest())
    }
}

impl FormerMember {
    fn present(rank: Option<MemberRank>, person: PersonId) -> Self {
        // The exemptions of an account are in its channel list. Those of a guest pass to the account that it signs in to.
        let exemptions =
            if person.guest().is_some() { JoinExemptions::ALL } else { JoinExemptions::default() };
        Self { was_present: true, rank, exemptions }
    }

    fn union(self, other: Self) -> Self {
        let exemptions = JoinExemptions {
            invite_only: self.exemptions.invite_only || other.exemptions.invite_only,
            key: self.exemptions.key || other.exemptions.key,
        };
        Self {
            was_present: self.was_present || other.was_present,
            rank: self.rank.max(other.rank),
            exemptions,
        }
    }
}

impl ChannelShard {
    pub fn archive(&self, channel: ChannelId) -> Option<&Archive> {
        self.tables.registry.archives().get(&channel).map(|archive| &**archive)
    }

    pub fn is_archived(&self, channel: ChannelId) -> bool {
        self.tables.registry.archives().contains_key(&channel)
    }

    pub fn archived_channels(&self) -> impl Iterator<Item = (&Channel, &Archive)> {
        self.tables
            .registry
            .archives()
            .iter()
            .filter_map(|(channel, archive)| Some((self.channel(*channel)?, &**archive)))
    }

    pub fn archived_channel_count(&self) -> usize {
        self.tables.registry.archives().len()
    }

    /// Returns the rank with which a user can archive, reopen or moderate a channel: the highest of the user's rank as
    /// a member, the rank as a former member, and the rank of the account in the registration.
    pub fn effective_rank(
        &self,
        channel: &Channel,
        user: UserId,
        account: Option<&ActingAccount>,
    ) -> Option<MemberRank> {
        let former = self.archive(channel.id).and_then(|archive| archive.former_member(user, account)?.rank);
        let registered = account.and_then(|account| self.listed_rank(channel.id, &account.id));
        channel.rank(user).max(former).max(registered)
    }

    /// Returns whether the reader was a member of an archived channel, has a rank in it, or is invited to it.
    pub fn is_known_to_archive(&self, channel: &Channel, reader: &ArchiveReader) -> bool {
        let (user, account) = (reader.user, reader.account.as_ref());
        self.archive(channel.id).is_some_and(|archive| archive.former_member(user, account).is_some())
            || self.effective_rank(channel, user, account).is_some()
            || self.is_invited(channel, user, account.map(|account| account.number))
    }

    /// Returns whether `channel` is archived and `reader` may read it.
    pub fn may_read_archive(&self, channel: &Channel, reader: &ArchiveReader) -> bool {
        let Some(archive) = self.archive(channel.id) else { return false };
        let (user, account) = (reader.user, reader.account.as_ref());
        let rank = self.effective_rank(channel, user, account);
        let former = archive.former_member(user, account);
        if rank >= Some(MemberRank::Operator) || former.is_some_and(|former| former.was_present) {
            return true;
        }
        // Anybody who knows the name can join a secret channel, but not unnoticed.
        if channel.has(ChannelFlag::Secret) && !self.is_known_to_archive(channel, reader) {
            return false;
        }
        let entrant = account.map(|account| JoiningAccount {
            account: account.number,
            rank,
            previous_owner_period: reader.previous_owner_period,
        });
        let subject = self.mask_subject(&reader.prefix, Some(&reader.identity));
        let exemptions = former.map(|former| former.exemptions).unwrap_or_default();
        self.check_admission(channel, (user, &subject), exemptions, entrant).is_ok()
    }

    /// Rejects a user's action that would change an archived channel.
    pub(super) fn reject_change_of_archive(&self, action: &UserAction<'_>) -> Result<(), Refusal> {
        match *action {
            UserAction::SetTopic { channel, .. }
            | UserAction::Kick(Kick { channel, .. })
            | UserAction::KickAbsent { channel, .. }
            | UserAction::Mode { channel, .. }
            | UserAction::Invite(Invite { channel, .. })
            | UserAction::SetAccess { channel, .. }
            | UserAction::Archive { channel, .. } => self.reject_archived(channel),
            // Rejected later, after resolving the channel's name or detecting a duplicate message.
            UserAction::Join(_) | UserAction::Message { .. } => Ok(()),
            // These have no effect, because an archived channel is kept and has no members.
            UserAction::Part { .. } | UserAction::Register { .. } | UserAction::Keep { .. } => Ok(()),
            // Allowed in an archive.
            UserAction::Redact(_)
            | UserAction::Transfer { .. }
            | UserAction::Unregister { .. }
            | UserAction::Restore { .. }
            | UserAction::Reopen { .. } => Ok(()),
        }
    }

    pub(super) fn reject_archived(&self, channel: ChannelId) -> Result<(), Refusal> {
        if self.is_archived(channel) { Err(Refusal::ChannelArchived) } else { Ok(()) }
    }

    pub(super) fn require_effective_rank(
        &self,
        channel: &Channel,
        (user, account): (UserId, Option<&ActingAccount>),
        rank: MemberRank,
        authority: Authority,
    ) -> Result<(), Refusal> {
        let is_allowed = authority == Authority::ServerOperator
            || self.effective_rank(channel, user, account) >= Some(rank);
        if is_allowed { Ok(()) } else { Err(Refusal::NotOperator) }
    }

    pub(super) fn archive_channel(
        &mut self,
        (user, directory_position): (UserId, Position),
        channel: ChannelId,
        account: Option<&ActingAccount>,
        prefix: &Arc<str>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let found = self.require_channel(channel)?;
        self.require_effective_rank(found, (user, account), MemberRank::Operator, authority)?;
        if found.declared_topic.is_some() {
            return Err(Refusal::ChannelDeclared);
        }
        if self.tables.registry.archives().len() >= MAX_ARCHIVED_CHANNELS {
            return Err(Refusal::ListFull);
        }
        let name = Arc::clone(&found.name);
        let members: Vec<(UserId, Member)> =
            found.members.iter().map(|(user, member)| (user, *member)).collect();
        if self.registration(channel).is_none() {
            let founder = account.ok_or(Refusal::NeedsAccount)?;
            self.insert_registration(channel, &founder.id, directory_position);
        }

        let mut archive = self.archive_channel_lists(channel, nick_of(prefix));
        for (user, member) in &members {
            let person = PersonId::new(*user, self.known_account_of(*user));
            let sources = self.tables.right_sources.get(channel, *user);
            if sources.earns_lasting_access() {
                archive.add_former_member(
                    person,
                    FormerMember::present(sources.independent_rank(member), person),
                );
            }
            self.remove_member(channel, *user);
        }
        self.tables.absences.remove_channel(channel);
        self.tables.registry.archive(channel, archive);
        Ok(EventKind::ChannelArchived { channel, name, prefix: Arc::clone(prefix), members })
    }

    /// Removes `channel` from the channel lists of all accounts, and returns an archive with these accounts as its
    /// former members.
    pub(super) fn archive_channel_lists(&mut self, channel: ChannelId, archived_by: &str) -> Archive {
        let mut archive = Archive {
            archived_at_ms: self.time_ms(),
            archived_by: archived_by.into(),
            former_members: BTreeMap::new(),
        };
        for account in self.accounts_of_channel(channel).collect::<Vec<_>>() {
            let exemptions = self.account_exemptions(account, channel);
            archive.add_former_member(
                PersonId::Account(account),
                FormerMember { was_present: false, rank: None, exemptions },
            );
            self.remove_account_channel(account, channel);
        }
        archive
    }

    pub(super) fn reopen_channel(
        &mut self,
        user: UserId,
        channel: ChannelId,
        account: Option<&ActingAccount>,
        prefix: &Arc<str>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let found = self.require_channel(channel)?;
        self.require_effective_rank(found, (user, account), MemberRank::Operator, authority)?;
        if !self.is_archived(channel) {
            return Err(Refusal::NoChange);
        }
        if self.is_at_registration_limit() {
            return Err(Refusal::ListFull);
        }
        self.restore_from_archive(channel);
        // The requester joins next, and must get in as an operator even without an entry in the access list.
        // An invitation overrides `+i` and the existing bans.
        let registered_rank = account.and_then(|account| self.registration(channel)?.rank_of(&account.id));
        if authority == Authority::Member && registered_rank < Some(MemberRank::Operator) {
            let number = account.map(|account| account.number);
            self.save_rank_for_rejoin(channel, prefix, number, MemberRank::Operator);
            let account = account
                .map(|account| NamedAccount { number: account.number, name: Arc::clone(&account.id.name) });
            let _ = self.add_invitation(channel, user, Invitee { prefix: Arc::clone(prefix), account });
        }
        Ok(EventKind::ChannelReopened { channel, prefix: Arc::clone(prefix) })
    }

    /// Unarchives `channel` if it is archived, and adds it to the channel lists of its former members' accounts.
    pub(super) fn restore_from_archive(&mut self, channel: ChannelId) {
        let Some(archive) = self.tables.registry.reopen(channel) else { return };
        let max_channels = usize::from(self.settings().limits.channels_per_user);
        for (person, former) in &archive.former_members {
            // Adding to a full list would drop a channel that the account has chosen itself.
            if let PersonId::Account(account) = *person
                && self.channels_of_account(account).count() < max_channels
            {
                self.add_account_channel(account, channel, former.exemptions);
            }
        }
    }
}
