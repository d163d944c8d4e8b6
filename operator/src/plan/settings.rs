//! Assigns revisions to the chat nodes' configuration, and makes running nodes load it. A room's log accepts
//! only settings whose revision is higher than its current revision.

use std::time::Duration;

use contract::config::NodeConfig;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::ResourceExt;

use super::{StatefulView, Step, Target, rollout, storage};
use crate::{build, names, nodes::NodeView, observe::Observed, pods, validate::Room};

pub const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Time after a configuration change during which the kubelet is repeatedly prompted to refresh the file.
const REFRESH_WINDOW: Duration = Duration::from_secs(30);
/// Time after which a chat node that has not loaded a new configuration is restarted. This is twice the time
/// that the kubelet needs to refresh a mounted ConfigMap on its own.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(180);

/// A request to annotate a pod with the Unix time `at` (in seconds), which makes the kubelet refresh the
/// pod's mounted configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigRefresh {
    pub pod: Target,
    pub at: u64,
}

/// Returns the revision of the room's settings: the current revision, or a higher one if the settings have
/// changed.
///
/// Revisions are Unix timestamps in seconds. The object's generation would not work: a room that is recreated
/// on its retained volumes starts at generation 1 again, so its nodes would ignore the settings.
pub(super) fn revision(room: &Room, config_map: Option<&ConfigMap>, now: Timestamp) -> u64 {
    let stored = config_map.and_then(build::read_config);
    let now = u64::try_from(now.as_second()).unwrap_or_default();
    match stored.and_then(|config| Some((config.revision?, NodeConfig { revision: None, ..config }))) {
        Some((revision, stored)) if stored == room.config => revision,
        Some((revision, _)) => now.max(revision + 1),
        None => now,
    }
}

/// Returns the pods whose chat nodes support live reloads but have not loaded the latest configuration yet.
/// Each pod is paired with the latest revision.
pub fn pods_with_stale_config(observed: &Observed) -> impl Iterator<Item = (&Pod, u64)> {
    let stored = observed.objects.config_map.as_deref().and_then(build::read_config);
    let revision = stored.and_then(|config| config.revision).unwrap_or_default();
    observed.pods.iter().filter_map(move |pod| {
        let NodeView::Reported(status) = observed.nodes.get(pod.metadata.uid.as_ref()?)? else { return None };
        // A node that is starting reports 0.
        let own = status.config_revision.filter(|own| *own > 0)?;
        (own < revision && pod.metadata.deletion_timestamp.is_none()).then_some((pod.as_ref(), revision))
    })
}

/// Returns the pods to annotate so that the kubelet refreshes their configuration file.
///
/// The kubelet takes over a minute on its own, but refreshes immediately when a pod changes. It may not have
/// seen the new ConfigMap yet, so the annotation is updated repeatedly for a short time.
pub(super) fn due_refreshes(observed: &Observed, now: Timestamp) -> Vec<ConfigRefresh> {
    let now = u64::try_from(now.as_second()).unwrap_or_default();
    let refresh = |(pod, revision): (&Pod, u64)| {
        let last = pod.annotations().get(names::REFRESHED_ANNOTATION).and_then(|at| at.parse::<u64>().ok());
        let is_due = last.is_none_or(|last| {
            last < revision
                || (now >= last + REFRESH_INTERVAL.as_secs() && now < revision + REFRESH_WINDOW.as_secs())
        });
        is_due.then(|| ConfigRefresh { pod: Target::from_object(pod), at: now.max(revision) })
    };
    pods_with_stale_config(observed).filter_map(refresh).collect()
}

/// Returns a step that restarts a chat node that has failed to reload its configuration in time. The node may
/// have started with a change that was later reverted, in which case no rollout would replace it.
pub(super) fn restart_stale_node(
    view: Option<&StatefulView<'_>>,
    observed: &Observed,
    now: Timestamp,
) -> Option<Step> {
    let (pod, revision) = pods_with_stale_config(observed).next()?;
    let is_overdue = u64::try_from(now.as_second()).ok()? >= revision + RELOAD_TIMEOUT.as_secs();
    let is_restart_safe = match view {
        Some(view) => {
            rollout::can_restart(view, observed) && storage::terminating_claim(pod, observed).is_none()
        }
        None => {
            let serves = |pod: &Pod| pods::is_ready(pod) && pod.metadata.deletion_timestamp.is_none();
            super::upgrade::is_deployment_rolled_out(observed.objects.deployment.as_deref()?)
                && observed.pods.iter().all(|pod| serves(pod) || pods::is_lost(pod, now))
        }
    };
    (is_overdue && is_restart_safe).then(|| Step::RestartNode { target: Target::from_object(pod) })
}
