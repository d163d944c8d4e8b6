//! Decides whether a changed configuration needs a restart of the nodes.

use contract::config::NodeConfig;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::{build, names, nodes::NodeView, observe::Observed};

/// Returns the hash for the pod template: the one that it has, if the running nodes can take over all that differs.
pub(super) fn config_hash(config: &NodeConfig, observed: &Observed) -> String {
    // A node that has not answered yet is judged when it has.
    let reads_only_at_start =
        |view: &NodeView| matches!(view, NodeView::Reported(status) if status.config_revision.is_none());
    match present(observed) {
        Some((hash, fixed))
            if fixed == build::hash(&config.fixed_part())
                && !observed.nodes.values().any(reads_only_at_start) =>
        {
            hash
        }
        _ => build::hash(config),
    }
}

/// The hash that pods get at present, and that of the fixed part of their configuration.
fn present(observed: &Observed) -> Option<(String, String)> {
    let annotation = |of: &ObjectMeta, key: &str| of.annotations.as_ref()?.get(key).cloned();
    let objects = &observed.objects;
    let set = objects.stateful_set.as_ref().map(|set| (&set.metadata, &set.spec.template));
    let deployment =
        objects.deployment.as_ref().map(|deployment| (&deployment.metadata, &deployment.spec.template));
    if let Some((workload, template)) = set.or(deployment) {
        let hash = annotation(template.metadata.as_ref()?, names::CONFIG_ANNOTATION)?;
        return Some((hash, annotation(workload, names::FIXED_CONFIG_ANNOTATION)?));
    }
    // A StatefulSet is being recreated around its pods, perhaps in the middle of a rollout.
    let mut hashes = observed.pods.iter().map(|pod| annotation(&pod.metadata, names::CONFIG_ANNOTATION));
    let hash = hashes.next()?.filter(|first| hashes.all(|other| other.as_ref() == Some(first)))?;
    Some((hash, build::hash(&build::read_config(objects.config_map.as_deref()?)?.fixed_part())))
}
