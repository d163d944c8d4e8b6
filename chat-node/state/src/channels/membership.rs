//! Channel membership (JOIN, PART, INVITE), and the creation and removal of channels.

use std::sync::Arc;

use chat_features::Feature;

use crate::{
    channels::{
        Authority, Channel, ChannelShard, Member,
        account_channels::JoinExemptions,
        action::{Invite, Join},
        channel::{MaskSubject, Ranks},
        history::ConversationKey,
        right_sources::Admission,
    },
    command::{ChannelFlag, Identity, Invitee, JoiningAccount, MemberRank},
    event::EventKind,
    ids::{ChannelId, PersonId, Position, UserId, channel_shard},
    names::{folded, is_valid_channel},
    outcome::Refusal,
};

impl ChannelShard {
    pub(super) fn join(
        &mut self,
        (user, joined_directory_position): (UserId, Position),
        join: Join<'_>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let Join { name, key, prefix, real_name, identity, entrant, founder } = join;
        let limits = self.state.common.settings.limits;
        let folded = folded(name);
        let found = self.indexes.channels_by_name.get(&folded).copied();
        let has_adoption = self.level().supports(Feature::ChannelAdoption);
        let needs_registration = founder.is_some() && (found.is_none() || !has_adoption);
        if needs_registration && self.is_at_registration_limit() {
            return Err(Refusal::ListFull);
        }
        if found.is_none() && !is_valid_channel(name, usize::from(limits.channel_length)) {
            return Err(Refusal::BadChannelName);
        }
        if channel_shard(&folded, self.state.shards) != self.shard() {
            return Err(Refusal::Malformed);
        }
        let mut exemptions = JoinExemptions::default();
        let mut admission = Admission::Ordinary;
        if let Some(channel) = found.and_then(|id| self.channel(id)) {
            self.reject_archived(channel.id)?;
            if channel.member(user).is_some() {
                return Err(Refusal::AlreadyJoined);
            }
            if authority == Authority::Member {
                self.check_join(channel, user, &join)?;
            }
            exemptions = self.join_exemptions(channel, user, key, entrant);
            if self.level().supports(Feature::AccountRanks) && channel.restricts_joins() {
                let subject = self.mask_subject(prefix, identity);
                let is_account_deleted =
                    entrant.is_some_and(|entrant| self.is_account_deleted(entrant.account));
                admission = self
                    .find_admission(channel, (user, &subject), exemptions, entrant, authority)
                    .filter(|_| !is_account_deleted)
                    .unwrap_or(Admission::Unverified);
            }
        }
        if self.channels_of(user).count() >= usize::from(limits.channels_per_user) {
            return Err(Refusal::TooManyChannels);
        }
        if entrant.is_none() {
            self.forget_stale_account_of_guest(user);
        }
        let created = found.is_none();
        let id = found.unwrap_or_else(|| self.create_channel(name, folded, 0));
        let joined = self.state.common.next_position();
        let rank = created.then_some(MemberRank::Operator);
        let channel = self.channel_mut(id);
        // Only the user who creates a channel becomes its operator. The operators of a declared channel come
        // from the settings.
        channel.members.insert(user, Member { ranks: Ranks::only(rank), joined, joined_directory_position });
        channel.legacy_invitations.remove(&user);
        let name = Arc::clone(&channel.name);
        self.tables.right_sources.set_admission(id, user, admission);
        self.end_absence(id, user, prefix, entrant.map(|entrant| entrant.account));
        if let Some(identity) = identity {
            self.tables.identities.insert(user, identity.clone());
        }
        self.remove_invitation(id, PersonId::Guest(user));
        if self.level().supports(Feature::AccountOwnership) {
            self.record_exemptions_at_join(user, id, exemptions);
        }
        if let Some(JoiningAccount { account, .. }) = entrant {
            let _ = self.link_user_to_account(user, account);
            self.add_channel_of_member(account, user, id, exemptions);
        }
        self.state.participant_mut(user).channels.insert(id, ());
        if let Some(founder) = founder.filter(|_| created) {
            self.insert_registration(id, founder, joined_directory_position);
            self.tables.registry.keep(id);
        } else if created && entrant.is_some() && has_adoption {
            self.tables.temporary_by_choice.insert(id, ());
        }
        Ok(EventKind::Joined {
            channel: id,
            name,
            prefix: Arc::clone(prefix),
            real_name: real_name.to_owned(),
            created,
        })
    }

    /// Builds the user attributes that ban, exception and invitation masks are matched against.
    pub(super) fn mask_subject<'a>(
        &self,
        prefix: &'a str,
        identity: Option<&'a Identity>,
    ) -> MaskSubject<'a> {
        let address = identity.and_then(|identity| identity.address.as_deref());
        let account = identity.and_then(|identity| identity.account.as_deref());
        MaskSubject::new(prefix, address, account, self.level())
    }

    pub(super) fn part(
        &mut self,
        user: UserId,
        channel: ChannelId,
        reason: Option<&str>,
        prefix: &Arc<str>,
    ) -> Result<EventKind, Refusal> {
        let found = self.require_channel(channel)?;
        found.require_member(user)?;
        let name = Arc::clone(&found.name);
        self.remove_parted_or_kicked_member(channel, user);
        let reason = reason.map(str::to_owned);
        Ok(EventKind::Parted { channel, name, prefix: Arc::clone(prefix), reason })
    }

    /// Applies an INVITE command.
    ///
    /// In an invite-only (`+i`) channel, the sender must be at least a half-operator. In other channels, any
    /// member may invite. An invitation overrides `+i` and bans only if the sender is at least a
    /// half-operator; other invitations are not stored.
    pub(super) fn invite(
        &mut self,
        (user, directory_position): (UserId, Position),
        Invite { channel, target, target_nick, prefix, invitee }: Invite<'_>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        self.state.reject_forgotten_user(target, directory_position).map_err(|_| Refusal::NoSuchNick)?;
        let found = self.require_channel(channel)?;
        let by_operator = authority == Authority::ServerOperator
            || found.require_member(user)?.is_at_least(Some(MemberRank::HalfOperator));
        if found.has(ChannelFlag::InviteOnly) && !by_operator {
            return Err(Refusal::NotOperator);
        }
        if found.member(target).is_some() {
            return Err(Refusal::UserOnChannel);
        }
        let name = Arc::clone(&found.name);
        if by_operator && !self.level().supports(Feature::AccountOwnership) {
            self.channel_mut(channel).invite(target);
        } else if by_operator {
            let unknown = || Invitee { prefix: format!("{target_nick}!*@*").into(), account: None };
            self.add_invitation(channel, target, invitee.cloned().unwrap_or_else(unknown))?;
        }
        Ok(EventKind::Invited {
            channel,
            name,
            prefix: Arc::clone(prefix),
            target,
            target_nick: target_nick.to_owned(),
        })
    }

    /// Removes a member because of a PART or KICK.
    ///
    /// Also removes the channel from the account's list of joined channels.
    pub(super) fn remove_parted_or_kicked_member(&mut self, channel: ChannelId, user: UserId) {
        if let Some(account) = self.known_account_of(user) {
            self.remove_account_channel(account, channel);
        }
        self.save_and_remove_member(channel, user);
    }

    /// Removes a member, and saves its state so that missed events can be replayed later.
    pub(super) fn save_and_remove_member(&mut self, channel: ChannelId, user: UserId) {
        let member = self.channel(channel).and_then(|channel| channel.member(user)).copied();
        let at = self.state.common.next_position();
        self.state.departed_members.extend(member.map(|member| (at, member)));
        self.remove_member(channel, user);
    }

    /// Removes a member from a channel, and removes the channel if it is no longer needed.
    pub(super) fn remove_member(&mut self, channel: ChannelId, user: UserId) {
        self.channel_mut(channel).members.remove(user);
        self.state.participant_mut(user).channels.remove(&channel);
        self.tables.user_accounts.exemptions_at_join.remove(&(user, channel));
        self.tables.right_sources.remove(channel, user);
        self.clear_rank_to_restore(channel, user);
        self.remove_channel_if_unused(channel);
    }

    /// Creates a channel and returns its ID. `folded` is the case-folded `name`.
    ///
    /// The ID is derived from the position of the event that creates the channel. If one event creates
    /// several channels, `ordinal` tells them apart.
    pub(super) fn create_channel(&mut self, name: &str, folded: String, ordinal: u16) -> ChannelId {
        let id = ChannelId { shard: self.shard(), created: self.state.common.next_position(), ordinal };
        let channel = Channel::new(id, name, self.state.common.time_ms);
        self.state.channels.insert(id, Arc::new(channel));
        self.indexes.channels_by_name.insert(folded, id);
        id
    }

    /// Removes a channel and its history if the channel has no members. The history of a dropped channel stays for the
    /// grace period.
    ///
    /// An empty channel is kept in these cases:
    ///
    /// - It is declared in the room's settings, or was removed from them and is awaiting deletion.
    /// - It is registered.
    /// - Members lost their connection and may return.
    pub(super) fn remove_channel_if_unused(&mut self, channel: ChannelId) {
        let is_retained = self.is_retained_for_absent_member(channel)
            || self.registration(channel).is_some()
            || self.tables.undeclared.contains_key(&channel);
        if self.channel(channel).is_some_and(Channel::is_empty_and_undeclared) && !is_retained {
            let archive = self.archive_of_dropped(channel);
            let ended = self.state.channels.remove(&channel).expect("the channel exists");
            self.indexes.channels_by_name.remove(&folded(&ended.name));
            self.state.last_evicted_in_channel.remove(&channel);
            self.tables.last_evicted_presence.remove(&channel);
            self.tables.absences.remove_channel(channel);
            self.tables.registry.remove(channel);
            self.tables.temporary_by_choice.remove(&channel);
            match archive {
                Some(archive) => self.schedule_deletion(ended, archive),
                None => self.remove_channel_data(channel),
            }
        }
    }

    /// Removes the history of a channel that has ended, and the other data that stays while it can be restored.
    pub(super) fn remove_channel_data(&mut self, channel: ChannelId) {
        self.tables.dropped.remove(&channel);
        self.tables.admission_states.remove(&channel);
        let _ = self.tables.flood_limits.set(channel, None);
        self.remove_conversation(ConversationKey::Channel(channel));
    }

    pub(super) fn require_channel(&self, channel: ChannelId) -> Result<&Channel, Refusal> {
        self.channel(channel).ok_or(Refusal::NoSuchChannel)
    }

    /// Returns a mutable reference to a channel. Panics if the channel does not exist.
    pub(super) fn channel_mut(&mut self, channel: ChannelId) -> &mut Channel {
        Arc::make_mut(self.state.channels.get_mut(&channel).expect("the caller checked that it exists"))
    }
}
