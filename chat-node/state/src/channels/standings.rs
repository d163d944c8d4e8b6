//! The channels of each account: those that it has joined and not left on purpose, and the locks that it passes there.
//! They outlast its visits, and the list outlasts the channels.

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

/// By account, then by the folded name of the channel. Part of the state from feature level [`AccountNumber::SINCE`] on.
pub(super) type Standings = BTreeMap<AccountNumber, Arc<SmallMap<SharedText, Standing>>>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Standing {
    /// A later channel of the same name has locks of its own.
    channel: ChannelId,
    #[serde(deserialize_with = "crate::shared_text::deserialize")]
    name: Arc<str>,
    joined: Position,
    /// When the account last passed `+i` and `+k`. A lock that was set later is not passed.
    passed_invite_only: Option<Position>,
    passed_key: Option<Position>,
}

/// The locks of a channel that somebody passes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Passes {
    pub(super) invite_only: bool,
    pub(super) key: bool,
}

fn key(name: &str) -> SharedText {
    SharedText::new(&folded(name))
}

impl ChannelShard {
    /// The names of an account's channels in this shard.
    pub fn channels_of_account(&self, account: AccountNumber) -> impl Iterator<Item = &Arc<str>> {
        self.standings
            .get(&account)
            .into_iter()
            .flat_map(|standings| standings.iter())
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
        let Some(standing) = self.standing(account, channel) else { return Passes::default() };
        let locked_at = self.door(channel).map(|door| (door.invite_only_at, door.key_at)).unwrap_or_default();
        Passes {
            invite_only: standing.passed_invite_only >= Some(locked_at.0),
            key: standing.passed_key >= Some(locked_at.1),
        }
    }

    /// The account is in the channel, and passes these locks besides those that it did.
    pub(super) fn keep_standing(&mut self, account: AccountNumber, channel: ChannelId, passes: Passes) {
        let Some(name) = self.channel(channel).map(|found| Arc::clone(&found.name)) else { return };
        if self.knows_end_of(account) {
            return;
        }
        let (earlier, at) = (self.passes_of(account, channel), self.state.common.next_position());
        let most = usize::from(self.settings().limits.channels_per_user);
        let standing = Standing {
            channel,
            name,
            joined: at,
            passed_invite_only: (earlier.invite_only || passes.invite_only).then_some(at),
            passed_key: (earlier.key || passes.key).then_some(at),
        };
        let standings = Arc::make_mut(self.standings.entry(account).or_default());
        standings.insert(key(&standing.name), standing);
        if standings.len() > most
            && let Some(oldest) =
                standings.iter().min_by_key(|(_, found)| found.joined).map(|(name, _)| name.clone())
        {
            standings.remove(&oldest);
        }
    }

    /// Notes the locks that a new member has not passed by itself. Few do that: they came by a list or a rank.
    pub(super) fn note_entry(&mut self, user: UserId, channel: ChannelId, passes: Passes) {
        let Some(found) = self.channel(channel) else { return };
        let passes = Passes {
            invite_only: passes.invite_only || !found.has(ChannelFlag::InviteOnly),
            key: passes.key || found.key.is_none(),
        };
        if !(passes.invite_only && passes.key) {
            self.people.let_in.insert((user, channel), passes);
        }
    }

    /// Gives the account the standing of one of its users who is a member.
    pub(super) fn take_over_membership(&mut self, account: AccountNumber, user: UserId, channel: ChannelId) {
        let Some(joined) =
            self.channel(channel).and_then(|found| found.member(user)).map(|member| member.joined)
        else {
            return;
        };
        let (at_join, door) = (self.people.let_in.get(&(user, channel)), self.door(channel));
        let passes = Passes {
            invite_only: at_join.is_none_or(|had| had.invite_only)
                || door.is_some_and(|door| door.invite_only_at > joined),
            key: at_join.is_none_or(|had| had.key) || door.is_some_and(|door| door.key_at > joined),
        };
        self.keep_standing(account, channel, passes);
    }

    pub(super) fn let_members_pass(&mut self, channel: ChannelId, passes: Passes) {
        let members = self.channel(channel).into_iter().flat_map(|found| found.members.keys());
        for account in members.filter_map(|user| self.known_account_of(*user)).collect::<Vec<_>>() {
            self.keep_standing(account, channel, passes);
        }
    }

    pub(super) fn end_standing(&mut self, account: AccountNumber, channel: ChannelId) {
        if let Some(name) = self.channel(channel).map(|found| Arc::clone(&found.name)) {
            let _ = self.unlist(account, &name);
        }
    }

    /// Ends the standing by the channel's name: it may be that of a channel that has ended.
    pub(super) fn unlist(&mut self, account: AccountNumber, name: &str) -> Result<EventKind, Refusal> {
        let standings = self.standings.get_mut(&account).ok_or(Refusal::NoChange)?;
        Arc::make_mut(standings).remove(&key(name)).ok_or(Refusal::NoChange)?;
        if standings.is_empty() {
            self.standings.remove(&account);
        }
        Ok(EventKind::Noted)
    }
}
