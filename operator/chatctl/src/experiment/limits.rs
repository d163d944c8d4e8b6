//! Checks that an experiment is supported where it is to run: on one host, in a cluster or in a simulation.

use anyhow::{Result, bail, ensure};

use super::{
    arm::{Arm, Scaler},
    file::Experiment,
    hpa::Target,
};

/// Maximum number of chat nodes in a room that runs on a single host.
const MAX_NODES: u32 = 20;
/// Maximum number of real clients that one process can run.
pub(crate) const MAX_CLIENTS: u32 = 20_000;

/// ChatRoom fields that are allowed in experiments without a cluster. A trailing dot matches all nested
/// fields. Fields that only configure pods are accepted but have no effect.
const FIELDS_WITHOUT_CLUSTER: [&str; 15] = [
    "replicas",
    "autoscaling.",
    "mode.stateless.shards",
    "mode.stateless.store.managed",
    "mode.stateful",
    "mode.stateful.shards",
    "mode.stateful.tolerate",
    "mode.stateful.tolerate.nodeFailures",
    "node.maxConnections",
    "node.rebalanceRate",
    "node.workers",
    "node.resources.",
    "mode.stateful.storage.",
    "podTemplate.",
    "networkPolicy.",
];

pub(crate) fn ensure_no_cluster_needed(experiment: &Experiment) -> Result<()> {
    let is_known = |field: &String| {
        let known =
            |known: &str| if known.ends_with('.') { field.starts_with(known) } else { field == known };
        FIELDS_WITHOUT_CLUSTER.into_iter().any(known)
    };
    for arm in &experiment.arms {
        let name = &arm.name;
        if let Some(field) = arm.field_paths().into_iter().find(|field| !is_known(field)) {
            bail!(
                "arm {name:?}: room.{field} has no effect without a cluster: run it there with kubectl apply"
            );
        }
        if matches!(&arm.scaler, Scaler::Hpa(hpa) if matches!(hpa.target, Target::CpuPercent(_))) {
            bail!("arm {name:?}: hpa.cpuPercent needs a cluster: run it there with kubectl apply");
        }
    }
    Ok(())
}

pub(crate) fn ensure_can_be_simulated(arm: &Arm) -> Result<()> {
    let needs_cpu = matches!(
        &arm.scaler,
        Scaler::BuiltIn { policy, .. } if policy.targets.cpu.is_some() || policy.max_delay_ms.is_some()
    );
    ensure!(
        !needs_cpu,
        "arm {:?}: the simulation has no CPU, so it cannot follow cpuPerNode and maxDelayMilliseconds",
        arm.name
    );
    Ok(())
}

fn ensure_fits_process(experiment: &Experiment) -> Result<()> {
    let clients = experiment.load.curve.peak_clients();
    ensure!(clients <= MAX_CLIENTS, "load: {clients} clients are too many: at most {MAX_CLIENTS}");
    Ok(())
}

pub(crate) fn ensure_fits_host(experiment: &Experiment) -> Result<()> {
    ensure_fits_process(experiment)?;
    for arm in &experiment.arms {
        let nodes = match arm.scaler {
            Scaler::Hindsight { .. } => experiment.load.curve.peak_clients().div_ceil(arm.capacity),
            _ => arm.max,
        };
        ensure!(
            nodes <= MAX_NODES,
            "arm {:?}: {nodes} nodes are too many for one host: at most {MAX_NODES}",
            arm.name
        );
    }
    Ok(())
}

pub(crate) fn ensure_fits_cluster(experiment: &Experiment) -> Result<()> {
    for Arm { name, scaler, start_time, .. } in &experiment.arms {
        ensure!(
            !matches!(scaler, Scaler::Program(_)),
            "arm {name:?}: a cluster runs no program of an experiment: use `chatctl experiment run` or `simulate`"
        );
        ensure!(
            start_time.is_none(),
            "arm {name:?}: pods take their own time to start, so remove nodeStart for a cluster"
        );
    }
    ensure_fits_process(experiment)
}
