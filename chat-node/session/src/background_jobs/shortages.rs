//! Tells the other nodes whether this node is short of memory or storage.

use chat_features::Feature;
use chat_state::{
    command::{Command, DirectoryCommand},
    ids::{Incarnation, ShardId},
};

use crate::{
    background_jobs::requests::{Job, JobRequests},
    room::RoomView,
};

/// Proposes this node's shortage if the directory shard has another value for the node.
pub(super) fn report_memory_shortage(room: &RoomView, node: Incarnation, job_requests: &mut JobRequests<'_>) {
    let (directory, shortage) = (room.replicas.directory(), room.memory_pressure().shortage());
    let reported = directory.memory_shortages().get(&node).copied();
    if shortage != reported && directory.level().supports(Feature::MemoryShortages) {
        // The earlier request has taken effect, so a return to that value must not wait for the retry delay.
        job_requests.requested_at.remove(&Job::MemoryShortage(reported));
        let command = Command::Directory(DirectoryCommand::SetMemoryShortage(shortage));
        job_requests.request_once(Job::MemoryShortage(shortage), ShardId::DIRECTORY, command);
    }
}

/// Like [`report_memory_shortage`], for the disk or store.
pub(super) fn report_storage_shortage(
    room: &RoomView,
    node: Incarnation,
    job_requests: &mut JobRequests<'_>,
) {
    let (directory, shortage) = (room.replicas.directory(), room.storage_shortage);
    let reported = directory.storage_shortages().get(&node).copied();
    if shortage != reported && directory.level().supports(Feature::StorageShortages) {
        job_requests.requested_at.remove(&Job::StorageShortage(reported));
        let command = Command::Directory(DirectoryCommand::SetStorageShortage(shortage));
        job_requests.request_once(Job::StorageShortage(shortage), ShardId::DIRECTORY, command);
    }
}
