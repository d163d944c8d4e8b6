//! Code that only a [`planted_bug!`](chat_entry::planted_bug) calls.

use std::sync::Arc;

use crate::channels::{State, sender_sessions::RecentMessageIds};

impl State {
    /// Clears the message IDs of every session, so that duplicates are no longer detected.
    pub(super) fn forget_message_ids(&mut self) {
        self.participants.update_entries(|_, participant| {
            let participant = Arc::make_mut(participant);
            let sessions: Vec<_> = participant.sessions.iter().map(|(session, _)| *session).collect();
            for session in sessions {
                if let Some(sender) = participant.sessions.get_mut(&session) {
                    sender.ids = RecentMessageIds::default();
                }
            }
        });
    }
}
