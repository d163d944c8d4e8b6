//! The connections of a worker, by number, session, user and channel.

use std::collections::BTreeMap;

use chat_state::ids::{ChannelId, SessionId, UserId};

use crate::{
    connection::{Connection, output::Output},
    types::{ConnectionId, Identity},
};

/// The log assigns the keys, so no client can make them collide.
type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;

const FORGOTTEN: &str = "the I/O layer has not forgotten the connection";

#[derive(Default)]
pub(crate) struct Connections {
    slots: Vec<Option<Box<Connection>>>,
    free: Vec<ConnectionId>,
    by_session: HashMap<SessionId, ConnectionId>,
    by_user: HashMap<UserId, Vec<ConnectionId>>,
    by_channel: HashMap<ChannelId, Vec<ConnectionId>>,
    /// Connections that have to see the QUIT of a user whom some shards have already forgotten.
    quit_watchers: BTreeMap<UserId, Vec<ConnectionId>>,
    broadcasts: u64,
}

impl Connections {
    pub(crate) fn insert(&mut self, connection: Connection) -> ConnectionId {
        let connection = Some(Box::new(connection));
        if let Some(id) = self.free.pop() {
            self.slots[id.0 as usize] = connection;
            return id;
        }
        self.slots.push(connection);
        ConnectionId(u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 connections"))
    }

    /// Removes a connection that is bound to no session any more. Its number may be used again.
    pub(crate) fn remove(&mut self, id: ConnectionId) {
        if self.slots[id.0 as usize].take().is_some() {
            self.free.push(id);
        }
    }

    /// All connections with their numbers. Every `step`th slot from `first` on.
    pub(crate) fn every(
        &self,
        first: usize,
        step: usize,
    ) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        self.slots.iter().enumerate().skip(first).step_by(step).filter_map(|(at, slot)| {
            let id = ConnectionId(u32::try_from(at).expect("connections are numbered by u32"));
            Some((id, slot.as_deref()?))
        })
    }

    pub(crate) fn outputs(&mut self) -> impl Iterator<Item = &mut Output> {
        self.slots.iter_mut().flatten().map(|connection| &mut connection.output)
    }

    pub(crate) fn get(&self, id: ConnectionId) -> &Connection {
        self.find(id).expect(FORGOTTEN)
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> &mut Connection {
        self.find_mut(id).expect(FORGOTTEN)
    }

    /// The connection, unless the I/O layer has forgotten it.
    pub(crate) fn find(&self, id: ConnectionId) -> Option<&Connection> {
        self.slots[id.0 as usize].as_deref()
    }

    pub(crate) fn find_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.slots[id.0 as usize].as_deref_mut()
    }

    /// Assigns a connection to its session and user.
    pub(crate) fn bind(&mut self, id: ConnectionId, identity: Identity) {
        self.by_session.insert(identity.session, id);
        self.by_user.entry(identity.user).or_default().push(id);
    }

    /// Removes a connection from everything that is sent to its session, user and channels.
    pub(crate) fn unbind(
        &mut self,
        id: ConnectionId,
        identity: Identity,
        channels: impl Iterator<Item = ChannelId>,
    ) {
        if self.by_session.get(&identity.session) == Some(&id) {
            self.by_session.remove(&identity.session);
        }
        retain(&mut self.by_user, &identity.user, |other| *other != id);
        for channel in channels {
            retain(&mut self.by_channel, &channel, |other| *other != id);
        }
        for watchers in self.quit_watchers.values_mut() {
            watchers.retain(|other| *other != id);
        }
    }

    pub(crate) fn of_session(&self, session: SessionId) -> Option<ConnectionId> {
        self.by_session.get(&session).copied()
    }

    pub(crate) fn of_user(&self, user: UserId) -> &[ConnectionId] {
        self.by_user.get(&user).map_or(&[], Vec::as_slice)
    }

    /// The connections of a channel's members.
    pub(crate) fn of_channel(&self, channel: ChannelId) -> &[ConnectionId] {
        self.by_channel.get(&channel).map_or(&[], Vec::as_slice)
    }

    /// Sends a channel's events to the connection from now on.
    pub(crate) fn subscribe(&mut self, id: ConnectionId, channel: ChannelId) {
        let subscribed = self.by_channel.entry(channel).or_default();
        if !subscribed.contains(&id) {
            subscribed.push(id);
        }
    }

    /// Sends a channel's events to all connections of a user who joined it.
    pub(crate) fn subscribe_user(&mut self, user: UserId, channel: ChannelId) {
        if let Some(connections) = self.by_user.get(&user) {
            self.by_channel.entry(channel).or_default().extend(connections);
        }
    }

    /// Stops sending a channel's events to the user's connections.
    pub(crate) fn unsubscribe_user(&mut self, user: UserId, channel: ChannelId) {
        if let Some(leaving) = self.by_user.get(&user) {
            retain(&mut self.by_channel, &channel, |id| !leaving.contains(id));
        }
    }

    /// These connections, and the members of the channel, have to see the QUIT of a user.
    pub(crate) fn watch_quit(&mut self, user: UserId, watchers: impl IntoIterator<Item = ConnectionId>) {
        let all = self.quit_watchers.entry(user).or_default();
        all.extend(watchers);
        all.sort_unstable();
        all.dedup();
    }

    pub(crate) fn take_quit_watchers(&mut self, user: UserId) -> Vec<ConnectionId> {
        self.quit_watchers.remove(&user).unwrap_or_default()
    }

    /// A number for a broadcast, with which connections are marked that have received it.
    pub(crate) fn next_broadcast(&mut self) -> u64 {
        self.broadcasts += 1;
        self.broadcasts
    }
}

/// Keeps some of the connections under a key, and no empty list.
fn retain<K: Eq + std::hash::Hash>(
    lists: &mut HashMap<K, Vec<ConnectionId>>,
    key: &K,
    keep: impl Fn(&ConnectionId) -> bool,
) {
    if let Some(list) = lists.get_mut(key) {
        list.retain(keep);
        if list.is_empty() {
            lists.remove(key);
        }
    }
}
