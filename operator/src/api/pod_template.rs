//! `ChatRoom.spec.podTemplate`: what Kubernetes should know about the pods.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::shared_schemas;

/// Additions to the pods of the room, in the form of a pod template: pull secrets, scheduling,
/// priority, labels, annotations, security context, environment variables, sidecars, volumes. They
/// are merged into the pods of the nodes. A managed store and the pods of backups get all but the
/// containers and volumes.
/// A change triggers a rollout of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct PodTemplate {
    /// Labels and annotations of the pods.
    pub metadata: PodMetadata,

    /// Fields of a pod's spec, as in `kubectl explain pod.spec`. Lists of named elements are merged by name:
    /// an element `chat-node` in `containers` adds to the node's own container. Fields that the operator's
    /// guarantees depend on cannot be set here.
    #[serde(skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "shared_schemas::any_object")]
    pub spec: Map<String, Value>,
}

/// Labels and annotations of the pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct PodMetadata {
    /// Labels of the pods, in addition to the operator's own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,

    /// Annotations of the pods, in addition to the operator's own.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}
