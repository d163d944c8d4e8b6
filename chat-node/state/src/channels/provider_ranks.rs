//! Channel operator ranks that depend on the identity provider, below feature level 8.
//!
//! The server revokes such a rank while the member's account is not entitled to it. Once a channel operator
//! grants or removes the rank explicitly, the identity provider no longer controls it.

use std::sync::Arc;

use chat_features::Feature;

use crate::{
    channels::ChannelShard,
    command::{MemberRank, ModeChange},
    event::EventKind,
    ids::{ChannelId, UserId},
    outcome::Refusal,
};

impl ChannelShard {
    pub(super) fn set_provider_rank(
        &mut self,
        channel: ChannelId,
        (user, nick): (UserId, &str),
        set: bool,
        by: &Arc<str>,
    ) -> Result<EventKind, Refusal> {
        if self.level().supports(Feature::AccountRanks) {
            return Err(Refusal::NoChange);
        }
        let prefix = MemberRank::Operator;
        let mut member = *self.require_channel(channel)?.member(user).ok_or(Refusal::UserNotInChannel)?;
        let is_unchanged = member.has(prefix) == set;
        let may_change = set || member.has_provider_rank();
        if is_unchanged || !may_change {
            return Err(Refusal::NoChange);
        }
        member.ranks.set_operator_from_provider(set);
        self.clear_rank_to_restore(channel, user);
        let found = self.channel_mut(channel);
        found.members.insert(user, member);
        let changes = vec![ModeChange::Member { prefix, user, nick: nick.to_owned(), set }];
        Ok(EventKind::ModeChanged { channel, name: Arc::clone(&found.name), prefix: Arc::clone(by), changes })
    }
}
