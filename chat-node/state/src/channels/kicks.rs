//! The KICK command, which removes a member and revokes the access of the member's account.
//!
//! An event removes one member, so the proposing node sends one kick for each user of the account. The first kick marks
//! the other users, and `member_sync.rs` removes any that the node did not know of.

use std::sync::Arc;

use crate::{
    channels::{Authority, Channel, ChannelShard, action::Kick, right_sources::Admission},
    command::{ChannelAccount, MemberRank},
    event::EventKind,
    ids::{AccountNumber, ChannelId, PersonId, UserId},
    names::truncate,
    outcome::Refusal,
};

impl ChannelShard {
    /// Returns the highest rank that an account is entitled to, or has under any of its nicks.
    pub fn highest_rank_of(&self, channel: &Channel, account: &ChannelAccount) -> Option<MemberRank> {
        self.highest_member_rank(channel, account.number).max(self.account_rank(channel.id, account))
    }

    /// Returns whether `user` has a rank that is high enough to kick `account`.
    pub fn may_kick_account(
        &self,
        channel: &Channel,
        user: UserId,
        account: &ChannelAccount,
        authority: Authority,
    ) -> bool {
        authority == Authority::ServerOperator
            || channel.rank(user).is_some_and(|rank| rank.can_remove(self.highest_rank_of(channel, account)))
    }

    pub(super) fn kick(
        &mut self,
        user: UserId,
        kick: Kick<'_>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let Kick { channel, target, target_nick, target_account, invited_users, reason, prefix } = kick;
        let found = self.require_channel(channel)?;
        found.require_rank(user, MemberRank::HalfOperator, authority)?;
        if found.member(target).is_none() {
            return Err(Refusal::UserNotInChannel);
        }
        if authority == Authority::Member && !found.can_remove(found.rank(user), target) {
            return Err(Refusal::HigherRank);
        }
        let name = Arc::clone(&found.name);
        if let Some(account) = target_account {
            self.kick_account(user, channel, account, invited_users, authority)?;
        }
        self.remove_invitation(channel, PersonId::new(target, self.known_account_of(target)));
        self.remove_parted_or_kicked_member(channel, target);
        Ok(EventKind::Kicked {
            channel,
            name,
            prefix: Arc::clone(prefix),
            target,
            target_nick: target_nick.to_owned(),
            reason: truncate(reason, self.settings().limits.kick_length).to_owned(),
        })
    }

    /// Applies a KICK to an account that is not currently in the channel. Removes the account's invitation,
    /// and removes the channel from the account's channel list.
    pub(super) fn kick_absent_account(
        &mut self,
        user: UserId,
        channel: ChannelId,
        account: AccountNumber,
        details: Option<&ChannelAccount>,
        invited_users: &[UserId],
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        self.require_channel(channel)?.require_rank(user, MemberRank::HalfOperator, authority)?;
        if let Some(details) = details {
            self.kick_account(user, channel, details, invited_users, authority)?;
        }
        self.remove_account_channel(account, channel);
        self.remove_invitation(channel, PersonId::Account(account));
        Ok(EventKind::RegistrationChanged { channel })
    }

    /// Removes the account's entry in the access list, its saved ranks and the invitations of `invited_users`. Marks
    /// its members for removal.
    fn kick_account(
        &mut self,
        user: UserId,
        channel: ChannelId,
        account: &ChannelAccount,
        invited_users: &[UserId],
        authority: Authority,
    ) -> Result<(), Refusal> {
        let found = self.require_channel(channel)?;
        if !self.may_kick_account(found, user, account, authority) {
            return Err(Refusal::HigherRank);
        }
        let members =
            found.members.users().filter(|member| self.known_account_of(*member) == Some(account.number));
        for member in members.collect::<Vec<_>>() {
            self.tables.right_sources.set_admission(channel, member, Admission::Kicked);
        }
        for invited in invited_users {
            self.remove_invitation(channel, PersonId::Guest(*invited));
        }
        self.tables.registry.set_access(channel, &account.id, None);
        self.tables.absences.remove_saved_ranks(channel, account.number, &MemberRank::ALL);
        Ok(())
    }
}
