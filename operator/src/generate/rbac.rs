//! RBAC rules of the operator, with the verbs that it needs and no others, and those of people.

use k8s_openapi::{
    api::rbac::v1::{ClusterRole, PolicyRule},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};

use crate::names;

/// Returns the rules for the namespaces of rooms.
pub(super) fn room_rules() -> Vec<PolicyRule> {
    vec![
        rule("chatroom.dev", &["chatrooms"], &["list", "watch"]),
        rule("chatroom.dev", &["chatrooms/status"], &["patch"]),
        rule("chatroom.dev", &["chatrooms/scale"], &["update"]),
        // Server-side apply creates and patches. `get` finds foreign objects with the same name. Adopting an
        // object changes its owner, for which OpenShift and others demand `delete`.
        rule(
            "",
            &["configmaps", "services", "serviceaccounts"],
            &["get", "list", "watch", "create", "patch", "delete"],
        ),
        // NetworkPolicies are deleted if a room no longer wants them.
        rule(
            "networking.k8s.io",
            &["networkpolicies"],
            &["get", "list", "watch", "create", "patch", "delete"],
        ),
        // A StatefulSet is deleted, without its pods, only to recreate it: for larger volumes, or
        // when an old template does not run.
        rule("apps", &["statefulsets"], &["get", "list", "watch", "create", "patch", "delete"]),
        rule("apps", &["deployments"], &["get", "list", "watch", "create", "patch", "delete"]),
        rule("policy", &["poddisruptionbudgets"], &["get", "list", "watch", "create", "patch", "delete"]),
        // The Secret with a managed store's password is created; those with certificates are
        // applied. The operator reads no Secret: it requests only the metadata in the response to a
        // patch.
        rule("", &["secrets"], &["create", "patch", "delete"]),
        // Pods are deleted only if they are stuck at an outdated revision, or were removed from
        // their room. They are patched with their deletion cost, or with the label of pods that
        // stand in for others.
        rule("", &["pods"], &["list", "watch", "patch", "delete"]),
        // Claims of removed or lost nodes are deleted unless the room retains its volumes. One is created
        // for a restore.
        rule("", &["persistentvolumeclaims"], &["list", "watch", "create", "patch", "delete"]),
        // Backups and restores.
        rule("batch", &["cronjobs", "jobs"], &["get", "list", "watch", "create", "patch", "delete"]),
        // An autoscaler that is aimed at a workload of a room would work against the operator.
        rule("autoscaling", &["horizontalpodautoscalers"], &["list", "watch"]),
        rule("discovery.k8s.io", &["endpointslices"], &["list", "watch"]),
        rule("events.k8s.io", &["events"], &["create", "patch"]),
        // The events of a StatefulSet say why it has no pods.
        rule("", &["events"], &["list"]),
    ]
}

/// Returns the additional rules of the operator of all namespaces. It checks which namespaces have
/// an operator of their own, where a waiting pod's volume is, and whether that Kubernetes node is
/// gone for good.
pub(super) fn cluster_rules() -> Vec<PolicyRule> {
    vec![
        // Not in a Role of the Lease's namespace, which kustomize would move away with all other objects.
        lease_rule(names::CLUSTER_LEASE),
        lease(names::NAMESPACE_LEASE, &["list", "watch"]),
        rule("", &["nodes", "persistentvolumes"], &["get"]),
    ]
}

/// Returns the operator's rules for running experiments, in the namespaces of rooms.
pub(super) fn experiment_rules() -> Vec<PolicyRule> {
    vec![
        rule("chatroom.dev", &["chatexperiments"], &["list", "watch"]),
        rule("chatroom.dev", &["chatexperiments/status"], &["patch"]),
        // The rooms of an experiment that was killed.
        rule("chatroom.dev", &["chatrooms"], &["delete"]),
        rule("rbac.authorization.k8s.io", &["rolebindings"], &["create", "patch"]),
    ]
}

/// Returns the rule that lets the operator give the pods of experiments their role, and no other.
pub(super) fn bind_rule(role: &str) -> PolicyRule {
    PolicyRule {
        resource_names: Some(vec![role.into()]),
        ..rule("rbac.authorization.k8s.io", &["clusterroles", "roles"], &["bind"])
    }
}

/// Returns the rules of the pods of experiments, each in the namespace of its experiment.
pub(super) fn experiment_pod_rules() -> Vec<PolicyRule> {
    vec![
        rule("chatroom.dev", &["chatexperiments"], &["get"]),
        rule("chatroom.dev", &["chatexperiments/status"], &["patch"]),
        // `patch` lets the autoscaler of a room begin together with the load.
        rule("chatroom.dev", &["chatrooms"], &["get", "create", "patch", "delete"]),
        rule("chatroom.dev", &["chatrooms/scale"], &["patch"]),
        rule("autoscaling", &["horizontalpodautoscalers"], &["get", "create"]),
        rule("batch", &["jobs"], &["get"]),
        rule("", &["pods"], &["list", "delete"]),
        rule("", &["configmaps"], &["create", "patch"]),
    ]
}

/// Returns the rule for the Lease of the leader election. The Lease is part of the install, so
/// that it is removed with it; the operator creates it if it is missing.
pub(super) fn lease_rule(name: &str) -> PolicyRule {
    lease(name, &["get", "patch", "create"])
}

/// Returns the roles for people. Kubernetes adds their rules to its own roles `view`, `edit` and `admin`.
pub(super) fn roles_for_people() -> [ClusterRole; 2] {
    const READ: [&str; 3] = ["get", "list", "watch"];
    let role = |name: &str, into: &[&str], rules| {
        let aggregated =
            into.iter().map(|role| (format!("rbac.authorization.k8s.io/aggregate-to-{role}"), "true".into()));
        let metadata = ObjectMeta {
            name: Some(name.into()),
            labels: Some(aggregated.collect()),
            ..ObjectMeta::default()
        };
        ClusterRole { metadata, rules: Some(rules), aggregation_rule: None }
    };
    let resources = ["chatrooms", "chatrooms/scale", "chatexperiments"];
    let statuses = ["chatrooms/status", "chatexperiments/status"];
    let read = rule("chatroom.dev", &[&resources[..], &statuses].concat(), &READ);
    let write =
        rule("chatroom.dev", &resources, &["create", "update", "patch", "delete", "deletecollection"]);
    [
        role("chatroom-view", &["view"], vec![read.clone()]),
        role("chatroom-edit", &["edit", "admin"], vec![read, write]),
    ]
}

/// Returns the rules for the Secret with the master key of all control ports: create it once, and
/// read it. Permission to create cannot be limited to a name.
pub(super) fn control_rules(name: &str) -> Vec<PolicyRule> {
    let resource_names = Some(vec![name.into()]);
    vec![
        PolicyRule { resource_names, ..rule("", &["secrets"], &["get"]) },
        rule("", &["secrets"], &["create"]),
    ]
}

fn lease(name: &str, verbs: &[&str]) -> PolicyRule {
    let resource_names = Some(vec![name.into()]);
    PolicyRule { resource_names, ..rule("coordination.k8s.io", &["leases"], verbs) }
}

fn rule(group: &str, resources: &[&str], verbs: &[&str]) -> PolicyRule {
    let texts = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
    PolicyRule {
        api_groups: Some(vec![group.into()]),
        resources: Some(texts(resources)),
        verbs: texts(verbs),
        ..PolicyRule::default()
    }
}
