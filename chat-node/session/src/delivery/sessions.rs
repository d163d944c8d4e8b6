//! Handles directory shard events about sessions: opening, moving to another connection, and closing.

use std::sync::Arc;

use chat_protocol::name::nick_of;
use chat_state::{
    directory::is_mailbox_prefix,
    event::{Event, EventKind},
    ids::{PersonId, SessionId, ShardId, UserId},
};

use crate::{close::CloseReason, lines::Body, worker::Worker};

impl Worker {
    /// Updates this worker's connections after a session was opened, moved to another connection, or closed.
    ///
    /// `is_from_this_node` is `true` if this node submitted the request that caused the event.
    pub(super) fn handle_session_event(
        &mut self,
        shard: ShardId,
        event: &Arc<Event>,
        is_from_this_node: bool,
    ) {
        match &event.kind {
            EventKind::Opened { user, session, request, .. }
                if is_from_this_node && self.is_own_open_request(*request) =>
            {
                self.on_session_opened(*request, *user, *session);
            }
            EventKind::SessionOpened { user, session, request, absent_since_ms }
                if is_from_this_node && self.is_own_open_request(*request) =>
            {
                self.on_session_added(*request, *user, *session, *absent_since_ms);
            }
            EventKind::Attached { user, session, generation, request } => {
                self.close_superseded_connection(*session, *generation);
                if is_from_this_node && self.is_own_open_request(*request) {
                    let directory = self.replicas.directory();
                    let is_locked =
                        directory.account_of(*user).is_some_and(|found| directory.is_locked(&found.name));
                    if is_locked && let Some(id) = self.take_waiting_connection(*request) {
                        self.close(id, CloseReason::AccountLocked);
                    }
                    self.on_session_attached(*request, *user, *session, *generation);
                }
            }
            EventKind::Closing { user, sessions, reason, prefix, .. } => {
                if !is_mailbox_prefix(prefix) {
                    self.send_inherited_preferences(*user);
                }
                self.invisible.remove(user);
                for session in sessions {
                    self.on_session_closed(*session, reason);
                }
            }
            EventKind::SessionClosed { session, .. } => self.on_session_closed(*session, "Quit"),
            EventKind::NickReleased { user, prefix, reason, .. } => {
                let watchers = self.connections.take_quit_watchers(*user);
                let body = Body::Quit { prefix, reason };
                self.broadcast(shard, event, &watchers, None, &body);
                if is_mailbox_prefix(prefix) {
                    self.deliver_offline_messages(*user, nick_of(prefix));
                }
                self.retry_nick_requests(*user);
            }
            _ => {}
        }
    }

    /// Sends the preferences to the remaining users of a quitting user's account. The account may have just
    /// inherited the preferences that this user set as a guest.
    fn send_inherited_preferences(&mut self, quitting: UserId) {
        let Some(account) = self.replicas.directory().account_of_closing_user(quitting) else { return };
        for user in self.replicas.users_of_person(PersonId::Account(account)) {
            if self.replicas.directory().preferences(user).is_some() {
                for id in self.connections.of_user(user).to_vec() {
                    self.for_connection(id).send_preferences();
                }
            }
        }
    }

    /// Handles the end of a session by closing its connection, if the connection is on this worker.
    fn on_session_closed(&mut self, session: SessionId, reason: &str) {
        let Some(id) = self.connections.of_session(session) else { return };
        self.unbind(id);
        self.finish_closing(id, CloseReason::Ended(reason.to_owned()));
    }
}
