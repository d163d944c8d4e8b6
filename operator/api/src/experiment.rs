//! The ChatExperiment resource. `chatctl` can also run the same manifest on a single host.

use std::ops::RangeInclusive;

use k8s_openapi::apimachinery::pkg::{apis::meta::v1::Condition, util::intstr::IntOrString};
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value};

use super::{Arm, DurationText, NodeStartupTime, Resources, Threshold, shared_schemas};

/// Specification of an experiment, which runs the same load against several rooms in sequence.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "chatroom.dev",
    version = "v1alpha1",
    kind = "ChatExperiment",
    namespaced,
    shortname = "chatexp",
    status = "ChatExperimentStatus",
    derive = "PartialEq",
    doc = "An experiment that compares scaling strategies by running the same load against several rooms in sequence. Changing the spec restarts the experiment."
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.load) != has(self.loads)",
    "message": "set exactly one of load and loads"
}, {
    "rule": "!has(self.loads) || size(self.loads) * size(self.arms) <= 50",
    "message": "the number of loads times the number of arms must be at most 50"
}, {
    "rule": "!has(self.nodeStarts)",
    "message": "nodeStarts is not supported in a cluster, where pods have a real startup time: remove the field"
}]))]
pub struct ChatExperimentSpec {
    /// ChatRoom spec shared by all compared configurations (`arms`). It must set `node.maxConnections`. The
    /// mode defaults to `stateless`, with a store that the operator manages.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "shared_schemas::any_object")]
    pub room: Map<String, Value>,

    /// Client load to generate. Every room in the experiment gets the same load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Load>,

    /// Several named loads, instead of `load`. Every configuration in `arms` is run with each load, and the
    /// results compare the configurations on each load and over all loads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 50))]
    pub loads: Vec<Load>,

    /// Time at the start of each run that the metrics exclude, such as 2d. An autoscaler can use this time to
    /// learn the load. By default, the metrics cover the whole run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<DurationText>,

    /// Faults that are injected into every room at given times.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub faults: Vec<Fault>,

    /// Room configurations to compare (the arms of the experiment).
    #[schemars(length(min = 1, max = 50))]
    pub arms: Vec<Arm>,

    /// Name of the entry or parameter sweep in `arms` with which the cost of each configuration is compared. For
    /// a sweep, the cost is taken from its Pareto front at the same waiting time. Defaults to the first entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub reference: Option<String>,

    /// Service level objective (SLO). The results report how long it was violated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slo: Option<Slo>,

    /// Number of times that each configuration in `arms` is run.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 100))]
    pub repeats: u32,

    /// Random seed of the first repetition. Each further repetition increments the seed by one. All
    /// configurations in `arms` use the same seeds.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub seed: u32,

    /// State of each room when its run starts. With `warm` (default), the room is already scaled for the
    /// initial load and its clients are connected. With `cold`, the room has its minimum size and no clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begin: Option<InitialState>,

    /// Startup time of a new node in simulations and single-host runs. It does not apply to pods in a
    /// cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_start: Option<NodeStartupTime>,

    /// Several node startup times, instead of `nodeStart`. Every load is run with each of them. Only for
    /// simulations and single-host runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 100))]
    pub node_starts: Vec<NodeStartupTime>,

    /// Pass/fail limits on result metrics. The experiment fails if any limit is violated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub thresholds: Vec<Threshold>,
}

impl ChatExperimentSpec {
    /// Returns `load`, or the entries of `loads`.
    pub fn all_loads(&self) -> impl Iterator<Item = &Load> + Clone {
        self.load.iter().chain(&self.loads)
    }

    /// Returns the number of cases. A case is a combination of a load and a node startup time.
    pub fn case_count(&self) -> usize {
        self.loads.len().max(1) * self.node_starts.len().max(1)
    }

    /// Returns the number of runs: one for each case, arm and repeat.
    pub fn run_count(&self) -> usize {
        self.case_count() * self.arms.len() * self.repeats as usize
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum InitialState {
    Warm,
    Cold,
}

/// A service level objective.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Slo {
    /// Latency objective for acknowledging a message, in milliseconds.
    ///
    /// The objective is evaluated for each second. It is met if 99 % of the messages are acknowledged within
    /// this time, and 99 % of the clients are connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60_000))]
    pub acknowledged_within_milliseconds: Option<u32>,

    /// Maximum percentage of the clients' total time that they may spend waiting for a connection. Defaults
    /// to 0.1. The results report the cheapest configuration that meets this objective.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 100))]
    pub waiting_percent: Option<f64>,
}

/// Load profile of an experiment: the number of clients over time, and their message rate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.file) || has(self.stages) != has(self.csv)",
    "message": "set exactly one of stages and csv"
}, {
    "rule": "!has(self.file)",
    "message": "load.file is not supported in a cluster: apply the output of `chatctl experiment manifest FILE`"
}]))]
pub struct Load {
    /// Name under which this load appears in the results. Required in `loads`, and not allowed in `load`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub name: Option<String>,

    /// Time at the start of each run that the metrics exclude. Overrides `spec.warmUp` for this load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warm_up: Option<DurationText>,

    /// Number of clients per channel. One client in each channel sends messages.
    #[serde(default = "default_channel_size")]
    #[schemars(range(min = 2, max = 100))]
    pub channel_size: u32,

    /// Number of messages sent per second in each channel. For example, 0.2 is one message every five seconds.
    #[serde(default = "default_message_rate", serialize_with = "serialize_whole_as_integer")]
    #[schemars(range(min = *Load::MESSAGE_RATE_RANGE.start(), max = *Load::MESSAGE_RATE_RANGE.end()))]
    pub messages_per_second: f64,

    /// Number of clients at the start of the first stage.
    #[serde(default)]
    pub start: u32,

    /// Load stages, run in order. Each ramps the number of clients linearly to `target` over `duration`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 1_000))]
    pub stages: Vec<Stage>,

    /// Recorded load as CSV lines of time and client count, such as `10,250`. A time is a number of seconds,
    /// a duration such as 90m, or a timestamp such as 2026-01-31T18:00:00Z. The first line marks the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 500_000))]
    pub csv: Option<String>,

    /// Path of a file with a recorded load, relative to the experiment's file. `chatctl experiment manifest`
    /// inlines it as `csv`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4_096))]
    pub file: Option<String>,

    /// Column of the recorded load that contains the client count, as a header name or a 1-based index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "shared_schemas::int_or_string")]
    pub column: Option<IntOrString>,

    /// Factor by which all client counts are multiplied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub scale: Option<f64>,

    /// Start of the range of the recorded load to replay: a timestamp, or an offset from the first line, such
    /// as 6h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub from: Option<String>,

    /// End of the range of the recorded load to replay, in the same format as `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub to: Option<String>,

    /// Makes clients connect and disconnect at random. If set, the load profile (`stages` or `csv`) defines
    /// only the mean number of clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub visits: Option<RandomSessions>,

    /// Speed-up factor for the load profile: 60 replays an hour in one minute. Fault times and the
    /// warm-up are not scaled.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    #[schemars(range(min = 1, max = 100_000))]
    pub speed: u32,

    /// CPU and memory of the load generator pod. Ignored outside a cluster. One pod generates all loads, so the
    /// entries of `loads` must not set different values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
}

/// Settings for a load in which clients connect and disconnect at random, independently of each other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RandomSessions {
    /// Mean session duration, such as 20m. Durations are exponentially distributed.
    pub stay: DurationText,
}

/// A stage of the load profile, which ramps the number of clients to a target.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Stage {
    /// Duration of the stage, such as 90s.
    pub duration: DurationText,

    /// Number of clients at the end of the stage.
    pub target: u32,
}

/// A fault to inject at a given time. Use several entries for simultaneous faults.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "[has(self.reconnectPercent), has(self.killNodes), has(self.restartOperator) && self.restartOperator, has(self.rollout) && self.rollout].exists_one(present, present)",
    "message": "set exactly one of reconnectPercent, killNodes, restartOperator: true and rollout: true"
}]))]
pub struct Fault {
    /// Time at which the fault is injected, measured from the start of the load, such as 30s.
    pub at: DurationText,

    /// Percentage of clients to disconnect simultaneously.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub reconnect_percent: Option<u32>,

    /// Number of chat nodes to kill without a graceful shutdown. Kubernetes replaces them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub kill_nodes: Option<u32>,

    /// Emulates a restart of the operator: the built-in autoscaler loses its in-memory state, and makes no
    /// decisions for 15 seconds. Other autoscalers and other rooms are not affected.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restart_operator: bool,

    /// Replaces all chat nodes gracefully, one at a time, as `kubectl chatroom restart` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rollout: bool,
}

pub(super) fn one() -> u32 {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
fn is_one(number: &u32) -> bool {
    *number == 1
}

impl Load {
    /// Default number of clients per channel (`channelSize`).
    pub const DEFAULT_CHANNEL_SIZE: u32 = 20;
    /// Valid values of `messagesPerSecond`.
    pub const MESSAGE_RATE_RANGE: RangeInclusive<f64> = 0.001..=3.0;
}

fn default_message_rate() -> f64 {
    1.0
}

/// Writes a whole number without a fraction, so that readers that expect an integer can still parse it.
#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
fn serialize_whole_as_integer<S: Serializer>(number: &f64, serializer: S) -> Result<S::Ok, S::Error> {
    if number.fract() == 0.0 {
        serializer.serialize_i64(*number as i64)
    } else {
        serializer.serialize_f64(*number)
    }
}

fn default_channel_size() -> u32 {
    Load::DEFAULT_CHANNEL_SIZE
}

/// Progress of an experiment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ChatExperimentStatus {
    /// Generation of the spec that this status describes.
    pub observed_generation: i64,

    /// Hashes of the schemas that the installed CRD supports. The operator uses them to detect an outdated
    /// CRD.
    ///
    /// The API server fills in this field from a default in the CRD. The field's own schema is generated
    /// separately, because the hashes depend on all other fields.
    #[serde(skip_serializing)]
    #[schemars(skip)]
    pub crd_revisions: super::CrdRevisions,

    /// State of the experiment in one word: Starting, Running, Complete or Failed.
    pub summary: String,

    /// Current step of the experiment, the reason it failed, or the location of its results.
    pub message: String,

    /// Completed runs out of the total, such as 3/6.
    pub progress: String,

    /// Conditions of the experiment. Complete is True once results are available. Reconciling is present
    /// while the experiment runs. Stalled is present if the experiment failed.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}
