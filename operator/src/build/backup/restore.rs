//! Job that writes a backup into a new room's store, or onto the volume of its first node, which then bootstraps the
//! room with it.

use k8s_openapi::api::{
    batch::v1::{Job, JobSpec},
    core::v1::PersistentVolumeClaim,
};

use super::{
    metadata_of,
    pod::{self, Task},
};
use crate::{
    api::Restore,
    build::{hash, node_pod, volumes},
    names,
    validate::{Room, Volume},
};

/// Long enough for a managed store to start.
const WAIT_FOR_STORE: &str = "1m";

pub(super) fn job(room: &Room, restore: &Restore) -> Job {
    let Restore { from, namespace, room: name, backup, resources } = restore;
    let folder =
        pod::folder(from, namespace.as_ref().unwrap_or(&room.namespace), name.as_ref().unwrap_or(&room.name));
    let (mut sources, mounts) = node_pod::config_and_log_volumes(room);
    sources.extend(room.volume().map(|_| volumes::claim(names::DATA_VOLUME, &first_claim(room))));
    let task = Task {
        args: vec![
            "restore".to_owned(),
            format!("--from={folder}/{}", backup.as_deref().unwrap_or_default()),
            format!("--config={}", node_pod::config_file()),
            "--if-empty".to_owned(),
            format!("--wait={WAIT_FOR_STORE}"),
        ],
        place: from,
        only_reads: true,
        resources: resources.as_ref(),
        env: node_pod::environment(room),
        volumes: sources,
        mounts,
        // It goes on by itself when a Secret was corrected, or the bucket is back.
        restart_policy: "OnFailure",
    };
    let template = pod::template(room, task);
    let mut metadata = metadata_of(room, names::restore_job(&room.name));
    metadata.annotations = Some([(names::TEMPLATE_ANNOTATION.into(), hash(&template))].into());
    Job {
        metadata,
        spec: Some(JobSpec { backoff_limit: Some(i32::MAX), template, ..JobSpec::default() }),
        status: None,
    }
}

/// The claim as the StatefulSet would create it.
pub(super) fn claim(room: &Room, volume: &Volume) -> PersistentVolumeClaim {
    let mut claim =
        volumes::claim_template(names::labels(&room.name), volume.class_name.as_ref(), &volume.size);
    claim.metadata.name = Some(first_claim(room));
    claim.metadata.namespace = Some(room.namespace.clone());
    claim
}

fn first_claim(room: &Room) -> String {
    names::claim(&names::pod(&room.name, 0))
}
