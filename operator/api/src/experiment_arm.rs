//! An arm of a ChatExperiment: a room configuration and its scaling strategy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{DurationText, experiment::one, shared_schemas};

/// One variant that an experiment compares: a room configuration and its scaling strategy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "!has(self.policy)",
    "message": "policy is not supported in a cluster, because it runs an external command: use `chatctl experiment run` or `chatctl experiment simulate`"
}]))]
pub struct Arm {
    /// Name under which this configuration appears in the results.
    #[schemars(length(min = 1, max = 100))]
    pub name: String,

    /// ChatRoom spec fields that extend or override `spec.room` for this configuration. Set `replicas` for a
    /// fixed number of nodes, or `autoscaling` for the built-in autoscaler.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "shared_schemas::any_object")]
    pub room: Map<String, Value>,

    /// A HorizontalPodAutoscaler that scales the room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hpa: Option<Hpa>,

    /// External command that scales the room. It runs only on the user's host, never in a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<ExternalPolicy>,

    /// Scales the room with an ideal autoscaler that knows the future load, as a baseline. It runs exactly as
    /// many nodes as needed, and starts each node just in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hindsight: Option<Hindsight>,

    /// Startup time of a new node. Overrides `spec.nodeStart` for this configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_start: Option<NodeStartupTime>,
}

/// Settings of a HorizontalPodAutoscaler that scales a room in an experiment.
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

    /// Raises `minReplicas` to this percentile of the number of nodes that the load needs over time, for example to its
    /// median with 50. The same arm then has a fitting minimum for each load of a study.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 100))]
    pub min_replicas_percentile: Option<u32>,

    /// Maximum number of nodes.
    #[schemars(range(min = 1))]
    pub max_replicas: u32,

    /// Target CPU utilization of the nodes, as a percentage of the CPU request. Requires a cluster with a
    /// metrics server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub cpu_percent: Option<u32>,

    /// Target average number of connections per node. Kubernetes has no such metric built in, so the
    /// autoscaler is emulated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub connections_per_node: Option<u32>,

    /// Stabilization window for scaling down, such as 5m; at most 1h. Corresponds to
    /// `behavior.scaleDown.stabilizationWindowSeconds` of a HorizontalPodAutoscaler.
    #[serde(default = "five_minutes")]
    pub scale_down_stabilization: DurationText,

    /// Scaling behavior, with the same fields and defaults as in a HorizontalPodAutoscaler. Do not set both
    /// `behavior.scaleDown.stabilizationWindowSeconds` and `scaleDownStabilization`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behavior: Option<HpaBehavior>,

    /// If true, the HorizontalPodAutoscaler is created without a `behavior` field. Kubernetes then limits
    /// each scale-up to twice the current size or 4 replicas, whichever is larger.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_behavior: bool,

    /// Metric type for `connectionsPerNode`. `External` (default) uses the room's total, as KEDA does. `Pods`
    /// uses per-pod values, as the Prometheus adapter does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric_type: Option<HpaMetricType>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HpaMetricType {
    External,
    Pods,
}

/// Scale-up and scale-down behavior of a HorizontalPodAutoscaler.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HpaBehavior {
    /// Rules for scaling up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale_up: Option<HpaRules>,

    /// Rules for scaling down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scale_down: Option<HpaRules>,
}

/// Scaling rules of a HorizontalPodAutoscaler for one direction (up or down).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HpaRules {
    /// Number of seconds for which a change must be recommended before it is applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 3_600))]
    pub stabilization_window_seconds: Option<u32>,

    /// Selects the policy to apply: Max allows the largest change, Min the smallest, and Disabled prevents
    /// scaling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub select_policy: Option<HpaSelectPolicy>,

    /// Policies that limit how much the replica count may change per period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 20))]
    pub policies: Option<Vec<HpaPolicy>>,

    /// Relative deviation from the target that is tolerated without scaling, such as 0.05 or 50m. Defaults to
    /// 0.1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "shared_schemas::any_value")]
    pub tolerance: Option<HpaTolerance>,
}

/// Scaling tolerance of a HorizontalPodAutoscaler, written as a number (`0.05`) or a Kubernetes quantity
/// (`50m`).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged, expecting = "must be a number such as 0.05")]
pub enum HpaTolerance {
    Number(f64),
    Text(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HpaSelectPolicy {
    Max,
    Min,
    Disabled,
}

/// A limit on how much the replica count may change within a period.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HpaPolicy {
    /// Unit of `value`: a number of pods or a percentage.
    #[serde(rename = "type")]
    pub type_: HpaPolicyType,

    /// Maximum change in replicas per period.
    #[schemars(range(min = 1))]
    pub value: u32,

    /// Length of the period, in seconds.
    #[schemars(range(min = 1, max = 1_800))]
    pub period_seconds: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HpaPolicyType {
    Pods,
    Percent,
}

/// An external process that makes scaling decisions. It reads the room's metrics as one JSON object per line,
/// and replies to each line with the desired number of nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExternalPolicy {
    /// Executable and arguments. The working directory is the directory of the experiment's file.
    #[schemars(length(min = 1, max = 100))]
    pub command: Vec<String>,

    /// Minimum number of nodes.
    #[serde(default = "one")]
    #[schemars(range(min = 1))]
    pub min_replicas: u32,

    /// Maximum number of nodes.
    #[schemars(range(min = 1))]
    pub max_replicas: u32,

    /// Arbitrary parameters that are included in each JSON line sent to the command.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "shared_schemas::any_object")]
    pub parameters: Map<String, Value>,
}

/// Settings of the ideal autoscaler, which knows the future load and serves as a baseline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Hindsight {
    /// How long before a node is needed the autoscaler starts it. Defaults to the 95th percentile of
    /// `nodeStart`. In a cluster, set this to the pod startup time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lead: Option<DurationText>,
}

/// Log-normal distribution of the time from requesting a node until it serves clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeStartupTime {
    /// Median startup time, such as 90s.
    pub median: DurationText,

    /// 95th percentile of the startup time. Defaults to the median, which makes the startup time constant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p95: Option<DurationText>,
}

fn five_minutes() -> DurationText {
    DurationText("5m".into())
}
