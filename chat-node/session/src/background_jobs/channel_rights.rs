//! Keeps a user's memberships and ranks in sync with their sources.

use chat_state::ids::UserId;

use crate::{
    background_jobs::requests::{Job, JobRequests},
    room::RoomView,
};

/// Proposes a correction for each channel in which the user's rights differ from their sources. Returns whether there
/// is such a channel.
pub(super) fn sync_channel_rights(room: &RoomView, user: UserId, job_requests: &mut JobRequests<'_>) -> bool {
    let mut differs = false;
    for channel in room.replicas.channels_of(user) {
        if let Some(command) = room.member_sync_command(channel, user, None) {
            job_requests.request_once(Job::SyncMember(channel, user), channel.shard, command);
            differs = true;
        }
    }
    differs
}
