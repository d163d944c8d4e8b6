//! The metrics shown in result tables, each with its heading, formula and source.

use elasticity::{metrics::Summary, statistics};

use super::results::{ArmRuns, Results, Run};

/// Maximum percentage of a run's duration in which the SLO may be missed although the room has enough nodes.
///
/// Above this limit, the configured capacity per node is considered too high.
const MAX_SLO_MISS_PERCENT: f64 = 10.0;

/// Legend that explains the symbols used in the metric formulas.
pub(crate) const FORMULA_LEGEND: &str = "Sums are over the samples of a run. Δt is the sampling interval (one second), and T is \
    the duration of the run. In each sample, c is the number of clients, k the number of connected clients, s the number \
    of serving nodes, and r the number of running nodes. The demand is d = ⌈c / maxConnections⌉ nodes. [x] is 1 if x is \
    true, and 0 otherwise.";

const SOURCE_PROJECT: &str = "this project";
const SOURCE_SPEC: &str = "SPEC Research Group's elasticity metrics (Herbst et al.)";

/// A metric that is shown as a column in result tables.
pub(crate) struct Column {
    pub(crate) heading: &'static str,
    /// Key of the metric in `results.json`.
    pub(crate) key: &'static str,
    pub(crate) meaning: &'static str,
    pub(crate) formula: &'static str,
    pub(crate) source: &'static str,
    pub(crate) value: fn(&Summary) -> Option<f64>,
    format: ValueFormat,
    category: MetricCategory,
    /// Whether the column is included in compact tables, such as the terminal summary.
    pub(crate) is_in_summary: bool,
}

/// Display format of a metric's values.
struct ValueFormat {
    decimals: usize,
    suffix: &'static str,
}

/// The category of a metric, which determines when the metric is available.
#[derive(Clone, Copy, Debug, PartialEq)]
enum MetricCategory {
    General,
    /// Metrics that compare the number of serving nodes with the number that the load requires.
    Provisioning,
    /// Metrics of message delivery. They are unavailable in simulations.
    Messages,
}

pub(crate) const WAITING: Column = Column {
    heading: "waiting",
    key: "waitingPercent",
    meaning: "Share of total client time spent waiting for a connection",
    formula: "100 · Σ (c − k) Δt / Σ c Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.waiting_percent),
    format: ValueFormat { decimals: 1, suffix: "%" },
    category: MetricCategory::General,
    is_in_summary: true,
};

const SLO_MISSED: Column = Column {
    heading: "SLO missed",
    key: "slo.missedPercent",
    meaning: "Share of time in which the p99 latency exceeded the SLO, or more than 1% of the clients were not connected",
    formula: "100 / T · Σ [p99 > limit or c − k > c / 100] Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.slo?.missed_percent),
    format: ValueFormat { decimals: 1, suffix: "%" },
    category: MetricCategory::General,
    is_in_summary: true,
};

const MAX_CLIENTS_WITHIN_SLO: Column = Column {
    heading: "capacity within SLO",
    key: "slo.keptWith",
    meaning: "Highest number of clients on one node while the SLO was met",
    formula: "maximum connections per node, over the samples that met the SLO",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.slo?.max_connections_within_slo.into()),
    format: ValueFormat { decimals: 0, suffix: "" },
    category: MetricCategory::General,
    is_in_summary: false,
};

const UNDER_PROVISIONED: Column = Column {
    heading: "under-provisioned",
    key: "underPercent",
    meaning: "Under-provisioning timeshare: the share of time with fewer serving nodes than the demand",
    formula: "τU = 100 / T · Σ [s < d] Δt",
    source: SOURCE_SPEC,
    value: |summary| Some(summary.under_percent),
    format: ValueFormat { decimals: 0, suffix: "%" },
    category: MetricCategory::Provisioning,
    is_in_summary: true,
};

const LONGEST_UNDER_PROVISIONED: Column = Column {
    heading: "longest shortfall",
    key: "longestUnderSeconds",
    meaning: "Longest continuous period of under-provisioning",
    formula: "longest period with s < d",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.longest_under_seconds),
    format: ValueFormat { decimals: 0, suffix: " s" },
    category: MetricCategory::Provisioning,
    is_in_summary: true,
};

const MISSING: Column = Column {
    heading: "node shortfall",
    key: "missingPercent",
    meaning: "Under-provisioning accuracy: the mean shortfall of nodes, relative to the demand",
    formula: "θU = 100 / T · Σ max(d − s, 0) / max(d, 1) · Δt",
    source: SOURCE_SPEC,
    value: |summary| Some(summary.missing_percent),
    format: ValueFormat { decimals: 0, suffix: "%" },
    category: MetricCategory::Provisioning,
    is_in_summary: false,
};

const OVER_PROVISIONED: Column = Column {
    heading: "over-provisioned",
    key: "overPercent",
    meaning: "Over-provisioning timeshare: the share of time with more serving nodes than the demand",
    formula: "τO = 100 / T · Σ [s > d] Δt",
    source: SOURCE_SPEC,
    value: |summary| Some(summary.over_percent),
    format: ValueFormat { decimals: 0, suffix: "%" },
    category: MetricCategory::Provisioning,
    is_in_summary: true,
};

const EXCESS: Column = Column {
    heading: "node surplus",
    key: "excessPercent",
    meaning: "Over-provisioning accuracy: the mean surplus of nodes, relative to the demand",
    formula: "θO = 100 / T · Σ max(s − d, 0) / max(d, 1) · Δt",
    source: SOURCE_SPEC,
    value: |summary| summary.excess_percent,
    format: ValueFormat { decimals: 0, suffix: "%" },
    category: MetricCategory::Provisioning,
    is_in_summary: false,
};

const SPARE: Column = Column {
    heading: "headroom",
    key: "sparePercent",
    meaning: "Mean surplus of nodes, relative to the number of serving nodes",
    formula: "100 / T · Σ max(s − d, 0) / max(s, 1) · Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.spare_percent),
    format: ValueFormat { decimals: 0, suffix: "%" },
    category: MetricCategory::Provisioning,
    is_in_summary: false,
};

const LONGEST_IMBALANCE: Column = Column {
    heading: "longest imbalance",
    key: "longestUnevenSeconds",
    meaning: "Longest continuous period of load imbalance between the serving nodes",
    formula: "longest period with (Σ x)² / (s · Σ x²) < 0.95, where x is the connection count of each serving node",
    source: "Jain's fairness index (Jain, Chiu and Hawe)",
    value: |summary| Some(summary.longest_uneven_seconds),
    format: ValueFormat { decimals: 0, suffix: " s" },
    category: MetricCategory::General,
    is_in_summary: false,
};

pub(crate) const COST: Column = Column {
    heading: "node minutes",
    key: "nodeMinutes",
    meaning: "Cost of the room: the total running time of its nodes, including startup and shutdown",
    formula: "Σ r Δt / 60",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.node_minutes),
    format: ValueFormat { decimals: 1, suffix: "" },
    category: MetricCategory::General,
    is_in_summary: true,
};

pub(crate) const COST_MULTIPLE: Column = Column {
    heading: "cost / ideal",
    key: "costMultiple",
    meaning: "Cost divided by the cost of an ideal (hindsight) autoscaler that knows the future load",
    formula: "Σ r Δt / Σ h Δt, where h is the maximum of d over a look-ahead of one node startup time, but at least the room's minimum size",
    source: SOURCE_PROJECT,
    value: |summary| summary.cost_multiple,
    format: ValueFormat { decimals: 2, suffix: "" },
    category: MetricCategory::Provisioning,
    is_in_summary: true,
};

const ACTIONS: Column = Column {
    heading: "scaling actions",
    key: "scalingActions",
    meaning: "Number of changes to the desired replica count",
    formula: "Σ [the replica count differs from the previous sample]",
    source: SOURCE_PROJECT,
    value: |summary| summary.scaling_actions.map(f64::from),
    format: ValueFormat { decimals: 0, suffix: "" },
    category: MetricCategory::General,
    is_in_summary: false,
};

pub(crate) const RECONNECTS: Column = Column {
    heading: "reconnects",
    key: "reconnectsPerClientHour",
    meaning: "Reconnects per client and hour, caused by moving clients between nodes or by faults",
    formula: "3600 · disconnects / Σ c Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.reconnects_per_client_hour),
    format: ValueFormat { decimals: 1, suffix: "/h" },
    category: MetricCategory::General,
    is_in_summary: true,
};

const P99: Column = Column {
    heading: "p99 latency",
    key: "p99Ms",
    meaning: "99th percentile of the time from sending a message to its acknowledgement",
    formula: "median of the per-sample 99th percentiles, over the samples that contain messages",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.p99_ms),
    format: ValueFormat { decimals: 1, suffix: " ms" },
    category: MetricCategory::Messages,
    is_in_summary: true,
};

pub(crate) const COLUMNS: [&Column; 15] = [
    &WAITING,
    &SLO_MISSED,
    &MAX_CLIENTS_WITHIN_SLO,
    &UNDER_PROVISIONED,
    &LONGEST_UNDER_PROVISIONED,
    &MISSING,
    &OVER_PROVISIONED,
    &EXCESS,
    &SPARE,
    &LONGEST_IMBALANCE,
    &COST,
    &COST_MULTIPLE,
    &ACTIONS,
    &RECONNECTS,
    &P99,
];

pub(crate) const LOST_MESSAGES_HEADING: &str = "lost messages";

impl Column {
    /// Returns the columns for which at least one run has a value.
    pub(crate) fn available(results: &Results) -> impl Iterator<Item = &'static Self> {
        let has_value =
            |column: &&Self| results.runs.iter().any(|run| (column.value)(&run.summary).is_some());
        COLUMNS.into_iter().filter(has_value)
    }

    /// Returns whether simulations can compute this metric.
    pub(crate) fn can_be_simulated(&self) -> bool {
        self.category != MetricCategory::Messages
    }

    /// Returns the value of this metric for `run`, or `None` if the metric was not measured or is not valid
    /// for that run.
    pub(crate) fn value_for(&self, results: &Results, run: &Run) -> Option<f64> {
        let is_known = match self.category {
            MetricCategory::General => true,
            MetricCategory::Provisioning => !is_capacity_overstated(run),
            MetricCategory::Messages => !results.is_simulated(),
        };
        (self.value)(&run.summary).filter(|_| is_known)
    }

    /// Returns this metric's values for `runs` in ascending order. The list is empty if any run has no value.
    fn sorted_values(&self, results: &Results, runs: &ArmRuns<'_>) -> Vec<f64> {
        let values: Option<Vec<f64>> = runs.all.iter().map(|run| self.value_for(results, run)).collect();
        let mut values = values.unwrap_or_default();
        values.sort_by(f64::total_cmp);
        values
    }

    pub(crate) fn median(&self, results: &Results, runs: &ArmRuns<'_>) -> Option<f64> {
        statistics::median(&self.sorted_values(results, runs))
    }

    pub(crate) fn format_value(&self, value: f64) -> String {
        // Well-tuned autoscalers differ by only 0.01% in waiting time, so show more digits for small values.
        let is_small = self.key == WAITING.key && value != 0.0 && value.abs() < 1.0;
        format!("{value:.*}{}", if is_small { 3 } else { self.format.decimals }, self.format.suffix)
    }

    pub(crate) fn format_signed(&self, value: f64) -> String {
        let text = self.format_value(value.abs());
        let is_nonzero = text.contains(|digit| ('1'..='9').contains(&digit));
        format!("{}{text}", if value < 0.0 && is_nonzero { "−" } else { "+" })
    }

    /// Formats the median of this metric over `runs`, or a dash if the median is unknown.
    pub(crate) fn format_median(&self, results: &Results, runs: &ArmRuns<'_>) -> String {
        self.median(results, runs).map_or_else(|| "–".to_owned(), |median| self.format_value(median))
    }

    /// Formats the confidence interval of the median. Returns `None` if there is no interval or its bounds
    /// are equal.
    pub(crate) fn format_interval(&self, results: &Results, runs: &ArmRuns<'_>) -> Option<String> {
        let (lower, upper) = statistics::median_confidence_interval(&self.sorted_values(results, runs))?;
        (lower < upper).then(|| format!("{} – {}", self.format_value(lower), self.format_value(upper)))
    }

    /// Returns the mean difference in this metric between `runs` and `base`, with its confidence interval.
    ///
    /// Runs are paired by repeat number, so both runs of a pair have the same random seed. Returns `None` if
    /// there are too few pairs.
    pub(crate) fn paired_difference(
        &self,
        results: &Results,
        base: &ArmRuns<'_>,
        runs: &ArmRuns<'_>,
    ) -> Option<statistics::Difference> {
        let pair_difference = |run: &&Run| {
            let partner = base.all.iter().find(|other| other.repeat == run.repeat)?;
            Some(self.value_for(results, run)? - self.value_for(results, partner)?)
        };
        let differences: Vec<f64> = runs.all.iter().filter_map(pair_difference).collect();
        statistics::Difference::from_paired_differences(&differences)
    }

    /// Formats the mean difference in this metric between `runs` and `base`, with its confidence interval. An
    /// asterisk marks a statistically significant difference.
    pub(crate) fn format_difference(
        &self,
        results: &Results,
        base: &ArmRuns<'_>,
        runs: &ArmRuns<'_>,
    ) -> String {
        self.paired_difference(results, base, runs).map_or_else(
            || "–".to_owned(),
            |difference| {
                let [mean, lower, upper] = [difference.mean, difference.lower, difference.upper]
                    .map(|value| self.format_signed(value));
                format!("{mean} ({lower} to {upper}){}", if difference.is_significant() { " *" } else { "" })
            },
        )
    }
}

/// Returns whether `run` shows that a node can serve fewer clients than its configured capacity.
///
/// This is inferred if the run often missed the SLO although, by that capacity, it had enough nodes.
pub(crate) fn is_capacity_overstated(run: &Run) -> bool {
    run.summary.slo.is_some_and(|slo| slo.missed_with_enough_nodes_percent > MAX_SLO_MISS_PERCENT)
}

pub(crate) fn format_lost_messages(results: &Results, runs: &ArmRuns<'_>) -> String {
    let lost: usize = runs.all.iter().map(|run| run.violations.len()).sum();
    match runs.all.iter().any(|run| run.unread_channels > 0) {
        _ if results.is_simulated() => "–".to_owned(),
        true if lost == 0 => "unknown".to_owned(),
        true => format!("{lost} or more"),
        false => lost.to_string(),
    }
}
