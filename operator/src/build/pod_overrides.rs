//! Merges `spec.podTemplate` into the operator's own pod templates.

use k8s_openapi::{
    DeepMerge,
    api::core::v1::{Container, PodSpec, PodTemplateSpec, Toleration},
};

use crate::{names, validate::Room};

/// Merges `spec.podTemplate` into the chat nodes' pod template. Overrides for the Valkey container are
/// skipped.
pub(super) fn apply_to_nodes(mut template: PodTemplateSpec, room: &Room) -> PodTemplateSpec {
    let mut overrides = room.pod_template.clone();
    if let Some(spec) = &mut overrides.spec {
        spec.containers.retain(|container| container.name != names::STORE_CONTAINER);
    }
    merge(&mut template, overrides);
    template
}

/// Merges `spec.podTemplate` into the pod template of the operator-managed Valkey store.
///
/// Only the shared pod-level settings and the overrides for the Valkey container are applied.
pub(super) fn apply_to_store(mut template: PodTemplateSpec, room: &Room) -> PodTemplateSpec {
    let mut overrides = shared_overrides(room);
    overrides
        .spec
        .get_or_insert_default()
        .containers
        .extend(find_container(room, names::STORE_CONTAINER).cloned());
    merge(&mut template, overrides);
    template
}

/// Merges the shared pod-level settings from `spec.podTemplate` into the template of a backup or restore pod.
pub(super) fn apply_to_backup(mut template: PodTemplateSpec, room: &Room) -> PodTemplateSpec {
    let mut overrides = shared_overrides(room);
    // If every host runs a chat node, the nodes' anti-affinity would make this pod unschedulable.
    if let Some(affinity) = overrides.spec.as_mut().and_then(|spec| spec.affinity.as_mut()) {
        affinity.pod_anti_affinity = None;
    }
    merge(&mut template, overrides);
    template
}

/// Returns the parts of `spec.podTemplate` that apply to all of the room's pods: metadata, scheduling, DNS,
/// pull secrets and the security context.
fn shared_overrides(room: &Room) -> PodTemplateSpec {
    let PodTemplateSpec { metadata, spec } = room.pod_template.clone();
    let spec = spec.unwrap_or_default();
    let overrides = PodSpec {
        affinity: spec.affinity,
        dns_config: spec.dns_config,
        dns_policy: spec.dns_policy,
        image_pull_secrets: spec.image_pull_secrets,
        node_selector: spec.node_selector,
        priority_class_name: spec.priority_class_name,
        runtime_class_name: spec.runtime_class_name,
        scheduler_name: spec.scheduler_name,
        security_context: spec.security_context,
        tolerations: spec.tolerations,
        ..PodSpec::default()
    };
    PodTemplateSpec { metadata, spec: Some(overrides) }
}

fn merge(template: &mut PodTemplateSpec, mut overrides: PodTemplateSpec) {
    // Merge tolerations separately, because `merge_from` would replace the operator's list.
    if let (Some(into), Some(from)) = (&mut template.spec, &mut overrides.spec) {
        add_tolerations(into.tolerations.get_or_insert_default(), from.tolerations.take());
    }
    template.merge_from(overrides);
}

/// Adds the user's `overrides` to `tolerations`, replacing any toleration with the same key, effect and
/// value.
fn add_tolerations(tolerations: &mut Vec<Toleration>, overrides: Option<Vec<Toleration>>) {
    for toleration in overrides.into_iter().flatten() {
        let is_same = |other: &Toleration| other.key == toleration.key && other.effect == toleration.effect;
        tolerations.retain(|other| !is_same(other) || other.value != toleration.value);
        tolerations.push(toleration);
    }
}

/// Returns the container called `name` in the room's `spec.podTemplate`.
pub(super) fn find_container<'a>(room: &'a Room, name: &str) -> Option<&'a Container> {
    room.pod_template.spec.as_ref()?.containers.iter().find(|container| container.name == name)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::{
        build::{node_pod, store},
        observe::Observed,
        testing::{defaults, stateless_room},
        validate::{Defaults, Room, validate},
    };

    fn room(template: Value, defaults: &Defaults) -> Room {
        let mut room = stateless_room(1, &json!({"managed": {}}));
        room.spec.pod_template = serde_json::from_value(template).unwrap();
        validate(&room, &Observed::default(), defaults).unwrap()
    }

    fn pods(room: &Room) -> [Value; 2] {
        let store = store::stateful_set::build(room, room.managed_store().unwrap(), &Default::default());
        [json!(node_pod::template(room)), json!(store.spec.template)]
    }

    #[test]
    fn overrides_are_merged_into_node_and_store_pods() {
        let template = json!({
            "metadata": {"labels": {"team": "a"}, "annotations": {"scrape": "no"}},
            "spec": {
                "imagePullSecrets": [{"name": "registry"}],
                "nodeSelector": {"pool": "chat"},
                "priorityClassName": "high",
                "tolerations": [
                    {"key": "chat", "operator": "Exists"},
                    {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5},
                ],
                "containers": [
                    {"name": "chat-node", "env": [{"name": "TZ", "value": "UTC"}]},
                    {"name": "proxy", "image": "proxy:1"},
                ],
            },
        });
        for pod in pods(&room(template, &defaults())) {
            assert_eq!(
                (&pod["metadata"]["labels"]["team"], &pod["spec"]["priorityClassName"]),
                (&json!("a"), &json!("high"))
            );
            assert!(pod["metadata"]["labels"]["chatroom.dev/room"].is_string());
            assert_eq!(pod["spec"]["imagePullSecrets"], json!([{"name": "registry"}]));
            assert_eq!(pod["spec"]["nodeSelector"]["pool"], "chat");
            let tolerations = pod["spec"]["tolerations"].as_array().unwrap();
            let seconds = |taint: &str| {
                let all = tolerations.iter().filter(|toleration| toleration["key"] == taint);
                all.map(|toleration| toleration["tolerationSeconds"].as_i64()).collect::<Vec<_>>()
            };
            assert_eq!(seconds("node.kubernetes.io/not-ready"), [Some(5)]);
            assert_eq!(seconds("node.kubernetes.io/unreachable"), [Some(30)]);
            assert_eq!(seconds("chat"), [None]);
            let containers = pod["spec"]["containers"].as_array().unwrap();
            let names: Vec<_> =
                containers.iter().map(|container| container["name"].as_str().unwrap()).collect();
            assert!(matches!(names[..], ["chat-node", "proxy"] | ["store"]), "{names:?}");
            assert!(containers[0]["image"].is_string());
        }
    }

    #[test]
    fn user_resources_override_store_defaults() {
        let given = json!({"requests": {"memory": "4Gi"}, "limits": {"cpu": "40m"}});
        let template = json!({"spec": {"containers": [{"name": "store", "resources": given}]}});
        let [_, store] = pods(&room(template, &defaults()));
        let both = json!({"cpu": "40m", "memory": "4Gi"});
        assert_eq!(store["spec"]["containers"][0]["resources"], json!({"requests": both, "limits": both}));
    }

    #[test]
    fn pods_omit_user_ids_if_the_cluster_assigns_them() {
        let assigns = Defaults { cluster_assigns_users: true, ..defaults() };
        for pod in pods(&room(json!({}), &assigns)) {
            let context = &pod["spec"]["securityContext"];
            assert_eq!(context["runAsNonRoot"], true);
            for field in ["runAsUser", "runAsGroup", "fsGroup"] {
                assert!(context[field].is_null(), "{field}: {context}");
            }
        }
        for pod in pods(&room(json!({}), &defaults())) {
            assert_eq!(pod["spec"]["securityContext"]["fsGroup"], 65532);
        }
    }
}
