//! Measures how an operation affects a room's clients: which connections closed, how long acknowledgements
//! were delayed, and whether any client was disconnected unnecessarily.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use clients::group::{EndedConnection, Pause};
use serde_json::Value;

use super::{WAIT_TIMEOUT, World, multi_node_room, running_clients, scale::spread_clients, start_clients};

/// Timeout for all sending clients to receive acknowledgements again after a disruption. Exceeding it
/// violates the liveness invariant.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for all clients to receive all messages after a disruption. Exceeding it violates the liveness
/// invariant.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Tracks a disruptive operation on a room, such as a rollout. Records the state of the clients and pods
/// before the operation, for comparison afterwards.
pub(super) struct Disruption {
    closed_connection_counts: Vec<usize>,
    pods: BTreeMap<String, PodIncarnation>,
}

/// A pod's UID and container restart count. The pair changes whenever the pod is replaced or restarted.
type PodIncarnation = (String, u64);

/// The longest gap between acknowledgements that each client observed during one operation.
pub struct OperationPauses {
    pub operation: &'static str,
    pub pauses: Vec<Pause>,
}

impl Disruption {
    /// Records the state before the operation. Starts the room's clients if none are running.
    pub(super) async fn start(world: &mut World) -> Result<Self> {
        if world.clients.is_none() {
            world.clients = Some(start_clients(world, multi_node_room(world)).await?);
            spread_clients(world).await?;
        }
        let pods = pod_incarnations(world).await?;
        let group = running_clients(world)?;
        group.wait_progress(RECOVERY_TIMEOUT).await?;
        group.reset_longest_pauses();
        Ok(Self { closed_connection_counts: group.closed_connection_counts(), pods })
    }

    /// Returns the names of the pods that were deleted, replaced or restarted since the operation started.
    pub(super) async fn disrupted_pods(&self, world: &World) -> Result<BTreeSet<String>> {
        let now = pod_incarnations(world).await?;
        let gone = self.pods.iter().filter(|(name, pod_incarnation)| now.get(*name) != Some(pod_incarnation));
        Ok(gone.map(|(name, _)| name.clone()).collect())
    }

    /// Waits until the room has recovered, verifies the clients, and returns a summary.
    ///
    /// Fails if a message was lost, or if a client was disconnected from a pod that kept running. `operation`
    /// is the label under which the clients' delays are reported.
    pub(super) async fn finish(self, world: &mut World, operation: &'static str) -> Result<String> {
        self.finish_with_unreachable(world, operation, BTreeSet::new()).await
    }

    /// Like [`Disruption::finish`], but does not fail if connections to the pods named in `unreachable` were
    /// closed.
    pub(super) async fn finish_with_unreachable(
        self,
        world: &mut World,
        operation: &'static str,
        unreachable: BTreeSet<String>,
    ) -> Result<String> {
        multi_node_room(world).wait_ready(WAIT_TIMEOUT).await?;
        let mut gone = self.disrupted_pods(world).await?;
        gone.extend(unreachable);
        let group = running_clients(world)?;
        group.wait_progress(RECOVERY_TIMEOUT).await?;
        let ended = group.ended_since(&self.closed_connection_counts);
        let pauses = group.longest_pauses(&ended);
        let found = group.check(DELIVERY_TIMEOUT).await?;
        let unexpected: Vec<&EndedConnection> = ended
            .iter()
            .filter(|ended| match &ended.pod {
                Some(pod) => !gone.contains(pod),
                // Connected through the Service: the pod is not known.
                None => gone.is_empty(),
            })
            .collect();
        if !unexpected.is_empty() {
            bail!(
                "connections ended although their pods are still running: {unexpected:?}; pods gone: {gone:?}"
            );
        }
        let longest = |moved: bool| {
            let matching = pauses.iter().filter(|pause| pause.resumes && pause.was_disconnected == moved);
            matching.max_by_key(|pause| pause.longest).map_or("-".to_owned(), |pause| {
                format!("{:.1} s {:?}", pause.longest.as_secs_f64(), pause.causes)
            })
        };
        let summary = format!(
            "{} pods gone, {} connections ended; longest pause of connected clients {}, of resumed ones {}; {found}",
            gone.len(),
            ended.len(),
            longest(false),
            longest(true)
        );
        world.pauses.push(OperationPauses { operation, pauses });
        Ok(summary)
    }
}

async fn pod_incarnations(world: &World) -> Result<BTreeMap<String, PodIncarnation>> {
    let pods = multi_node_room(world).pods().await?;
    let staying = pods.iter().filter(|pod| pod["metadata"]["deletionTimestamp"].is_null());
    staying.map(pod_incarnation).collect()
}

fn pod_incarnation(pod: &Value) -> Result<(String, PodIncarnation)> {
    let text = |key: &str| pod["metadata"][key].as_str().unwrap_or_default().to_owned();
    ensure!(!text("uid").is_empty(), "the pod has no uid: {pod}");
    Ok((text("name"), (text("uid"), super::super::fault::restart_count(pod))))
}
