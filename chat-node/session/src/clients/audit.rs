//! Logs the audit events that a command causes without a proposal: sign-ins, rejected attempts and privileged reads.

use chat_state::command::SignedIn;

use crate::{
    audit::{
        Actor, AuditAction, AuditEvent, Proposer,
        names::{
            NOT_PERMITTED, SignInMethod, account_name, denial_name, known_account, known_user, operator_name,
        },
        privileges::{ChannelData, has_rights_from_server_operator, read_needs_server_operator},
    },
    clients::context::CommandContext,
};

impl<Who> CommandContext<'_, Who> {
    pub(super) fn proposer(&self) -> Proposer {
        let connection = self.connection();
        let user = connection.attached_identity().map(|identity| identity.user);
        let actor = Actor {
            account: user.and_then(|user| account_name(self.room, user)),
            nick: user.map(|_| self.client_name()),
            address: Some(connection.client_info.host.clone()),
        };
        let operator = user.and_then(|user| operator_name(self.room, user));
        Proposer { actor, user, operator, sign_in_method: connection.sign_in.method, enforces_ban: false }
    }

    /// Logs the sign-in of a registering client whose credentials are valid.
    pub(crate) fn audit_sign_in(&mut self, signed_in: &SignedIn) {
        let failure = self.room.admit_sign_in(signed_in).err().as_ref().map(denial_name);
        self.audit_authentication(AuditAction::SignIn, Some(signed_in.account.clone()), failure);
    }

    /// Logs a failed sign-in. `account` is the name that the client has sent.
    pub(crate) fn audit_failed_sign_in(&mut self, account: &str, reason: &'static str) {
        self.audit_authentication(AuditAction::SignIn, known_account(self.room, account), Some(reason));
    }

    /// Logs the failed sign-in of an identity provider's user who has a valid token but no account. The prefix stops
    /// `username` from appearing as another user's account.
    pub(crate) fn audit_rejected_provider_user(&mut self, username: &str, reason: &'static str) {
        let event = self.proposer().event(AuditAction::SignIn).with_target(format!("provider:{username}"));
        self.clients.audit.record(event.with_detail(SignInMethod::Provider.name()).failed(reason));
    }

    /// Logs an attempt to sign in to `account`, or to open or resume one of its sessions.
    pub(crate) fn audit_authentication(
        &mut self,
        action: AuditAction,
        account: Option<String>,
        failure: Option<&'static str>,
    ) {
        let proposer = self.proposer();
        let detail = (action == AuditAction::SignIn).then(|| proposer.sign_in_method.name().to_owned());
        self.clients.audit.record(AuditEvent { failure, detail, ..proposer.event_as(action, account) });
    }

    /// Logs a failed attempt. `target` is the nick or account that the client has sent, and is omitted if it is unknown.
    pub(crate) fn audit_failure(&mut self, action: AuditAction, target: &str, reason: &'static str) {
        self.clients.audit.record(self.failure_event(action, target, reason));
    }

    /// Like [`Self::audit_failure`], for an attempt in a channel. Logs nothing if the channel does not exist.
    pub(crate) fn audit_failure_in(
        &mut self,
        channel: &str,
        action: AuditAction,
        target: &str,
        reason: &'static str,
    ) {
        if let Some(channel) = self.room.replicas.find_channel(channel) {
            self.clients.audit.record(self.failure_event(action, target, reason).in_channel(&channel.name));
        }
    }

    pub(crate) fn audit_denial(&mut self, action: AuditAction, target: &str) {
        self.audit_failure(action, target, NOT_PERMITTED);
    }

    pub(crate) fn audit_denial_in(&mut self, channel: &str, action: AuditAction, target: &str) {
        self.audit_failure_in(channel, action, target, NOT_PERMITTED);
    }

    fn failure_event(&self, action: AuditAction, target: &str, reason: &'static str) -> AuditEvent {
        AuditEvent { target: known_user(self.room, target), ..self.proposer().event(action) }.failed(reason)
    }
}

impl CommandContext<'_> {
    /// Logs that the user reads `data`, which only server operator status allows.
    pub(crate) fn audit_privileged_read(&mut self, data: &str, target: Option<String>) {
        let event = self.proposer().privileged_event(AuditAction::Read).with_detail(data);
        self.clients.audit.record(AuditEvent { target, ..event });
    }

    /// Logs a read of the channel `name` if only server operator status allows it.
    pub(crate) fn audit_channel_read(&mut self, name: &str, data: ChannelData) {
        let (room, user) = (self.room, self.identity.user);
        if let Some(channel) = room.replicas.find_channel(name)
            && (room.is_server_operator(user) || has_rights_from_server_operator(room, user, channel))
            && read_needs_server_operator(room, user, channel, data)
        {
            let event = self.proposer().privileged_event(AuditAction::Read);
            self.clients.audit.record(event.in_channel(&channel.name).with_detail(data.name()));
        }
    }

    /// Logs the channels that a server operator's new connection receives without a JOIN, if the user is in them only
    /// because of that status.
    pub(crate) fn audit_inherited_channels(&mut self) {
        if self.room.is_server_operator(self.identity.user) {
            for channel in self.room.replicas.joined_channels(self.identity.user) {
                self.audit_channel_read(&channel.name, ChannelData::History);
            }
        }
    }
}
