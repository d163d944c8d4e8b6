//! Writes this node's access policy to the log if it is newer than the room's.

use chat_features::Feature;
use chat_state::{
    command::{Command, DirectoryCommand},
    ids::ShardId,
};

use crate::{
    background_jobs::requests::{Job, JobRequests},
    room::RoomView,
};

pub(super) fn propose_access_policy(room: &RoomView, job_requests: &mut JobRequests<'_>) {
    let directory = room.replicas.directory();
    let (version, policy) = (room.configured_policy_version(), &room.config.access);
    let is_news = directory.access_policy().is_none_or(|(stored_version, stored)| {
        version.supersedes(stored_version, room.file_comparison_time_ms())
            && (version.revision != stored_version.revision || policy != stored)
    });
    if is_news && directory.level().supports(Feature::ReplicatedAccess) {
        let command = DirectoryCommand::SetAccessPolicy { version, policy: policy.clone().into() };
        let job = Job::AccessPolicy(version.revision, version.changed_at);
        job_requests.request_once(job, ShardId::DIRECTORY, Command::Directory(command));
    }
}
