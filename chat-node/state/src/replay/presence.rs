//! Decides whose presence a replay includes, and finds the changes of those users.
//!
//! *Presence* is the joins, parts and quits of other users, their typing notifications, and changes of their nick, away
//! status, real name or account.

use std::collections::BTreeSet;

use super::membership_changes;
use crate::{
    channels::ChannelShard,
    directory::Directory,
    ids::{ChannelId, Position, UserId},
    replay_buffer::{Audience, FoundEvent},
};

/// Approximate maximum number of joins and parts to replay for a large channel. If there are more, the channel's
/// presence is not replayed.
const MAX_REPLAYED_MEMBERSHIP_CHANGES: usize = 1_000;

/// Approximate number of missed user changes up to which a replay reads all of them. With more changes, it looks up
/// only those of the users who share a channel with the resuming user.
const MAX_SCANNED_USER_CHANGES: usize = 256;

/// How a client learns the members of large channels and auditoriums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberLists {
    /// The client receives a list when it joins, and keeps the list current from presence updates.
    Live,
    /// The client requests members when it needs them, and receives no presence updates.
    OnDemand,
}

/// Returns whether a replay that starts after position `after` includes the presence of the members of `channel`.
pub(super) fn replays_presence(
    shard: &ChannelShard,
    channel: ChannelId,
    after: Position,
    lists: MemberLists,
) -> bool {
    let Some(found) = shard.channel(channel) else { return true };
    if found.is_auditorium() {
        return false;
    }
    if !found.is_large() {
        return true;
    }
    let change_count =
        || shard.replay_buffer().approximate_count(after, Audience::ChannelMembership(channel));
    lists == MemberLists::Live && change_count() <= MAX_REPLAYED_MEMBERSHIP_CHANGES
}

/// Returns the events of the directory shard after position `after` that may concern `user`: the user's own events, and
/// at least the changes of everyone who is or was in one of `channels`.
pub(super) fn missed_directory_events<'a>(
    directory: &'a Directory,
    user: UserId,
    after: Position,
    channels: &[(&ChannelShard, ChannelId)],
) -> Vec<FoundEvent<'a>> {
    let buffer = directory.replay_buffer();
    let mut audiences = BTreeSet::from([Audience::User(user), Audience::ChangesOf(user)]);
    let change_count = buffer.approximate_count(after, Audience::UserChanges);
    let is_lookup_cheaper =
        || change_count > MAX_SCANNED_USER_CHANGES && estimate_peers(channels) < change_count;
    if channels.is_empty() || is_lookup_cheaper() {
        for (shard, channel) in channels {
            audiences.extend(present_and_former_members(shard, *channel).map(Audience::ChangesOf));
        }
    } else {
        audiences.insert(Audience::UserChanges);
    }
    buffer.events_for(after, &audiences)
}

/// Estimates how many users [`present_and_former_members`] returns for all of `channels`.
fn estimate_peers(channels: &[(&ChannelShard, ChannelId)]) -> usize {
    let estimate = |(shard, channel): &(&ChannelShard, ChannelId)| {
        let present = shard.channel(*channel).map_or(0, |found| found.members.len());
        present + shard.replay_buffer().approximate_count(Position(0), Audience::ChannelMembership(*channel))
    };
    channels.iter().map(estimate).sum()
}

/// Returns the members of `channel`, and the users whose join or departure is in the replay buffer. May repeat a user.
fn present_and_former_members(shard: &ChannelShard, channel: ChannelId) -> impl Iterator<Item = UserId> {
    let present = shard.channel(channel).into_iter().flat_map(|found| found.members.users());
    let audiences = BTreeSet::from([Audience::ChannelMembership(channel), Audience::ChannelKicks(channel)]);
    let events = shard.replay_buffer().events_for(Position(0), &audiences);
    let changes = events.into_iter().flat_map(|found| membership_changes(found.event));
    present.chain(changes.map(|(user, ..)| user))
}
