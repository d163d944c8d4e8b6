//! The figures of a run, summed up second by second.

use serde::{Deserialize, Serialize};

use crate::sample::{Node, Totals};

/// Nodes with a lower index of fairness have clearly different numbers of clients.
const MIN_FAIRNESS: f64 = 0.95;
/// Seconds that clients need to enter a new node, and to send what they wrote while they waited.
const ENTERED_WITHIN: f64 = 2.5;

/// How well an arm kept the service level objective.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SloSummary {
    /// Part of the time in which it was missed, in percent.
    pub missed_percent: f64,
    /// Most connections of a node while it was kept.
    pub kept_with: u32,
    /// Part of the time with enough nodes in which messages were too slow all the same, in percent. If that is much,
    /// a node cannot serve as many clients as it accepts, and nobody knows how many nodes were needed. The first
    /// seconds of a new node do not count, nor do clients who are on their way in.
    pub missed_with_enough_nodes_percent: f64,
}

/// Quality and cost of an arm.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Summary {
    /// Part of their time that clients spent without a connection, in percent.
    pub waiting_percent: f64,
    /// Part of the time with fewer nodes than the clients needed, and with more, in percent: SPEC's τU and τO.
    pub under_percent: f64,
    pub over_percent: f64,
    /// Longest time without enough nodes.
    pub longest_under_seconds: f64,
    /// Nodes that were missing on average, in percent of the needed ones: SPEC's θU.
    pub missing_percent: f64,
    /// Nodes too many on average, in percent of the serving ones.
    pub spare_percent: f64,
    /// The same in percent of the needed ones: SPEC's θO. This and the next two are missing in older results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excess_percent: Option<f64>,
    /// How often the room was given another size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaling_actions: Option<u32>,
    /// The node minutes as a multiple of those of an autoscaler that knows the future.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost_multiple: Option<f64>,
    pub node_minutes: f64,
    /// How often each client had to connect again per hour, also because it was moved.
    pub reconnects_per_client_hour: f64,
    /// The 99th percentile of the delays of acknowledgements, as a median over the seconds.
    pub p99_ms: f64,
    /// Longest time in which the nodes that serve had clearly different numbers of clients: a fairness index
    /// of Jain below 0.95.
    #[serde(default)]
    pub longest_uneven_seconds: f64,
    /// Present if the experiment has an objective.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slo: Option<SloSummary>,
}

/// What the figures of a run are measured against.
#[derive(Clone, Copy, Debug, Default)]
pub struct Yardstick {
    /// Clients that a node accepts.
    pub capacity: u32,
    pub has_slo: bool,
    pub acknowledged_within_ms: Option<u32>,
    /// Mean number of nodes of an autoscaler that knows the future.
    pub hindsight_nodes: Option<f64>,
}

/// Each sum is weighted with the seconds that its samples stand for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sums {
    time: f64,
    wanted: f64,
    waited: f64,
    under: Spells,
    uneven: Spells,
    over: f64,
    missing: f64,
    spare: f64,
    excess: f64,
    running: f64,
    replicas: Option<u32>,
    actions: u32,
    p99: Vec<f64>,
    missed: f64,
    kept_with: u32,
    serving: Option<u32>,
    settled_at: f64,
    with_enough: f64,
    slow_with_enough: f64,
}

/// The time in which something was the case.
#[derive(Clone, Copy, Debug, Default)]
struct Spells {
    total: f64,
    current: f64,
    longest: f64,
}

impl Spells {
    fn add(&mut self, is_the_case: bool, step: f64) {
        self.current = if is_the_case { self.current + step } else { 0.0 };
        self.total += if is_the_case { step } else { 0.0 };
        self.longest = self.longest.max(self.current);
    }
}

/// Jain's index for the clients of the nodes that serve: 1 if all have equally many.
fn fairness(nodes: &[Node]) -> f64 {
    let (mut count, mut sum, mut squares) = (0_u32, 0_u64, 0_u64);
    for clients in nodes.iter().filter(|node| node.serves).map(|node| u64::from(node.connections)) {
        (count, sum, squares) = (count + 1, sum + clients, squares.saturating_add(clients * clients));
    }
    if squares > 0 { (sum as f64).powi(2) / (f64::from(count) * squares as f64) } else { 1.0 }
}

impl Sums {
    pub(crate) fn add(&mut self, yardstick: &Yardstick, totals: &Totals, nodes: &[Node], replicas: u32) {
        let step = totals.seconds - self.time;
        self.time = totals.seconds;
        let (needed, serving) = (totals.needed(yardstick.capacity), totals.serving);
        let part = |nodes: u32, of: u32| f64::from(nodes) / f64::from(of.max(1)) * step;
        self.wanted += f64::from(totals.clients) * step;
        self.waited += f64::from(totals.waiting()) * step;
        self.under.add(serving < needed, step);
        self.uneven.add(fairness(nodes) < MIN_FAIRNESS, step);
        self.over += if serving > needed { step } else { 0.0 };
        self.missing += part(needed.saturating_sub(serving), needed);
        self.spare += part(serving.saturating_sub(needed), serving);
        self.excess += part(serving.saturating_sub(needed), needed);
        self.running += f64::from(totals.running) * step;
        self.actions += u32::from(self.replicas.replace(replicas).is_some_and(|before| before != replicas));
        self.p99.extend(Some(totals.p99_ms).filter(|delay| *delay > 0.0));
        if !yardstick.has_slo {
            return;
        }
        if self.serving.replace(serving).is_some_and(|before| serving > before) {
            self.settled_at = totals.seconds + ENTERED_WITHIN;
        }
        if serving >= needed && totals.seconds >= self.settled_at {
            self.with_enough += step;
            self.slow_with_enough +=
                if totals.is_slower_than(yardstick.acknowledged_within_ms) { step } else { 0.0 };
        }
        if totals.keeps(yardstick.acknowledged_within_ms) {
            self.kept_with = nodes.iter().map(|node| node.connections).fold(self.kept_with, u32::max);
        } else {
            self.missed += step;
        }
    }

    pub(crate) fn summary(mut self, yardstick: &Yardstick, reconnects: u64) -> Summary {
        let ratio = |part: f64, whole: f64| if whole > 0.0 { part / whole } else { 0.0 };
        let of_time = |part: f64| ratio(100.0 * part, self.time);
        self.p99.sort_by(f64::total_cmp);
        Summary {
            waiting_percent: ratio(100.0 * self.waited, self.wanted),
            under_percent: of_time(self.under.total),
            over_percent: of_time(self.over),
            longest_under_seconds: self.under.longest,
            missing_percent: of_time(self.missing),
            spare_percent: of_time(self.spare),
            excess_percent: Some(of_time(self.excess)),
            scaling_actions: Some(self.actions),
            cost_multiple: yardstick.hindsight_nodes.map(|nodes| ratio(self.running, nodes * self.time)),
            node_minutes: self.running / 60.0,
            reconnects_per_client_hour: ratio(reconnects as f64 * 3600.0, self.wanted),
            p99_ms: self.p99.get(self.p99.len() / 2).copied().unwrap_or_default(),
            longest_uneven_seconds: self.uneven.longest,
            slo: yardstick.has_slo.then(|| SloSummary {
                missed_percent: of_time(self.missed),
                kept_with: self.kept_with,
                missed_with_enough_nodes_percent: ratio(100.0 * self.slow_with_enough, self.with_enough),
            }),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn totals(seconds: f64, clients: u32, connected: u32, serving: u32) -> Totals {
        Totals { seconds, clients, connected, serving, running: serving, p99_ms: 2.0, ..Totals::default() }
    }

    fn node(connections: u32, serves: bool) -> Node {
        Node { name: "node".into(), connections, serves }
    }

    fn summary(yardstick: Yardstick, samples: &[Totals]) -> Summary {
        let mut sums = Sums::default();
        for totals in samples {
            let nodes = vec![node(totals.connected / totals.serving, true); totals.serving as usize];
            sums.add(&yardstick, totals, &nodes, totals.running);
        }
        sums.summary(&yardstick, 7)
    }

    fn of_nodes(capacity: u32) -> Yardstick {
        Yardstick { capacity, ..Yardstick::default() }
    }

    fn slo(capacity: u32, samples: &[Totals]) -> SloSummary {
        let yardstick = Yardstick { has_slo: true, acknowledged_within_ms: Some(100), ..of_nodes(capacity) };
        summary(yardstick, samples).slo.unwrap()
    }

    #[test]
    fn summary_weighs_each_sample_by_its_time() {
        let samples =
            [totals(1.0, 10, 10, 1), totals(3.0, 30, 10, 1), totals(4.0, 30, 20, 2), totals(8.0, 10, 10, 3)];
        let expected = Summary {
            waiting_percent: 100.0 * 50.0 / 140.0,
            under_percent: 37.5,
            over_percent: 50.0,
            longest_under_seconds: 3.0,
            // Two of three nodes for two seconds, then one of three for one.
            missing_percent: 100.0 * (4.0 / 3.0 + 1.0 / 3.0) / 8.0,
            // Two of three nodes for four seconds.
            spare_percent: 100.0 * (8.0 / 3.0) / 8.0,
            excess_percent: Some(100.0),
            scaling_actions: Some(2),
            cost_multiple: Some(17.0 / 16.0),
            node_minutes: 17.0 / 60.0,
            reconnects_per_client_hour: 180.0,
            p99_ms: 2.0,
            longest_uneven_seconds: 0.0,
            slo: None,
        };
        assert_eq!(summary(Yardstick { hindsight_nodes: Some(2.0), ..of_nodes(10) }, &samples), expected);
    }

    #[test]
    fn excess_is_measured_against_the_need() {
        for (nodes, spare, excess) in [(10, 90.0, 900.0), (20, 95.0, 1_900.0)] {
            let summary = summary(of_nodes(100), &[totals(1.0, 100, 100, nodes)]);
            assert_eq!((summary.spare_percent, summary.excess_percent), (spare, Some(excess)));
        }
    }

    #[test]
    fn nodes_are_uneven_until_a_new_one_has_its_share() {
        let mut sums = Sums::default();
        for (seconds, [first, second, third], serves) in [
            (1.0, [30, 30, 0], false),
            (2.0, [30, 30, 0], true),
            (4.0, [25, 25, 10], true),
            (5.0, [22, 22, 16], true),
            (6.0, [60, 0, 0], true),
        ] {
            let nodes = [node(first, true), node(second, true), node(third, serves)];
            sums.add(&of_nodes(30), &totals(seconds, 60, 60, 3), &nodes, 3);
        }
        assert_eq!(sums.summary(&of_nodes(30), 0).longest_uneven_seconds, 3.0);
    }

    #[test]
    fn objective_is_missed_by_slow_messages_and_by_closed_doors() {
        let slow = Totals { p99_ms: 150.0, ..totals(4.0, 30, 30, 3) };
        let expected = SloSummary {
            missed_percent: 100.0 * 3.0 / 8.0,
            kept_with: 15,
            // Two of the three seconds with as many nodes as the clients needed.
            missed_with_enough_nodes_percent: 100.0 * 2.0 / 3.0,
        };
        assert_eq!(
            slo(10, &[totals(1.0, 10, 10, 3), totals(2.0, 40, 30, 3), slow, totals(8.0, 30, 30, 2)]),
            expected
        );
    }

    #[test]
    fn clients_that_enter_a_new_node_do_not_make_it_slow() {
        let late = |seconds, connected| Totals { p99_ms: 900.0, ..totals(seconds, 60, connected, 2) };
        let samples = [
            totals(1.0, 60, 40, 1),
            late(2.0, 40),
            late(3.0, 60),
            totals(4.0, 60, 60, 2),
            totals(5.0, 80, 79, 2),
            totals(6.0, 80, 80, 2),
        ];
        let slo = slo(40, &samples);
        assert_eq!(slo.missed_with_enough_nodes_percent, 0.0);
        assert_eq!(slo.missed_percent, 100.0 * 4.0 / 6.0);
    }
}
