//! The connections that receive the events of one channel.

use chat_state::replay::MemberLists;

use crate::types::ConnectionId;

/// The connections of a channel's members on this worker.
///
/// The lists are sorted, so a connection is found by binary search. Moving the IDs that follow it takes about a
/// microsecond for 20,000 connections.
#[derive(Default)]
pub(super) struct Subscribers {
    all: Vec<ConnectionId>,
    /// The connections with [`MemberLists::Live`], which receive presence updates even in large channels.
    with_live_lists: Vec<ConnectionId>,
}

impl Subscribers {
    pub(super) fn all(&self) -> &[ConnectionId] {
        &self.all
    }

    pub(super) fn with_live_lists(&self) -> &[ConnectionId] {
        &self.with_live_lists
    }

    pub(super) fn insert(&mut self, id: ConnectionId, lists: MemberLists) {
        insert_sorted(&mut self.all, id);
        if lists == MemberLists::Live {
            insert_sorted(&mut self.with_live_lists, id);
        }
    }

    pub(super) fn remove(&mut self, id: ConnectionId) {
        for list in [&mut self.all, &mut self.with_live_lists] {
            if let Ok(at) = list.binary_search(&id) {
                list.remove(at);
            }
        }
    }
}

fn insert_sorted(list: &mut Vec<ConnectionId>, id: ConnectionId) {
    if let Err(at) = list.binary_search(&id) {
        list.insert(at, id);
    }
}
