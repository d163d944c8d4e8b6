//! Opening, attaching, detaching and closing sessions, and managing their resume tokens.

use std::{collections::BTreeSet, sync::Arc};

use chat_entry::planted_bug;

use crate::{
    channels::MAX_SESSIONS_PER_USER,
    command::{AttachSession, DisconnectAction, HostKey, OpenSession, QuitCause, TokenHash},
    directory::{
        Directory, Session, Token, User,
        apply::Effect,
        mailboxes::MAILBOX_HOST,
        users::{NickAvailability, is_valid_real_name},
    },
    event::EventKind,
    ids::{Generation, Incarnation, Position, SessionId, UserId, home_shard},
    names::{folded, is_valid_prefix_part},
    outcome::Refusal,
};

impl Directory {
    /// Creates a user with its first session.
    ///
    /// `account` is the account that the user is signed in to, if any. If `host_key` is set, the user's
    /// address is hidden from other users.
    pub(super) fn open_user(
        &mut self,
        node: Incarnation,
        open: &OpenSession,
        account: Option<&str>,
        host_key: Option<&HostKey>,
    ) -> Result<Effect, Refusal> {
        if !is_well_formed(open) || open.token.is_some_and(|token| self.tokens.contains_key(&token)) {
            return Err(Refusal::Malformed);
        }
        let host = self.shown_host(open, host_key);
        self.check_server_bans(open, &host, account)?;
        if let NickAvailability::OwnerClosing(closing) = self.request_nick(&open.nick, None, account)? {
            return Ok(closing);
        }
        let position = self.state.common.next_position();
        let (user, session) = (UserId(position.0), SessionId(position.0));
        let opened_at_ms = self.time_ms();
        let mut opened = User {
            nick: open.nick.clone(),
            username: open.username.clone(),
            host,
            real_name: open.real_name.clone(),
            away: None,
            modes: Default::default(),
            prefix: "".into(),
            sessions: BTreeSet::from([session]),
            // Direct messages may arrive as soon as the user exists.
            shards: BTreeSet::from([home_shard(user, open.shards)]),
            opened_at_ms,
            last_evicted_change: Position(0),
        };
        opened.update_prefix();
        self.nicks.insert(folded(&open.nick).into(), user);
        self.regular_users.insert(user);
        self.state.users.insert(user, Arc::new(opened));
        if let Some(key) = host_key {
            self.hidden_hosts.insert(user, &open.host, key);
        }
        self.create_session(node, session, user, open);
        let kind = EventKind::Opened { user, session, request: open.request, nick: open.nick.clone() };
        Ok((Some(user), kind))
    }

    /// Opens an additional session for an existing user.
    pub(super) fn open_session(
        &mut self,
        node: Incarnation,
        user: UserId,
        open: &OpenSession,
        host_key: Option<&HostKey>,
    ) -> Result<Effect, Refusal> {
        let is_mailbox = self.is_mailbox(user);
        if (is_mailbox && !is_well_formed(open))
            || open.token.is_some_and(|token| self.tokens.contains_key(&token))
        {
            return Err(Refusal::Malformed);
        }
        self.check_server_bans(open, &self.shown_host(open, host_key), self.accounts.account_name_of(user))?;
        if self.user(user).is_some_and(|user| user.sessions.len() >= MAX_SESSIONS_PER_USER) {
            return Err(Refusal::ListFull);
        }
        let session = SessionId(self.state.common.next_position().0);
        self.user_mut(user)?.sessions.insert(session);
        let mut absent_since_ms = self.mark_present(user);
        if is_mailbox {
            self.convert_mailbox_to_user(user, open, host_key)?;
            absent_since_ms = Some(0);
        }
        self.create_session(node, session, user, open);
        Ok((Some(user), EventKind::SessionOpened { user, session, request: open.request, absent_since_ms }))
    }

    /// Converts a mailbox (the placeholder user of an offline account) into a regular user for the connecting
    /// client.
    fn convert_mailbox_to_user(
        &mut self,
        user: UserId,
        open: &OpenSession,
        host_key: Option<&HostKey>,
    ) -> Result<(), Refusal> {
        let (host, now_ms) = (self.shown_host(open, host_key), self.time_ms());
        let found = self.user_mut(user)?;
        found.nick.clone_from(&open.nick);
        found.username.clone_from(&open.username);
        found.real_name.clone_from(&open.real_name);
        found.host = host;
        found.opened_at_ms = now_ms;
        found.update_prefix();
        if let Some(key) = host_key {
            self.hidden_hosts.insert(user, &open.host, key);
        }
        self.regular_users.insert(user);
        self.accounts.renew_sign_in(user, self.state.common.next_position());
        Ok(())
    }

    fn shown_host(&self, open: &OpenSession, host_key: Option<&HostKey>) -> String {
        host_key.map_or_else(|| open.host.clone(), |key| self.hidden_hosts.hidden_host_for(&open.host, key))
    }

    fn create_session(&mut self, node: Incarnation, id: SessionId, user: UserId, open: &OpenSession) {
        let session = Session {
            user,
            generation: Generation(1),
            incarnation: Some(node),
            disconnect_reason: String::new(),
            disconnect_cause: QuitCause::default(),
            secure: open.secure,
            token: open.token.map(|hash| Token { hash, secure: open.secure }),
            previous_token: None,
            opened_at_ms: self.time_ms(),
        };
        self.insert_session(id, session);
    }

    /// Resumes a session on the connection that presented a valid resume token, and rotates the token. The
    /// session may still be attached to another connection.
    pub(super) fn attach(&mut self, node: Incarnation, attach: &AttachSession) -> Result<Effect, Refusal> {
        if self.tokens.contains_key(&attach.new_token) {
            return Err(Refusal::Malformed);
        }
        let (id, shown) = self.validate_resume_token(&attach.presented_token, attach.secure)?;
        let mut session = self.take_session(id).ok_or(Refusal::InvalidToken)?;
        rotate_token(&mut session, shown, Token { hash: attach.new_token, secure: attach.secure });
        session.generation = Generation(session.generation.0 + 1);
        session.incarnation = Some(node);
        session.disconnect_reason.clear();
        session.disconnect_cause = QuitCause::default();
        session.secure = attach.secure;
        let (user, generation) = (session.user, session.generation);
        self.insert_session(id, session);
        Ok((Some(user), EventKind::Attached { user, session: id, generation, request: attach.request }))
    }

    /// Returns the session and the stored token that match the resume token hash `presented`.
    ///
    /// A token that was issued over TLS is rejected unless `secure` is set, meaning that the new connection
    /// also uses TLS.
    fn validate_resume_token(
        &self,
        presented: &TokenHash,
        secure: bool,
    ) -> Result<(SessionId, Token), Refusal> {
        let id = self.session_by_token(presented).ok_or(Refusal::InvalidToken)?;
        let session = self.session(id).ok_or(Refusal::InvalidToken)?;
        let token = session.tokens().find(|token| token.hash == *presented).ok_or(Refusal::InvalidToken)?;
        if token.secure && !secure { Err(Refusal::InvalidToken) } else { Ok((id, token)) }
    }

    /// Invalidates the session's previous resume token, once the client is known to have received the new
    /// token.
    pub(super) fn confirm_token(
        &mut self,
        session: SessionId,
        generation: Generation,
    ) -> Result<Effect, Refusal> {
        let user = self.session_at_generation(session, generation)?.user;
        let found = Arc::make_mut(self.state.sessions.get_mut(&session).ok_or(Refusal::StaleSession)?);
        let previous = found.previous_token.take().ok_or(Refusal::NoChange)?;
        self.tokens.remove(&previous.hash);
        Ok((Some(user), EventKind::TokenConfirmed { session }))
    }

    /// Closes a session, or marks it as disconnected so that its client can resume it later.
    ///
    /// The session is also closed if it has no resume token, or if `action` is `Detach` and the limit on
    /// disconnected sessions has been reached.
    pub(super) fn disconnect(
        &mut self,
        session: SessionId,
        generation: Generation,
        action: DisconnectAction,
        cause: QuitCause,
        reason: &str,
    ) -> Result<Effect, Refusal> {
        let found = self.session_at_generation(session, generation)?;
        if action == DisconnectAction::Close {
            return self.close_session(session, cause, reason);
        }
        if found.is_detached() {
            return Err(Refusal::NoChange);
        }
        let user = found.user;
        let address =
            self.user(user).map_or("", |found| self.hidden_hosts.address_of(user, found)).to_owned();
        let has_capacity = action == DisconnectAction::DetachForRelocation
            || self.detached.has_capacity(&address, &self.settings().bounds);
        let can_detach = found.is_resumable() && has_capacity;
        if !can_detach {
            return self.close_session(session, cause, reason);
        }
        let found = Arc::make_mut(self.state.sessions.get_mut(&session).ok_or(Refusal::StaleSession)?);
        found.incarnation = None;
        reason.clone_into(&mut found.disconnect_reason);
        found.disconnect_cause = cause;
        self.detached.insert(session, &address);
        Ok((Some(user), EventKind::Detached { user, session }))
    }

    pub(super) fn expire(&mut self, session: SessionId, generation: Generation) -> Result<Effect, Refusal> {
        let found = self.session(session).ok_or(Refusal::NoChange)?;
        if expiry_is_stale(found, generation) {
            return Err(Refusal::NoChange);
        }
        let reason = found.disconnect_reason.clone();
        self.close_session(session, found.disconnect_cause, &reason)
    }

    /// Returns the session if it has not been resumed since `generation`. Otherwise, fails with
    /// `StaleSession`.
    fn session_at_generation(&self, session: SessionId, generation: Generation) -> Result<&Session, Refusal> {
        self.session(session).filter(|found| found.generation == generation).ok_or(Refusal::StaleSession)
    }

    /// Closes a session. If it was the user's last session, the user also quits, unless the account is
    /// configured to stay online without sessions (always-on).
    fn close_session(
        &mut self,
        session: SessionId,
        cause: QuitCause,
        reason: &str,
    ) -> Result<Effect, Refusal> {
        let user = self.session(session).ok_or(Refusal::StaleSession)?.user;
        let has_other_sessions = self.user(user).is_some_and(|user| user.sessions.len() > 1);
        let is_absent = !has_other_sessions && self.stays_without_session(user);
        if !has_other_sessions && !is_absent {
            return Ok((Some(user), self.close_user(user, cause, reason)?));
        }
        self.remove_session_from_user(user, session)?;
        if is_absent {
            self.mark_absent(user);
        }
        Ok((Some(user), EventKind::SessionClosed { user, session }))
    }

    /// Removes one of a user's sessions. The user remains, even if this was the last session.
    pub(super) fn remove_session_from_user(
        &mut self,
        user: UserId,
        session: SessionId,
    ) -> Result<(), Refusal> {
        self.remove_session(session);
        self.user_mut(user)?.sessions.remove(&session);
        self.remove_session_away(user, session);
        Ok(())
    }

    fn insert_session(&mut self, id: SessionId, session: Session) {
        for token in session.tokens() {
            self.tokens.insert(token.hash, id);
        }
        self.state.sessions.insert(id, Arc::new(session));
    }

    pub(super) fn remove_session(&mut self, id: SessionId) {
        self.take_session(id);
        self.accounts.push.remove_session(id);
    }

    /// Removes and returns a session, reversing [`Self::insert_session`]. Unlike [`Self::remove_session`], this
    /// retains the record of the session's device token, so that a resumed session stays linked to its device.
    fn take_session(&mut self, id: SessionId) -> Option<Session> {
        let session = self.state.sessions.remove(&id)?;
        for token in session.tokens() {
            self.tokens.remove(&token.hash);
        }
        self.detached.remove(id);
        Some(Arc::unwrap_or_clone(session))
    }
}

fn is_well_formed(open: &OpenSession) -> bool {
    let has_prefix =
        is_valid_prefix_part(&open.username) && is_valid_prefix_part(&open.host) && open.host != MAILBOX_HOST;
    has_prefix && is_valid_real_name(&open.real_name) && open.shards > 0
}

/// Makes `new` the session's resume token, and keeps `presented` (the token that the client just used) as a
/// fallback.
///
/// The fallback stays valid until the client confirms that it has received `new`. Any other token becomes
/// invalid, including a token that was issued earlier but never reached the client.
fn rotate_token(session: &mut Session, presented: Token, new: Token) {
    session.previous_token = Some(presented);
    session.token = Some(new);
}

/// Returns whether a command to expire `session` is outdated. This is the case if the session is connected,
/// or has been resumed since `generation`.
fn expiry_is_stale(session: &Session, generation: Generation) -> bool {
    planted_bug!(StaleExpiry => return false);
    session.generation != generation || !session.is_detached()
}
