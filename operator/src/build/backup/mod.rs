//! The objects that take a room's backups, and those that restore one. Their pods run the nodes' image.
//!
//! - `cron_job.rs` takes backups, `restore.rs` restores one; both run `pod.rs`.
//! - Their network: `service.rs`, `network_policy.rs`.

mod cron_job;
mod network_policy;
pub mod pod;
mod restore;
mod service;

use std::sync::Arc;

use k8s_openapi::{
    api::{
        batch::v1::{CronJob, Job},
        core::v1::{PersistentVolumeClaim, Service},
        networking::v1::{NetworkPolicy, NetworkPolicyPeer},
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta},
};

use super::metadata;
use crate::{names, validate::Room};

pub use cron_job::{KEEP_FLAG, KEEP_FOR_FLAG};
pub use restore::RestoreStage;

/// The Kubernetes objects that take and restore a room's backups. Each exists only while the room needs it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupObjects {
    pub cron_job: Option<Arc<CronJob>>,
    /// Headless Service through which backup pods reach the chat nodes' control ports.
    pub service: Option<Arc<Service>>,
    pub network_policy: Option<Arc<NetworkPolicy>>,
    pub restore_job: Option<Arc<Job>>,
    /// PVC of a stateful room's first node, into which a backup is restored. It is created but never updated.
    pub restore_claim: Option<Arc<PersistentVolumeClaim>>,
}

/// Builds the desired backup and restore objects of a room. `has_nodes` is whether any chat node could serve
/// a backup. If it is false, the CronJob is suspended.
pub fn objects(room: &Room, has_nodes: bool) -> BackupObjects {
    let (backup, restore) = (room.backup.as_ref(), room.pending_restore.as_ref());
    let has_policy = room.network_policy.enabled && (room.has_backup_clients() || restore.is_some());
    let history_job = || Some(restore::history_job(room, room.pending_history_restore.as_ref()?).into());
    BackupObjects {
        cron_job: backup.map(|backup| cron_job::build(room, backup, has_nodes).into()),
        service: room.has_backup_clients().then(|| service::build(room).into()),
        network_policy: has_policy.then(|| network_policy::build(room).into()),
        restore_job: restore.map(|restore| restore::job(room, restore).into()).or_else(history_job),
        restore_claim: restore.and(room.volume()).map(|volume| restore::claim(room, volume).into()),
    }
}

/// Returns a NetworkPolicy peer that selects the room's backup and restore pods.
pub(super) fn network_policy_peer(room: &Room) -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(selector(room)), ..NetworkPolicyPeer::default() }
}

fn selector(room: &Room) -> LabelSelector {
    LabelSelector { match_labels: Some(names::backup_pod_labels(&room.name)), ..LabelSelector::default() }
}

fn metadata_of(room: &Room, name: String) -> ObjectMeta {
    ObjectMeta { labels: Some(names::backup_labels(&room.name)), ..metadata::for_room(room, name) }
}
