//! Away status. With [`Feature::AwayStatus`], each session has its own status, and a user is away while all
//! of its sessions are away.

use std::{collections::BTreeMap, sync::Arc};

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::{SessionId, UserId},
    names::truncate,
    outcome::Refusal,
    shared_map::SharedMap,
};

/// The special away message of a client that is connected but unattended, such as a phone app in the
/// background.
///
/// Such a session is ignored when deciding whether its user is away.
pub const BACKGROUND_AWAY_MESSAGE: &str = "*";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct AwaySessions {
    messages: SharedMap<SessionId, String>,
    /// Users who became away when their last active session closed, and for whom this has not been announced
    /// yet. The value is the closed session.
    unannounced: BTreeMap<UserId, SessionId>,
}

impl Directory {
    /// Migrates from per-user to per-session away status, by copying each user's away message to all of the
    /// user's sessions.
    ///
    /// Called once, when the feature level begins to support [`Feature::AwayStatus`].
    pub(super) fn copy_away_to_sessions(&mut self) {
        for user in self.state.users.values() {
            let Some(message) = &user.away else { continue };
            self.away.messages.extend(user.sessions.iter().map(|session| (*session, message.clone())));
        }
    }

    pub(super) fn set_session_away(
        &mut self,
        user: UserId,
        session: SessionId,
        message: Option<&str>,
    ) -> Result<Effect, Refusal> {
        let limit = self.settings().limits.away_length;
        let message = message.map(|message| truncate(message, limit).to_owned());
        if !self.level().supports(Feature::AwayStatus) {
            return self.set_user_away(user, message);
        }
        let text = message.clone().filter(|message| message != BACKGROUND_AWAY_MESSAGE);
        match message {
            Some(message) => self.away.messages.insert(session, message),
            None => self.away.messages.remove(&session),
        };
        let effective = self.effective_away_message(user).map(|effective| text.unwrap_or(effective));
        if self.user(user).is_some_and(|found| found.away == effective) {
            self.away.unannounced.remove(&user);
            return Ok((Some(user), EventKind::Noted));
        }
        self.set_user_away(user, effective)
    }

    /// Derives the user's away message from the away status of all of the user's sessions. Returns `None` if
    /// the user is not away.
    fn effective_away_message(&self, user: UserId) -> Option<String> {
        let found = self.user(user)?;
        let messages = found.sessions.iter().map(|session| self.away.messages.get(session));
        let messages: Vec<&String> = messages.collect::<Option<_>>()?;
        found
            .away
            .as_ref()
            .or_else(|| messages.into_iter().rfind(|message| *message != BACKGROUND_AWAY_MESSAGE))
            .cloned()
    }

    fn set_user_away(&mut self, user: UserId, message: Option<String>) -> Result<Effect, Refusal> {
        self.away.unannounced.remove(&user);
        let found = self.user_mut(user)?;
        found.away.clone_from(&message);
        let prefix = Arc::clone(&found.prefix);
        Ok((Some(user), EventKind::AwayChanged { user, prefix, message }))
    }

    /// Removes the away status of a closed session.
    ///
    /// If the remaining sessions now make the user away, queues an announcement of that change.
    pub(super) fn remove_session_away(&mut self, user: UserId, session: SessionId) {
        self.away.messages.remove(&session);
        if self.user(user).is_some_and(|found| found.away.is_none())
            && self.effective_away_message(user).is_some()
        {
            self.away.unannounced.insert(user, session);
        } else {
            self.away.unannounced.remove(&user);
        }
    }

    /// Returns the users who became away because a session closed, and for whom this has not been announced
    /// yet.
    ///
    /// Each user is paired with the closed session.
    pub fn unannounced_away(&self) -> impl Iterator<Item = (UserId, SessionId)> + '_ {
        self.away.unannounced.iter().map(|(user, session)| (*user, *session))
    }

    pub(super) fn announce_away(&mut self, user: UserId) -> Result<Effect, Refusal> {
        self.away.unannounced.remove(&user).ok_or(Refusal::NoChange)?;
        match self.effective_away_message(user) {
            Some(message) => self.set_user_away(user, Some(message)),
            None => Ok((Some(user), EventKind::Noted)),
        }
    }
}
