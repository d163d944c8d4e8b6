//! Model of the Kubernetes nodes: which volumes they hold, and what happens to pods if one is down.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use super::Model;
use crate::{
    names,
    observe::{KubernetesNodeState, VolumeHost},
    pods,
};

/// Returns the name of the Kubernetes node that holds a PVC's volume.
pub(super) fn kubernetes_node_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.annotations().get(names::SELECTED_NODE_ANNOTATION).map(String::as_str)
}

/// Number of Kubernetes nodes.
const HOST_COUNT: i32 = 4;

impl Model {
    /// Chooses the live Kubernetes node with the fewest pods as the location of `pod`'s new volume. Pods that
    /// temporarily replace a lost pod are not counted.
    pub(super) fn choose_host(&self, pod: &str) -> String {
        let ordinal = names::ordinal("lounge", pod).unwrap_or_default();
        let host = |number: i32| format!("host-{}", number % HOST_COUNT);
        let candidates =
            (ordinal..ordinal + HOST_COUNT).map(host).filter(|host| !self.hosts_down.contains(host));
        let permanent =
            self.observed.pods.iter().filter(|pod| !pod.labels().contains_key(names::REPLACEMENT_POD_LABEL));
        let permanent: BTreeSet<_> = permanent.map(|pod| names::pvc(&pod.name_any())).collect();
        let pods = |host: &String| {
            let claims =
                self.observed.claims.iter().filter(|claim| kubernetes_node_of(claim) == Some(host.as_str()));
            claims.filter(|claim| permanent.contains(&claim.name_any())).count()
        };
        candidates.min_by_key(pods).unwrap_or_else(|| host(ordinal))
    }

    /// Returns the name of the Kubernetes node that a pod runs on, which is the node that holds its volume.
    pub(super) fn host_of_pod(&self, pod: &str) -> String {
        let claim = names::pvc(pod);
        let claim = self.observed.claims.iter().find(|found| found.name_any() == claim);
        claim.and_then(|claim| kubernetes_node_of(claim)).map_or_else(|| self.choose_host(pod), str::to_owned)
    }

    pub(super) fn is_host_down(&self, pod: &Pod) -> bool {
        self.hosts_down.contains(&self.host_of_pod(&pod.name_any()))
    }

    /// Returns whether the Node object of `host` has been deleted. The object is recreated when the host
    /// comes back up.
    pub(super) fn is_host_deleted(&self, host: &str) -> bool {
        self.hosts_down.contains(host) && self.hosts_deleted.contains(host)
    }

    /// Takes a Kubernetes node down, and lets its chat nodes stop reporting.
    pub(crate) fn fail_host(&mut self, host: &str) {
        self.hosts_down.insert(host.into());
        self.step_stateful_kubelets();
    }

    /// Simulates an administrator deleting the Node object of a host that is down. The host's pods are
    /// removed, so that they can be recreated.
    pub(crate) fn delete_host(&mut self, host: &str) {
        if !self.hosts_down.contains(host) {
            return;
        }
        self.hosts_deleted.insert(host.into());
        for pod in self.observed.pods.clone() {
            if self.host_of_pod(&pod.name_any()) == host {
                self.remove_pod(&pod);
            }
        }
    }

    /// Returns whether every shard would keep its quorum if the Kubernetes node `host` failed.
    pub(crate) fn keeps_quorum_without_host(&self, host: &str) -> bool {
        let pods_on_host =
            self.observed.pods.iter().map(|pod| pod.name_any()).filter(|pod| self.host_of_pod(pod) == host);
        let claims: Vec<_> = pods_on_host.map(|pod| names::pvc(&pod)).collect();
        let claims: Vec<_> = claims.iter().map(String::as_str).collect();
        self.cluster.keeps_quorum_without(&claims, &self.running_nodes())
    }

    /// Returns the Kubernetes nodes without which a majority of each shard's voters still have their volumes.
    /// The chat nodes do not have to be running.
    pub(crate) fn dispensable_hosts(&self) -> Vec<String> {
        let keeps_majority = |host: &String| {
            let claims = self.observed.claims.iter().filter(|claim| kubernetes_node_of(claim) != Some(host));
            let disks: Vec<_> =
                claims.filter_map(|claim| self.cluster.disks.get(&claim.name_any())).collect();
            self.cluster.groups.iter().all(|group| {
                2 * disks.iter().filter(|disk| group.voters.contains(&disk.member)).count()
                    > group.voters.len()
            })
        };
        (0..HOST_COUNT).map(|number| format!("host-{number}")).filter(keeps_majority).collect()
    }

    /// Brings all Kubernetes nodes up again.
    pub(crate) fn restore_all_hosts(&mut self) {
        self.hosts_down.clear();
        self.hosts_deleted.clear();
    }

    /// Returns the name and state of the Kubernetes node that holds each unschedulable pod's volume, keyed by
    /// PVC name.
    pub(super) fn volume_hosts(&self) -> BTreeMap<String, VolumeHost> {
        let unschedulable = self.observed.pods.iter().filter(|pod| pods::unschedulable_since(pod).is_some());
        let state = |host: &String| match () {
            () if !self.can_read_nodes => KubernetesNodeState::Forbidden,
            () if self.is_host_deleted(host) => KubernetesNodeState::Gone,
            () if self.hosts_down.contains(host) => {
                KubernetesNodeState::Tainted { taint: "node.kubernetes.io/unreachable".into() }
            }
            () => KubernetesNodeState::Schedulable,
        };
        let host_of = |pod: &std::sync::Arc<Pod>| {
            let name = self.host_of_pod(&pod.name_any());
            (names::pvc(&pod.name_any()), VolumeHost { state: state(&name), name })
        };
        unschedulable.map(host_of).collect()
    }
}
