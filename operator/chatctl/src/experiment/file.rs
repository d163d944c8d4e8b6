//! The manifest of an experiment, and what follows from it for each arm.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use autoscaler::Policy;
use contract::duration::Span;
use kube::Resource;
use operator::{
    api::{ChatExperiment, ChatExperimentSpec, ChatRoomSpec},
    autoscaling, quantity,
    schedule::Schedule,
};
use serde_json::{Map, Value, json};

use super::{
    load::{Clock, Load},
    yaml::{self, strict},
};

/// More nodes than that do not fit on one host.
const MAX_NODES: u32 = 20;
/// More clients than that do not fit into one process.
pub(crate) const MAX_CLIENTS: u32 = 20_000;

/// Fields of a ChatRoom that nodes on one host can follow, and the simulation as well. The last ones are
/// about pods, of which there are none.
const FIELDS_WITHOUT_CLUSTER: [&str; 10] = [
    "replicas",
    "autoscaling.",
    "mode.stateless.shards",
    "mode.stateless.store.managed",
    "node.maxConnections",
    "node.rebalanceRate",
    "node.workers",
    "node.resources.",
    "podTemplate.",
    "networkPolicy.",
];

/// An experiment that was checked.
#[derive(Clone, Debug)]
pub(crate) struct Experiment {
    pub(crate) name: String,
    /// As it was written.
    pub(crate) spec: ChatExperimentSpec,
    pub(crate) load: Load,
    /// In the order of their times.
    pub(crate) faults: Vec<(Duration, Fault)>,
    pub(crate) arms: Vec<Arm>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    ReconnectPercent(u32),
    KillNodes(u32),
}

#[derive(Clone, Debug)]
pub(crate) struct Arm {
    pub(crate) name: String,
    pub(crate) room: ChatRoomSpec,
    /// The same as the author of the experiment wrote it, without defaults.
    pub(crate) written: Map<String, Value>,
    pub(crate) scaler: Scaler,
    /// Clients that a node accepts.
    pub(crate) capacity: u32,
    /// CPU that a node may use, in thousandths of a core.
    pub(crate) cpu_limit: Option<u32>,
    pub(crate) clock: Clock,
    /// Whether a fault kills some of its nodes.
    pub(crate) has_kills: bool,
}

/// The program that sets the number of nodes.
#[derive(Clone, Debug)]
pub(crate) enum Scaler {
    Fixed(u32),
    BuiltIn(Policy),
    Hpa(Hpa),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Hpa {
    pub(crate) min: u32,
    pub(crate) max: u32,
    pub(crate) target: HpaTarget,
    pub(crate) stabilization: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum HpaTarget {
    /// A HorizontalPodAutoscaler of the cluster.
    CpuPercent(u32),
    /// An emulated one.
    ConnectionsPerNode(u32),
}

/// Parses the manifest of an experiment, and checks it.
pub(crate) fn parse(text: &str) -> Result<Experiment> {
    let mut manifest = yaml::parse(text)?;
    let text_at = |path| manifest.pointer(path).and_then(Value::as_str).unwrap_or_default();
    let (version, kind) = (text_at("/apiVersion"), text_at("/kind"));
    let (known_version, known_kind) = (ChatExperiment::api_version(&()), ChatExperiment::kind(&()));
    ensure!(
        version == known_version && kind == known_kind,
        "this is not the manifest of a {known_kind}: it needs `apiVersion: {known_version}` and `kind: {known_kind}`"
    );
    let name = text_at("/metadata/name").to_owned();
    ensure!(!name.is_empty(), "metadata.name is missing");
    Experiment::of(name, strict(manifest["spec"].take(), "spec.")?)
}

/// Adds the fields of an arm to those that all arms have in common. A mode replaces the other one.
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

/// The paths of all fields that have a value.
fn fields(path: &str, value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(object) if !object.is_empty() => {
            object.iter().for_each(|(key, value)| fields(&format!("{path}.{key}"), value, found));
        }
        _ => found.push(path.trim_start_matches('.').to_owned()),
    }
}

pub(crate) fn duration(text: &str, place: &str) -> Result<Duration> {
    text.parse::<Span>().map(Span::as_duration).map_err(|error| anyhow!("{place}: {error}"))
}

fn faults(spec: &ChatExperimentSpec, duration_of_load: Duration) -> Result<Vec<(Duration, Fault)>> {
    let fault = |(n, fault): (usize, &operator::api::Fault)| {
        let place = format!("spec.faults[{n}]");
        let at = duration(&fault.at.0, &format!("{place}.at"))?;
        ensure!(at < duration_of_load, "{place}.at: the load has ended by then");
        let what = match (fault.reconnect_percent, fault.kill_nodes) {
            (Some(percent @ 1..=100), None) => Fault::ReconnectPercent(percent),
            (None, Some(nodes @ 1..)) => Fault::KillNodes(nodes),
            _ => bail!("{place}: set exactly one of reconnectPercent (1 to 100) and killNodes (at least 1)"),
        };
        Ok((at, what))
    };
    let mut faults = spec.faults.iter().enumerate().map(fault).collect::<Result<Vec<_>>>()?;
    faults.sort_by_key(|(at, _)| *at);
    Ok(faults)
}

impl Experiment {
    pub(crate) fn of(name: String, spec: ChatExperimentSpec) -> Result<Self> {
        ensure!(!spec.arms.is_empty(), "spec.arms: an experiment needs at least one");
        ensure!(spec.repeats > 0, "spec.repeats must be at least 1");
        let load = Load::of(&spec.load)?;
        let names: BTreeSet<&str> = spec.arms.iter().map(|arm| arm.name.as_str()).collect();
        ensure!(names.len() == spec.arms.len(), "spec.arms: two have the same name");
        let arm = |at| Arm::of(&spec, at, load.clock).with_context(|| format!("spec.arms[{at}]"));
        let arms = (0..spec.arms.len()).map(arm).collect::<Result<_>>()?;
        let faults = faults(&spec, load.duration())?;
        Ok(Self { name, load, faults, arms, spec })
    }

    /// Checks that no arm needs a cluster.
    pub(crate) fn check_without_cluster(&self) -> Result<()> {
        for arm in &self.arms {
            let name = &arm.name;
            let mut found = Vec::new();
            fields("", &Value::Object(arm.written.clone()), &mut found);
            let is_known = |field: &&String| {
                let known = |known: &str| match known.ends_with('.') {
                    true => field.starts_with(known),
                    false => *field == known,
                };
                FIELDS_WITHOUT_CLUSTER.into_iter().any(known)
            };
            if let Some(field) = found.iter().find(|field| !is_known(field)) {
                bail!(
                    "arm {name:?}: room.{field} has no effect without a cluster: run it there with kubectl apply"
                );
            }
            if let Scaler::Hpa(Hpa { target: HpaTarget::CpuPercent(_), .. }) = arm.scaler {
                bail!("arm {name:?}: hpa.cpuPercent needs a cluster: run it there with kubectl apply");
            }
        }
        Ok(())
    }

    /// Checks that one process can run the clients.
    pub(crate) fn check_clients(&self) -> Result<()> {
        let clients = self.load.most_clients();
        ensure!(clients <= MAX_CLIENTS, "load: {clients} clients are too many: at most {MAX_CLIENTS}");
        Ok(())
    }

    /// Checks that one host can run the experiment.
    pub(crate) fn check_fits_host(&self) -> Result<()> {
        self.check_clients()?;
        for Arm { name, scaler, .. } in &self.arms {
            let nodes = scaler.max();
            ensure!(
                nodes <= MAX_NODES,
                "arm {name:?}: {nodes} nodes are too many for one host: at most {MAX_NODES}"
            );
        }
        Ok(())
    }
}

impl Arm {
    fn of(spec: &ChatExperimentSpec, at: usize, clock: Clock) -> Result<Self> {
        let arm = &spec.arms[at];
        let mut written = spec.room.clone();
        merge(&mut written, &arm.room);
        let mut complete = written.clone();
        complete.entry("mode").or_insert_with(|| json!({"stateless": {"store": {"managed": {}}}}));
        let capacity = complete.get("node").and_then(|node| node.get("maxConnections"));
        ensure!(
            capacity.is_some(),
            "room.node.maxConnections is missing: the number of clients that a node accepts"
        );
        let room: ChatRoomSpec = strict(Value::Object(complete), "room.")?;
        let capacity = room.node.max_connections;
        ensure!(capacity > 0, "room.node.maxConnections must be at least 1");
        let scaler = match (room.replicas, &room.autoscaling, &arm.hpa) {
            (Some(replicas), None, None) => {
                let nodes = u32::try_from(replicas).ok().filter(|nodes| *nodes > 0);
                Scaler::Fixed(nodes.context("room.replicas must be at least 1")?)
            }
            (None, Some(autoscaling), None) => {
                ensure!(
                    autoscaling.min_replicas >= 1 && autoscaling.min_replicas <= autoscaling.max_replicas,
                    "room.autoscaling: minReplicas must be from 1 to maxReplicas"
                );
                if let Err((at, problem)) = Schedule::of(&autoscaling.schedule) {
                    bail!("room.autoscaling.schedule[{at}]: {problem}");
                }
                let policy = autoscaling::policy(&room);
                Scaler::BuiltIn(policy.context("room.autoscaling: the delays are durations of at most 1h")?)
            }
            (None, None, Some(hpa)) => Scaler::Hpa(Hpa::of(hpa)?),
            _ => bail!("set exactly one of room.replicas, room.autoscaling and hpa"),
        };
        let cpu_limit = match room.node.resources.limits.get("cpu") {
            None => None,
            Some(cpu) => Some(
                quantity::millicores(cpu).context("room.node.resources.limits.cpu is no amount of CPU")?,
            ),
        };
        let has_kills = spec.faults.iter().any(|fault| fault.kill_nodes.is_some());
        Ok(Self { name: arm.name.clone(), room, written, scaler, capacity, cpu_limit, clock, has_kills })
    }

    /// Whether clients move to new nodes.
    pub(crate) fn rebalances(&self) -> bool {
        self.room.node.rebalance_rate > 0
    }
}

impl Scaler {
    /// Number of nodes before there is any load.
    pub(crate) fn first(&self) -> u32 {
        match self {
            Self::Fixed(nodes) => *nodes,
            Self::BuiltIn(policy) => policy.min,
            Self::Hpa(hpa) => hpa.min,
        }
    }

    fn max(&self) -> u32 {
        match self {
            Self::Fixed(nodes) => *nodes,
            Self::BuiltIn(policy) => policy.max,
            Self::Hpa(hpa) => hpa.max,
        }
    }
}

impl Hpa {
    fn of(written: &operator::api::Hpa) -> Result<Self> {
        let (min, max) = (written.min_replicas, written.max_replicas);
        ensure!(min >= 1 && min <= max, "hpa: minReplicas must be from 1 to maxReplicas");
        let target = match (written.cpu_percent, written.connections_per_node) {
            (Some(percent), None) if percent > 0 => HpaTarget::CpuPercent(percent),
            (None, Some(connections)) if connections > 0 => HpaTarget::ConnectionsPerNode(connections),
            _ => bail!("hpa: set exactly one of cpuPercent and connectionsPerNode, to at least 1"),
        };
        let stabilization = duration(&written.scale_down_stabilization.0, "hpa.scaleDownStabilization")?;
        ensure!(stabilization <= Duration::from_secs(3_600), "hpa.scaleDownStabilization is at most 1h");
        Ok(Self { min, max, target, stabilization })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An experiment with nodes for so many clients, and this load and arms.
    pub(crate) fn experiment(capacity: u32, load: &str, arms: &str) -> Experiment {
        parse(&manifest(capacity, load, arms)).unwrap()
    }

    fn manifest(capacity: u32, load: &str, arms: &str) -> String {
        format!(
            "apiVersion: chatroom.dev/v1alpha1\nkind: ChatExperiment\nmetadata: {{name: x}}\nspec:\n  \
             room: {{node: {{maxConnections: {capacity}}}}}\n  load: {load}\n  arms: {arms}\n"
        )
    }

    fn valid() -> String {
        manifest(
            10,
            "{start: 10, stages: [{duration: 10s, target: 30}, {duration: 5s, target: 30}, {duration: 0s, target: 0}]}",
            "[{name: one, room: {replicas: 1}}, {name: auto, room: {autoscaling: {maxReplicas: 3, connectionsPerNode: 8}}}]",
        )
    }

    #[test]
    fn load_ramps_from_stage_to_stage() {
        let load = parse(&valid()).unwrap().load;
        let at = |seconds: u64| load.clients_at(Duration::from_secs(seconds));
        assert_eq!([0, 5, 10, 14, 15, 99].map(at), [10, 20, 30, 30, 0, 0]);
    }

    #[test]
    fn arms_add_to_the_common_room_and_may_replace_its_mode() {
        let arms = "[{name: x, room: {replicas: 3, mode: {stateful: {}}, node: {workers: 2}}}]";
        let arm = &experiment(10, "{stages: [{duration: 1s, target: 1}]}", arms).arms[0];
        assert!(matches!(arm.room.mode, operator::api::Mode::Stateful(_)));
        assert_eq!((arm.capacity, arm.room.node.workers, arm.scaler.first()), (10, 2, 3));
    }

    #[test]
    fn large_experiments_do_not_fit_a_host() {
        for (from, to) in [("replicas: 1", "replicas: 99"), ("target: 30}, {", "target: 30000}, {")] {
            let large = parse(&valid().replacen(from, to, 1)).unwrap();
            let error = large.check_fits_host().unwrap_err().to_string();
            assert!(error.contains("too many"), "{error}");
        }
        parse(&valid()).unwrap().check_fits_host().unwrap();
    }

    #[test]
    fn fields_without_effect_on_a_host_are_refused_there() {
        let with_resources = "replicas: 1, node: {resources: {requests: {cpu: 1}}}";
        for fine in ["replicas: 1", with_resources] {
            let experiment = parse(&valid().replacen("replicas: 1", fine, 1)).unwrap();
            experiment.check_without_cluster().unwrap();
        }
        for (to, field) in [
            ("replicas: 1, mode: {stateful: {}}", "room.mode.stateful"),
            ("replicas: 1, node: {image: x}", "room.node.image"),
            ("replicas: 1, chat: {motd: x}", "room.chat.motd"),
            ("}, hpa: {maxReplicas: 2, cpuPercent: 50", "hpa.cpuPercent"),
        ] {
            let experiment = parse(&valid().replacen("replicas: 1", to, 1)).unwrap();
            let error = experiment.check_without_cluster().unwrap_err().to_string();
            assert!(error.contains(field) && error.contains("kubectl apply"), "{error}");
        }
    }

    #[test]
    fn all_examples_are_valid() {
        let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../manifests/experiments");
        let files: Vec<_> = std::fs::read_dir(examples).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert!(!files.is_empty());
        for file in files {
            let experiment = parse(&std::fs::read_to_string(&file).unwrap());
            assert!(experiment.is_ok(), "{}: {experiment:?}", file.display());
        }
    }

    #[test]
    fn wrong_files_get_a_message_that_names_the_place() {
        for (from, to, expected) in [
            ("duration: 10s", "duration: 10x", "spec.load.stages[0].duration"),
            ("duration: 10s", "duration: 10", "spec.load.stages[0].duration: is 10, and must be a duration"),
            ("start: 10", "start: many", "spec.load.start: is \"many\", and must be a whole number"),
            ("start: 10", "start: -1", "spec.load.start: is -1, and must be a whole number"),
            ("start: 10", "start: 1.5", "spec.load.start: is 1.5, and must be a whole number"),
            ("name: auto", "name: 5", "spec.arms[1].name: is 5, and must be a text"),
            (", target: 0}", "}", "spec.load.stages[2]: target is missing"),
            ("  arms", "  faults: {at: 2s}\n  arms", "spec.faults: is keys with values, and must be a list"),
            ("  arms", "  slo: 100\n  arms", "spec.slo: is 100, and must be keys with values"),
            ("  arms", "\tarms", "line 7: the file is indented with a tab"),
            (
                "replicas: 1",
                "replicas: 1, autoscaling: {maxReplicas: 2, connectionsPerNode: 1}",
                "exactly one of",
            ),
            ("name: auto", "name: one", "same name"),
            ("maxReplicas: 3", "maxReplicas: 0", "spec.arms[1]"),
            ("start: 10", "begin: 10", "spec.load.begin: there is no such field"),
            (
                "replicas: 1",
                "replicas: 1, node: {maxConections: 3}",
                "room.node.maxConections: there is no such",
            ),
            ("{maxConnections: 10}", "{}", "room.node.maxConnections is missing"),
            (
                "  arms",
                "  faults: [{at: 20s, killNodes: 1}]\n  arms",
                "spec.faults[0].at: the load has ended",
            ),
            ("  arms", "  faults: [{at: 2s}]\n  arms", "spec.faults[0]: set exactly one of"),
            ("kind: ChatExperiment", "kind: ChatRoom", "kind: ChatExperiment`"),
        ] {
            let text = valid().replacen(from, to, 1);
            assert_ne!(text, valid());
            let error = format!("{:#}", parse(&text).unwrap_err());
            assert!(error.contains(expected), "{to}: {error}");
        }
    }
}
