//! The channel list of each account: the channels that the account has joined and has neither parted nor been
//! kicked from.
//!
//! Each entry also records whether the account is exempt from the channel's `+i` and `+k` modes. Entries
//! persist after the account disconnects, and even after the channel is deleted.

use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use crate::{
    channels::ChannelShard,
    command::ChannelFlag,
    ids::{AccountNumber, ChannelId, Position, UserId},
    names::folded,
    shared_map::SharedMap,
    shared_text::SharedText,
    small_map::SmallMap,
    visits,
};

/// The channel lists, keyed by account and then by case-folded channel name.
type Lists = SharedMap<AccountNumber, Arc<SmallMap<SharedText, AccountChannel>>>;

/// The channels that each account has joined, indexed by account and by channel.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "Lists")]
pub(super) struct AccountChannels {
    lists: Lists,
    /// Derived from `lists`, and not stored.
    by_channel: SharedMap<(ChannelId, AccountNumber)>,
}

impl AccountChannels {
    fn get(&self, account: AccountNumber, name: &str) -> Option<&AccountChannel> {
        self.lists.get(&account)?.get(&channel_name_key(name))
    }

    /// Adds or replaces an entry. If the list then exceeds `max_channels`, drops its oldest entry.
    fn insert(&mut self, account: AccountNumber, entry: AccountChannel, max_channels: usize) {
        // An existing entry may refer to an earlier channel with the same name.
        self.remove(account, &entry.name);
        self.by_channel.insert((entry.channel, account), ());
        let list = Arc::make_mut(self.lists.get_or_default(&account));
        list.insert(channel_name_key(&entry.name), entry);
        if list.len() > max_channels
            && let Some((_, oldest)) = list.iter().min_by_key(|(_, found)| found.joined)
        {
            let name = Arc::clone(&oldest.name);
            self.remove(account, &name);
        }
    }

    /// Removes an entry. Takes a name instead of an ID, because the channel may no longer exist.
    pub(super) fn remove(&mut self, account: AccountNumber, name: &str) -> Option<AccountChannel> {
        let list = self.lists.get_mut(&account)?;
        let removed = Arc::make_mut(list).remove(&channel_name_key(name))?;
        self.by_channel.remove(&(removed.channel, account));
        if list.is_empty() {
            self.lists.remove(&account);
        }
        Some(removed)
    }

    pub(super) fn remove_account(&mut self, account: AccountNumber) {
        for (_, entry) in self.lists.remove(&account).unwrap_or_default().iter() {
            self.by_channel.remove(&(entry.channel, account));
        }
    }
}

impl From<Lists> for AccountChannels {
    fn from(lists: Lists) -> Self {
        let mut by_channel = SharedMap::default();
        for (account, list) in lists.iter() {
            by_channel.extend(list.iter().map(|(_, entry)| ((entry.channel, *account), ())));
        }
        Self { lists, by_channel }
    }
}

impl Serialize for AccountChannels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.lists.serialize(serializer)
    }
}

/// A channel that an account has joined, with the account's permission to rejoin it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct AccountChannel {
    /// The ID of the joined channel. A channel that is recreated under the same name has a new ID, so
    /// permissions do not carry over.
    channel: ChannelId,
    #[serde(deserialize_with = "crate::shared_text::deserialize")]
    name: Arc<str>,
    joined: Position,
    /// The event position at which the account was last allowed to bypass invite-only mode (`+i`).
    ///
    /// Setting `+i` again after this position revokes the permission.
    invite_exempt_at: Option<Position>,
    /// The event position at which the account was last allowed to bypass the channel key (`+k`).
    ///
    /// Setting a key after this position revokes the permission.
    key_exempt_at: Option<Position>,
}

/// Whether a user may join a channel despite its `+i` (invite-only) and `+k` (key) modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct JoinExemptions {
    pub(super) invite_only: bool,
    pub(super) key: bool,
}

impl JoinExemptions {
    pub(super) const ALL: Self = Self { invite_only: true, key: true };
}

fn channel_name_key(name: &str) -> SharedText {
    SharedText::new(&folded(name))
}

impl ChannelShard {
    /// Returns the names of the channels in this shard that are in the account's channel list.
    pub fn channels_of_account(&self, account: AccountNumber) -> impl Iterator<Item = &Arc<str>> {
        self.tables
            .account_channels
            .lists
            .get(&account)
            .into_iter()
            .flat_map(|channels| channels.iter())
            .map(|(_, found)| &found.name)
    }

    /// Returns whether the account's channel list has a channel called `name`, which may no longer exist.
    pub fn is_in_channel_list(&self, account: AccountNumber, name: &str) -> bool {
        self.tables.account_channels.get(account, name).is_some()
    }

    /// Returns the accounts that have `channel` in their channel list, whether or not they are connected.
    pub fn accounts_of_channel(&self, channel: ChannelId) -> impl Iterator<Item = AccountNumber> {
        self.accounts_of_channel_from(channel, AccountNumber(0))
    }

    /// Returns whether `account` is one of the [accounts of `channel`](Self::accounts_of_channel).
    pub fn is_account_of_channel(&self, channel: ChannelId, account: AccountNumber) -> bool {
        self.tables.account_channels.by_channel.contains_key(&(channel, account))
    }

    fn account_channel(&self, account: AccountNumber, channel: ChannelId) -> Option<&AccountChannel> {
        let found = self.tables.account_channels.get(account, &self.channel(channel)?.name)?;
        (found.channel == channel).then_some(found)
    }

    pub(super) fn has_account_channel(&self, account: AccountNumber, channel: ChannelId) -> bool {
        self.account_channel(account, channel).is_some()
    }

    /// Like [`Self::accounts_of_channel`], in ascending order from `first`.
    pub fn accounts_of_channel_from(
        &self,
        channel: ChannelId,
        first: AccountNumber,
    ) -> impl Iterator<Item = AccountNumber> {
        let entries = self.tables.account_channels.by_channel.keys_from(move |key| *key < (channel, first));
        let entries = entries.take_while(move |(other, _)| *other == channel);
        entries.inspect(|_| visits::record(1)).map(|(_, account)| *account)
    }

    pub(super) fn account_exemptions(&self, account: AccountNumber, channel: ChannelId) -> JoinExemptions {
        let Some(entry) = self.account_channel(account, channel) else { return JoinExemptions::default() };
        let (invite_only_at, key_at) = self
            .admission_state(channel)
            .map(|admission| (admission.invite_only_at, admission.key_at))
            .unwrap_or_default();
        JoinExemptions {
            invite_only: entry.invite_exempt_at >= Some(invite_only_at),
            key: entry.key_exempt_at >= Some(key_at),
        }
    }

    /// Adds `channel` to the account's list of joined channels, or updates the existing entry.
    ///
    /// `exemptions` says whether the account may rejoin without an invitation (`+i`) or key (`+k`).
    /// Exemptions that the account already has are kept.
    pub(super) fn add_account_channel(
        &mut self,
        account: AccountNumber,
        channel: ChannelId,
        exemptions: JoinExemptions,
    ) {
        let Some(name) = self.channel(channel).map(|found| Arc::clone(&found.name)) else { return };
        if self.is_account_deleted(account) {
            return;
        }
        let earlier = self.account_exemptions(account, channel);
        let at = self.state.common.next_position();
        let max_channels = usize::from(self.settings().limits.channels_per_user);
        let entry = AccountChannel {
            channel,
            name,
            joined: at,
            invite_exempt_at: (earlier.invite_only || exemptions.invite_only).then_some(at),
            key_exempt_at: (earlier.key || exemptions.key).then_some(at),
        };
        self.tables.account_channels.insert(account, entry, max_channels);
    }

    /// Records that `user` joined `channel` without the invitation (`+i`) or key (`+k`) that it requires.
    ///
    /// Does nothing if the user met both requirements. Joining without them is rare: it takes a matching mask
    /// or a channel rank.
    pub(super) fn record_exemptions_at_join(
        &mut self,
        user: UserId,
        channel: ChannelId,
        exemptions: JoinExemptions,
    ) {
        let Some(found) = self.channel(channel) else { return };
        let exemptions = JoinExemptions {
            invite_only: exemptions.invite_only || !found.has(ChannelFlag::InviteOnly),
            key: exemptions.key || found.key.is_none(),
        };
        if !(exemptions.invite_only && exemptions.key) {
            self.tables.user_accounts.exemptions_at_join.insert((user, channel), exemptions);
        }
    }

    /// Adds `channel`, which `user` is a member of, to the account's list of joined channels.
    ///
    /// If the user may bypass the channel's invite-only mode (`+i`) or key (`+k`), the account gets the same
    /// permission.
    pub(super) fn copy_membership_to_account(
        &mut self,
        account: AccountNumber,
        user: UserId,
        channel: ChannelId,
    ) {
        let Some(joined) =
            self.channel(channel).and_then(|found| found.member(user)).map(|member| member.joined)
        else {
            return;
        };
        let (at_join, admission) = (
            self.tables.user_accounts.exemptions_at_join.get(&(user, channel)),
            self.admission_state(channel),
        );
        let exemptions = JoinExemptions {
            invite_only: at_join.is_none_or(|had| had.invite_only)
                || admission.is_some_and(|admission| admission.invite_only_at > joined),
            key: at_join.is_none_or(|had| had.key)
                || admission.is_some_and(|admission| admission.key_at > joined),
        };
        self.add_channel_of_member(account, user, channel, exemptions);
    }

    /// Like [`Self::add_account_channel`], but only if the membership of `user` earns lasting access.
    pub(super) fn add_channel_of_member(
        &mut self,
        account: AccountNumber,
        user: UserId,
        channel: ChannelId,
        exemptions: JoinExemptions,
    ) {
        if self.tables.right_sources.get(channel, user).earns_lasting_access() {
            self.add_account_channel(account, channel, exemptions);
        }
    }

    pub(super) fn exempt_current_members(&mut self, channel: ChannelId, exemptions: JoinExemptions) {
        let members = self.channel(channel).into_iter().flat_map(|found| found.members.users());
        let signed_in = members.filter_map(|user| Some((user, self.known_account_of(user)?)));
        for (user, account) in signed_in.collect::<Vec<_>>() {
            self.add_channel_of_member(account, user, channel, exemptions);
        }
    }

    pub(super) fn remove_account_channel(&mut self, account: AccountNumber, channel: ChannelId) {
        if let Some(name) = self.channel(channel).map(|found| Arc::clone(&found.name)) {
            self.tables.account_channels.remove(account, &name);
        }
    }
}
