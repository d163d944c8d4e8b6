//! Applies log entries to a channel shard. Every proposal produces an outcome, and every event is assigned a
//! position.

use std::sync::Arc;

use chat_features::Feature;

use crate::{
    channels::{
        Authority, ChannelShard, MAX_TIMESTAMP_LEAD_MS,
        action::{ChannelAction, ServerAction, UserAction},
        history::MessageStamp,
    },
    command::{Command, CommonCommand, Target},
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
            Command::Channel(command) => match ChannelAction::decode(command) {
                Some(ChannelAction::Server(action)) => {
                    self.execute_server_action(action, proposal.directory_position)
                }
                Some(ChannelAction::User { action, authority }) => {
                    let origin = self.validate_session(proposal)?;
                    let kind =
                        self.execute_user_action(origin, proposal.directory_position, action, authority)?;
                    Ok((Some(origin.user), kind))
                }
                None => {
                    // The session is recorded, as it is for every other rejected command.
                    self.validate_session(proposal)?;
                    Err(Refusal::Malformed)
                }
            },
            Command::Directory(_) => Err(Refusal::Malformed),
        }
    }

    fn execute_server_action(
        &mut self,
        action: ServerAction<'_>,
        directory_position: Position,
    ) -> Result<Effect, Refusal> {
        let kind = match action {
            ServerAction::RemoveUser(removal) => return Ok((Some(removal.user), self.forget(removal)?)),
            ServerAction::PostHookMessage { message, tags } => {
                return Ok((Some(UserId::HOOK), self.post_hook_message(message, tags)?));
            }
            ServerAction::LinkAccount { user, account } => self.link_user_to_account(user, account)?,
            ServerAction::PartAccount { account, name } => {
                self.tables.account_channels.remove(account, name).ok_or(Refusal::NoChange)?;
                EventKind::Noted
            }
            ServerAction::RemoveAccount { account, ended } => self.delete_account(account, ended)?,
            ServerAction::Erase { users } => self.erase_messages_of(users)?,
            ServerAction::CopyDirectMessage(original) => self.apply_copy(&original)?,
            ServerAction::GrantRank { channel, user, nick, rank, by } => {
                self.grant_rank(channel, (user, nick), rank, by)?
            }
            ServerAction::SetProviderRank { channel, user, nick, set, by } => {
                self.set_provider_rank(channel, (user, nick), set, by)?
            }
            ServerAction::SyncMember(sync) => self.sync_member(sync)?,
            ServerAction::SetModes { channel, flags, key, flood, by } => {
                self.set_modes(channel, flags, key, flood, by)?
            }
            ServerAction::UnregisterOrphaned { channel } => self.unregister_orphaned(channel)?,
            ServerAction::Adopt { channel, founder } => self.adopt(channel, founder, directory_position)?,
            ServerAction::RemoveUnusedChannel { channel } => self.remove_unused_registration(channel)?,
            ServerAction::DropMessageIds { sessions } => self.drop_message_ids(sessions)?,
            ServerAction::ShedHistory { through, until_ms } => self.shed_history(through, until_ms)?,
        };
        Ok((None, kind))
    }

    fn execute_user_action(
        &mut self,
        origin: Origin,
        directory_position: Position,
        action: UserAction<'_>,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let user = origin.user;
        self.reject_change_of_archive(&action)?;
        match action {
            UserAction::Join(join) => self.join((user, directory_position), join, authority),
            UserAction::Part { channel, reason, prefix } => self.part(user, channel, reason, prefix),
            UserAction::Message { target, message } => {
                self.apply_message(origin, directory_position, target, message)
            }
            UserAction::Redact(redact) => self.redact(origin, redact, authority),
            UserAction::SetTopic { channel, topic, prefix, record } => match record {
                Some(message) => self.apply_stored_topic(origin, channel, message, authority),
                None => self.apply_topic(user, channel, topic, prefix, authority),
            },
            UserAction::Kick(kick) => self.kick(user, kick, authority),
            UserAction::KickAbsent { channel, account, details, invited_users } => {
                self.kick_absent_account(user, channel, account, details, invited_users, authority)
            }
            UserAction::Mode { channel, changes, prefix } => {
                self.apply_mode(user, channel, changes, prefix, authority)
            }
            UserAction::Invite(invite) => self.invite((user, directory_position), invite, authority),
            UserAction::Register { channel, founder } => {
                self.register(user, channel, founder, directory_position, authority)
            }
            UserAction::Keep { channel, founder } => {
                self.keep(user, channel, founder, directory_position, authority)
            }
            UserAction::Transfer { channel, by, to } => self.transfer(channel, by, to, authority),
            UserAction::SetAccess { channel, by, account, rank } => {
                self.set_access((user, by), channel, account, rank, authority)
            }
            UserAction::Unregister { channel, by } => self.unregister((user, by), channel, authority),
            UserAction::Archive { channel, account, prefix } => {
                self.archive_channel((user, directory_position), channel, account, prefix, authority)
            }
            UserAction::Reopen { channel, account, prefix } => {
                self.reopen_channel(user, channel, account, prefix, authority)
            }
            UserAction::Restore { channel, by, name } => self.restore_dropped(channel, by, name, authority),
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
                if enables(Feature::CapacityShares) {
                    self.enable_capacity_shares();
                }
                if enables(Feature::AccountRanks) {
                    self.migrate_to_right_sources();
                }
                if enables(Feature::ChannelAdoption) {
                    self.keep_channels_of_accounts();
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
                self.extend_deadlines_of_deleted_channels(period.period_ms);
                Ok(changed)
            }
            CommonCommand::Delete(deletion) => match deletion.subject {
                DeletionTarget::Channel(channel) if self.channel(channel).is_none() => {
                    self.purge_deleted_channel(channel, deletion)
                }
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
            CommonCommand::SetShardCapacity(capacity) => self.set_capacity(*capacity),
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
            self.tables.last_evicted_presence.insert(channel, at);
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
        self.tables.last_evicted_presence.get(&channel).copied()
    }

    /// Returns the position of the newest event for `user` that was evicted from the replay buffer, and so
    /// cannot be replayed on resume.
    ///
    /// Events for a user are direct messages, invitations, and the user's own departures from channels.
    pub fn last_evicted_for_user(&self, user: UserId) -> Option<Position> {
        self.state.last_evicted_for_user.get(&user).copied()
    }
}
