//! The ChatExperiment resource. `chatctl` reads the same manifest and runs it on one host.

use k8s_openapi::apimachinery::pkg::{apis::meta::v1::Condition, util::intstr::IntOrString};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{Arm, DurationText, NodeStart, Resources, shared_schemas};

/// Several rooms that get the same load, one after the other.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "chatroom.dev",
    version = "v1alpha1",
    kind = "ChatExperiment",
    namespaced,
    shortname = "chatexp",
    status = "ChatExperimentStatus",
    derive = "PartialEq",
    doc = "An autoscaling experiment: several rooms that scale in different ways get the same load, one after the other. A change of the spec starts it again."
)]
#[serde(rename_all = "camelCase")]
pub struct ChatExperimentSpec {
    /// Spec of a ChatRoom that all arms have in common. `node.maxConnections` is required, and the
    /// mode is `stateless` with a managed store if it is missing.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "shared_schemas::any_object")]
    pub room: Map<String, Value>,

    /// The clients, which are the same for every arm.
    pub load: Load,

    /// Faults that are injected into every room at given times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub faults: Vec<Fault>,

    /// The rooms to compare.
    #[schemars(length(min = 1, max = 50))]
    pub arms: Vec<Arm>,

    /// The service level objective (SLO). The results show for how long it was missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slo: Option<Slo>,

    /// How often each arm runs.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 100))]
    pub repeats: u32,

    /// Seed of all that is left to chance in the first repeat; each further repeat takes the next number. All arms
    /// get the same seeds.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub seed: u32,

    /// How the rooms begin. `warm`, the default: with the nodes that their autoscalers choose for the first load, and
    /// its clients connected. `cold`: with their minimum, and empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begin: Option<Begin>,

    /// Time that a new node needs until it serves, in a simulation and on a host. Pods take their own time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_start: Option<NodeStart>,

    /// Limits for figures of the results. An experiment that exceeds one fails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub thresholds: Vec<Threshold>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Begin {
    Warm,
    Cold,
}

/// A service level objective.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Slo {
    /// Latency objective: in each second, 99 % of the messages are acknowledged within this time, and 99 % of
    /// the clients are connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60_000))]
    pub acknowledged_within_milliseconds: Option<u32>,

    /// Part of their time that clients may spend without a connection, in percent; 0.1 by default. The results name
    /// the cheapest arm that keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 100))]
    pub waiting_percent: Option<f64>,
}

/// Clients that come and go.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.file) || has(self.stages) != has(self.csv)",
    "message": "set exactly one of stages and csv"
}, {
    "rule": "!has(self.file)",
    "message": "a cluster cannot read load.file: apply the output of `chatctl experiment manifest FILE`"
}]))]
pub struct Load {
    /// Number of clients in each channel, one of which writes.
    #[serde(default = "channel_size")]
    #[schemars(range(min = 2, max = 100))]
    pub channel_size: u32,

    /// Number of messages in each channel per second.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 3))]
    pub messages_per_second: u32,

    /// Number of clients at the beginning of the stages.
    #[serde(default)]
    pub start: u32,

    /// The number of clients changes steadily to `target` within `duration`, stage by stage.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 1_000))]
    pub stages: Vec<Stage>,

    /// A recorded load: lines with a time and the number of clients, such as `10,250`. Times are seconds,
    /// durations such as 90m, or dates such as 2026-01-31T18:00:00Z; the first one is the beginning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 500_000))]
    pub csv: Option<String>,

    /// A file with a recorded load, relative to the experiment. `chatctl experiment manifest` turns it into `csv`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4_096))]
    pub file: Option<String>,

    /// The column of a recorded load that counts the clients: its heading, or its number from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "shared_schemas::number_or_text")]
    pub column: Option<IntOrString>,

    /// Factor for the numbers of clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub scale: Option<f64>,

    /// Beginning of the part of a recorded load that is used: a date, or the time since its first line, such as 6h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub from: Option<String>,

    /// End of that part, written as `from` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub to: Option<String>,

    /// Clients arrive and leave by chance, and the stages or the recording give their mean number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub visits: Option<Visits>,

    /// How many times faster than written the load changes: 60 replays an hour within a minute. The times of
    /// faults are those of the experiment.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    #[schemars(range(min = 1, max = 100_000))]
    pub speed: u32,

    /// CPU and memory of the pod that runs the clients. It has no effect outside of a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

/// Visits that begin independently of each other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Visits {
    /// Mean length of a visit, such as 20m. Lengths are distributed exponentially.
    pub stay: DurationText,
}

/// A part of the load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Stage {
    /// How long it lasts, such as 90s.
    pub duration: DurationText,

    /// Number of clients at its end.
    pub target: u32,
}

/// A fault at a certain time. Several at the same time are several entries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.reconnectPercent) != has(self.killNodes)",
    "message": "set exactly one of reconnectPercent and killNodes"
}]))]
pub struct Fault {
    /// Time since the clients began to arrive, such as 30s.
    pub at: DurationText,

    /// Percentage of the clients that lose their connection at the same moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub reconnect_percent: Option<u32>,

    /// Number of nodes that are killed without a graceful shutdown. Kubernetes replaces them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub kill_nodes: Option<u32>,
}

/// A limit for a figure of the results. An experiment that exceeds one fails.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.max) || has(self.min)",
    "message": "set max, min or both"
}]))]
pub struct Threshold {
    /// Name of the arm. By default every arm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub arm: Option<String>,

    /// A key of a run's summary in results.json, such as waitingPercent or nodeMinutes. The median of the repeats
    /// counts.
    #[schemars(length(min = 1, max = 100))]
    pub figure: String,

    /// Name of another arm. The limits then apply to the difference to it, and are crossed only if its whole 95%
    /// interval is beyond them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub versus: Option<String>,

    /// Largest value that passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,

    /// Smallest value that passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
}

pub(super) fn one() -> u32 {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
fn is_one(number: &u32) -> bool {
    *number == 1
}

impl Load {
    /// The default of `channelSize`.
    pub const CHANNEL_SIZE: u32 = 20;
}

fn channel_size() -> u32 {
    Load::CHANNEL_SIZE
}

/// Progress of an experiment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ChatExperimentStatus {
    /// Generation of the spec that this status describes.
    pub observed_generation: i64,

    /// Its schema is computed from all other fields, and only the API server fills it.
    #[serde(skip_serializing)]
    #[schemars(skip)]
    pub crd_revisions: super::CrdRevisions,

    /// State of the experiment in one word: Starting, Running, Complete or Failed.
    pub summary: String,

    /// Current step of the experiment, the reason of its failure, or the location of its results.
    pub message: String,

    /// Number of complete runs, and of all, such as 3/6.
    pub progress: String,

    /// Complete is True once the experiment has its results. Reconciling is present while it runs, and
    /// Stalled if it failed.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}
