//! A worker's connections, indexed by ID, session, user and channel.

use std::collections::BTreeMap;

use chat_state::{
    ids::{ChannelId, SessionId, UserId},
    visits,
};

use crate::{
    connection::{Connection, output_buffer::OutputBuffer, subscribers::Subscribers},
    types::{ConnectionId, Identity},
};

/// A hash map with a fast, fixed-seed hasher. Hash flooding is not a risk, because the keys are IDs that the
/// server assigns.
type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::FixedState>;

const EXPECT_CONNECTION: &str = "the I/O layer has not removed the connection";

/// The connections that receive a line. A connection may be listed more than once.
#[derive(Default)]
pub(crate) struct Recipients {
    pub(crate) immediate: Vec<ConnectionId>,
    /// The connections to which the line may be written later, together with other lines.
    pub(crate) deferred: Vec<ConnectionId>,
}

impl<List: Into<Vec<ConnectionId>>> From<List> for Recipients {
    fn from(immediate: List) -> Self {
        Self { immediate: immediate.into(), deferred: Vec::new() }
    }
}

impl Recipients {
    pub(crate) fn is_empty(&self) -> bool {
        self.immediate.is_empty() && self.deferred.is_empty()
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&ConnectionId) -> bool) {
        self.immediate.retain(&keep);
        self.deferred.retain(&keep);
    }
}

/// The number of a channel's connections on this worker.
#[derive(Clone, Copy, Default)]
pub(crate) struct SubscriberCounts {
    pub(crate) all: usize,
    pub(crate) with_live_lists: usize,
}

/// Connections that must be sent a user's QUIT.
struct QuitWatchers {
    recipients: Recipients,
    /// The value of [`Connections::bind_count`] when the recipients were recorded. A connection that was bound later
    /// has only reused the ID of a recipient.
    bind_count: u64,
}

#[derive(Default)]
pub(crate) struct Connections {
    slots: Vec<Option<Box<Connection>>>,
    free: Vec<ConnectionId>,
    by_session: HashMap<SessionId, ConnectionId>,
    by_user: HashMap<UserId, Vec<ConnectionId>>,
    by_channel: HashMap<ChannelId, Subscribers>,
    /// For each user who is quitting, the connections that must be sent the QUIT message. Connections are
    /// added as each channel shard removes the user.
    quit_watchers: BTreeMap<UserId, Vec<QuitWatchers>>,
    /// Number of connections that have been bound to a session so far.
    bind_count: u64,
    /// For each slot, the value of `bind_count` after its latest connection was bound.
    bound_at: Vec<u64>,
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
        self.bound_at.push(0);
        ConnectionId(u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 connections"))
    }

    /// Removes a connection, which must already be unbound from its session. Its ID may be reused.
    pub(crate) fn remove(&mut self, id: ConnectionId) {
        if self.slots[id.0 as usize].take().is_some() {
            self.free.push(id);
        }
    }

    /// Iterates over the connections in every `step`th slot, starting at slot `first`.
    pub(crate) fn iter_strided(
        &self,
        first: usize,
        step: usize,
    ) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        self.slots.iter().enumerate().skip(first).step_by(step).filter_map(|(at, slot)| {
            let id = ConnectionId(u32::try_from(at).expect("connections are numbered by u32"));
            Some((id, slot.as_deref()?))
        })
    }

    pub(crate) fn output_buffers(&mut self) -> impl Iterator<Item = &mut OutputBuffer> {
        self.slots.iter_mut().flatten().map(|connection| connection.output.buffer_mut())
    }

    pub(crate) fn get(&self, id: ConnectionId) -> &Connection {
        self.find(id).expect(EXPECT_CONNECTION)
    }

    pub(crate) fn get_mut(&mut self, id: ConnectionId) -> &mut Connection {
        self.find_mut(id).expect(EXPECT_CONNECTION)
    }

    /// Returns the connection, or `None` if it has been removed.
    pub(crate) fn find(&self, id: ConnectionId) -> Option<&Connection> {
        self.slots[id.0 as usize].as_deref()
    }

    pub(crate) fn find_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.slots[id.0 as usize].as_deref_mut()
    }

    /// Associates a connection with its session and user.
    pub(crate) fn bind(&mut self, id: ConnectionId, identity: Identity) {
        self.bind_count += 1;
        self.bound_at[id.0 as usize] = self.bind_count;
        self.by_session.insert(identity.session, id);
        self.by_user.entry(identity.user).or_default().push(id);
    }

    /// Removes a connection from the session, user and channel indexes, so that it receives no more events.
    pub(crate) fn unbind(
        &mut self,
        id: ConnectionId,
        identity: Identity,
        channels: impl Iterator<Item = ChannelId>,
    ) {
        if self.by_session.get(&identity.session) == Some(&id) {
            self.by_session.remove(&identity.session);
        }
        if let Some(connections) = self.by_user.get_mut(&identity.user) {
            connections.retain(|other| *other != id);
            if connections.is_empty() {
                self.by_user.remove(&identity.user);
            }
        }
        for channel in channels {
            self.unsubscribe(id, channel);
        }
    }

    pub(crate) fn of_session(&self, session: SessionId) -> Option<ConnectionId> {
        self.by_session.get(&session).copied()
    }

    pub(crate) fn of_user(&self, user: UserId) -> &[ConnectionId] {
        self.by_user.get(&user).map_or(&[], Vec::as_slice)
    }

    /// Returns the connections of a channel's members.
    pub(crate) fn of_channel(&self, channel: ChannelId) -> &[ConnectionId] {
        let connections = self.by_channel.get(&channel).map_or(&[][..], Subscribers::all);
        visits::record(connections.len());
        connections
    }

    /// Returns those connections of a channel's members that do not request members on demand.
    pub(crate) fn with_live_lists(&self, channel: ChannelId) -> &[ConnectionId] {
        let connections = self.by_channel.get(&channel).map_or(&[][..], Subscribers::with_live_lists);
        visits::record(connections.len());
        connections
    }

    pub(crate) fn subscriber_counts(&self, channel: ChannelId) -> SubscriberCounts {
        self.by_channel.get(&channel).map_or_else(SubscriberCounts::default, |subscribers| SubscriberCounts {
            all: subscribers.all().len(),
            with_live_lists: subscribers.with_live_lists().len(),
        })
    }

    /// Subscribes a connection to a channel's events.
    pub(crate) fn subscribe(&mut self, id: ConnectionId, channel: ChannelId) {
        let lists = self.get(id).member_lists();
        self.by_channel.entry(channel).or_default().insert(id, lists);
    }

    fn unsubscribe(&mut self, id: ConnectionId, channel: ChannelId) {
        if let Some(subscribers) = self.by_channel.get_mut(&channel) {
            subscribers.remove(id);
            if subscribers.all().is_empty() {
                self.by_channel.remove(&channel);
            }
        }
    }

    /// Subscribes all connections of a user to a channel's events.
    pub(crate) fn subscribe_user(&mut self, user: UserId, channel: ChannelId) {
        for id in self.of_user(user).to_vec() {
            self.subscribe(id, channel);
        }
    }

    /// Unsubscribes all connections of a user from a channel's events.
    pub(crate) fn unsubscribe_user(&mut self, user: UserId, channel: ChannelId) {
        for id in self.of_user(user).to_vec() {
            self.unsubscribe(id, channel);
        }
    }

    /// Records that `recipients` must be sent a QUIT message for `user`.
    pub(crate) fn add_quit_watchers(&mut self, user: UserId, recipients: Recipients) {
        if !recipients.is_empty() {
            let watchers = QuitWatchers { recipients, bind_count: self.bind_count };
            self.quit_watchers.entry(user).or_default().push(watchers);
        }
    }

    /// Returns the connections that must be sent a QUIT message for `user`. Some of them may have been closed.
    pub(crate) fn take_quit_watchers(&mut self, user: UserId) -> Recipients {
        let mut all = Recipients::default();
        for QuitWatchers { mut recipients, bind_count } in
            self.quit_watchers.remove(&user).unwrap_or_default()
        {
            recipients.retain(|id| self.bound_at[id.0 as usize] <= bind_count);
            all.immediate.append(&mut recipients.immediate);
            all.deferred.append(&mut recipients.deferred);
        }
        all
    }

    /// Returns a new broadcast ID. Each recipient is marked with the ID to prevent duplicate delivery.
    pub(crate) fn next_broadcast_id(&mut self) -> u64 {
        self.broadcasts += 1;
        self.broadcasts
    }
}
