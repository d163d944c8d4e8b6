//! An arm of a ChatExperiment: a room, and what scales it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{DurationText, experiment::one, shared_schemas};

/// A room of an experiment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "!has(self.policy)",
    "message": "a cluster runs no program of an experiment: use `chatctl experiment run` or `simulate` for an arm with a policy"
}]))]
pub struct Arm {
    /// Name of the arm in the results.
    #[schemars(length(min = 1, max = 100))]
    pub name: String,

    /// Additions to `spec.room`, and changes of it: fields of a ChatRoom's spec. `replicas` is a
    /// fixed number of nodes, and `autoscaling` the built-in autoscaler.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "shared_schemas::any_object")]
    pub room: Map<String, Value>,

    /// A HorizontalPodAutoscaler that scales the room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hpa: Option<Hpa>,

    /// A program that scales the room. It runs only on the user's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Program>,

    /// An autoscaler that knows the future: exactly the nodes that the clients need, each started just in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hindsight: Option<Hindsight>,

    /// Replaces `spec.nodeStart` for this arm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_start: Option<NodeStart>,
}

/// A HorizontalPodAutoscaler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.cpuPercent) != has(self.connectionsPerNode)",
    "message": "set exactly one of cpuPercent and connectionsPerNode"
}]))]
pub struct Hpa {
    /// Minimum number of nodes.
    #[serde(default = "one")]
    #[schemars(range(min = 1))]
    pub min_replicas: u32,

    /// Maximum number of nodes.
    #[schemars(range(min = 1))]
    pub max_replicas: u32,

    /// Target for the CPU of the nodes, in percent of the CPU request. Needs a cluster with a metrics server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub cpu_percent: Option<u32>,

    /// Target for the average number of connections. Clusters have no such metric by themselves, so the
    /// autoscaler is emulated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub connections_per_node: Option<u32>,

    /// How long fewer nodes must have been enough before the room scales down, such as 5m; at most 1h. In a
    /// HorizontalPodAutoscaler this is `behavior.scaleDown.stabilizationWindowSeconds`.
    #[serde(default = "five_minutes")]
    pub scale_down_stabilization: DurationText,

    /// As in a HorizontalPodAutoscaler, with the same defaults. Set its `scaleDown.stabilizationWindowSeconds` or
    /// `scaleDownStabilization`, not both.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behavior: Option<HpaBehavior>,

    /// A HorizontalPodAutoscaler without any `behavior`, which grows to at most twice its size or 4 at a time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_behavior: bool,

    /// The type of the metric for `connectionsPerNode`: `External`, the default, is the sum of the room, as with
    /// KEDA. `Pods` is that of each pod, as with the Prometheus adapter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric_type: Option<HpaMetric>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HpaMetric {
    External,
    Pods,
}

/// How fast a HorizontalPodAutoscaler changes the number of nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HpaBehavior {
    /// Rules for growing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale_up: Option<HpaRules>,

    /// Rules for shrinking.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale_down: Option<HpaRules>,
}

/// The rules of one direction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HpaRules {
    /// How long the change must have been recommended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 3_600))]
    pub stabilization_window_seconds: Option<u32>,

    /// Which of the policies counts: the one that allows the largest change, the smallest, or no change at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub select_policy: Option<HpaSelect>,

    /// Limits for the change within a period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 20))]
    pub policies: Option<Vec<HpaPolicy>>,

    /// Relative distance from the target that changes nothing, such as 0.05 or 50m; 0.1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "shared_schemas::any_value")]
    pub tolerance: Option<Tolerance>,
}

/// A quantity of Kubernetes that may be a fraction without quotes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged, expecting = "must be a number such as 0.05")]
pub enum Tolerance {
    Number(f64),
    Text(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HpaSelect {
    Max,
    Min,
    Disabled,
}

/// A limit for the change within a period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HpaPolicy {
    /// The unit of `value`.
    #[serde(rename = "type")]
    pub type_: HpaPolicyType,

    /// The largest change.
    #[schemars(range(min = 1))]
    pub value: u32,

    /// Length of the period.
    #[schemars(range(min = 1, max = 1_800))]
    pub period_seconds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HpaPolicyType {
    Pods,
    Percent,
}

/// A program that reads one observation a line, as JSON, and answers each with a line that has the number of nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Program {
    /// The program and its arguments. It starts in the directory of the experiment's file.
    #[schemars(length(min = 1, max = 100))]
    pub command: Vec<String>,

    /// Minimum number of nodes.
    #[serde(default = "one")]
    #[schemars(range(min = 1))]
    pub min_replicas: u32,

    /// Maximum number of nodes.
    #[schemars(range(min = 1))]
    pub max_replicas: u32,

    /// Settings of the program, which it gets with each observation.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "shared_schemas::any_object")]
    pub parameters: Map<String, Value>,
}

/// An autoscaler that knows the future.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Hindsight {
    /// How long before a node is needed it is started. By default the 95th percentile of `nodeStart`; in a cluster,
    /// give the time that its pods need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lead: Option<DurationText>,
}

/// Time from asking for a node until it serves: a log-normal distribution.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeStart {
    /// Half of the nodes serve within this time, such as 90s.
    pub median: DurationText,

    /// 95 of 100 nodes serve within this time. By default the median, so that all need equally long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p95: Option<DurationText>,
}

fn five_minutes() -> DurationText {
    DurationText("5m".into())
}
