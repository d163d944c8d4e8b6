//! An arm of an experiment: a room configuration and the method that scales the room.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use autoscaler::Policy;
use elasticity::start_time::StartTime;
use operator::{
    api::{self, ChatExperimentSpec, ChatRoomSpec, Mode},
    autoscaling, quantity,
    schedule::Schedule,
};
use serde_json::{Map, Value, json};

use super::{file::parse_duration, hpa::Hpa, yaml::deserialize_strict};

const MAX_START_TIME: Duration = Duration::from_secs(3_600);

#[derive(Clone, Debug)]
pub(crate) struct Arm {
    pub(crate) name: String,
    pub(crate) room: ChatRoomSpec,
    /// The room spec as written in the manifest, without defaults applied.
    pub(crate) raw_room: Map<String, Value>,
    pub(crate) scaler: Scaler,
    /// Minimum number of chat nodes.
    pub(crate) min: u32,
    pub(crate) max: u32,
    /// Maximum number of clients that one chat node accepts.
    pub(crate) capacity: u32,
    /// CPU limit of each chat node in millicores, or `None` if unlimited.
    pub(crate) cpu_limit: Option<u32>,
    /// Configured startup time of new chat nodes. `None` if the experiment does not set `nodeStart`.
    pub(crate) start_time: Option<StartTime>,
    /// Whether the experiment injects a fault that kills chat nodes.
    pub(crate) has_kill_faults: bool,
}

/// The method that determines an arm's number of chat nodes.
#[derive(Clone, Debug)]
pub(crate) enum Scaler {
    Fixed,
    BuiltIn { policy: Policy, schedule: Schedule, is_dry_run: bool },
    Hpa(Hpa),
    Program(api::ExternalPolicy),
    Hindsight { lead: Option<Duration> },
}

/// Recursively merges an arm's `own` room fields into the fields `common` to all arms. The `mode` field is
/// replaced instead of merged.
fn merge(common: &mut Map<String, Value>, own: &Map<String, Value>) {
    for (key, value) in own {
        match (common.get_mut(key), value) {
            (Some(Value::Object(common)), Value::Object(own)) if key != "mode" => merge(common, own),
            _ => {
                common.insert(key.clone(), value.clone());
            }
        }
    }
}

/// Appends the dotted path of every leaf field in `value` to `found`.
fn collect_field_paths(path: &str, value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(object) if !object.is_empty() => {
            object
                .iter()
                .for_each(|(key, value)| collect_field_paths(&format!("{path}.{key}"), value, found));
        }
        _ => found.push(path.to_owned()),
    }
}

pub(super) fn parse_start_time(written: &api::NodeStartupTime) -> Result<StartTime> {
    let median = parse_duration(&written.median.0, "nodeStart.median")?;
    let p95 = written.p95.as_ref().map_or(Ok(median), |p95| parse_duration(&p95.0, "nodeStart.p95"))?;
    ensure!(p95 >= median, "nodeStart.p95 must be at least the median");
    ensure!(!median.is_zero() || p95.is_zero(), "nodeStart.median must be at least 1s");
    ensure!(p95 <= MAX_START_TIME, "nodeStart: a node starts within at most 1h");
    Ok(StartTime { median, p95 })
}

fn parse_built_in_scaler(room: &ChatRoomSpec, written: &api::Autoscaling) -> Result<(Scaler, u32, u32)> {
    let schedule = match Schedule::parse(&written.schedule) {
        Ok(schedule) => schedule,
        Err((at, problem)) => bail!("room.autoscaling.schedule[{at}]: {problem}"),
    };
    let policy =
        autoscaling::policy(room).context("room.autoscaling: the delays are durations of at most 1h")?;
    ensure!(
        policy.objective.is_some()
            || policy.targets != autoscaler::Targets::default()
            || !written.schedule.is_empty(),
        "room.autoscaling: set an objective, such as {{waitingPercent: 0.1}}, or a target, such as connectionsPerNode"
    );
    let (least, most) = api::WAITING_PERCENT_RANGE.into_inner();
    ensure!(
        policy
            .objective
            .is_none_or(|objective| api::WAITING_PERCENT_RANGE.contains(&objective.waiting_percent)),
        "room.autoscaling.objective.waitingPercent must be from {least} to {most}"
    );
    let scaler = Scaler::BuiltIn { policy, schedule, is_dry_run: written.dry_run };
    Ok((scaler, written.min_replicas, written.max_replicas))
}

/// Returns the arm's scaler with its minimum and maximum node count.
fn parse_scaler(room: &ChatRoomSpec, arm: &api::Arm) -> Result<(Scaler, u32, u32)> {
    let (field, (scaler, min, max)) =
        match (room.replicas, &room.autoscaling, &arm.hpa, &arm.policy, &arm.hindsight) {
            (Some(replicas), None, None, None, None) => {
                let nodes = u32::try_from(replicas).ok().filter(|nodes| *nodes > 0);
                let nodes = nodes.context("room.replicas must be at least 1")?;
                ("room.replicas", (Scaler::Fixed, nodes, nodes))
            }
            (None, Some(written), None, None, None) => {
                ("room.autoscaling", parse_built_in_scaler(room, written)?)
            }
            (None, None, Some(hpa), None, None) => {
                ("hpa", (Scaler::Hpa(Hpa::from_spec(hpa)?), hpa.min_replicas, hpa.max_replicas))
            }
            (None, None, None, Some(program), None) => {
                ensure!(
                    !program.command.is_empty(),
                    "policy.command is empty: write it as [python3, policy.py]"
                );
                ("policy", (Scaler::Program(program.clone()), program.min_replicas, program.max_replicas))
            }
            (None, None, None, None, Some(hindsight)) => {
                let lead = hindsight.lead.as_ref().map(|lead| parse_duration(&lead.0, "hindsight.lead"));
                ("hindsight", (Scaler::Hindsight { lead: lead.transpose()? }, 1, u32::MAX))
            }
            _ => bail!("set exactly one of room.replicas, room.autoscaling, hpa, policy and hindsight"),
        };
    ensure!((1..=max).contains(&min), "{field}: minReplicas must be from 1 to maxReplicas");
    let min = min.max(autoscaling::required_nodes(room));
    Ok((scaler, min, max.max(min)))
}

impl Arm {
    pub(super) fn from_spec(spec: &ChatExperimentSpec, arm: &api::Arm) -> Result<Self> {
        let mut written = spec.room.clone();
        merge(&mut written, &arm.room);
        let mut complete = written.clone();
        complete.entry("mode").or_insert_with(|| json!({"stateless": {"store": {"managed": {}}}}));
        let capacity = complete.get("node").and_then(|node| node.get("maxConnections"));
        ensure!(
            capacity.is_some(),
            "room.node.maxConnections is missing: the number of clients that a node accepts"
        );
        let room: ChatRoomSpec = deserialize_strict(Value::Object(complete), "room.")?;
        let capacity = room.node.max_connections;
        ensure!(capacity > 0, "room.node.maxConnections must be at least 1");
        let (scaler, min, max) = parse_scaler(&room, arm)?;
        let cpu_limit = match room.node.resources.limits.get("cpu") {
            None => None,
            Some(cpu) => Some(
                quantity::millicores(cpu).context("room.node.resources.limits.cpu is no amount of CPU")?,
            ),
        };
        let has_kills = spec.faults.iter().any(|fault| fault.kill_nodes.is_some());
        let start_time =
            arm.node_start.as_ref().or(spec.node_start.as_ref()).map(parse_start_time).transpose()?;
        let name = arm.name.clone();
        Ok(Self {
            name,
            room,
            raw_room: written,
            scaler,
            min,
            max,
            capacity,
            cpu_limit,
            start_time,
            has_kill_faults: has_kills,
        })
    }

    pub(crate) fn is_stateful(&self) -> bool {
        matches!(self.room.mode, Mode::Stateful(_))
    }

    /// Returns the dotted paths of all room fields that the manifest sets explicitly.
    pub(crate) fn field_paths(&self) -> Vec<String> {
        let mut found = Vec::new();
        self.raw_room.iter().for_each(|(key, value)| collect_field_paths(key, value, &mut found));
        found
    }
}
