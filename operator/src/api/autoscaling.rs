//! `ChatRoom.spec.autoscaling` and its counterpart in the status.

use contract::duration::Span;
use k8s_openapi::apimachinery::pkg::{apis::meta::v1::Time, util::intstr::IntOrString};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DurationText, shared_schemas};

/// The longest `scaleUpAfter` and `scaleDownAfter`.
pub const MAX_SCALING_DELAY: Span = Span::from_secs(3600);

/// The bounds of `objective.waitingPercent`.
pub const WAITING_PERCENT: std::ops::RangeInclusive<f64> = 0.001..=50.0;

/// The built-in autoscaler: it sets `spec.replicas` from the load that the nodes report every
/// second. Use no other autoscaler for the same room.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "self.minReplicas <= self.maxReplicas",
        "message": "minReplicas is larger than maxReplicas"
    },
    {
        "rule": "has(self.objective) || has(self.connectionsPerNode) || has(self.deliveriesPerNode) || has(self.cpuPerNode)",
        "message": "set an objective, such as {waitingPercent: 0.1}, or the load that a node has on average: connectionsPerNode, deliveriesPerNode, cpuPerNode or several"
    }
]))]
pub struct Autoscaling {
    /// Minimum number of nodes. A stateful room always has as many as `tolerate` requires.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 10_000))]
    pub min_replicas: u32,

    /// Maximum number of nodes.
    #[schemars(range(min = 1, max = 10_000))]
    pub max_replicas: u32,

    /// What the clients get. The autoscaler finds the spare capacity for it by itself, for nodes that accept
    /// `node.maxConnections`. With targets too, the larger number of nodes counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objective: Option<ScalingObjective>,

    /// Target for the average number of client connections per node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    pub connections_per_node: Option<u32>,

    /// Target for the average number of messages that a node delivers to clients per second. A message to a
    /// channel counts once for each member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000_000))]
    pub deliveries_per_node: Option<u32>,

    /// Target for the average CPU usage per node, such as 500m. Choose clearly more than an idle node uses:
    /// that part does not shrink with more nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "shared_schemas::quantity")]
    pub cpu_per_node: Option<IntOrString>,

    /// Latency limit: the room scales up while most nodes take longer than this to process client input (99th
    /// percentile), because they are busy or get no CPU. It never scales down, so set a target too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60_000))]
    pub max_delay_milliseconds: Option<u32>,

    /// Predictive scaling: scale up for the load that is forecast this far ahead, such as 1m; at most 1h.
    /// Choose the time that a new node needs until it serves. A forecast is used only while earlier ones were
    /// right.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub look_ahead: Option<DurationText>,

    /// Scheduled scaling: times of the week with a higher minimum than `minReplicas`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 50))]
    pub schedule: Vec<ScheduledMinimum>,

    /// Spare capacity for the next clients, in percent of the load.
    #[serde(default)]
    #[schemars(range(max = 1_000))]
    pub headroom_percent: u32,

    /// How long more nodes must have been needed before the room scales up, such as 30s; at most 1h.
    #[serde(default = "at_once")]
    pub scale_up_after: DurationText,

    /// How long fewer nodes must have been enough before the room scales down, such as 5m; at most 1h.
    #[serde(default = "five_minutes")]
    pub scale_down_after: DurationText,

    /// While true, decisions are only written to status.autoscaling, and the room keeps its size.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a room promises its clients. `headroomPercent`, `lookAhead`, `scaleUpAfter` and `scaleDownAfter` are
/// settings of targets, and do not apply to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScalingObjective {
    /// Part of their time that clients may spend without a place, in percent, such as 0.1.
    #[schemars(range(min = *WAITING_PERCENT.start(), max = *WAITING_PERCENT.end()))]
    pub waiting_percent: f64,

    /// So many nodes may be lost, and the others still have places for all clients. By default those that a stateful
    /// room tolerates, and 0 in a stateless one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 100))]
    pub node_failures: Option<u32>,
}

/// A minimum number of nodes for a part of the day.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScheduledMinimum {
    /// Time of day at which it begins, such as 18:30.
    #[schemars(regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9]$"))]
    pub from: String,

    /// Time of day at which it ends. If that is not after `from`, it is on the next day.
    #[schemars(regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9]$"))]
    pub to: String,

    /// Days on which it begins. By default every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    pub days: Vec<Day>,

    /// Name of the time zone, such as Europe/Berlin.
    #[serde(default = "utc")]
    #[schemars(length(min = 1, max = 50))]
    pub time_zone: String,

    /// Minimum number of nodes in this time. `maxReplicas` still applies.
    #[schemars(range(min = 1, max = 10_000))]
    pub min_replicas: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Day {
    Mon,
    Tue,
    Wed,
    Thu,
    Fri,
    Sat,
    Sun,
}

fn utc() -> String {
    "UTC".to_owned()
}

fn one() -> u32 {
    1
}

fn at_once() -> DurationText {
    DurationText("0s".into())
}

fn five_minutes() -> DurationText {
    DurationText("5m".into())
}

/// The last decision of the built-in autoscaler that changed the number of nodes, or would have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ScalingDecision {
    pub at: Time,
    /// Number of nodes before.
    pub from: i32,
    /// Number of nodes that the load needs.
    pub to: i32,
    /// Why, in one line.
    pub reason: String,
}
