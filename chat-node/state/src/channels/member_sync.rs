//! Makes a member's rights match their sources.
//!
//! A channel shard cannot see accounts, claims or server operator status. A chat node therefore asks
//! [`ChannelShard::needs_sync`] when one of them changes, and reports the current values in a [`MemberSync`]. The shard
//! decides what follows from them.

use std::sync::Arc;

use chat_features::Feature;
use chat_protocol::name::nick_of;

use crate::{
    channels::{
        Authority, Channel, ChannelShard, Member, Ranks,
        channel::MaskSubject,
        right_sources::{Admission, MemberSources},
    },
    command::{ChannelAccount, JoiningAccount, MemberRank, MemberSync, ModeChange},
    event::EventKind,
    ids::{ChannelId, UserId},
    outcome::Refusal,
};

/// The reason in the KICK with which the server removes a member. It is part of the stored event.
const ACCESS_ENDED_REASON: &str = "Access has ended";

/// The current values of the sources of a member's rights.
#[derive(Clone, Copy)]
struct Entitlement {
    account_rank: Option<MemberRank>,
    is_server_operator: bool,
}

impl ChannelShard {
    /// Returns whether `user` is in the channel only because of server operator status.
    pub fn is_admitted_as_server_operator(&self, channel: ChannelId, user: UserId) -> bool {
        self.tables.right_sources.get(channel, user).admission == Admission::ServerOperator
    }

    /// Returns whether `user` is about to be removed, because another nick of its account was kicked.
    pub fn is_kicked_with_account(&self, channel: ChannelId, user: UserId) -> bool {
        self.tables.right_sources.get(channel, user).admission == Admission::Kicked
    }

    /// Returns the users with a membership or rank that depends on a source, once for each such channel.
    pub fn users_with_dependent_rights(&self) -> impl Iterator<Item = UserId> {
        self.tables.right_sources.users()
    }

    /// Returns the members of `channel` whose membership or rank depends on a source.
    pub fn members_with_dependent_rights(&self, channel: ChannelId) -> impl Iterator<Item = UserId> {
        self.tables.right_sources.users_in(channel)
    }

    /// Returns whether applying `sync` would change the state.
    pub fn needs_sync(&self, sync: &MemberSync) -> bool {
        let MemberSync { channel, user, .. } = *sync;
        let Some(member) = self.channel(channel).and_then(|found| found.member(user)) else { return false };
        let sources = self.tables.right_sources.get(channel, user);
        let account = self.existing_account(sync).map(|account| account.number);
        self.known_account_of(user) != account
            || self.rank_to_restore(channel, user).is_some()
            || !self.entitlement(sync).upholds(sources.admission)
            || self.synced_ranks(sync, member) != (member.ranks, sources)
    }

    pub(super) fn sync_member(&mut self, sync: &MemberSync) -> Result<EventKind, Refusal> {
        if !self.needs_sync(sync) {
            return Err(Refusal::NoChange);
        }
        let MemberSync { channel, user, .. } = *sync;
        let found = self.require_channel(channel)?;
        let member = *found.require_member(user)?;
        let name = Arc::clone(&found.name);
        let prefix = Arc::clone(&sync.by);
        let nick = nick_of(&sync.prefix);
        let account = self.existing_account(sync).map(|account| account.number);
        if let Some(account) = account {
            let _ = self.link_user_to_account(user, account);
        } else if self.tables.user_accounts.accounts.remove(&user).is_some() {
            // An account that lost its name to a managed account is deleted only after the grace period.
            self.require_readmission(user);
        }
        if !self.entitlement(sync).upholds(self.tables.right_sources.get(channel, user).admission) {
            let Some(admission) = self.readmit(self.require_channel(channel)?, sync) else {
                self.remove_member_without_access(channel, user);
                let target_nick = nick.to_owned();
                let reason = ACCESS_ENDED_REASON.to_owned();
                return Ok(EventKind::Kicked { channel, name, prefix, target: user, target_nick, reason });
            };
            self.tables.right_sources.set_admission(channel, user, admission);
            if let Some(account) = account {
                self.copy_membership_to_account(account, user, channel);
            }
        }

        let (ranks, sources) = self.synced_ranks(sync, &member);
        self.clear_rank_to_restore(channel, user);
        self.tables.right_sources.set(channel, user, sources);
        if ranks == member.ranks {
            return Ok(EventKind::Noted);
        }
        self.channel_mut(channel).members.insert(user, Member { ranks, ..member });
        let change = |prefix, set| ModeChange::Member { prefix, user, nick: nick.to_owned(), set };
        let removed = member.ranks.without(ranks).iter().map(|rank| change(rank, false));
        let added = ranks.without(member.ranks).iter().map(|rank| change(rank, true));
        Ok(EventKind::ModeChanged { channel, name, prefix, changes: removed.chain(added).collect() })
    }

    /// Removes a member whose access has ended. The channel stays in the account's list if that entry comes from
    /// another membership.
    fn remove_member_without_access(&mut self, channel: ChannelId, user: UserId) {
        let account = self.known_account_of(user);
        let earns_entry = |other: UserId| {
            other != user
                && self.known_account_of(other) == account
                && self.tables.right_sources.get(channel, other).earns_lasting_access()
        };
        let retains_entry = account.is_none()
            || self.is_admitted_as_server_operator(channel, user)
            || self.channel(channel).is_some_and(|found| found.members.users().any(earns_entry));
        if retains_entry {
            self.save_and_remove_member(channel, user);
        } else {
            self.remove_parted_or_kicked_member(channel, user);
        }
    }

    /// Marks the memberships of a user who has lost its account, so that the join restrictions are checked again.
    pub(super) fn require_readmission(&mut self, user: UserId) {
        if !self.level().supports(Feature::AccountRanks) {
            return;
        }
        for channel in self.channels_of(user).collect::<Vec<_>>() {
            let is_kicked = self.is_kicked_with_account(channel, user);
            if !is_kicked && self.channel(channel).is_some_and(Channel::restricts_joins) {
                self.tables.right_sources.set_admission(channel, user, Admission::Unverified);
            }
        }
    }

    /// Infers the sources of the existing members' rights when the shard starts to record them.
    pub(super) fn migrate_to_right_sources(&mut self) {
        for channel in self.state.channels.values().cloned().collect::<Vec<_>>() {
            for (user, _) in channel.members.with_rank() {
                let sources = MemberSources { has_unattributed_ranks: true, ..MemberSources::default() };
                self.tables.right_sources.set(channel.id, user, sources);
            }
            for (user, &(mut member)) in channel.members.with_provider_rank() {
                let account_rank = Some(MemberRank::Operator).filter(|rank| member.has(*rank));
                let from_account = Ranks::only(account_rank);
                let sources = self.tables.right_sources.get(channel.id, user);
                self.tables.right_sources.set(
                    channel.id,
                    user,
                    MemberSources { account_rank, from_account, ..sources },
                );
                // Setting the rank clears the provider's flag.
                member.set(MemberRank::Operator, account_rank.is_some());
                self.channel_mut(channel.id).members.insert(user, member);
            }
        }
        // These members bypassed `+i` or `+k`, possibly with a rank or as server operators.
        for &(user, channel) in self.tables.user_accounts.exemptions_at_join.keys() {
            self.tables.right_sources.set_admission(channel, user, Admission::Unverified);
        }
        self.drop_saved_account_ranks();
    }

    /// Returns the member's account, unless it was deleted while `sync` was in flight.
    fn existing_account<'a>(&self, sync: &'a MemberSync) -> Option<&'a ChannelAccount> {
        sync.account.as_ref().filter(|account| !self.is_account_deleted(account.number))
    }

    fn entitlement(&self, sync: &MemberSync) -> Entitlement {
        Entitlement {
            account_rank: self
                .existing_account(sync)
                .and_then(|account| self.account_rank(sync.channel, account)),
            is_server_operator: sync.is_server_operator,
        }
    }

    /// Returns the reason why the member could join now without a key, or `None` if the member must leave.
    fn readmit(&self, channel: &Channel, sync: &MemberSync) -> Option<Admission> {
        if self.tables.right_sources.get(channel.id, sync.user).admission == Admission::Kicked {
            return None;
        }
        let account = self.existing_account(sync);
        let entrant = account.map(|account| JoiningAccount {
            account: account.number,
            rank: self.account_rank(channel.id, account),
            previous_owner_period: sync.previous_owner_period,
        });
        let address = self.tables.identities.get(&sync.user).and_then(|identity| identity.address.as_deref());
        let subject =
            MaskSubject::new(&sync.prefix, address, account.map(|account| &*account.id.name), self.level());
        let exemptions = self.join_exemptions(channel, sync.user, None, entrant);
        let authority = if sync.is_server_operator { Authority::ServerOperator } else { Authority::Member };
        self.find_admission(channel, (sync.user, &subject), exemptions, entrant, authority)
    }

    /// Returns the ranks that the member has after `sync`, and their sources.
    fn synced_ranks(&self, sync: &MemberSync, member: &Member) -> (Ranks, MemberSources) {
        let Entitlement { account_rank, is_server_operator } = self.entitlement(sync);
        let mut sources = self.tables.right_sources.get(sync.channel, sync.user);
        let mut ranks = member.ranks;
        let has_changed = sources.account_rank != account_rank;
        sources.account_rank = account_rank;
        if has_changed && std::mem::take(&mut sources.has_unattributed_ranks) {
            ranks = ranks.without(Ranks::only(account_rank));
        }
        if has_changed || sources.from_account.highest() > account_rank {
            ranks = ranks.without(std::mem::take(&mut sources.from_account));
        }
        if !is_server_operator {
            ranks = ranks.without(std::mem::take(&mut sources.from_server_operator));
        }
        // An account rank that was taken away with MODE returns only on request.
        let granted = account_rank.filter(|rank| has_changed || member.has(*rank));
        let requested = sync.requested_rank.filter(|rank| Some(*rank) <= account_rank);
        for rank in granted.into_iter().chain(requested) {
            if !ranks.contains(rank) {
                ranks.set(rank, true);
                sources.from_account.set(rank, true);
            }
        }
        if let Some(rank) = self.rank_to_restore(sync.channel, sync.user) {
            ranks.set(rank, true);
        }
        (ranks, sources)
    }
}

impl Entitlement {
    /// Returns whether the reason for a membership still holds.
    fn upholds(self, admission: Admission) -> bool {
        match admission {
            Admission::Ordinary => true,
            Admission::AccountRank(rank) => self.account_rank >= Some(rank),
            Admission::ServerOperator => self.is_server_operator,
            Admission::Unverified | Admission::Kicked => false,
        }
    }
}
