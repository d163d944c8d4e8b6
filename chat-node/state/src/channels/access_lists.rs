//! Access lists, which assign ranks to accounts in registered and declared channels.

use std::collections::BTreeMap;

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{Authority, Channel, ChannelShard},
    command::{AccountId, ChannelAccount, MemberRank},
    event::EventKind,
    ids::{ChannelId, UserId},
    names::folded,
    outcome::Refusal,
};

/// The accounts other than the founder that have a rank in a channel, keyed by case-folded account name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessList(BTreeMap<String, (AccountId, MemberRank)>);

impl AccessList {
    /// Returns the account names and their ranks.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, MemberRank)> {
        self.0.values().map(|(account, rank)| (&*account.name, *rank))
    }

    /// Returns the rank in the entry for `name`, which may belong to a deleted account.
    pub fn rank_of_name(&self, name: &str) -> Option<MemberRank> {
        self.0.get(&folded(name)).map(|(_, rank)| *rank)
    }

    pub(super) fn rank_of(&self, account: &AccountId) -> Option<MemberRank> {
        let (listed, rank) = self.0.get(&folded(&account.name))?;
        (listed == account).then_some(*rank)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets the entry for the account's name, or removes the entry if `rank` is `None`.
    pub(super) fn set(&mut self, account: &AccountId, rank: Option<MemberRank>) {
        match rank {
            Some(rank) => self.0.insert(folded(&account.name), (account.clone(), rank)),
            None => self.0.remove(&folded(&account.name)),
        };
    }
}

impl ChannelShard {
    /// Returns the channel's access list, or `None` if the channel cannot have one.
    pub fn access_list(&self, channel: ChannelId) -> Option<&AccessList> {
        static EMPTY: AccessList = AccessList(BTreeMap::new());
        let is_declared = self.channel(channel)?.declared_topic.is_some();
        let may_start_list = is_declared && self.level().supports(Feature::AccountRanks);
        self.tables.registry.access_list(channel).or(may_start_list.then_some(&EMPTY))
    }

    /// Returns the rank that an account has as the channel's founder or in its access list.
    pub fn listed_rank(&self, channel: ChannelId, account: &AccountId) -> Option<MemberRank> {
        match self.registration(channel) {
            Some(registration) => registration.rank_of(account),
            None => self.tables.registry.access_list(channel)?.rank_of(account),
        }
    }

    /// Returns the higher of an account's [listed rank](Self::listed_rank) and its rank from the settings.
    pub(super) fn account_rank(&self, channel: ChannelId, account: &ChannelAccount) -> Option<MemberRank> {
        self.listed_rank(channel, &account.id)
            .max(account.is_declared_operator.then_some(MemberRank::Operator))
    }

    /// Returns whether the channel's registration, its access list or the settings may give `rank` to some account.
    pub(super) fn may_be_account_rank(&self, channel: ChannelId, rank: MemberRank) -> bool {
        let is_declared = self.channel(channel).is_some_and(|found| found.declared_topic.is_some());
        (rank == MemberRank::Founder && self.registration(channel).is_some())
            || (rank == MemberRank::Operator && is_declared)
            || self.access_list(channel).is_some_and(|list| list.iter().any(|(_, listed)| listed == rank))
    }

    /// Returns the rank with which a user edits the access list, or `None` if that rank is below operator.
    pub fn access_editor_rank(
        &self,
        channel: &Channel,
        user: UserId,
        account: Option<&AccountId>,
    ) -> Option<MemberRank> {
        let rank = channel.rank(user).max(account.and_then(|account| self.listed_rank(channel.id, account)));
        rank.filter(|rank| *rank >= MemberRank::Operator && self.level().supports(Feature::AccountRanks))
    }

    pub(super) fn set_access(
        &mut self,
        (user, by): (UserId, &AccountId),
        channel: ChannelId,
        account: &AccountId,
        rank: Option<MemberRank>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let list = self.access_list(channel).ok_or(Refusal::NoChange)?;
        let previous = list.rank_of_name(&account.name);
        let is_founder = self.registration(channel).is_some_and(|found| found.founder == *by);
        if !is_founder && authority == Authority::Member {
            let is_operator =
                self.access_editor_rank(self.require_channel(channel)?, user, Some(by)).is_some();
            // An entry for the operator's own account would outlast the source of the operator's rank.
            let adds_own_account = rank.is_some() && account == by;
            if !is_operator || adds_own_account || rank.max(previous) > Some(MemberRank::Operator) {
                return Err(Refusal::NotOperator);
            }
        }
        let is_full = list.iter().len() >= usize::from(self.settings().limits.list_entries);
        // With account ranks, repeating an entry succeeds, because it returns a rank that MODE has taken away.
        let is_redundant = list.rank_of(account) == rank && !self.level().supports(Feature::AccountRanks);
        match (previous, rank) {
            (None, Some(_)) if is_full => return Err(Refusal::ListFull),
            (None, None) => return Err(Refusal::NoChange),
            (_, Some(_)) if is_redundant => return Err(Refusal::NoChange),
            _ => {}
        }
        self.tables.registry.set_access(channel, account, rank);
        Ok(EventKind::RegistrationChanged { channel })
    }
}
