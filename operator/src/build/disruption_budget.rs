//! PodDisruptionBudget: a drain of Kubernetes nodes evicts the nodes of a room one at a time, in
//! both modes. It waits while a shard lacks a copy of its split history.

use k8s_openapi::{
    api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    apimachinery::pkg::util::intstr::IntOrString,
};

use super::{BuildInputs, metadata};
use crate::{names, validate::Room};

/// A room with a single node has one too: it then blocks no eviction, and need not be created and
/// deleted when the number of nodes changes.
pub(super) fn build(room: &Room, build_inputs: &BuildInputs) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: metadata::of(room, names::disruption_budget(&room.name)),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(i32::from(!build_inputs.awaits_history))),
            selector: Some(metadata::selector(room)),
            unhealthy_pod_eviction_policy: Some(eviction_of_unready(room).into()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}

/// Eviction policy for pods that are not ready. A node without clients must not block the drain of
/// its Kubernetes node, unless other nodes need its vote: after an outage of the API server no pod
/// counts as ready, and they must not all be evicted at once. The budget of a room with a single
/// voter would never allow the eviction then.
fn eviction_of_unready(room: &Room) -> &'static str {
    if room.stateful().is_some_and(|stateful| stateful.voters() > 1) {
        "IfHealthyBudget"
    } else {
        "AlwaysAllow"
    }
}
