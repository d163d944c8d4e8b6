//! PodDisruptionBudget that limits evictions to one chat node at a time, in both modes. It blocks all
//! evictions while a shard is missing a copy of its split history.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::util::intstr::IntOrString,
};

use super::{BuildInputs, metadata};
use crate::{names, validate::Room};

/// Builds the room's PodDisruptionBudget.
///
/// Single-node rooms get a budget too. It blocks no eviction there, and need not be created or deleted when
/// the room scales.
pub(super) fn build(room: &Room, build_inputs: &BuildInputs) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: metadata::for_room(room, names::disruption_budget(&room.name)),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(i32::from(!build_inputs.awaits_history))),
            selector: Some(metadata::selector(room)),
            unhealthy_pod_eviction_policy: Some(unhealthy_pod_eviction_policy(room).into()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}

/// Returns the `unhealthyPodEvictionPolicy` for the room's pods.
///
/// An unready pod has no clients and should not block a drain, unless other Raft members need its vote. After
/// an API server outage no pod counts as ready, and the voters must not all be evicted at once. A room with a
/// single voter uses `AlwaysAllow`, because its budget would otherwise never allow the eviction.
fn unhealthy_pod_eviction_policy(room: &Room) -> &'static str {
    if room.stateful().is_some_and(|stateful| stateful.voters() > 1) {
        "IfHealthyBudget"
    } else {
        "AlwaysAllow"
    }
}
