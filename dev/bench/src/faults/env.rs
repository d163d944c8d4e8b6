//! The environment in which a fault scenario runs: a room under load, and operations shared by all scenarios.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clients::{flood::flood, random::Random};
use tokio::{runtime::Runtime, task::JoinHandle};

use super::load::{Load, LoadSummary};
use crate::{
    process::{descriptors, memory},
    room::Room,
};

/// Timeout for writes to be acknowledged on nodes that can reach a quorum.
const PROGRESS_WITHIN: Duration = Duration::from_secs(15);
/// Timeout for all clients to have writes acknowledged again after a fault is removed.
const HEALED_WITHIN: Duration = Duration::from_secs(5);

/// Number of clients that write large messages until a disk is full.
const FLOODERS: usize = 8;

/// Maximum memory that a node may use after a scenario, which has only a few dozen clients.
const MOST_BYTES: u64 = 256 << 20;
const MORE_DESCRIPTORS: usize = 64;

/// Whether an injected fault actually took effect, with a description for the report.
pub(super) enum Proof {
    Seen(String),
    /// The fault did not take effect, so the scenario is inconclusive. Contains the reason.
    NotSeen(String),
}

/// The memory usage and number of open file descriptors of a node.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ResourceUsage {
    pub(super) bytes: u64,
    pub(super) descriptors: usize,
}

impl ResourceUsage {
    /// Fails if memory usage exceeds the limit, or if many more file descriptors are open than `before`.
    ///
    /// The margin for descriptors allows for clients that have moved between nodes.
    pub(super) fn check(self, before: Self) -> Result<()> {
        let Self { bytes, descriptors } = self;
        ensure!(bytes < MOST_BYTES, "C8: a node uses {} MiB of memory", bytes >> 20);
        ensure!(
            descriptors < before.descriptors + MORE_DESCRIPTORS,
            "C8: a node has {descriptors} files and sockets open, but had {} before",
            before.descriptors
        );
        Ok(())
    }
}

/// The environment of a fault scenario: a running room and the clients that put it under load.
///
/// `T` is the infrastructure that the nodes depend on, such as their network switch or their store.
pub(super) struct FaultEnv<'a, T> {
    pub(super) room: &'a mut Room,
    pub(super) infrastructure: &'a mut T,
    pub(super) random: Random,
    /// Approximate time for which the fault should last or be repeated.
    pub(super) duration: Duration,
    /// Number of channel shards.
    pub(super) shards: u16,
    pub(super) load: Load,
    pub(super) runtime: &'a Runtime,
    /// Indexes of the nodes affected by the fault. Their clients are expected to stall or reconnect.
    pub(super) affected: BTreeSet<usize>,
    /// Number of times that a node exited on its own and was restarted.
    pub(super) restarted: usize,
}

impl<T> FaultEnv<'_, T> {
    /// Returns the indexes of all nodes that are not in `excluded`.
    pub(super) fn others(&self, excluded: &[usize]) -> Vec<usize> {
        (0..self.room.nodes()).filter(|node| !excluded.contains(node)).collect()
    }

    pub(super) fn random_node(&mut self) -> usize {
        self.random.below(self.room.nodes())
    }

    /// Returns a random duration in the range of `min_ms..max_ms` milliseconds.
    pub(super) fn random_time(&mut self, min_ms: usize, max_ms: usize) -> Duration {
        Duration::from_millis((min_ms + self.random.below(max_ms - min_ms)) as u64)
    }

    /// Waits until every writing client on `nodes` has received new acknowledgements.
    pub(super) fn wait_progress_at(&self, nodes: &[usize]) -> Result<()> {
        let names = nodes.iter().map(|node| self.room.name(*node).to_owned()).collect();
        // If all nodes are selected, also wait for clients that are currently reconnecting.
        let names = Some(names).filter(|_| nodes.len() < self.room.nodes());
        let progress = self.load.wait_progress(names, PROGRESS_WITHIN);
        self.runtime.block_on(progress).context("writers on unaffected nodes")
    }

    /// Spawns clients on `nodes` that send large messages until the log runs out of space.
    pub(super) fn flood(&self, nodes: &[usize]) -> Vec<JoinHandle<Result<String>>> {
        let address = |number: usize| self.room.irc(nodes[number % nodes.len()]);
        (0..FLOODERS).map(|number| self.runtime.spawn(flood(address(number), number))).collect()
    }

    /// Waits until all nodes are serving and caught up, restarting any node that exits.
    pub(super) fn wait_settled(&mut self) -> Result<()> {
        self.restarted += self.room.supervise_until_settled()?;
        Ok(())
    }

    /// Waits until every writing client receives acknowledgements again, and returns the time that this took.
    pub(super) fn recover(&mut self) -> Result<Duration> {
        let healed = Instant::now();
        let progress = self.load.wait_progress(None, HEALED_WITHIN);
        wait_restarting_nodes(self.room, self.runtime, &mut self.restarted, progress)
            .context("C7: writers did not recover after the fault was removed")?;
        Ok(healed.elapsed())
    }

    /// Stops the load, and checks that the history on every node matches what the clients recorded.
    pub(super) fn verify(self) -> Result<Verification> {
        let Self { room, load, runtime, affected, mut restarted, .. } = self;
        let affected = affected.iter().map(|node| room.name(*node).to_owned()).collect();
        let summary = wait_restarting_nodes(room, runtime, &mut restarted, load.verify(affected))?;
        room.wait_replicas_equal()?;
        room.check_no_panic()?;
        Ok(Verification { summary, restarted })
    }

    /// Returns the highest memory usage and the highest file descriptor count among all nodes.
    pub(super) fn resource_usage(&self) -> Result<ResourceUsage> {
        let mut max = ResourceUsage::default();
        for node in 0..self.room.nodes() {
            let id = self.room.process(node)?.id();
            max.bytes = max.bytes.max(memory(id)?);
            max.descriptors = max.descriptors.max(descriptors(id)?);
        }
        Ok(max)
    }
}

/// Statistics of a scenario that passed the final consistency checks.
pub(super) struct Verification {
    pub(super) summary: LoadSummary,
    pub(super) restarted: usize,
}

/// Runs `future` to completion, restarting any node that exits in the meantime. Adds the number of restarts
/// to `restarted`.
///
/// A node that was declared dead exits shortly after it finds out.
fn wait_restarting_nodes<T: Send + 'static>(
    room: &mut Room,
    runtime: &Runtime,
    restarted: &mut usize,
    future: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let task = runtime.spawn(future);
    while !task.is_finished() {
        *restarted += room.restart_ended()?;
        std::thread::sleep(Duration::from_millis(20));
    }
    runtime.block_on(task)?
}
