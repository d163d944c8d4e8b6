//! Revision of the nodes' configuration, and how it reaches running nodes. A room's log accepts only
//! settings with a higher revision than its own.

use std::time::Duration;

use contract::config::NodeConfig;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::ResourceExt;

use super::{StatefulView, Step, Target, rollout, storage};
use crate::{build, names, nodes::NodeView, observe::Observed, pods, validate::Room};

pub const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const REFRESH_FOR: Duration = Duration::from_secs(30);
/// Twice the time that the kubelet needs for a refresh by itself.
const RESTART_AFTER: Duration = Duration::from_secs(180);

/// A pod that is annotated with a time, in seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refresh {
    pub pod: Target,
    pub at: u64,
}

/// Returns the revision of the room's settings: the current one, or a higher one if the settings
/// have changed.
///
/// It is a time in seconds, not the generation: a room that is deleted and recreated on its
/// retained volumes starts with generation 1 again, and its nodes would ignore the settings.
pub(super) fn revision(room: &Room, config_map: Option<&ConfigMap>, now: Timestamp) -> u64 {
    let stored = config_map.and_then(build::read_config);
    let now = u64::try_from(now.as_second()).unwrap_or_default();
    match stored.and_then(|config| Some((config.revision?, NodeConfig { revision: None, ..config }))) {
        Some((revision, stored)) if stored == room.config => revision,
        Some((revision, _)) => now.max(revision + 1),
        None => now,
    }
}

/// Returns the pods whose nodes could take over the configuration in the ConfigMap, and have not yet.
pub fn behind(observed: &Observed) -> impl Iterator<Item = (&Pod, u64)> {
    let stored = observed.objects.config_map.as_deref().and_then(build::read_config);
    let revision = stored.and_then(|config| config.revision).unwrap_or_default();
    observed.pods.iter().filter_map(move |pod| {
        let NodeView::Reported(status) = observed.nodes.get(pod.metadata.uid.as_ref()?)? else { return None };
        // A node that is starting reports 0.
        let own = status.config_revision.filter(|own| *own > 0)?;
        (own < revision && pod.metadata.deletion_timestamp.is_none()).then_some((pod.as_ref(), revision))
    })
}

/// Returns the pods whose files the kubelet is to refresh now. By itself it takes over a minute, but it does so at once
/// when a pod changes. It may not know the new ConfigMap yet, so that is repeated for a while.
pub(super) fn refreshes(observed: &Observed, now: Timestamp) -> Vec<Refresh> {
    let now = u64::try_from(now.as_second()).unwrap_or_default();
    let refresh = |(pod, revision): (&Pod, u64)| {
        let last = pod.annotations().get(names::REFRESHED_ANNOTATION).and_then(|at| at.parse::<u64>().ok());
        let is_due = last.is_none_or(|last| {
            last < revision
                || (now >= last + REFRESH_INTERVAL.as_secs() && now < revision + REFRESH_FOR.as_secs())
        });
        is_due.then(|| Refresh { pod: Target::of(pod), at: now.max(revision) })
    };
    behind(observed).filter_map(refresh).collect()
}

/// Restarts a node that does not take over its file. It may have started with a change that was taken back since, so no
/// rollout replaces it.
pub(super) fn restart(view: Option<&StatefulView<'_>>, observed: &Observed, now: Timestamp) -> Option<Step> {
    let (pod, revision) = behind(observed).next()?;
    let is_overdue = u64::try_from(now.as_second()).ok()? >= revision + RESTART_AFTER.as_secs();
    let can_spare = match view {
        Some(view) => rollout::can_restart(view, observed) && storage::deleted_claim(pod, observed).is_none(),
        None => {
            let serves = |pod: &Pod| pods::is_ready(pod) && pod.metadata.deletion_timestamp.is_none();
            super::upgrade::is_available(observed.objects.deployment.as_deref()?)
                && observed.pods.iter().all(|pod| serves(pod) || pods::is_lost(pod, now))
        }
    };
    (is_overdue && can_spare).then(|| Step::RestartNode { target: Target::of(pod) })
}
