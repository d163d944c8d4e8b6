//! Idle times and former real names, for WHOIS and WHOWAS. A worker collects them from the events that it applies, so
//! it knows nothing from before its first snapshot.

use std::collections::{BTreeMap, HashMap};

use chat_state::{
    command::MessageKind,
    directory::{Directory, User},
    event::{Event, EventKind},
    ids::{Position, UserId},
};

pub(crate) struct Recent {
    known_since_ms: u64,
    last_wrote_ms: HashMap<UserId, u64>,
    /// The real names of users who are closing.
    closing: HashMap<UserId, String>,
    /// Real names of former nick owners, by the position of the event, while the replay buffer keeps it.
    real_names: BTreeMap<Position, String>,
}

impl Recent {
    pub(crate) fn new(directory: &Directory) -> Self {
        let closing = directory.closing().map(|(user, closing)| (user, closing.user.real_name.clone()));
        Self {
            known_since_ms: directory.time_ms(),
            last_wrote_ms: HashMap::new(),
            closing: closing.collect(),
            real_names: BTreeMap::new(),
        }
    }

    /// `directory` has applied the event, if it is one of its own.
    pub(crate) fn note(&mut self, event: &Event, directory: &Directory) {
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
                self.closing.extend(closing.map(|closing| (*user, closing.user.real_name.clone())));
                None
            }
            EventKind::NickReleased { user, .. } => self.closing.remove(user),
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

    /// When the user was last active, at the latest.
    pub(crate) fn idle_since_ms(&self, id: UserId, user: &User) -> u64 {
        self.last_wrote_ms.get(&id).copied().unwrap_or(self.known_since_ms.max(user.opened_at_ms))
    }

    pub(crate) fn real_name_at(&self, position: Position) -> &str {
        self.real_names.get(&position).map_or("", String::as_str)
    }
}
