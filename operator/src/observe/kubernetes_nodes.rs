//! Finds the Kubernetes nodes that hold node-local volumes, and their state.
//!
//! A network volume is not tied to a Kubernetes node, even though its PVC records the node for which it was
//! provisioned. Only the PersistentVolume's node affinity says where the volume can be used.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::{Api, Client, ResourceExt};

use crate::{error::Error, names, pods};

/// The Kubernetes node to which a node-local volume is pinned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeHost {
    pub name: String,
    pub state: KubernetesNodeState,
}

/// State of a Kubernetes node that holds a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KubernetesNodeState {
    /// The Kubernetes node accepts new pods.
    Schedulable,
    /// The Kubernetes node currently accepts no pods because of a taint. `taint` is the taint's key.
    Tainted { taint: String },
    /// The Kubernetes node is permanently gone: its Node object was deleted or has the out-of-service taint.
    Gone,
    /// The state is unknown, because a namespace-scoped operator is not allowed to read Node objects.
    Forbidden,
}

impl KubernetesNodeState {
    fn from_node(node: Option<&Node>) -> Self {
        let Some(node) = node else { return Self::Gone };
        let taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
        let blocking = taints.filter(|taint| taint.effect != "PreferNoSchedule").map(|taint| &taint.key);
        if blocking.clone().any(|key| key == names::OUT_OF_SERVICE_TAINT) {
            return Self::Gone;
        }
        // Report any other taint before the cordon taint, because uncordoning alone would not help.
        let first = blocking.min_by_key(|key| *key == names::CORDON_TAINT);
        first.map_or(Self::Schedulable, |taint| Self::Tainted { taint: taint.clone() })
    }
}

/// Returns the name of the Kubernetes node for which a PVC's volume was provisioned.
fn selected_node(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.annotations().get(names::SELECTED_NODE_ANNOTATION).map(String::as_str)
}

/// Returns the Kubernetes node that a volume's node affinity pins it to, or `None` if the volume is not
/// pinned to a single node.
///
/// `selected_node` is the node for which the volume was provisioned. Some CSI drivers use their own hostname
/// label, so any label with that value counts as one.
fn pinned_node(volume: &PersistentVolume, selected_node: Option<&str>) -> Option<String> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    let [term] = &affinity.node_selector_terms[..] else { return None };
    term.match_expressions.iter().flatten().find_map(|expression| {
        let [value] = expression.values.as_deref()? else { return None };
        let is_host_label = expression.key == names::HOST_LABEL || Some(value.as_str()) == selected_node;
        (expression.operator == "In" && is_host_label).then(|| selected_node.unwrap_or(value).to_owned())
    })
}

/// Returns the Kubernetes nodes that hold the volumes of unschedulable pods, keyed by PVC name.
pub(super) async fn find_volume_hosts(
    client: &Client,
    pods: &[Arc<Pod>],
    claims: &[Arc<PersistentVolumeClaim>],
) -> Result<BTreeMap<String, VolumeHost>, Error> {
    let mut volume_hosts = BTreeMap::new();
    for pod in pods.iter().filter(|pod| pods::unschedulable_since(pod).is_some()) {
        let claim = names::pvc(&pod.name_any());
        let claim = claims.iter().find(|found| found.name_any() == claim);
        let Some(claim) = claim else { continue };
        let Some(volume) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref()) else { continue };
        let selected = selected_node(claim);
        let host = match Api::<PersistentVolume>::all(client.clone()).get_opt(volume).await {
            Ok(volume) => volume.and_then(|volume| pinned_node(&volume, selected)),
            Err(kube::Error::Api(status)) if status.code == 403 => selected.map(str::to_owned),
            Err(error) => return Err(Error::read("PersistentVolume", volume, error)),
        };
        let Some(name) = host else { continue };
        let state = match Api::<Node>::all(client.clone()).get_opt(&name).await {
            Ok(node) => KubernetesNodeState::from_node(node.as_ref()),
            Err(kube::Error::Api(status)) if status.code == 403 => KubernetesNodeState::Forbidden,
            Err(error) => return Err(Error::read("Node", &name, error)),
        };
        volume_hosts.insert(claim.name_any(), VolumeHost { name, state });
    }
    Ok(volume_hosts)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn host(taints: &serde_json::Value) -> KubernetesNodeState {
        KubernetesNodeState::from_node(Some(
            &serde_json::from_value(json!({"metadata": {}, "spec": {"taints": taints}})).unwrap(),
        ))
    }

    #[test]
    fn network_volume_is_not_pinned_to_a_kubernetes_node() {
        let host = |key: &str, value: &str| {
            let expressions = json!([{"key": key, "operator": "In", "values": [value]}]);
            let terms = json!([{"matchExpressions": expressions}]);
            let spec = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}});
            let volume = serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap();
            pinned_node(&volume, Some("node-1"))
        };
        assert_eq!(host("kubernetes.io/hostname", "node-1").as_deref(), Some("node-1"));
        assert_eq!(host("topology.topolvm.io/node", "node-1").as_deref(), Some("node-1"));
        assert_eq!(host("topology.ebs.csi.aws.com/zone", "eu-1a"), None);
        assert_eq!(pinned_node(&PersistentVolume::default(), Some("node-1")), None);
    }

    #[test]
    fn only_deleted_or_out_of_service_kubernetes_nodes_are_gone() {
        let unreachable = json!({"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"});
        let out = json!({"key": "node.kubernetes.io/out-of-service", "value": "x", "effect": "NoExecute"});
        assert_eq!(KubernetesNodeState::from_node(None), KubernetesNodeState::Gone);
        assert_eq!(host(&json!([unreachable, out])), KubernetesNodeState::Gone);
        let taint = "node.kubernetes.io/unreachable".to_owned();
        assert_eq!(host(&json!([unreachable])), KubernetesNodeState::Tainted { taint });
        assert_eq!(
            host(&json!([{"key": "busy", "effect": "PreferNoSchedule"}])),
            KubernetesNodeState::Schedulable
        );
        assert_eq!(host(&json!(null)), KubernetesNodeState::Schedulable);
    }
}
