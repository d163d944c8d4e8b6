//! Deployment of the log archiver, which continuously copies a room's log to the backup destination.

use contract::log_archive::SHUTDOWN_TIMEOUT;
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment},
        core::v1::{PodAffinityTerm, PodSpec, WeightedPodAffinityTerm},
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};

use super::{
    backup_metadata,
    pod::{self, PodOptions},
};
use crate::{
    api::{BackupLocation, BackupVolume},
    build::hash,
    names,
    validate::Room,
};

/// Termination grace period of the archiver: the time for its last uploads, plus a margin.
const GRACE_PERIOD_SECONDS: u64 = SHUTDOWN_TIMEOUT.as_secs() + 5;
/// The highest weight that Kubernetes allows for a scheduling preference.
const MAX_AFFINITY_WEIGHT: i32 = 100;

/// Builds the archiver's Deployment, or returns `None` if the room does not archive its log.
pub(super) fn deployment(room: &Room) -> Option<Deployment> {
    let backup = room.backup.as_ref()?;
    let max_lag = backup.max_archive_lag?;
    let mut options = PodOptions::for_upload(room, backup, "archive", "Always");
    options.args.push(format!("--max-lag={max_lag}"));
    let mut template = pod::template(room, options);
    let pod = template.spec.get_or_insert_default();
    pod.termination_grace_period_seconds = Some(GRACE_PERIOD_SECONDS.cast_signed());
    let archiver_label = (names::ARCHIVER_OF_LABEL.to_owned(), room.name.clone());
    let labels = template.metadata.get_or_insert_default().labels.get_or_insert_default();
    labels.extend([archiver_label.clone()]);
    if let BackupLocation::Volume(volume) = &backup.spec.to {
        labels.extend([volume_label(volume)]);
    }
    Some(Deployment {
        metadata: backup_metadata(room, names::archiver(&room.name)),
        spec: DeploymentSpec {
            replicas: Some(1),
            selector: selector(archiver_label),
            // `Recreate` would wait forever for a pod on a dead Kubernetes node. A surge would keep an archiver
            // with outdated settings running, and its reports would hide that the new archiver cannot start.
            strategy: Some(DeploymentStrategy {
                type_: Some("RollingUpdate".into()),
                rolling_update: Some(RollingUpdateDeployment {
                    max_surge: Some(IntOrString::Int(0)),
                    max_unavailable: Some(IntOrString::Int(1)),
                }),
            }),
            revision_history_limit: Some(0),
            template,
            ..DeploymentSpec::default()
        },
        status: None,
    })
}

/// Makes `pod` prefer the Kubernetes node on which any room's archiver has mounted `volume`.
///
/// A ReadWriteOnce volume can be attached to only one Kubernetes node. The affinity is not required, because
/// there may be no archiver, or its pod may be stuck on a dead Kubernetes node.
pub(super) fn add_volume_affinity(pod: &mut PodSpec, volume: &BackupVolume) {
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(selector(volume_label(volume))),
        topology_key: names::HOST_LABEL.into(),
        ..PodAffinityTerm::default()
    };
    let affinity = pod.affinity.get_or_insert_default().pod_affinity.get_or_insert_default();
    let preferences = affinity.preferred_during_scheduling_ignored_during_execution.get_or_insert_default();
    preferences.push(WeightedPodAffinityTerm { pod_affinity_term, weight: MAX_AFFINITY_WEIGHT });
}

fn volume_label(volume: &BackupVolume) -> (String, String) {
    (names::ARCHIVE_VOLUME_LABEL.into(), hash(&volume.claim_name))
}

fn selector(label: (String, String)) -> LabelSelector {
    LabelSelector { match_labels: Some([label].into()), ..LabelSelector::default() }
}
