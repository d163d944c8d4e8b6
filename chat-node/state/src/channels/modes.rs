//! The channel MODE command. Requested changes that have no effect are skipped.

use std::sync::Arc;

use chat_features::{Feature, FeatureLevel};

use crate::{
    channels::{Authority, Channel, ChannelShard, ListEntry},
    command::{ChannelFlag, FloodLimit, ListKind, MemberRank, ModeChange},
    event::EventKind,
    ids::{ChannelId, UserId},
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
    rank: Option<MemberRank>,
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
        let context = ModeContext {
            by: prefix,
            user,
            rank,
            at_ms: self.state.common.time_ms,
            limits: self.state.common.settings.limits,
            level: self.state.common.level,
        };
        let mut effective = Vec::new();
        let mut refused = None;
        for change in changes {
            let allowed = self.require_channel(channel)?.check_mode_permission(change, &context);
            let outcome = allowed.and_then(|()| match change {
                ModeChange::Flood { limit } => self.set_flood_limit(channel, *limit),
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
    /// Checks that the user's rank is high enough for a mode change.
    fn check_mode_permission(&self, change: &ModeChange, context: &ModeContext<'_>) -> Result<(), Refusal> {
        let ModeContext { user, rank, level, .. } = *context;
        let needed = match change {
            ModeChange::Flag { .. }
            | ModeChange::Key { .. }
            | ModeChange::Limit { .. }
            | ModeChange::Flood { .. } => MemberRank::Operator,
            ModeChange::List { .. } => MemberRank::HalfOperator,
            // Members may always give up their own rank.
            ModeChange::Member { prefix, user: own, set: false, .. }
                if *own == user && level.supports(Feature::ExtendedRanks) =>
            {
                *prefix
            }
            ModeChange::Member { prefix, .. } => prefix.min_rank_to_grant(),
        };
        if rank < Some(needed) {
            return Err(Refusal::NotOperator);
        }
        match change {
            ModeChange::Member { user: other, set: false, .. }
                if !self.can_remove(rank, *other) && *other != user =>
            {
                Err(Refusal::HigherRank)
            }
            _ => Ok(()),
        }
    }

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
