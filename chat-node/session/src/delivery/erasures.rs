//! Notifies clients of conversations in which messages were erased, so that they can reload the history.

use std::collections::{BTreeMap, BTreeSet};

use chat_protocol::Capability;
use chat_state::{
    event::EventKind,
    ids::{Position, ShardId, UserId},
    replay_buffer::Audience,
};

use crate::{clients::Clients, room::RoomView, types::ConnectionId};

/// Notifies the clients in the affected conversations that a deleted account's messages were erased.
/// `kind` is the erasure event.
///
/// If `only` is set, only that connection is notified.
pub(crate) fn announce_erasure(
    room: &RoomView,
    clients: &mut Clients,
    kind: &EventKind,
    only: Option<(ConnectionId, UserId)>,
) {
    let EventKind::MessagesErased { channels, readers } = kind else { return };
    let mut notes = BTreeSet::new();
    for channel in channels.iter().filter_map(|id| room.replicas.channel_by_id(*id)) {
        let told = match only {
            Some((id, user)) => channel.member(user).map(|_| id).into_iter().collect(),
            None => clients.connections.of_channel(channel.id).to_vec(),
        };
        notes.extend(told.into_iter().map(|id| (id, channel.name.clone())));
    }
    for (person, nick) in readers {
        let users = room.replicas.users_of_person(*person);
        let told = users.iter().flat_map(|user| clients.connections.of_user(*user));
        notes.extend(
            told.filter(|id| only.is_none_or(|(only, _)| only == **id)).map(|id| (*id, nick.clone())),
        );
    }
    for (id, target) in notes {
        let connection = clients.connections.get(id);
        if connection.has(Capability::ChatHistory) && connection.has(Capability::StandardReplies) {
            let text = "Messages of a deleted account were erased";
            clients.for_connection(room, id).send_standard_reply(
                "NOTE",
                "CHATHISTORY",
                "ERASED",
                &[&target],
                text,
            );
        }
    }
}

/// Notifies a client that resumed its session of the messages that were erased while it was disconnected.
///
/// `seen` holds the position of the last event that the client received from each shard.
pub(crate) fn announce_missed_erasures(
    room: &RoomView,
    clients: &mut Clients,
    id: ConnectionId,
    user: UserId,
    seen: &BTreeMap<ShardId, Position>,
) {
    let concerned = BTreeSet::from([Audience::Erasures]);
    let missed = room.replicas.channels().iter().flat_map(|shard| {
        let after = seen.get(&shard.shard()).copied().unwrap_or_default();
        shard.replay_buffer().events_for(after, &concerned)
    });
    for found in missed {
        announce_erasure(room, clients, &found.event.kind, Some((id, user)));
    }
}
