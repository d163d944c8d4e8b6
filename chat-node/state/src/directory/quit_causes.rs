//! Saves and restores the causes of disconnects, which are not part of the encoding of sessions and users.

use std::{collections::BTreeMap, sync::Arc};

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    command::QuitCause,
    compatibility,
    directory::State,
    ids::{SessionId, UserId},
};

/// The causes of all detached sessions and closing users. Stored once the feature level supports
/// [`Feature::QuitCauses`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct QuitCauses {
    sessions: BTreeMap<SessionId, QuitCause>,
    users: BTreeMap<UserId, QuitCause>,
}

impl State {
    pub(super) fn quit_causes(&self) -> QuitCauses {
        let detached = self.sessions.iter().filter(|(_, session)| session.is_detached());
        QuitCauses {
            sessions: detached.map(|(id, session)| (*id, session.disconnect_cause)).collect(),
            users: self.closing.iter().map(|(id, closing)| (*id, closing.cause)).collect(),
        }
    }

    /// Sets the causes in a state that was just decoded. If its feature level stores no causes, they follow
    /// from the quit reasons.
    pub(super) fn restore_quit_causes(&mut self, stored: &QuitCauses) {
        let are_stored = self.common.level.supports(Feature::QuitCauses);
        let cause = |stored: Option<&QuitCause>, reason: &str| {
            if are_stored { stored.copied().unwrap_or_default() } else { compatibility::quit_cause(reason) }
        };
        self.sessions.update_entries(|id, session| {
            let session = Arc::make_mut(session);
            session.disconnect_cause = cause(stored.sessions.get(id), &session.disconnect_reason);
        });
        self.closing.update_entries(|id, closing| {
            let closing = Arc::make_mut(closing);
            closing.cause = cause(stored.users.get(id), &closing.reason);
        });
    }
}
