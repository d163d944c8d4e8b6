//! Records the conditions of a run: software versions and background load on the host.

use std::{
    fs,
    net::SocketAddr,
    time::{Duration, Instant},
};

use contract::metrics;
use harness::admin::Admin;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::admin::admin_request;

/// Duration for which the host's background CPU usage is sampled before a run.
const BASELINE_DURATION: Duration = Duration::from_secs(1);
/// Maximum CPU pressure or background CPU usage, in percent. Above it, measured latencies reflect the host
/// more than the room.
const MAX_DISTURBANCE_PERCENT: f64 = 25.0;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RunConditions {
    /// Start time of the load, as an RFC 3339 timestamp.
    pub(crate) started: String,
    /// Names and versions of the software used in the run.
    pub(crate) programs: Vec<String>,
    /// CPU utilization of the host just before the run, in percent. `None` if it could not be read.
    pub(crate) other_work_percent: Option<f64>,
    /// Percentage of the run in which at least one process on the host waited for a CPU (Linux PSI). `None`
    /// if the kernel does not report it.
    pub(crate) cpu_pressure_percent: Option<f64>,
    /// Whether a kill fault fell back to a graceful shutdown because a node could not be crashed.
    pub(crate) were_kills_stops: bool,
}

impl RunConditions {
    pub(crate) fn is_disturbed(&self) -> bool {
        [self.other_work_percent, self.cpu_pressure_percent]
            .into_iter()
            .flatten()
            .any(|percent| percent > MAX_DISTURBANCE_PERCENT)
    }
}

/// Measures the host's CPU contention during a run.
pub(crate) struct HostMonitor {
    conditions: RunConditions,
    since: Instant,
    waited_before: Option<Duration>,
}

impl HostMonitor {
    /// Samples the host's background CPU usage for one second, then starts monitoring CPU pressure. Call this
    /// before the load starts.
    pub(crate) async fn start(mut programs: Vec<String>) -> Self {
        let read = || cpu_ticks(&fs::read_to_string("/proc/stat").ok()?);
        let before = read();
        sleep(BASELINE_DURATION).await;
        let other_work_percent = before.zip(read()).map(|((busy, all), (busy_after, all_after))| {
            100.0 * busy_after.saturating_sub(busy) as f64 / all_after.saturating_sub(all).max(1) as f64
        });
        programs.push(format_version("chatctl", env!("CARGO_PKG_VERSION"), cfg!(debug_assertions)));
        let started = format!("{:.0}", jiff::Timestamp::now());
        let conditions = RunConditions { started, programs, other_work_percent, ..RunConditions::default() };
        Self { conditions, since: Instant::now(), waited_before: cpu_stall_time() }
    }

    pub(crate) fn finish(self, were_kills_stops: bool) -> RunConditions {
        let cpu_pressure_percent = (self.waited_before.zip(cpu_stall_time())).map(|(before, after)| {
            100.0 * after.saturating_sub(before).div_duration_f64(self.since.elapsed())
        });
        RunConditions { cpu_pressure_percent, were_kills_stops, ..self.conditions }
    }
}

/// Returns the version and build profile of the chat node at `admin`, or a placeholder if they cannot be
/// read.
pub(crate) async fn fetch_node_version(admin: Option<SocketAddr>) -> String {
    let text = match admin {
        Some(admin) => admin_request(admin, Admin::metrics).await.ok(),
        None => None,
    };
    text.as_deref().and_then(parse_build_info).unwrap_or_else(|| "chat-node of an unknown version".to_owned())
}

fn parse_build_info(metrics_text: &str) -> Option<String> {
    let line = metrics_text.lines().find(|line| line.starts_with(metrics::BUILD))?;
    let label = |name: &str| line.split_once(&format!("{name}=\""))?.1.split('"').next();
    Some(format_version("chat-node", label("version")?, label("profile")? == "debug"))
}

fn format_version(name: &str, version: &str, is_debug: bool) -> String {
    format!("{name} {version} ({})", if is_debug { "not optimised" } else { "optimised" })
}

/// Parses the contents of `/proc/stat` into the host's busy and total CPU ticks.
fn cpu_ticks(stat: &str) -> Option<(u64, u64)> {
    let numbers = stat.lines().next()?.split_whitespace().skip(1).take(8).map(|ticks| ticks.parse().ok());
    let ticks: Vec<u64> = numbers.collect::<Option<_>>()?;
    let (all, idle) = (ticks.iter().sum::<u64>(), ticks.get(3)? + ticks.get(4)?);
    Some((all - idle, all))
}

/// Returns the cumulative CPU stall time from `/proc/pressure/cpu`, or `None` if the kernel does not provide
/// it.
fn cpu_stall_time() -> Option<Duration> {
    let text = fs::read_to_string("/proc/pressure/cpu").ok()?;
    Some(Duration::from_micros(text.lines().next()?.rsplit_once("total=")?.1.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_and_waiting_for_disks_are_no_work() {
        assert_eq!(cpu_ticks("cpu  10 1 4 70 5 0 2 8 9 0\ncpu0 1 1 1 1"), Some((25, 100)));
    }

    #[test]
    fn a_node_names_its_build() {
        let text = "# TYPE chat_build info\nchat_build_info{version=\"0.3.0\",profile=\"debug\"} 1\n";
        assert_eq!(parse_build_info(text).unwrap(), "chat-node 0.3.0 (not optimised)");
    }
}
