//! The channel list of each account: the channels that the account has joined and has neither parted nor been
//! kicked from.
//!
//! Each entry also records whether the account is exempt from the channel's `+i` and `+k` modes. Entries
//! persist after the account disconnects, and even after the channel is deleted.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    channels::ChannelShard,
    command::ChannelFlag,
    event::EventKind,
    ids::{AccountNumber, ChannelId, Position, UserId},
    names::folded,
    outcome::Refusal,
    shared_text::SharedText,
    small_map::SmallMap,
};

/// The channel list of each account, keyed by account and then by case-folded channel name. Stored from
/// feature level [`AccountNumber::SINCE`] on.
pub(super) type Standings = BTreeMap<AccountNumber, Arc<SmallMap<SharedText, Standing>>>;

/// An entry in an account's channel list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Standing {
    /// The ID of the joined channel. The exemptions do not apply to a later channel with the same name.
    channel: ChannelId,
    #[serde(deserialize_with = "crate::shared_text::deserialize")]
    name: Arc<str>,
    joined: Position,
    /// The position at which the account was last exempted from `+i`. The exemption is void if `+i` was set
    /// again later.
    passed_invite_only: Option<Position>,
    /// The position at which the account was last exempted from `+k`. The exemption is void if a key was set
    /// later.
    passed_key: Option<Position>,
}

/// Whether a user may join a channel despite its `+i` (invite-only) and `+k` (key) modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Passes {
    pub(super) invite_only: bool,
    pub(super) key: bool,
}

fn key(name: &str) -> SharedText {
    SharedText::new(&folded(name))
}

impl ChannelShard {
    /// Returns the names of the channels in this shard that are in the account's channel list.
    pub fn channels_of_account(&self, account: AccountNumber) -> impl Iterator<Item = &Arc<str>> {
        self.standings
            .get(&account)
            .into_iter()
            .flat_map(|channels| channels.iter())
            .map(|(_, found)| &found.name)
    }

    fn standing(&self, account: AccountNumber, channel: ChannelId) -> Option<&Standing> {
        let found = self.standings.get(&account)?.get(&key(&self.channel(channel)?.name))?;
        (found.channel == channel).then_some(found)
    }

    pub(super) fn has_standing(&self, account: AccountNumber, channel: ChannelId) -> bool {
        self.standing(account, channel).is_some()
    }

    pub(super) fn passes_of(&self, account: AccountNumber, channel: ChannelId) -> Passes {
        let Some(entry) = self.standing(account, channel) else { return Passes::default() };
        let (invite_only_at, key_at) = self
            .door(channel)
            .map(|admission| (admission.invite_only_at, admission.key_at))
            .unwrap_or_default();
        Passes {
            invite_only: entry.passed_invite_only >= Some(invite_only_at),
            key: entry.passed_key >= Some(key_at),
        }
    }

    /// Adds a channel to the account's channel list, or refreshes its entry. The given `+i` and `+k`
    /// exemptions are added to the account's existing ones.
    pub(super) fn keep_standing(&mut self, account: AccountNumber, channel: ChannelId, exemptions: Passes) {
        let Some(name) = self.channel(channel).map(|found| Arc::clone(&found.name)) else { return };
        if self.knows_end_of(account) {
            return;
        }
        let earlier = self.passes_of(account, channel);
        let at = self.state.common.next_position();
        let max_channels = usize::from(self.settings().limits.channels_per_user);
        let entry = Standing {
            channel,
            name,
            joined: at,
            passed_invite_only: (earlier.invite_only || exemptions.invite_only).then_some(at),
            passed_key: (earlier.key || exemptions.key).then_some(at),
        };
        let channels = Arc::make_mut(self.standings.entry(account).or_default());
        channels.insert(key(&entry.name), entry);
        if channels.len() > max_channels
            && let Some(oldest) =
                channels.iter().min_by_key(|(_, found)| found.joined).map(|(name, _)| name.clone())
        {
            channels.remove(&oldest);
        }
    }

    /// Records the exemptions of a new member who joined without satisfying `+i` or `+k`. This is rare: such
    /// a member was admitted by a mask list or a rank.
    pub(super) fn note_entry(&mut self, user: UserId, channel: ChannelId, exemptions: Passes) {
        let Some(found) = self.channel(channel) else { return };
        let exemptions = Passes {
            invite_only: exemptions.invite_only || !found.has(ChannelFlag::InviteOnly),
            key: exemptions.key || found.key.is_none(),
        };
        if !(exemptions.invite_only && exemptions.key) {
            self.people.let_in.insert((user, channel), exemptions);
        }
    }

    /// Adds a channel that `user` is a member of to the account's channel list, with the user's `+i` and `+k`
    /// exemptions.
    pub(super) fn take_over_membership(&mut self, account: AccountNumber, user: UserId, channel: ChannelId) {
        let Some(joined) =
            self.channel(channel).and_then(|found| found.member(user)).map(|member| member.joined)
        else {
            return;
        };
        let (at_join, admission) = (self.people.let_in.get(&(user, channel)), self.door(channel));
        let exemptions = Passes {
            invite_only: at_join.is_none_or(|had| had.invite_only)
                || admission.is_some_and(|admission| admission.invite_only_at > joined),
            key: at_join.is_none_or(|had| had.key)
                || admission.is_some_and(|admission| admission.key_at > joined),
        };
        self.keep_standing(account, channel, exemptions);
    }

    pub(super) fn let_members_pass(&mut self, channel: ChannelId, exemptions: Passes) {
        let members = self.channel(channel).into_iter().flat_map(|found| found.members.keys());
        for account in members.filter_map(|user| self.known_account_of(*user)).collect::<Vec<_>>() {
            self.keep_standing(account, channel, exemptions);
        }
    }

    pub(super) fn end_standing(&mut self, account: AccountNumber, channel: ChannelId) {
        if let Some(name) = self.channel(channel).map(|found| Arc::clone(&found.name)) {
            let _ = self.unlist(account, &name);
        }
    }

    /// Removes a channel from the account's channel list. Takes a name instead of an ID, because the channel
    /// may no longer exist.
    pub(super) fn unlist(&mut self, account: AccountNumber, name: &str) -> Result<EventKind, Refusal> {
        let channels = self.standings.get_mut(&account).ok_or(Refusal::NoChange)?;
        Arc::make_mut(channels).remove(&key(name)).ok_or(Refusal::NoChange)?;
        if channels.is_empty() {
            self.standings.remove(&account);
        }
        Ok(EventKind::Noted)
    }
}
