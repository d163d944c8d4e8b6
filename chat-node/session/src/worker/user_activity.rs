//! Idle times and former real names, for WHOIS and WHOWAS.
//!
//! A worker collects them from the events that it applies, so it has no data from before the snapshot that it
//! started from.

use std::collections::{BTreeMap, HashMap};

use chat_state::{
    command::MessageKind,
    directory::{Directory, User},
    event::{Event, EventKind},
    ids::{Position, UserId},
};

pub(crate) struct UserActivity {
    known_since_ms: u64,
    last_wrote_ms: HashMap<UserId, u64>,
    /// The real names of users who are quitting, kept until their nicks are released.
    closing_real_names: HashMap<UserId, String>,
    /// The real names of former nick owners, for WHOWAS. The key is the position of the event that released
    /// the nick.
    ///
    /// An entry is removed when that event leaves the replay buffer of recent events.
    real_names: BTreeMap<Position, String>,
}

impl UserActivity {
    pub(crate) fn new(directory: &Directory) -> Self {
        let closing = directory.closing().map(|(user, closing)| (user, closing.user.real_name.clone()));
        Self {
            known_since_ms: directory.time_ms(),
            last_wrote_ms: HashMap::new(),
            closing_real_names: closing.collect(),
            real_names: BTreeMap::new(),
        }
    }

    /// Updates idle times and real names from an event. `directory` must already reflect the event.
    pub(crate) fn record_event(&mut self, event: &Event, directory: &Directory) {
        let real_name = match &event.kind {
            EventKind::Message { message, .. } if message.kind == MessageKind::Privmsg => {
                if let Some(user) = event.actor.filter(|user| directory.user(*user).is_some()) {
                    self.last_wrote_ms.insert(user, event.time_ms);
                }
                None
            }
            EventKind::Closing { user, .. } => {
                self.last_wrote_ms.remove(user);
                let closing = directory.closing_user(*user);
                self.closing_real_names
                    .extend(closing.map(|closing| (*user, closing.user.real_name.clone())));
                None
            }
            EventKind::NickReleased { user, .. } => self.closing_real_names.remove(user),
            EventKind::NickChanged { user, .. } => directory.user(*user).map(|user| user.real_name.clone()),
            _ => None,
        };
        if let Some(real_name) = real_name {
            self.real_names.insert(event.position, real_name);
            let oldest = directory.replay_buffer().oldest();
            while let Some(entry) = self.real_names.first_entry().filter(|entry| *entry.key() < oldest) {
                entry.remove();
            }
        }
    }

    /// Returns the time of the user's last PRIVMSG. If none is known, returns the later of the user's connect
    /// time and the start of tracking.
    pub(crate) fn idle_since_ms(&self, id: UserId, user: &User) -> u64 {
        self.last_wrote_ms.get(&id).copied().unwrap_or(self.known_since_ms.max(user.opened_at_ms))
    }

    pub(crate) fn real_name_at(&self, position: Position) -> &str {
        self.real_names.get(&position).map_or("", String::as_str)
    }
}
