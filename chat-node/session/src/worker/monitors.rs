//! MONITOR lists, which track the connections to notify when a nick comes online or goes offline.

use std::collections::{BTreeMap, HashMap};

use chat_protocol::Folded;

use crate::types::ConnectionId;

/// The MONITOR lists of all connections. A list is removed when its connection closes.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    /// The nicks that each connection monitors. Maps the case-folded nick to the client's spelling.
    nicks_by_connection: HashMap<ConnectionId, BTreeMap<String, String>>,
    pub(crate) watchers: HashMap<String, Vec<ConnectionId>>,
}

impl Monitors {
    pub(crate) fn add(&mut self, id: ConnectionId, nick: &str) {
        let folded = Folded::new(nick).as_str().to_owned();
        if self.nicks_by_connection.entry(id).or_default().insert(folded.clone(), nick.to_owned()).is_none() {
            self.watchers.entry(folded).or_default().push(id);
        }
    }

    pub(crate) fn remove(&mut self, id: ConnectionId, folded: &str) {
        if let Some(list) = self.nicks_by_connection.get_mut(&id) {
            list.remove(folded);
        }
        if let Some(watchers) = self.watchers.get_mut(folded) {
            watchers.retain(|other| *other != id);
            if watchers.is_empty() {
                self.watchers.remove(folded);
            }
        }
    }

    pub(crate) fn clear(&mut self, id: ConnectionId) {
        for folded in self.nicks_by_connection.remove(&id).unwrap_or_default().into_keys() {
            self.remove(id, &folded);
        }
    }

    pub(crate) fn list(&self, id: ConnectionId) -> Vec<String> {
        self.nicks_by_connection.get(&id).into_iter().flat_map(BTreeMap::values).cloned().collect()
    }
}
