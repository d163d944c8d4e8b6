//! Measures how many clients one chat node can serve within the SLO, by adding clients until the SLO is
//! missed.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use anstream::{eprintln, println};
use anyhow::{Context, Result, bail};
use clap::Args;
use tokio::time::sleep;

use super::{
    arm::{Arm, Scaler},
    environment::Room,
    file, host,
    limits::{self, MAX_CLIENTS},
    load::Load,
    local_room::LocalRoom,
    population::{self, Population},
    scaling::{DEFAULT_START_TIME, Trial},
};

#[derive(Args)]
pub(crate) struct CalibrateOptions {
    /// Path to the experiment manifest. It must define an SLO in `spec.slo`.
    file: PathBuf,
    /// Name of the arm whose node settings are calibrated. Defaults to the first arm.
    #[arg(long)]
    arm: Option<String>,
    /// Path to the `chat-node` binary. By default it is looked up next to `chatctl`, then in the PATH.
    #[arg(long)]
    chat_node: Option<PathBuf>,
}

/// Delay before each measurement, which lets new clients join and an overloaded node recover.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Duration of the measurement at each client count, in seconds.
const MEASUREMENT_SECONDS: usize = 5;
/// Maximum number of seconds in a passing measurement that may miss the SLO.
const MAX_MISSED_SECONDS: usize = 1;
/// Precision of the binary search, which stops when the remaining interval is at most `1 / PRECISION_DIVISOR`
/// of the result.
const PRECISION_DIVISOR: u32 = 10;
/// Idle CPU percentage below which the host counts as saturated. The clients may then be the bottleneck
/// instead of the node.
const MIN_IDLE_PERCENT: f64 = 10.0;

pub(crate) async fn calibrate(options: &CalibrateOptions) -> Result<()> {
    let experiment = file::read(&options.file)?;
    limits::ensure_no_cluster_needed(&experiment)?;
    let within = experiment.spec.slo.as_ref().and_then(|slo| slo.acknowledged_within_milliseconds).context(
        "spec.slo has no delay: write the service that clients should get, such as {acknowledgedWithinMilliseconds: 100}",
    )?;
    let arm = match &options.arm {
        None => &experiment.arms[0],
        Some(name) => experiment
            .arms
            .iter()
            .find(|arm| arm.name == *name)
            .with_context(|| format!("--arm: the experiment has no arm {name:?}"))?,
    };
    let program = host::find_chat_node(options.chat_node.as_deref())?;
    let nodes = operator::autoscaling::required_nodes(&arm.room);
    let smallest =
        Arm { scaler: Scaler::Fixed, min: nodes, max: nodes, capacity: MAX_CLIENTS, ..arm.clone() };
    let demand = &experiment.load.demand(experiment.seed(1));
    let trial =
        Trial { experiment: &experiment, arm: &smallest, repeat: 1, demand, start_time: DEFAULT_START_TIME };
    let room = LocalRoom::start(&program, &trial).await?;
    let population = Population::new(room.endpoints(), &experiment.load, trial.seed());
    let mut search = CapacitySearch { room, population, max_latency_ms: within };
    let mut found = search.find_capacity(experiment.load.channel_size).await?;
    found.clients /= nodes;
    let violations = search.population.check().await?.violations;
    if !violations.is_empty() {
        bail!("{} messages were lost, duplicated or reordered: {}", violations.len(), violations[0]);
    }
    println!("{}", found.describe(arm, &experiment.load, within));
    Ok(())
}

struct Calibration {
    /// Largest number of clients with which the SLO was met.
    clients: u32,
    /// Whether the SLO was missed at a higher client count. `false` if the host could not run more clients.
    reached_limit: bool,
    /// Whether the host's CPU was saturated in the last measurement that missed the SLO.
    host_was_busy: bool,
}

/// State of the capacity search: a room of minimum size and the clients that load it.
struct CapacitySearch {
    room: LocalRoom,
    population: Population,
    /// Maximum acknowledgement latency that the SLO allows, in milliseconds.
    max_latency_ms: u32,
}

impl CapacitySearch {
    /// Doubles the number of channels until the SLO is missed, then finds the limit by binary search.
    async fn find_capacity(&mut self, channel_size: u32) -> Result<Calibration> {
        let most = population::raise_open_file_limit(MAX_CLIENTS) / channel_size;
        let (mut kept, mut missed, mut host_was_busy) = (0, None, false);
        loop {
            let channels = match missed {
                None if kept == most => break,
                None => (2 * kept).clamp(1, most),
                Some(missed) if missed - kept <= (kept / PRECISION_DIVISOR).max(1) => break,
                Some(missed) => u32::midpoint(kept, missed),
            };
            let (is_kept, is_busy) = self.measure(channels * channel_size).await?;
            if is_kept {
                kept = channels;
            } else {
                (missed, host_was_busy) = (Some(channels), is_busy);
            }
        }
        Ok(Calibration { clients: kept * channel_size, reached_limit: missed.is_some(), host_was_busy })
    }

    /// Measures the room under the given number of clients. Returns whether the SLO was met, and whether the
    /// host's CPU was saturated.
    async fn measure(&mut self, clients: u32) -> Result<(bool, bool)> {
        self.population.resize(clients);
        sleep(SETTLE_TIME).await;
        let (mut missed, mut slowest) = (0, 0.0_f64);
        let before = idle_time()?;
        let start = Instant::now();
        for _ in 0..MEASUREMENT_SECONDS {
            let second = Instant::now();
            sleep(Duration::from_secs(1)).await;
            self.room.observe().await?;
            let totals = self.population.collect_metrics(second).totals(start.elapsed(), &self.room.nodes());
            missed += usize::from(!totals.meets_slo(Some(self.max_latency_ms)));
            slowest = slowest.max(totals.p99_ms);
        }
        let cores = std::thread::available_parallelism()?.get() as f64;
        let idle = (idle_time()? - before).as_secs_f64() / start.elapsed().as_secs_f64();
        eprintln!("  {clients} clients: 99 of 100 messages within {slowest:.0} ms");
        Ok((missed <= MAX_MISSED_SECONDS, 100.0 * idle / cores < MIN_IDLE_PERCENT))
    }
}

/// Returns the host's cumulative idle time, summed over all cores.
fn idle_time() -> Result<Duration> {
    // The first line adds up all cores, and its fourth number is the idle time.
    let stat = std::fs::read_to_string("/proc/stat")?;
    let hundredths = stat.split_whitespace().nth(4).and_then(|idle| idle.parse::<u64>().ok());
    Ok(Duration::from_millis(hundredths.context("/proc/stat has an unknown format")? * 10))
}

impl Calibration {
    fn describe(&self, arm: &Arm, load: &Load, within: u32) -> String {
        let cpu = arm.cpu_limit.map(|cpu| format!(" with {cpu}m of CPU")).unwrap_or_default();
        let name = &arm.name;
        let conditions = format!(
            "channels of {} with {} messages per second, 99 of 100 acknowledged within {within} ms",
            load.channel_size, load.messages_per_second
        );
        if self.clients == 0 {
            return format!(
                "A node of {name:?}{cpu} missed the objective with the first channel: {conditions}."
            );
        }
        let clients = self.clients;
        let limit = match (self.reached_limit, self.host_was_busy) {
            (false, _) => " It may serve more: one host has no more clients.",
            (true, true) => {
                " It may serve more: this host had no CPU left. Limit the nodes with room.node.resources.limits.cpu."
            }
            (true, false) => "",
        };
        format!(
            "A node of {name:?}{cpu} serves {clients} clients ({conditions}).{limit}\nSet room.node.maxConnections to at most {clients}."
        )
    }
}
