//! Applies log entries to the directory shard. Every proposal gets an outcome, and every event gets a
//! position.

use std::sync::Arc;

use chat_features::Feature;

use crate::{
    command::{Command, CommonCommand, DirectoryCommand},
    deletions::DeletionTarget,
    directory::{Directory, DirectoryAction, UserAction, detached_sessions::DetachedSessions},
    entry::{Entry, Origin, Proposal},
    event::{Event, EventKind},
    ids::{Position, UserId},
    outcome::{Outcome, Refusal},
    replay_buffer::ReplayLimits,
};

/// The result of a successful command: the acting user, if any, and the event to emit.
pub(super) type Effect = (Option<UserId>, EventKind);

impl Directory {
    /// Starts applying a log entry. Call [`Self::apply_one`] for each of its proposals in order, then
    /// [`Self::end`].
    ///
    /// Use this instead of [`Self::apply`] to inspect the state between proposals.
    pub fn begin(&mut self, entry: &Entry) {
        self.state.common.begin_entry(entry);
    }

    /// Finishes applying the current log entry, and evicts expired events from the replay buffer.
    pub fn end(&mut self) {
        let limits = ReplayLimits::for_shard(&self.state.common, 1);
        while let Some(event) = self.replay_buffer.pop_expired(limits) {
            self.record_evicted(&event);
        }
    }

    fn record_evicted(&mut self, event: &Event) {
        let (EventKind::NickChanged { user, .. }
        | EventKind::AwayChanged { user, .. }
        | EventKind::RealNameChanged { user, .. }
        | EventKind::AccountChanged { user, .. }) = &event.kind
        else {
            return;
        };
        self.last_evicted_change = event.position;
        if let Some(user) = self.state.users.get_mut(user) {
            Arc::make_mut(user).last_evicted_change = event.position;
        } else if let Some(closing) = self.state.closing.get_mut(user) {
            Arc::make_mut(closing).user.last_evicted_change = event.position;
        }
    }

    /// Applies the next proposal of the current entry.
    pub fn apply_one(&mut self, proposal: &Proposal) -> Outcome {
        if let Some(begun) = self.state.common.apply_begin_lineage(proposal) {
            return match begun {
                Ok(kind) => Outcome::Applied(self.record_event(proposal.directory_position, None, kind)),
                Err(outcome) => outcome,
            };
        }
        let effect = match &proposal.command {
            // A registration has no sequence number, because it creates the node's proposal stream.
            Command::Directory(DirectoryCommand::RegisterNode { member, nonce, level }) => {
                match self.register_node(*member, *nonce, *level) {
                    Ok(effect) => Ok(effect),
                    Err(outcome) => return outcome,
                }
            }
            command => {
                let producers = &mut self.state.common.producers;
                if let Err(outcome) =
                    producers.admit_registered(proposal.producer, proposal.directory_position)
                {
                    return outcome;
                }
                self.execute(proposal, command)
            }
        };
        match effect {
            Ok((actor, kind)) => {
                if let EventKind::AccountDeleted { account, .. } = &kind {
                    self.end_operator_grants(account, None);
                }
                self.state.common.count_user_change(proposal, &kind);
                Outcome::Applied(self.record_event(proposal.directory_position, actor, kind))
            }
            Err(refusal) => Outcome::Refused(refusal),
        }
    }

    fn record_event(
        &mut self,
        directory_position: Position,
        actor: Option<UserId>,
        kind: EventKind,
    ) -> Arc<Event> {
        let event =
            self.state.common.create_event(self.state.common.time_ms, directory_position, actor, kind);
        self.replay_buffer.push(Arc::clone(&event));
        event
    }

    fn execute(&mut self, proposal: &Proposal, command: &Command) -> Result<Effect, Refusal> {
        if command.min_feature_level() > self.level() {
            return Err(Refusal::Malformed);
        }
        match command {
            Command::Common(command) => self.execute_common_command(command),
            Command::Channel(_) => Err(Refusal::Malformed),
            Command::Directory(command) => {
                let action = DirectoryAction::from(command);
                let (actor, event) = self.execute_action(proposal, action)?;
                self.track_session_device(proposal.origin, action, &event);
                Ok((actor, event))
            }
        }
    }

    fn execute_action(
        &mut self,
        proposal: &Proposal,
        action: DirectoryAction<'_>,
    ) -> Result<Effect, Refusal> {
        let node = proposal.producer.incarnation;
        match action {
            DirectoryAction::User(action) => self.execute_user_action(proposal, action),
            // `apply_one` handles registrations.
            DirectoryAction::RegisterNode { .. } => Err(Refusal::Malformed),
            DirectoryAction::Open { open, signed_in: None, shared_password, host_key } => {
                self.open_as_guest(proposal, open, shared_password, host_key)
            }
            DirectoryAction::Open { open, signed_in: Some(signed_in), host_key, .. } => {
                self.open_with_sign_in(node, open, signed_in, host_key)
            }
            DirectoryAction::Attach(attach) => self.attach(node, attach),
            DirectoryAction::Disconnect { session, generation, action, cause, reason } => {
                self.disconnect(session, generation, action, cause, reason)
            }
            DirectoryAction::ConfirmToken { session, generation } => self.confirm_token(session, generation),
            DirectoryAction::Expire { session, generation } => self.expire(session, generation),
            DirectoryAction::ReleaseNick { user, forgotten } => self.release_nick(user, forgotten),
            DirectoryAction::CloseAbsentUser { user } => self.close_absent_user(user),
            DirectoryAction::AnnounceAway { user } => self.announce_away(user),
            DirectoryAction::SetFaultTolerance { revision, node_failures } => {
                self.set_tolerance(node, revision, node_failures)
            }
            DirectoryAction::RegisterBeforeOpen { request, account, password } => {
                self.register_before_open(request, account, password)
            }
            DirectoryAction::ManageAccount { account, credentials, changed_at: None } => {
                self.manage_account(account, credentials)
            }
            DirectoryAction::ManageAccount { account, credentials, changed_at: Some(changed_at) } => {
                self.apply_account_file(account, credentials, changed_at)
            }
            DirectoryAction::SetAccessPolicy { version, policy } => self.set_access_policy(version, policy),
            DirectoryAction::ForgetAccount { account } => self.forget_account(account),
            DirectoryAction::ConfirmErasure { users } => self.confirm_erasure(users),
            DirectoryAction::Attest { identity, attestation } => self.attest(identity, attestation),
            DirectoryAction::RevokeServerOperator { user } => self.revoke_server_operator(user),
            DirectoryAction::SetMemoryShortage(shortage) => {
                super::shortages::set_shortage(&mut self.memory_shortages, node, shortage)
            }
            DirectoryAction::SetStorageShortage(shortage) => {
                super::shortages::set_shortage(&mut self.storage_shortages, node, shortage)
            }
            DirectoryAction::File(command) => {
                self.files.apply(command, self.state.common.time_ms).map(|()| (None, EventKind::Noted))
            }
            DirectoryAction::Push(command) => self.execute_push_command(proposal, command),
        }
    }

    fn execute_user_action(
        &mut self,
        proposal: &Proposal,
        action: UserAction<'_>,
    ) -> Result<Effect, Refusal> {
        let origin = self.validated_origin(proposal)?;
        let by = origin.user;
        match action {
            UserAction::SignIn(signed_in) => self.sign_in(origin, signed_in),
            UserAction::BecomeServerOperator { account } => {
                self.add_server_operator(by, account, proposal.directory_position)
            }
            UserAction::ResignServerOperator => self.remove_server_operator(by),
            UserAction::Nick { nick } => self.change_nick(by, nick),
            UserAction::Away { message } => self.set_session_away(by, origin.session, message),
            UserAction::RealName { real_name } => self.set_real_name(by, real_name),
            UserAction::SetDisplayName { name } => self.set_display_name(by, name),
            UserAction::UserModes { set, clear } => self.set_user_modes(by, set, clear),
            UserAction::AllowShards { shards } => self.add_user_shards(by, shards),
            UserAction::OpenMailbox { account, shards } => self.open_mailbox(by, account, shards),
            UserAction::MarkRead { target, at_ms } => self.mark_read(by, target, at_ms),
            UserAction::SetPreference { preference, is_set } => self.set_preference(by, preference, is_set),
            UserAction::ForgetChannelSettings { names } => {
                self.remove_read_markers(by, names);
                self.remove_notification_levels(by, names);
                Ok((Some(by), EventKind::PreferencesChanged))
            }
            UserAction::RegisterAccount { password } => self.register_account(by, password),
            UserAction::SetPassword { password } => self.set_password(origin, password),
            UserAction::SetCertificate { certificate, signs_in } => {
                self.set_certificate(origin, certificate, signs_in)
            }
            UserAction::SetAlwaysOn { is_on } => self.set_always_on(by, is_on),
            UserAction::DeleteAccount { with_messages } => self.delete_account(by, with_messages),
            UserAction::RememberDevice { signed_in, token, max_devices } => {
                self.remember_device(by, signed_in, token, max_devices)
            }
            UserAction::ForgetDevice { account, token } => self.forget_device(by, account, token),
            UserAction::SignOutEverywhere => self.sign_out_everywhere(by),
            UserAction::SignOutAllUsers => self.sign_out_all_users(origin),
            UserAction::Suspend { account } => self.suspend(by, account),
            UserAction::Unsuspend { account } => self.unsuspend(by, account),
            UserAction::Announce { text } => self.announce(by, text),
            UserAction::Kill { user, reason } => self.kill(by, user, reason),
            UserAction::BanFromServer { mask, seconds, reason } => {
                self.ban_from_server(by, mask, seconds, reason)
            }
            UserAction::UnbanFromServer { mask } => self.unban_from_server(by, mask),
            UserAction::ModerateAccount { account, password } => {
                self.moderate_account(origin, account, password)
            }
        }
    }

    /// Returns the user and session that made `proposal`. Fails if the session has since been resumed on
    /// another connection, or is no longer on the proposing node.
    pub(super) fn validated_origin(&self, proposal: &Proposal) -> Result<Origin, Refusal> {
        let origin = proposal.origin.ok_or(Refusal::Malformed)?;
        let session = self.session(origin.session).ok_or(Refusal::StaleSession)?;
        if session.user != origin.user {
            return Err(Refusal::Malformed);
        }
        let is_on_proposing_node = session.incarnation == Some(proposal.producer.incarnation);
        if session.generation != origin.generation || !is_on_proposing_node {
            return Err(Refusal::StaleSession);
        }
        Ok(origin)
    }

    fn execute_common_command(&mut self, command: &CommonCommand) -> Result<Effect, Refusal> {
        let kind = match command {
            CommonCommand::Settings(settings) => {
                let is_empty = self.accounts().next().is_none();
                self.state.common.apply_settings(settings, is_empty)?;
                EventKind::Settings { revision: settings.revision, topics: Vec::new() }
            }
            CommonCommand::RaiseLevel(level) => {
                if self.nodes().any(|(_, node)| node.level < *level) {
                    return Err(Refusal::NoChange);
                }
                let previous = self.level();
                let enables = |feature| !previous.supports(feature) && level.supports(feature);
                let raised = self.state.common.raise_level(*level)?;
                if enables(Feature::AccountOwnership) {
                    self.assign_account_numbers();
                }
                if enables(Feature::AwayStatus) {
                    self.copy_away_to_sessions();
                }
                if enables(Feature::AccessRevocation) {
                    self.record_existing_guests();
                    self.record_missing_operator_accounts();
                }
                if enables(Feature::ReplicatedAccess) {
                    self.record_times_of_existing_locks();
                }
                self.generate_data_id();
                self.detached = DetachedSessions::from_state(&self.state, &self.hidden_hosts);
                raised
            }
            CommonCommand::DropNode(incarnation) => {
                let detached = self.drop_node(*incarnation)?;
                EventKind::NodeDropped { incarnation: *incarnation, detached }
            }
            CommonCommand::SetGracePeriod(period) => {
                let changed = self.state.common.set_grace_period(*period)?;
                self.extend_deadlines(period.period_ms);
                changed
            }
            CommonCommand::Delete(deletion) => match &deletion.subject {
                DeletionTarget::Account(name) => self.complete_account_deletion(name, deletion)?,
                DeletionTarget::History => self.state.common.apply_lower_history_limits(deletion)?,
                DeletionTarget::Channel(_) => return Err(Refusal::Malformed),
            },
            CommonCommand::ForceSnapshot => return Err(self.state.common.record_sweep()),
            CommonCommand::SetReplayBudget(budget) => self.state.common.set_replay_budget(*budget)?,
            // `apply_begin_lineage` handles `BeginLineage`, and the directory has no history to share.
            CommonCommand::BeginLineage(_)
            | CommonCommand::SetHistoryShare(_)
            | CommonCommand::SetShardCapacity(_) => {
                return Err(Refusal::Malformed);
            }
        };
        Ok((None, kind))
    }
}
