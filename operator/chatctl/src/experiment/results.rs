//! Results of an experiment: what was measured every second, and what follows from it.

use std::{collections::BTreeMap, fmt::Write as _, num::NonZero, time::Duration};

use serde::{Deserialize, Serialize};

use operator::api::{ChatExperimentSpec, Slo};

use super::{
    conditions::Conditions,
    file::{Arm, Experiment},
    place::Node,
    population::{Checked, Experience},
};

pub(crate) const FILE: &str = "results.json";
/// Nodes with a lower index of fairness have clearly different numbers of clients.
const MIN_FAIRNESS: f64 = 0.95;
/// A room has collapsed if, for so many seconds, less than this part of the possible clients was connected.
const COLLAPSED_FOR: f64 = 10.0;
const MIN_CONNECTED: f64 = 0.9;
/// Seconds that clients need to enter a new node, and to send what they wrote while they waited.
const ENTERED_WITHIN: f64 = 2.5;
/// Samples of a run that the results contain at most. The summary takes all of them into account.
const MAX_SAMPLES: usize = 1_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Results {
    /// Version of this format.
    pub(crate) format: u32,
    pub(crate) name: String,
    pub(crate) experiment: ChatExperimentSpec,
    /// Present if the runs were simulated: the time that nodes needed to start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) simulated_start_seconds: Option<f64>,
    /// Cores that the process with the clients could use.
    #[serde(default)]
    pub(crate) cores: usize,
    pub(crate) runs: Vec<Run>,
}

/// One run of an arm.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Run {
    pub(crate) arm: String,
    pub(crate) repeat: u32,
    /// Clients that a node accepted.
    pub(crate) capacity: u32,
    /// None for a simulation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) conditions: Option<Conditions>,
    pub(crate) summary: Summary,
    /// Messages that were lost, duplicated or reordered.
    pub(crate) violations: Vec<String>,
    /// Channels whose history could not be read, so that nobody knows whether they lost messages.
    #[serde(default)]
    pub(crate) unread_channels: usize,
    pub(crate) samples: Vec<Sample>,
}

/// The state of a room at one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Sample {
    pub(crate) seconds: f64,
    /// Clients that want to chat.
    pub(crate) clients: u32,
    /// Clients that have a connection.
    pub(crate) connected: u32,
    /// Nodes that serve, and all that run.
    pub(crate) serving: u32,
    pub(crate) running: u32,
    /// Connections of each node.
    pub(crate) nodes: BTreeMap<String, u32>,
    /// Delays of the acknowledgements in the last second; 0 if there were none.
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    /// Cores that the process with the clients used.
    #[serde(default)]
    pub(crate) clients_cpu: f64,
}

/// How well an arm kept the service level objective.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SloSummary {
    /// Part of the time in which it was missed, in percent.
    pub(crate) missed_percent: f64,
    /// Most connections of a node while it was kept.
    pub(crate) kept_with: u32,
    /// Part of the time with enough nodes in which messages were too slow all the same, in percent. If that is much,
    /// a node cannot serve as many clients as it accepts, and nobody knows how many nodes were needed. The first
    /// seconds of a new node do not count, nor do clients who are on their way in.
    pub(crate) missed_with_enough_nodes_percent: f64,
}

/// Quality and cost of an arm.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    /// Part of their time that clients spent without a connection, in percent.
    pub(crate) waiting_percent: f64,
    /// Part of the time with fewer nodes than the clients needed, and with more, in percent.
    pub(crate) under_percent: f64,
    pub(crate) over_percent: f64,
    /// Longest time without enough nodes.
    pub(crate) longest_under_seconds: f64,
    /// Nodes that were missing on average, in percent of the needed ones, and those too many in percent of
    /// the serving ones. Elasticity research calls them accuracy, θU and θO, and the parts of the time τU
    /// and τO.
    pub(crate) missing_percent: f64,
    pub(crate) spare_percent: f64,
    pub(crate) node_minutes: f64,
    /// How often each client had to connect again per hour, also because it was moved.
    pub(crate) reconnects_per_client_hour: f64,
    /// The 99th percentile of the delays of acknowledgements, as a median over the seconds.
    pub(crate) p99_ms: f64,
    /// Longest time in which the nodes that serve had clearly different numbers of clients: a fairness index
    /// of Jain below 0.95.
    #[serde(default)]
    pub(crate) longest_uneven_seconds: f64,
    /// Present if the experiment has an objective.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) slo: Option<SloSummary>,
}

impl Results {
    pub(crate) fn new(experiment: &Experiment) -> Self {
        Self {
            format: 1,
            name: experiment.name.clone(),
            experiment: experiment.spec.clone(),
            simulated_start_seconds: None,
            cores: std::thread::available_parallelism().map_or(0, NonZero::get),
            runs: Vec::new(),
        }
    }

    /// Describes lost messages and unreadable histories, if there are any.
    pub(crate) fn failure(&self) -> Option<String> {
        let violations: usize = self.runs.iter().map(|run| run.violations.len()).sum();
        let unread: usize = self.runs.iter().map(|run| run.unread_channels).sum();
        let violations =
            (violations > 0).then(|| format!("{violations} messages were lost, duplicated or reordered"));
        let unread = (unread > 0).then(|| {
            format!(
                "the history of {unread} channels cannot be read, so nobody knows whether they lost messages"
            )
        });
        let all: Vec<String> = [violations, unread].into_iter().flatten().collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    /// Drops every other sample. Returns false if there are none left to drop.
    pub(crate) fn keep_half_of_the_samples(&mut self) -> bool {
        let mut dropped = false;
        for run in &mut self.runs {
            dropped |= run.samples.len() > 1;
            let samples = std::mem::take(&mut run.samples);
            run.samples = samples.into_iter().skip(1).step_by(2).collect();
        }
        dropped
    }

    /// All samples as a table.
    pub(crate) fn csv(&self) -> String {
        let mut text =
            "arm,repeat,seconds,clients,connected,needed,serving,running,p50_ms,p99_ms,clients_cpu\n"
                .to_owned();
        for run in &self.runs {
            for sample in &run.samples {
                let Sample {
                    seconds,
                    clients,
                    connected,
                    serving,
                    running,
                    p50_ms,
                    p99_ms,
                    clients_cpu,
                    nodes: _,
                } = sample;
                let arm = run.arm.replace('"', "\"\"");
                let needed = needed(run.capacity, *clients);
                writeln!(
                    text,
                    "\"{arm}\",{},{seconds:.1},{clients},{connected},{needed},{serving},{running},{p50_ms:.2},{p99_ms:.2},{clients_cpu:.2}",
                    run.repeat
                )
                .expect("writing to a String cannot fail");
            }
        }
        text
    }
}

/// Nodes that so many clients need.
fn needed(capacity: u32, clients: u32) -> u32 {
    clients.div_ceil(capacity)
}

impl Sample {
    pub(crate) fn new(time: Duration, clients: u32, experience: &Experience, nodes: &[Node]) -> Self {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let quantile = |part: f64| {
            let at = (experience.delays.len() as f64 * part) as usize;
            experience.delays.get(at).map_or(0.0, |delay| delay.as_secs_f64() * 1e3)
        };
        Self {
            seconds: time.as_secs_f64(),
            clients,
            connected: experience.connected.min(clients),
            serving: count(nodes.iter().filter(|node| node.serves).count()),
            running: count(nodes.len()),
            nodes: nodes.iter().map(|node| (node.name.clone(), node.connections)).collect(),
            p50_ms: quantile(0.5),
            p99_ms: quantile(0.99),
            clients_cpu: experience.cpu,
        }
    }

    /// Jain's index for the clients of the nodes that serve: 1 if all have equally many.
    fn fairness(&self) -> f64 {
        let mut clients: Vec<f64> = self.nodes.values().copied().map(f64::from).collect();
        clients.sort_by(|a, b| b.total_cmp(a));
        // Those that start have none yet.
        clients.truncate(self.serving as usize);
        let squares: f64 = clients.iter().map(|clients| clients * clients).sum();
        if squares > 0.0 {
            clients.iter().sum::<f64>().powi(2) / (clients.len() as f64 * squares)
        } else {
            1.0
        }
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "{:.0} s: {} of {} clients connected, {} of {} nodes serve",
            self.seconds, self.connected, self.clients, self.serving, self.running
        )
    }
}

impl Run {
    pub(crate) fn new(
        arm: &Arm,
        slo: Option<&Slo>,
        repeat: u32,
        samples: Vec<Sample>,
        checked: Checked,
    ) -> Self {
        let Checked { reconnects, violations, unread_channels } = checked;
        let mut summary = Summary::of(arm.capacity, &samples, reconnects);
        summary.slo = slo.map(|slo| SloSummary::of(slo, arm.capacity, &samples));
        let step = samples.len().div_ceil(MAX_SAMPLES).max(1);
        let samples = samples.into_iter().step_by(step).collect();
        Self {
            arm: arm.name.clone(),
            repeat,
            capacity: arm.capacity,
            conditions: None,
            summary,
            violations,
            unread_channels,
            samples,
        }
    }

    /// The last sample of a room that did not recover: for some time, clearly fewer clients were connected than
    /// its nodes had places for.
    pub(crate) fn collapse(&self) -> Option<&Sample> {
        let last = self.samples.last()?;
        let mut end =
            self.samples.iter().rev().take_while(|sample| sample.seconds > last.seconds - COLLAPSED_FOR);
        let is_long = last.seconds - self.samples[0].seconds > COLLAPSED_FOR;
        let is_empty = |sample: &Sample| {
            let places = sample.clients.min(self.capacity.saturating_mul(sample.serving));
            f64::from(sample.connected) < MIN_CONNECTED * f64::from(places)
        };
        (is_long && end.all(is_empty)).then_some(last)
    }

    /// Nodes that so many clients need.
    pub(crate) fn needed(&self, clients: u32) -> u32 {
        needed(self.capacity, clients)
    }
}

impl Summary {
    fn of(capacity: u32, samples: &[Sample], reconnects: usize) -> Self {
        let (mut time, mut under, mut over, mut streak, mut longest) = (0.0, 0.0, 0.0, 0.0_f64, 0.0_f64);
        let (mut wanted, mut waited, mut node_seconds) = (0.0, 0.0, 0.0);
        let (mut missing, mut spare) = (0.0, 0.0);
        let (mut uneven, mut longest_uneven) = (0.0, 0.0_f64);
        let mut before = 0.0;
        for sample in samples {
            let step = sample.seconds - before;
            before = sample.seconds;
            time += step;
            uneven = if sample.fairness() < MIN_FAIRNESS { uneven + step } else { 0.0 };
            longest_uneven = longest_uneven.max(uneven);
            let needed = needed(capacity, sample.clients);
            if sample.serving < needed {
                under += step;
                streak += step;
            } else {
                streak = 0.0;
            }
            longest = longest.max(streak);
            let part = |nodes: u32, of: u32| f64::from(nodes) / f64::from(of.max(1)) * step;
            missing += part(needed.saturating_sub(sample.serving), needed);
            spare += part(sample.serving.saturating_sub(needed), sample.serving);
            over += if sample.serving > needed { step } else { 0.0 };
            wanted += f64::from(sample.clients) * step;
            waited += f64::from(sample.clients - sample.connected) * step;
            node_seconds += f64::from(sample.running) * step;
        }
        let mut p99: Vec<f64> =
            samples.iter().map(|sample| sample.p99_ms).filter(|delay| *delay > 0.0).collect();
        p99.sort_by(f64::total_cmp);
        let part = |of: f64, whole: f64| if whole > 0.0 { 100.0 * of / whole } else { 0.0 };
        Self {
            waiting_percent: part(waited, wanted),
            under_percent: part(under, time),
            over_percent: part(over, time),
            longest_under_seconds: longest,
            missing_percent: part(missing, time),
            spare_percent: part(spare, time),
            node_minutes: node_seconds / 60.0,
            reconnects_per_client_hour: if wanted > 0.0 { reconnects as f64 * 3600.0 / wanted } else { 0.0 },
            p99_ms: p99.get(p99.len() / 2).copied().unwrap_or_default(),
            longest_uneven_seconds: longest_uneven,
            slo: None,
        }
    }
}

/// Whether the clients had the promised service in the time before a sample.
pub(crate) fn is_kept(slo: &Slo, sample: &Sample) -> bool {
    let waiting = u64::from(sample.clients - sample.connected);
    !is_slow(slo, sample) && waiting * 100 <= sample.clients.into()
}

fn is_slow(slo: &Slo, sample: &Sample) -> bool {
    sample.p99_ms > f64::from(slo.acknowledged_within_milliseconds)
}

impl SloSummary {
    fn of(slo: &Slo, capacity: u32, samples: &[Sample]) -> Self {
        let (mut time, mut missed, mut time_with_enough, mut missed_with_enough) = (0.0, 0.0, 0.0, 0.0);
        let (mut before, mut kept_with) = (0.0, 0);
        let (mut serving, mut settled_at) = (u32::MAX, 0.0);
        for sample in samples {
            let step = sample.seconds - before;
            before = sample.seconds;
            if sample.serving > serving {
                settled_at = sample.seconds + ENTERED_WITHIN;
            }
            serving = sample.serving;
            time += step;
            if sample.serving >= needed(capacity, sample.clients) && sample.seconds >= settled_at {
                time_with_enough += step;
                missed_with_enough += if is_slow(slo, sample) { step } else { 0.0 };
            }
            if is_kept(slo, sample) {
                kept_with = sample.nodes.values().copied().fold(kept_with, u32::max);
            } else {
                missed += step;
            }
        }
        let percent = |part: f64, of: f64| if of > 0.0 { 100.0 * part / of } else { 0.0 };
        Self {
            missed_percent: percent(missed, time),
            kept_with,
            missed_with_enough_nodes_percent: percent(missed_with_enough, time_with_enough),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn sample(seconds: f64, clients: u32, connected: u32, serving: u32) -> Sample {
        let nodes = (0..serving).map(|n| (format!("node-{n}"), connected / serving)).collect();
        Sample {
            seconds,
            clients,
            connected,
            serving,
            running: serving,
            nodes,
            p50_ms: 1.0,
            p99_ms: 2.0,
            clients_cpu: 0.5,
        }
    }

    #[test]
    fn summary_weighs_each_sample_by_its_time() {
        let samples =
            [sample(1.0, 10, 10, 1), sample(3.0, 30, 10, 1), sample(4.0, 30, 20, 2), sample(8.0, 10, 10, 3)];
        let summary = Summary::of(10, &samples, 7);
        let expected = Summary {
            waiting_percent: 100.0 * 50.0 / 140.0,
            under_percent: 37.5,
            over_percent: 50.0,
            longest_under_seconds: 3.0,
            // Two of three nodes for two seconds, then one of three for one.
            missing_percent: 100.0 * 5.0 / 3.0 / 8.0,
            // Two of three nodes for four seconds.
            spare_percent: 100.0 * (8.0 / 3.0) / 8.0,
            node_minutes: 17.0 / 60.0,
            reconnects_per_client_hour: 180.0,
            p99_ms: 2.0,
            longest_uneven_seconds: 0.0,
            slo: None,
        };
        assert_eq!(summary, expected);
    }

    #[test]
    fn nodes_are_uneven_until_a_new_one_has_its_share() {
        let of = |seconds, clients: [u32; 3], serving| {
            let nodes = (0..).map(|n: u32| n.to_string()).zip(clients).collect();
            Sample { nodes, ..sample(seconds, 60, 60, serving) }
        };
        let samples = [
            of(1.0, [30, 30, 0], 2),
            of(2.0, [30, 30, 0], 3),
            of(4.0, [25, 25, 10], 3),
            of(5.0, [22, 22, 16], 3),
            of(6.0, [60, 0, 0], 3),
        ];
        assert!((samples[1].fairness() - 2.0 / 3.0).abs() < 1e-9);
        assert_eq!(Summary::of(30, &samples, 0).longest_uneven_seconds, 3.0);
    }

    #[test]
    fn objective_is_missed_by_slow_messages_and_by_closed_doors() {
        let slow = |seconds, clients, connected, serving| Sample {
            p99_ms: 150.0,
            ..sample(seconds, clients, connected, serving)
        };
        let samples =
            [sample(1.0, 10, 10, 3), sample(2.0, 40, 30, 3), slow(4.0, 30, 30, 3), sample(8.0, 30, 30, 2)];
        let slo = SloSummary::of(&Slo { acknowledged_within_milliseconds: 100 }, 10, &samples);
        let expected = SloSummary {
            missed_percent: 100.0 * 3.0 / 8.0,
            kept_with: 15,
            // Two of the three seconds with as many nodes as the clients needed.
            missed_with_enough_nodes_percent: 100.0 * 2.0 / 3.0,
        };
        assert_eq!(slo, expected);
    }

    #[test]
    fn clients_that_enter_a_new_node_do_not_make_it_slow() {
        let late = |seconds, connected| Sample { p99_ms: 900.0, ..sample(seconds, 60, connected, 2) };
        let samples = [
            sample(1.0, 60, 40, 1),
            late(2.0, 40),
            late(3.0, 60),
            sample(4.0, 60, 60, 2),
            sample(5.0, 80, 79, 2),
            sample(6.0, 80, 80, 2),
        ];
        let slo = SloSummary::of(&Slo { acknowledged_within_milliseconds: 100 }, 40, &samples);
        assert_eq!(slo.missed_with_enough_nodes_percent, 0.0);
        assert_eq!(slo.missed_percent, 100.0 * 4.0 / 6.0);
    }
}
