//! Applies log entries to a channel shard. Every proposal produces an outcome, and every event is assigned a
//! position.

use std::sync::Arc;

use chat_features::Feature;

use crate::{
    channels::{
        Authority, ChannelShard, CopyCursor, MAX_TIMESTAMP_LEAD_MS, direct_message_copies::OriginalMessage,
        history::MessageStamp,
    },
    command::{ChannelCommand, Command, CommonCommand, Target},
    compatibility,
    deletions::DeletionTarget,
    entry::{Entry, Origin, Proposal},
    event::{Event, EventKind},
    ids::{ChannelId, Position, UserId},
    outcome::{Outcome, Refusal},
    replay_buffer::ReplayLimits,
};

/// The result of applying a proposed command: the user who acted, if any, and the event that it produces.
pub(super) type Effect = (Option<UserId>, EventKind);

/// Maximum time that a message stays in the replay buffer after it has expired from history.
///
/// Expired messages must be deleted within a day, even if sessions can be resumed for longer. This includes
/// the copy in the replay buffer, because the buffer is stored in snapshots.
const MAX_REPLAY_AFTER_EXPIRY_MS: u64 = 12 * 3_600_000;

/// Maximum time that a message stays in the replay buffer if a limit or the end of its conversation has removed
/// it from history. It leaves enough time to purge the text from snapshots within a day.
const MAX_REPLAY_OF_REMOVED_MS: u64 = 6 * 3_600_000;

impl ChannelShard {
    /// Starts applying a log entry one proposal (command) at a time, so that the caller can inspect the state
    /// in between.
    ///
    /// Call [`Self::apply_one`] for each of the entry's proposals in order, and then [`Self::end`].
    pub fn begin(&mut self, entry: &Entry) {
        let previous_time_ms = self.time_ms();
        self.state.common.begin_entry(entry);
        self.postpone_deadlines_after_downtime(entry, previous_time_ms);
        self.expire_history();
        self.expire_absences();
        self.expire_hook_state();
    }

    /// Finishes applying the current log entry, and evicts expired events from the replay buffer.
    pub fn end(&mut self) {
        self.evict_expired();
    }

    /// Applies the next proposal (client or server command) of the log entry that was passed to
    /// [`Self::begin`].
    pub fn apply_one(&mut self, proposal: &Proposal) -> Outcome {
        if let Some(begun) = self.state.common.apply_begin_lineage(proposal) {
            return match begun {
                Ok(kind) => Outcome::Applied(self.record_event(proposal.directory_position, None, kind)),
                Err(outcome) => outcome,
            };
        }
        if let Err(outcome) =
            self.state.common.producers.admit(proposal.producer, proposal.directory_position)
        {
            return outcome;
        }
        let outcome = self.execute(proposal);
        // Even a rejected proposal reports the directory position that its node has seen, which may allow
        // pruning.
        self.prune_forgotten();
        match outcome {
            Ok((actor, kind)) => {
                self.state.common.count_user_change(proposal, &kind);
                Outcome::Applied(self.record_event(proposal.directory_position, actor, kind))
            }
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    fn execute(&mut self, proposal: &Proposal) -> Result<Effect, Refusal> {
        if proposal.command.min_feature_level() > self.level() {
            return Err(Refusal::Malformed);
        }
        match &proposal.command {
            Command::Common(command) => self.execute_common_command(command).map(|kind| (None, kind)),
            Command::Channel(ChannelCommand::Erase { users }) => {
                self.erase_messages_of(users).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::ForgetSignedInUser { user, closing, prefix, reason }) => {
                self.retain_direct_conversations(*user);
                let kind = self.forget(*user, *closing, prefix, compatibility::quit_cause(reason))?;
                Ok((Some(*user), kind))
            }
            Command::Channel(ChannelCommand::ForgetUserOfAccount {
                account,
                user,
                closing,
                prefix,
                reason,
            }) => {
                self.transfer_to_account(*user, *account);
                let kind = self.forget(*user, *closing, prefix, compatibility::quit_cause(reason))?;
                Ok((Some(*user), kind))
            }
            Command::Channel(ChannelCommand::RemoveUser { user, account, closing, prefix, cause }) => {
                if let Some(account) = account {
                    self.transfer_to_account(*user, *account);
                }
                let kind = self.forget(*user, *closing, prefix, *cause)?;
                Ok((Some(*user), kind))
            }
            Command::Channel(ChannelCommand::LinkAccount { user, account }) => {
                self.link_user_to_account(*user, *account).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::PartAccount { account, name }) => {
                self.remove_account_channel_by_name(*account, name).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::RemoveAccount { account, ended }) => {
                self.delete_account(*account, ended).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::ForgetUser { user, closing, prefix, reason }) => {
                let kind = self.forget(*user, *closing, prefix, compatibility::quit_cause(reason))?;
                Ok((Some(*user), kind))
            }
            Command::Channel(ChannelCommand::CopyDirectMessage {
                source,
                lineage,
                position,
                sender,
                recipient,
                time_ms,
                message,
            }) => {
                let cursor = CopyCursor { lineage: *lineage, position: *position };
                let original = OriginalMessage {
                    source: *source,
                    cursor,
                    sender: *sender,
                    recipient: *recipient,
                    time_ms: *time_ms,
                    message,
                };
                self.apply_copy(&original).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::GrantRank { channel, user, nick, rank, by }) => {
                self.grant_rank(*channel, (*user, nick), *rank, by).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::SetProviderRank { channel, user, nick, set, by }) => {
                self.set_provider_rank(*channel, (*user, nick), *set, by).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::SetModes { channel, flags, key, flood, by }) => {
                self.set_modes(*channel, flags, key.as_ref(), *flood, by).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::DropMessageIds { sessions }) => {
                self.drop_message_ids(sessions).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::UnregisterOrphaned { channel }) => {
                self.unregister_orphaned(*channel).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::ShedHistory { through, until_ms }) => {
                self.shed_history(*through, *until_ms).map(|kind| (None, kind))
            }
            Command::Channel(ChannelCommand::PostHookMessage(post)) => {
                self.post_hook_message(post, "").map(|kind| (Some(UserId::HOOK), kind))
            }
            Command::Channel(ChannelCommand::PostTaggedHookMessage { message, tags }) => {
                self.post_hook_message(message, tags).map(|kind| (Some(UserId::HOOK), kind))
            }
            Command::Channel(command) => {
                let origin = self.validate_session(proposal)?;
                let kind = self.execute_user_command(origin, proposal.directory_position, command)?;
                Ok((Some(origin.user), kind))
            }
            Command::Directory(_) => Err(Refusal::Malformed),
        }
    }

    /// Executes a channel command that a user has sent. Rejects commands that only the server may issue.
    fn execute_user_command(
        &mut self,
        origin: Origin,
        directory_position: Position,
        command: &ChannelCommand,
    ) -> Result<EventKind, Refusal> {
        let user = origin.user;
        let (command, authority) = match command {
            ChannelCommand::AsServerOperator(command) => (&**command, Authority::ServerOperator),
            command => (command, Authority::Member),
        };
        self.reject_change_of_archive(command)?;
        match command {
            ChannelCommand::Join { .. } | ChannelCommand::JoinWithIdentity { .. } => {
                self.join((user, directory_position), command, None, authority)
            }
            ChannelCommand::JoinAsAccount { entrant, join } => {
                self.join((user, directory_position), join, Some(*entrant), authority)
            }
            ChannelCommand::JoinAndKeep { founder, entrant, join } => {
                self.join_and_keep((user, directory_position), join, *entrant, founder, authority)
            }
            ChannelCommand::Part { channel, reason, prefix } => {
                self.part(user, *channel, reason.as_deref(), prefix)
            }
            ChannelCommand::Message { target, message } => {
                self.apply_message(origin, directory_position, target, message)
            }
            ChannelCommand::Redact { .. } => self.redact(origin, command, None, authority),
            ChannelCommand::RedactAsAccount { account, redact } => {
                self.redact(origin, redact, Some(account), authority)
            }
            ChannelCommand::Archive { channel, account, prefix } => self.archive_channel(
                (user, directory_position),
                *channel,
                account.as_ref(),
                prefix,
                authority,
            ),
            ChannelCommand::Reopen { channel, account, prefix } => {
                self.reopen_channel(user, *channel, account.as_ref(), prefix, authority)
            }
            ChannelCommand::Topic { channel, topic, prefix } => {
                self.apply_topic(user, *channel, topic, prefix, authority)
            }
            ChannelCommand::SetTopic { channel, message } => {
                self.apply_stored_topic(origin, *channel, message, authority)
            }
            ChannelCommand::Kick { channel, target, target_nick, reason, prefix } => {
                self.kick(user, *channel, (*target, target_nick), reason, prefix, authority)
            }
            ChannelCommand::Mode { channel, changes, prefix } => {
                self.apply_mode(user, *channel, changes, prefix, authority)
            }
            ChannelCommand::Invite { .. } => {
                self.invite((user, directory_position), command, None, authority)
            }
            ChannelCommand::InviteWithIdentity { invitee, invite } => {
                self.invite((user, directory_position), invite, Some(invitee), authority)
            }
            ChannelCommand::KickAccount { channel, account } => {
                self.kick_absent_account(user, *channel, *account, authority)
            }
            ChannelCommand::Register { channel, founder } => {
                self.register(user, *channel, founder, directory_position, authority)
            }
            ChannelCommand::Keep { channel, founder } => {
                self.keep(user, *channel, founder, directory_position, authority)
            }
            ChannelCommand::Transfer { channel, by, to } => self.transfer(*channel, by, to, authority),
            ChannelCommand::SetAccess { channel, by, account, rank } => {
                self.set_access(*channel, by, account, *rank, authority)
            }
            ChannelCommand::Unregister { channel, by } => self.unregister(*channel, by, authority),
            ChannelCommand::SetModes { .. }
            | ChannelCommand::UnregisterOrphaned { .. }
            | ChannelCommand::Erase { .. }
            | ChannelCommand::ShedHistory { .. }
            | ChannelCommand::ForgetUser { .. }
            | ChannelCommand::ForgetSignedInUser { .. }
            | ChannelCommand::ForgetUserOfAccount { .. }
            | ChannelCommand::RemoveUser { .. }
            | ChannelCommand::LinkAccount { .. }
            | ChannelCommand::RemoveAccount { .. }
            | ChannelCommand::PartAccount { .. }
            | ChannelCommand::DropMessageIds { .. }
            | ChannelCommand::PostHookMessage(_)
            | ChannelCommand::PostTaggedHookMessage { .. }
            | ChannelCommand::CopyDirectMessage { .. }
            | ChannelCommand::GrantRank { .. }
            | ChannelCommand::SetProviderRank { .. }
            | ChannelCommand::AsServerOperator(_) => Err(Refusal::Malformed),
        }
    }

    /// Executes a command that every kind of shard supports, such as a change of the settings.
    fn execute_common_command(&mut self, command: &CommonCommand) -> Result<EventKind, Refusal> {
        match command {
            CommonCommand::Settings(settings) => {
                self.state.common.apply_settings(settings, self.history.is_empty())?;
                self.enforce_history_limits();
                Ok(self.sync_declared_channels())
            }
            CommonCommand::RaiseLevel(level) => {
                let previous = self.level();
                let enables = |feature| !previous.supports(feature) && level.supports(feature);
                let raised = self.state.common.raise_level(*level)?;
                if enables(Feature::AccountOwnership) {
                    self.migrate_to_account_numbers();
                }
                if enables(Feature::HistorySegments) {
                    self.migrate_legacy_history();
                }
                if enables(Feature::HistoryLanes) {
                    self.enable_history_lanes();
                }
                Ok(raised)
            }
            CommonCommand::DropNode(incarnation) => {
                if !self.state.common.producers.drop_node(*incarnation) {
                    return Err(Refusal::NoChange);
                }
                Ok(EventKind::NodeDropped { incarnation: *incarnation, detached: Vec::new() })
            }
            CommonCommand::SetGracePeriod(period) => {
                let previous_period_ms = self.grace_period().period_ms;
                let changed = self.state.common.set_grace_period(*period)?;
                self.extend_outage_deadlines(previous_period_ms);
                self.extend_deadlines(period.period_ms);
                Ok(changed)
            }
            CommonCommand::Delete(deletion) => match deletion.subject {
                DeletionTarget::Channel(channel) => self.delete_undeclared(channel, deletion),
                DeletionTarget::History => {
                    let released = self.state.common.apply_lower_history_limits(deletion)?;
                    self.enforce_history_limits();
                    self.expire_history();
                    self.mark_history_space_freed();
                    Ok(released)
                }
                DeletionTarget::Account(_) => Err(Refusal::Malformed),
            },
            CommonCommand::ForceSnapshot => {
                if self.level().supports(Feature::EvictedTextPurging) {
                    self.evict_removed_messages();
                }
                Err(self.state.common.record_sweep())
            }
            CommonCommand::SetHistoryShare(share) => self.set_history_share(*share),
            CommonCommand::SetReplayBudget(budget) => self.state.common.set_replay_budget(*budget),
            // Handled by `apply_begin_lineage`.
            CommonCommand::BeginLineage(_) => Err(Refusal::Malformed),
        }
    }

    fn record_event(
        &mut self,
        directory_position: Position,
        actor: Option<UserId>,
        kind: EventKind,
    ) -> Arc<Event> {
        if let EventKind::ModeChanged { channel, changes, .. } = &kind
            && self.level().supports(Feature::AccountOwnership)
        {
            self.track_mode_changes(*channel, changes);
        }
        let time_ms = self.next_event_time_ms(actor, &kind);
        let event = self.state.common.create_event(time_ms, directory_position, actor, kind);
        self.replay_buffer.push(Arc::clone(&event));
        self.store_message(&event);
        event
    }

    /// Evicts the events that exceed the limits of the replay buffer, and records which channels and users
    /// were affected.
    fn evict_expired(&mut self) {
        let mut limits = ReplayLimits::for_shard(&self.state.common, self.state.shards);
        if self.level().supports(Feature::IncreasingMessageTimes) {
            limits.max_lead_ms = MAX_TIMESTAMP_LEAD_MS;
        }
        if self.level().supports(Feature::TextPurging) {
            let longest_ms = self.history_limits().max_age_ms.saturating_add(MAX_REPLAY_AFTER_EXPIRY_MS);
            limits.window_ms = limits.window_ms.min(longest_ms);
        }
        while let Some(event) = self.replay_buffer.pop_expired(limits) {
            self.record_evicted(&event);
        }
    }

    /// Evicts events from the replay buffer until it holds no old message that was removed from history.
    ///
    /// This matters only if sessions can be resumed for longer than [`MAX_REPLAY_OF_REMOVED_MS`]. A client
    /// that resumes from before such a message is told about the gap.
    fn evict_removed_messages(&mut self) {
        let before_ms = self.expiry_time_ms().saturating_sub(MAX_REPLAY_OF_REMOVED_MS);
        // `evict_expired` handles the messages that have expired.
        let expired_before_ms = self.expiry_time_ms().saturating_sub(self.history_limits().max_age_ms);
        let is_removed = |event: &&Arc<Event>| {
            let (EventKind::Message { target, message, number: number @ 1.., .. }, Some(sender)) =
                (&event.kind, event.actor)
            else {
                return false;
            };
            let stamp = MessageStamp {
                at: event.position,
                number: *number,
                time_ms: event.time_ms,
                author: event.author(),
            };
            let conversation = self.conversation_part(self.conversation_of(sender, target, message));
            event.time_ms >= expired_before_ms && !conversation.retains(&stamp)
        };
        let old_events = self.replay_buffer.after(Position(0)).take_while(|event| event.time_ms < before_ms);
        if let Some(position) = old_events.filter(is_removed).map(|event| event.position).last() {
            self.evict_replay_through(position);
        }
    }

    pub(super) fn evict_replay_through(&mut self, through: Position) {
        while self.replay_buffer.oldest() <= through
            && let Some(event) = self.replay_buffer.pop_oldest()
        {
            self.record_evicted(&event);
        }
    }

    fn record_evicted(&mut self, event: &Event) {
        let at = event.position;
        match &event.kind {
            EventKind::Settings { topics, .. } => {
                for (channel, _) in topics {
                    self.record_evicted_in_channel(*channel, at);
                }
            }
            EventKind::Joined { channel, .. } => self.record_evicted_presence(*channel, at),
            EventKind::Message { target: Target::Channel { channel, .. }, message, .. }
                if message.is_typing_notification() =>
            {
                self.record_evicted_presence(*channel, at);
            }
            EventKind::TopicChanged { channel, .. }
            | EventKind::ModeChanged { channel, .. }
            | EventKind::Message { target: Target::Channel { channel, .. }, .. } => {
                self.record_evicted_in_channel(*channel, at);
            }
            EventKind::Parted { channel, .. } => {
                self.state.departed_members.remove(&at);
                self.record_evicted_presence(*channel, at);
                self.record_evicted_for_user(event.actor, at);
            }
            EventKind::Kicked { channel, target, .. } | EventKind::Invited { channel, target, .. } => {
                self.state.departed_members.remove(&at);
                self.record_evicted_in_channel(*channel, at);
                self.record_evicted_for_user(Some(*target), at);
            }
            EventKind::Message { target: Target::User { user }, .. } => {
                self.record_evicted_for_user(event.actor, at);
                self.record_evicted_for_user(Some(*user), at);
            }
            EventKind::ChannelArchived { channel, members, .. } => {
                self.record_evicted_in_channel(*channel, at);
                for (user, _) in members {
                    self.record_evicted_for_user(Some(*user), at);
                }
            }
            EventKind::Forgotten { channels, .. } => {
                for channel in channels {
                    self.record_evicted_presence(*channel, at);
                }
            }
            _ => {}
        }
    }

    fn record_evicted_in_channel(&mut self, channel: ChannelId, at: Position) {
        if self.state.channels.contains_key(&channel) {
            self.state.last_evicted_in_channel.insert(channel, at);
        }
    }

    fn record_evicted_presence(&mut self, channel: ChannelId, at: Position) {
        if !self.level().supports(Feature::SeparatePresenceGaps) {
            self.record_evicted_in_channel(channel, at);
        } else if self.state.channels.contains_key(&channel) {
            self.last_evicted_presence.insert(channel, at);
        }
    }

    fn record_evicted_for_user(&mut self, user: Option<UserId>, at: Position) {
        if let Some(user) = user.filter(|user| self.state.participants.contains_key(user)) {
            self.state.last_evicted_for_user.insert(user, at);
        }
    }

    /// Returns the position of the channel's newest event that can no longer be replayed to a resuming
    /// client, because it was evicted from the replay buffer. Does not cover the events of
    /// [`Self::last_evicted_presence`].
    pub fn last_evicted_in_channel(&self, channel: ChannelId) -> Option<Position> {
        self.state.last_evicted_in_channel.get(&channel).copied()
    }

    /// Returns the position of the channel's newest join, part, quit or typing notification that was evicted from the
    /// replay buffer. Returns `None` at feature levels that do not record these events separately.
    pub(crate) fn last_evicted_presence(&self, channel: ChannelId) -> Option<Position> {
        self.last_evicted_presence.get(&channel).copied()
    }

    /// Returns the position of the newest event for `user` that was evicted from the replay buffer, and so
    /// cannot be replayed on resume.
    ///
    /// Events for a user are direct messages, invitations, and the user's own departures from channels.
    pub fn last_evicted_for_user(&self, user: UserId) -> Option<Position> {
        self.state.last_evicted_for_user.get(&user).copied()
    }
}
