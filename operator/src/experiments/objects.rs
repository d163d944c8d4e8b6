//! Builds the Kubernetes objects of an experiment: the Job, NetworkPolicy, ServiceAccount and RoleBinding.
//! All are owned by the experiment and are garbage-collected with it.

use std::collections::BTreeMap;

use api::{ChatExperiment, Resources, names};
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobSpec},
        core::v1::{
            Container, LocalObjectReference, PodSpec, PodTemplateSpec, ResourceRequirements, ServiceAccount,
        },
        networking::v1::{NetworkPolicy, NetworkPolicySpec},
        rbac::v1::{RoleBinding, RoleRef, Subject},
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta, OwnerReference},
};
use kube::{Resource, ResourceExt};
use serde_json::Value;
use workloads::{
    network_policy::{to_any_tcp_port, to_name_servers},
    template::{env, security},
};

use crate::reconcile::validate::Defaults;

/// Label that Kubernetes sets on the pods of a Job. Its value is the Job's name.
pub(super) const JOB_NAME_LABEL: &str = "batch.kubernetes.io/job-name";
/// Time for which a finished Job and its logs are retained, in seconds.
const FINISHED_JOB_TTL_SECONDS: i32 = 3_600;
/// Termination grace period of the experiment pod, in seconds. The pod uses this time to delete its
/// ChatRooms.
const TERMINATION_GRACE_SECONDS: i64 = 30;

fn metadata(experiment: &ChatExperiment, name: String) -> ObjectMeta {
    let owner = OwnerReference { controller: Some(true), ..owner(experiment) };
    ObjectMeta {
        name: Some(name),
        namespace: experiment.namespace(),
        labels: Some(labels(experiment)),
        owner_references: Some(vec![owner]),
        ..ObjectMeta::default()
    }
}

fn owner(experiment: &ChatExperiment) -> OwnerReference {
    experiment.owner_ref(&()).expect("a stored object has a name and a uid")
}

fn labels(experiment: &ChatExperiment) -> BTreeMap<String, String> {
    let mut labels = names::experiment_labels(&experiment.name_any());
    labels.insert(names::MANAGED_BY_LABEL.into(), names::OPERATOR.into());
    labels
}

pub(super) fn service_account(experiment: &ChatExperiment) -> ServiceAccount {
    ServiceAccount {
        metadata: metadata(experiment, names::experiment_service_account(&experiment.name_any())),
        ..ServiceAccount::default()
    }
}

/// Builds the NetworkPolicy that allows egress from the experiment pod.
///
/// The pod must reach DNS, the API server and its chat rooms, even in a default-deny namespace.
pub(super) fn network_policy(experiment: &ChatExperiment) -> NetworkPolicy {
    let name = experiment.name_any();
    NetworkPolicy {
        metadata: metadata(experiment, names::experiment_service_account(&name)),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(LabelSelector {
                match_labels: Some(names::experiment_labels(&name)),
                match_expressions: None,
            }),
            policy_types: Some(vec!["Egress".into()]),
            egress: Some(vec![to_name_servers(), to_any_tcp_port()]),
            ingress: None,
        }),
    }
}

/// Builds the RoleBinding that allows the experiment pod to create ChatRooms in its namespace.
pub(super) fn role_binding(experiment: &ChatExperiment, role: &str, is_cluster_role: bool) -> RoleBinding {
    let account = names::experiment_service_account(&experiment.name_any());
    RoleBinding {
        metadata: metadata(experiment, account.clone()),
        role_ref: RoleRef {
            api_group: Some("rbac.authorization.k8s.io".into()),
            kind: if is_cluster_role { "ClusterRole" } else { "Role" }.into(),
            name: role.into(),
        },
        subjects: Some(vec![Subject {
            kind: "ServiceAccount".into(),
            name: account,
            namespace: experiment.namespace(),
            api_group: None,
        }]),
    }
}

pub(super) fn job(experiment: &ChatExperiment, image: &str, defaults: &Defaults) -> Job {
    let name = experiment.name_any();
    let generation = experiment.metadata.generation.unwrap_or_default();
    let job_name = names::experiment_job(&name, generation);
    let container = Container {
        name: "chatctl".into(),
        image: Some(image.into()),
        command: Some(vec!["/chatctl".into()]),
        args: Some(vec!["experiment".into(), "job".into()]),
        env: Some(vec![
            env::value("EXPERIMENT", &name),
            env::value("JOB", &job_name),
            env::value("GENERATION", &generation.to_string()),
            env::from_pod_field("POD_NAMESPACE", "metadata.namespace"),
        ]),
        resources: Some(resources(experiment)),
        security_context: Some(security::container_context()),
        // The last log line contains the reason for a failure.
        termination_message_policy: Some("FallbackToLogsOnError".into()),
        ..Container::default()
    };
    let pod = PodSpec {
        service_account_name: Some(names::experiment_service_account(&name)),
        restart_policy: Some("Never".into()),
        enable_service_links: Some(false),
        termination_grace_period_seconds: Some(TERMINATION_GRACE_SECONDS),
        security_context: Some(security::pod_context(defaults.cluster_assigns_users)),
        image_pull_secrets: Some(pull_secrets(experiment, defaults)),
        node_selector: Some(names::linux_node_selector()),
        containers: vec![container],
        ..PodSpec::default()
    };
    Job {
        metadata: metadata(experiment, job_name),
        spec: Some(JobSpec {
            // A retry would restart the experiment from the beginning and produce different results.
            backoff_limit: Some(0),
            ttl_seconds_after_finished: Some(FINISHED_JOB_TTL_SECONDS),
            template: PodTemplateSpec {
                metadata: Some(ObjectMeta {
                    labels: Some(labels(experiment)),
                    annotations: Some(names::do_not_evict_annotations()),
                    ..ObjectMeta::default()
                }),
                spec: Some(pod),
            },
            ..JobSpec::default()
        }),
        status: None,
    }
}

fn resources(experiment: &ChatExperiment) -> ResourceRequirements {
    let configured = experiment.spec.all_loads().find_map(|load| load.resources.clone());
    configured.unwrap_or_else(|| Resources::with_requests("500m", "256Mi")).requirements()
}

/// Returns the image pull Secrets of the experiment pod: the operator's defaults, followed by the Secrets in
/// `spec.room.podTemplate`.
fn pull_secrets(experiment: &ChatExperiment, defaults: &Defaults) -> Vec<LocalObjectReference> {
    let own = experiment.spec.room.get("podTemplate");
    let own = own.and_then(|template| template.pointer("/spec/imagePullSecrets")?.as_array());
    let own = own.into_iter().flatten().filter_map(|secret| secret.get("name").and_then(Value::as_str));
    let all = defaults.image_pull_secrets.iter().map(String::as_str).chain(own);
    all.map(|name| LocalObjectReference { name: name.into() }).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing;

    fn experiment(room: &Value) -> ChatExperiment {
        serde_json::from_value(json!({
            "apiVersion": "chatroom.dev/v1alpha1", "kind": "ChatExperiment",
            "metadata": {"name": "crowd", "namespace": "team", "uid": "u", "generation": 3},
            "spec": {"room": room, "load": {"stages": []}, "arms": []},
        }))
        .unwrap()
    }

    #[test]
    fn pod_pulls_its_image_with_the_secrets_of_the_rooms() {
        let defaults = Defaults { image_pull_secrets: vec!["common".into()], ..testing::defaults() };
        let room = json!({"podTemplate": {"spec": {"imagePullSecrets": [{"name": "own"}]}}});
        let pod = |room| job(&experiment(&room), "x", &defaults).spec.unwrap().template.spec.unwrap();
        let names = |room| {
            let secrets = pod(room).image_pull_secrets.unwrap();
            secrets.into_iter().map(|secret| secret.name).collect::<Vec<_>>()
        };
        assert_eq!(names(room), ["common", "own"]);
        assert_eq!(names(json!({})), ["common"]);
    }

    #[test]
    fn pod_gets_the_resources_that_one_of_several_loads_sets() {
        let mut experiment = experiment(&json!({}));
        experiment.spec.load = None;
        let loads = json!([{"name": "a"}, {"name": "b", "resources": {"requests": {"cpu": "3"}}}]);
        experiment.spec.loads = serde_json::from_value(loads).unwrap();
        assert_eq!(resources(&experiment).requests.unwrap()["cpu"].0, "3");
    }

    #[test]
    fn objects_are_owned_by_the_experiment() {
        let experiment = experiment(&json!({}));
        let job = job(&experiment, "x", &testing::defaults());
        assert_eq!(job.name_any(), "crowd-3");
        let binding = role_binding(&experiment, "runner", true);
        for metadata in [job.metadata, service_account(&experiment).metadata, binding.metadata] {
            assert_eq!(metadata.owner_references.unwrap()[0].uid, "u");
            assert_eq!(metadata.namespace.as_deref(), Some("team"));
        }
        assert_eq!(binding.role_ref.kind, "ClusterRole");
    }
}
