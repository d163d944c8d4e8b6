//! The channel MODE command. Requested changes that have no effect are skipped.

use std::sync::Arc;

use chat_features::{Feature, FeatureLevel};

use crate::{
    channels::{Authority, Channel, ChannelShard, ListEntry},
    command::{ChannelFlag, FloodLimit, ListKind, MemberRank, ModeChange},
    event::EventKind,
    ids::{AccountNumber, ChannelId, PersonId, UserId},
    names::{Mask, is_valid_key},
    outcome::Refusal,
    settings::Limits,
};

/// Maximum number of mode changes in one MODE command.
const MAX_MODE_CHANGES: usize = 64;

/// The context in which a MODE command is applied: the acting user and their rank, the time, the room's
/// limits, and the feature level.
struct ModeContext<'a> {
    by: &'a Arc<str>,
    user: UserId,
    /// The user's highest rank that does not depend on server operator status.
    unprivileged_rank: Option<MemberRank>,
    /// The user's highest rank that depends neither on that status nor on the account's rank.
    independent_rank: Option<MemberRank>,
    at_ms: u64,
    limits: Limits,
    level: FeatureLevel,
}

impl ChannelShard {
    /// Applies the changes of a MODE command that the user's rank permits.
    ///
    /// If no change takes effect, returns the error of the first rejected change, or `NoChange` if none was
    /// rejected.
    pub(super) fn apply_mode(
        &mut self,
        user: UserId,
        channel: ChannelId,
        changes: &[ModeChange],
        prefix: &Arc<str>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        if changes.len() > MAX_MODE_CHANGES {
            return Err(Refusal::Malformed);
        }
        let found = self.require_channel(channel)?;
        // Look up the rank only once, because the command may remove the user's own rank.
        let rank = match authority {
            Authority::ServerOperator => Some(MemberRank::Founder),
            Authority::Member => found.require_member(user)?.highest_prefix(),
        };
        let member = found.member(user);
        let sources = self.tables.right_sources.get(channel, user);
        let context = ModeContext {
            by: prefix,
            user,
            unprivileged_rank: self.rank_without_server_operator(found, user),
            independent_rank: member.and_then(|member| sources.independent_rank(member)),
            at_ms: self.state.common.time_ms,
            limits: self.state.common.settings.limits,
            level: self.state.common.level,
        };
        let mut effective = Vec::new();
        let mut refused = None;
        for change in changes {
            let allowed = self.check_mode_permission(self.require_channel(channel)?, change, user, rank);
            let outcome = allowed.and_then(|()| match change {
                ModeChange::Flood { limit } => self.set_flood_limit(channel, *limit),
                &ModeChange::Member { prefix, user, set, .. }
                    if context.level.supports(Feature::AccountRanks) =>
                {
                    self.change_rank(channel, (user, prefix), set, &context).map(|()| change.clone())
                }
                change => self.channel_mut(channel).apply_mode_change(change, &context),
            });
            match outcome {
                Ok(change) => effective.push(change),
                Err(Refusal::NoChange) => {}
                Err(refusal) => refused = refused.or(Some(refusal)),
            }
        }
        if effective.is_empty() {
            return Err(refused.unwrap_or(Refusal::NoChange));
        }
        Ok(EventKind::ModeChanged {
            channel,
            name: Arc::clone(&self.require_channel(channel)?.name),
            prefix: Arc::clone(prefix),
            changes: effective,
        })
    }

    /// Returns a member's highest rank that does not depend on server operator status.
    pub fn rank_without_server_operator(&self, channel: &Channel, user: UserId) -> Option<MemberRank> {
        let sources = self.tables.right_sources.get(channel.id, user);
        channel.member(user)?.ranks.without(sources.from_server_operator).highest()
    }

    /// Checks that `rank` is high enough for `user` to make a mode change.
    pub fn check_mode_permission(
        &self,
        channel: &Channel,
        change: &ModeChange,
        user: UserId,
        rank: Option<MemberRank>,
    ) -> Result<(), Refusal> {
        let level = self.level();
        let needed = match change {
            ModeChange::Flag { .. }
            | ModeChange::Key { .. }
            | ModeChange::Limit { .. }
            | ModeChange::Flood { .. } => MemberRank::Operator,
            ModeChange::List { .. } => MemberRank::HalfOperator,
            // Members may always give up their own rank.
            ModeChange::Member { prefix, user: own, set: false, .. }
                if self.is_same_person(*own, user) && level.supports(Feature::ExtendedRanks) =>
            {
                *prefix
            }
            ModeChange::Member { prefix, .. } => prefix.min_rank_to_grant(),
        };
        if rank < Some(needed) {
            return Err(Refusal::NotOperator);
        }
        let &ModeChange::Member { user: target, set: false, .. } = change else { return Ok(()) };
        let target_rank = match self.rank_sharing_account(target) {
            Some(account) => self.highest_member_rank(channel, account),
            None => channel.rank(target),
        };
        let is_allowed =
            self.is_same_person(target, user) || rank.is_some_and(|rank| rank.can_remove(target_rank));
        if is_allowed { Ok(()) } else { Err(Refusal::HigherRank) }
    }

    /// Returns the user's account, if the feature level judges ranks by account.
    fn rank_sharing_account(&self, user: UserId) -> Option<AccountNumber> {
        self.known_account_of(user).filter(|_| self.level().supports(Feature::AccountRanks))
    }

    fn is_same_person(&self, one: UserId, other: UserId) -> bool {
        let person = |user| PersonId::new(user, self.rank_sharing_account(user));
        person(one) == person(other)
    }

    /// Returns the highest rank among the members who are signed in to `account`.
    pub(super) fn highest_member_rank(
        &self,
        channel: &Channel,
        account: AccountNumber,
    ) -> Option<MemberRank> {
        let members =
            channel.members.with_rank().filter(|(user, _)| self.known_account_of(*user) == Some(account));
        members.filter_map(|(_, member)| member.highest_prefix()).max()
    }

    /// Gives or removes a rank, and records its source.
    ///
    /// A rank that users give to their own account inherits the source of their permission to give it. Otherwise, `-o+o`
    /// would make any operator permanent.
    fn change_rank(
        &mut self,
        channel: ChannelId,
        (target, rank): (UserId, MemberRank),
        set: bool,
        context: &ModeContext<'_>,
    ) -> Result<(), Refusal> {
        let needed = Some(rank.min_rank_to_grant());
        let is_dependent =
            set && self.is_same_person(target, context.user) && context.independent_rank < needed;
        let needs_server_operator = is_dependent && context.unprivileged_rank < needed;
        if needs_server_operator && target != context.user {
            // Server operator status belongs to one user, so another user's rank cannot depend on it.
            return Err(Refusal::NotOperator);
        }
        if !set && let Some(account) = self.known_account_of(target) {
            self.tables.absences.remove_saved_ranks(channel, account, &[rank]);
        }
        self.channel_mut(channel).set_prefix(target, rank, set)?;
        let mut sources = self.tables.right_sources.get(channel, target);
        sources.from_account.set(rank, is_dependent && !needs_server_operator);
        sources.from_server_operator.set(rank, needs_server_operator);
        self.tables.right_sources.set(channel, target, sources);
        Ok(())
    }

    fn set_flood_limit(
        &mut self,
        channel: ChannelId,
        limit: Option<FloodLimit>,
    ) -> Result<ModeChange, Refusal> {
        if !self.level().supports(Feature::FloodLimits) {
            return Err(Refusal::Malformed);
        }
        self.tables.flood_limits.set(channel, limit).map(|()| ModeChange::Flood { limit })
    }

    /// Enables channel flags and sets the key and the flood limit on behalf of the server, without permission
    /// checks.
    pub(super) fn set_modes(
        &mut self,
        channel: ChannelId,
        flags: &[ChannelFlag],
        key: Option<&str>,
        flood: Option<FloodLimit>,
        by: &Arc<str>,
    ) -> Result<EventKind, Refusal> {
        self.require_channel(channel)?;
        let limited = flood.and_then(|limit| self.set_flood_limit(channel, Some(limit)).ok());
        let found = self.channel_mut(channel);
        let mut changes = Vec::new();
        for flag in flags {
            if found.flags.insert(*flag) {
                changes.push(ModeChange::Flag { flag: *flag, set: true });
            }
        }
        if key.is_some() && found.key.as_deref() != key {
            found.key = key.map(str::to_owned);
            changes.push(ModeChange::Key { key: key.map(str::to_owned) });
        }
        changes.extend(limited);
        if changes.is_empty() {
            return Err(Refusal::NoChange);
        }
        Ok(EventKind::ModeChanged { channel, name: Arc::clone(&found.name), prefix: Arc::clone(by), changes })
    }

    /// Grants a channel rank, such as operator or voice, to a member. The server does this itself, so no
    /// permissions are checked.
    pub(super) fn grant_rank(
        &mut self,
        channel: ChannelId,
        (user, nick): (UserId, &str),
        prefix: MemberRank,
        by: &Arc<str>,
    ) -> Result<EventKind, Refusal> {
        self.require_channel(channel)?;
        self.clear_rank_to_restore(channel, user);
        let found = self.channel_mut(channel);
        found.set_prefix(user, prefix, true)?;
        let change = ModeChange::Member { prefix, user, nick: nick.to_owned(), set: true };
        let (name, prefix) = (Arc::clone(&found.name), Arc::clone(by));
        Ok(EventKind::ModeChanged { channel, name, prefix, changes: vec![change] })
    }
}

impl Channel {
    /// Applies one mode change, and returns the change as it took effect.
    fn apply_mode_change(
        &mut self,
        change: &ModeChange,
        context: &ModeContext<'_>,
    ) -> Result<ModeChange, Refusal> {
        match change {
            ModeChange::Flag { flag, .. } if flag.min_feature_level() > context.level => {
                Err(Refusal::Malformed)
            }
            ModeChange::Flag { flag, set } => {
                let changed = if *set { self.flags.insert(*flag) } else { self.flags.remove(flag) };
                changed.then(|| change.clone()).ok_or(Refusal::NoChange)
            }
            ModeChange::Key { key } => {
                let good = |key: &String| is_valid_key(key, usize::from(context.limits.key_length));
                if key.as_ref().is_some_and(|key| !good(key)) {
                    return Err(Refusal::Malformed);
                }
                replace(&mut self.key, key)?;
                Ok(change.clone())
            }
            ModeChange::Limit { limit } => {
                if *limit == Some(0) {
                    return Err(Refusal::Malformed);
                }
                replace(&mut self.limit, limit)?;
                Ok(change.clone())
            }
            // Flood limits are stored in the shard, not in the channel.
            ModeChange::Flood { .. } => Err(Refusal::Malformed),
            ModeChange::List { list, mask, set: true } => self.list_add(*list, mask, context),
            ModeChange::List { list, mask, set: false } => self.list_remove(*list, mask),
            ModeChange::Member { prefix, .. } if prefix.min_feature_level() > context.level => {
                Err(Refusal::Malformed)
            }
            ModeChange::Member { prefix, user, set, .. } => {
                self.set_prefix(*user, *prefix, *set)?;
                Ok(change.clone())
            }
        }
    }

    fn list_add(
        &mut self,
        list: ListKind,
        mask: &str,
        context: &ModeContext<'_>,
    ) -> Result<ModeChange, Refusal> {
        let mask = Mask::normalize(mask).map_err(|_| Refusal::Malformed)?;
        // The three lists share one limit, as advertised by `MAXLIST=beI:n`.
        let total_entries = self.bans.len() + self.exceptions.len() + self.invitations.len();
        let entries = self.list_mut(list);
        if entries.iter().any(|entry| entry.mask.eq_ignore_ascii_case(mask.as_str())) {
            return Err(Refusal::NoChange);
        }
        if total_entries >= usize::from(context.limits.list_entries) {
            return Err(Refusal::ListFull);
        }
        let mask = mask.as_str().to_owned();
        entries.push(ListEntry { mask: mask.clone(), by: Arc::clone(context.by), at_ms: context.at_ms });
        Ok(ModeChange::List { list, mask, set: true })
    }

    fn list_remove(&mut self, list: ListKind, mask: &str) -> Result<ModeChange, Refusal> {
        let mask = Mask::normalize(mask).map_err(|_| Refusal::Malformed)?;
        let entries = self.list_mut(list);
        let index = entries
            .iter()
            .position(|entry| entry.mask.eq_ignore_ascii_case(mask.as_str()))
            .ok_or(Refusal::NoChange)?;
        let mask = entries.remove(index).mask;
        Ok(ModeChange::List { list, mask, set: false })
    }

    fn set_prefix(&mut self, user: UserId, prefix: MemberRank, set: bool) -> Result<(), Refusal> {
        let mut member = *self.member(user).ok_or(Refusal::UserNotInChannel)?;
        if member.has(prefix) == set {
            return Err(Refusal::NoChange);
        }
        member.set(prefix, set);
        self.members.insert(user, member);
        Ok(())
    }
}

fn replace<T: PartialEq + Clone>(present: &mut T, wanted: &T) -> Result<(), Refusal> {
    if present == wanted {
        return Err(Refusal::NoChange);
    }
    present.clone_from(wanted);
    Ok(())
}
