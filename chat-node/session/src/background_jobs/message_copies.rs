//! Copies direct messages to their senders' shards. Only needed at older feature levels.

use chat_state::{
    channels::{ChannelShard, CopyCursor, action::ServerAction},
    entry::Request,
    ids::{Position, ShardId},
};

use crate::{background_jobs::BackgroundJobs, room::RoomView};

impl BackgroundJobs {
    pub(super) fn copy_direct_messages(
        &mut self,
        room: &RoomView,
        mut requests: Vec<(ShardId, Request)>,
    ) -> Vec<(ShardId, Request)> {
        for source in room.replicas.channels() {
            if self.scanned_to.get(&source.shard()) == Some(&source.position()) {
                continue;
            }
            let mut is_complete = true;
            for dest in source.copy_targets() {
                is_complete &= self.request_copies(room, source, dest, &mut requests);
            }
            if is_complete {
                self.scanned_to.insert(source.shard(), source.position());
            }
        }
        requests
    }

    /// Adds to `requests` the commands that copy new direct messages from shard `source` to shard `dest`.
    ///
    /// Returns `true` if all new messages are covered, and `false` if it stopped at [`MAX_COPIES_PER_RUN`].
    fn request_copies(
        &mut self,
        room: &RoomView,
        source: &ChannelShard,
        dest: ShardId,
        requests: &mut Vec<(ShardId, Request)>,
    ) -> bool {
        let pair = (source.shard(), dest);
        let done = room.replicas.shard(dest).copy_cursor(source.shard());
        let from = self.copy_cursors.get(&pair).copied().unwrap_or(done).max(done);
        if from.position >= source.position() {
            return true;
        }
        let mut upto = CopyCursor { lineage: source.lineage(), position: source.position() };
        let mut is_complete = true;
        for (count, original) in source.pending_copies(dest, from).enumerate() {
            if count == MAX_COPIES_PER_RUN {
                upto.position = Position(original.cursor.position.0 - 1);
                is_complete = false;
                break;
            }
            let command = ServerAction::CopyDirectMessage(original).encode(room.replicas.shard(dest).level());
            requests.push((
                dest,
                Request { origin: None, directory_position: room.replicas.directory().position(), command },
            ));
        }
        self.copy_cursors.insert(pair, upto);
        is_complete
    }
}

/// Maximum number of direct messages that one run of the background job copies from one shard to another.
const MAX_COPIES_PER_RUN: usize = 256;
