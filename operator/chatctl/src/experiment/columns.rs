//! The metrics shown in result tables, each with its heading, formula and source.

use elasticity::{metrics::Summary, statistics};

use super::results::{ArmRuns, Results, Run};

/// Maximum percentage of a run in which the SLO may be missed despite sufficient nodes. Above it, the
/// configured node capacity is too high, so the required node count is unknown.
const MAX_MISSED_PERCENT: f64 = 10.0;

/// Legend that explains the symbols used in the metric formulas.
pub(crate) const FORMULA_LEGEND: &str = "Each sum is over the samples of a run, a second Δt apart; T is its length. In a sample, c \
    clients want to chat, k are connected, s nodes serve and r run. They need d = ⌈c / maxConnections⌉ nodes. [x] is 1 \
    if x holds, otherwise 0.";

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
    /// Number of decimal places and unit suffix used to display a value.
    format: (usize, &'static str),
    category: MetricCategory,
    /// Whether the column is included in compact tables, such as the terminal summary.
    pub(crate) is_important: bool,
}

/// The category of a metric, which determines when the metric is available.
#[derive(Clone, Copy, Debug, PartialEq)]
enum MetricCategory {
    Room,
    /// Compares the number of serving nodes with the number that the load requires.
    Provisioning,
    /// Measures message delivery, and is therefore unavailable in simulations.
    Messages,
}

pub(crate) const WAITING: Column = Column {
    heading: "waiting",
    key: "waitingPercent",
    meaning: "Part of their time that clients spent without a connection",
    formula: "100 · Σ (c − k) Δt / Σ c Δt",
    source: SOURCE_PROJECT,
    value: |of| Some(of.waiting_percent),
    format: (1, "%"),
    category: MetricCategory::Room,
    is_important: true,
};

const SLO_MISSED: Column = Column {
    heading: "SLO missed",
    key: "slo.missedPercent",
    meaning: "Part of the time in which messages were too slow, or more than 1 of 100 clients had no connection",
    formula: "100 / T · Σ [p99 > limit or c − k > c / 100] Δt",
    source: SOURCE_PROJECT,
    value: |of| Some(of.slo?.missed_percent),
    format: (1, "%"),
    category: MetricCategory::Room,
    is_important: true,
};

const MAX_CLIENTS_WITHIN_SLO: Column = Column {
    heading: "kept with",
    key: "slo.keptWith",
    meaning: "Most clients of one node while the objective was kept",
    formula: "the largest number of connections of a node in a sample that kept it",
    source: SOURCE_PROJECT,
    value: |of| Some(of.slo?.kept_with.into()),
    format: (0, ""),
    category: MetricCategory::Room,
    is_important: false,
};

const UNDER_PROVISIONED: Column = Column {
    heading: "too few nodes",
    key: "underPercent",
    meaning: "Part of the time with fewer nodes than the clients needed",
    formula: "τU = 100 / T · Σ [s < d] Δt",
    source: SOURCE_SPEC,
    value: |of| Some(of.under_percent),
    format: (0, "%"),
    category: MetricCategory::Provisioning,
    is_important: true,
};

const LONGEST_UNDER_PROVISIONED: Column = Column {
    heading: "for at most",
    key: "longestUnderSeconds",
    meaning: "Longest time without enough nodes",
    formula: "the longest stretch with s < d",
    source: SOURCE_PROJECT,
    value: |of| Some(of.longest_under_seconds),
    format: (0, " s"),
    category: MetricCategory::Provisioning,
    is_important: true,
};

const MISSING: Column = Column {
    heading: "missing nodes",
    key: "missingPercent",
    meaning: "Nodes too few, as a part of the needed ones",
    formula: "θU = 100 / T · Σ max(d − s, 0) / max(d, 1) · Δt",
    source: SOURCE_SPEC,
    value: |of| Some(of.missing_percent),
    format: (0, "%"),
    category: MetricCategory::Provisioning,
    is_important: false,
};

const OVER_PROVISIONED: Column = Column {
    heading: "too many nodes",
    key: "overPercent",
    meaning: "Part of the time with more nodes than the clients needed",
    formula: "τO = 100 / T · Σ [s > d] Δt",
    source: SOURCE_SPEC,
    value: |of| Some(of.over_percent),
    format: (0, "%"),
    category: MetricCategory::Provisioning,
    is_important: true,
};

const EXCESS: Column = Column {
    heading: "excess nodes",
    key: "excessPercent",
    meaning: "Nodes too many, as a part of the needed ones",
    formula: "θO = 100 / T · Σ max(s − d, 0) / max(d, 1) · Δt",
    source: SOURCE_SPEC,
    value: |of| of.excess_percent,
    format: (0, "%"),
    category: MetricCategory::Provisioning,
    is_important: false,
};

const SPARE: Column = Column {
    heading: "spare nodes",
    key: "sparePercent",
    meaning: "Nodes too many, as a part of the serving ones",
    formula: "100 / T · Σ max(s − d, 0) / max(s, 1) · Δt",
    source: SOURCE_PROJECT,
    value: |of| Some(of.spare_percent),
    format: (0, "%"),
    category: MetricCategory::Provisioning,
    is_important: false,
};

const LONGEST_IMBALANCE: Column = Column {
    heading: "uneven",
    key: "longestUnevenSeconds",
    meaning: "Longest time in which the nodes had clearly different numbers of clients",
    formula: "the longest stretch with (Σ x)² / (s · Σ x²) < 0.95, for the connections x of each serving node",
    source: "the fairness index of Jain, Chiu and Hawe",
    value: |of| Some(of.longest_uneven_seconds),
    format: (0, " s"),
    category: MetricCategory::Room,
    is_important: false,
};

pub(crate) const COST: Column = Column {
    heading: "node minutes",
    key: "nodeMinutes",
    meaning: "What the room cost, also while nodes started and stopped",
    formula: "Σ r Δt / 60",
    source: SOURCE_PROJECT,
    value: |of| Some(of.node_minutes),
    format: (1, ""),
    category: MetricCategory::Room,
    is_important: true,
};

pub(crate) const COST_MULTIPLE: Column = Column {
    heading: "× hindsight",
    key: "costMultiple",
    meaning: "The cost as a multiple of that of an autoscaler that knows the future",
    formula: "Σ r Δt / Σ h Δt, where h is the largest d from now until a node that starts now serves, and at least the smallest size of the room",
    source: SOURCE_PROJECT,
    value: |of| of.cost_multiple,
    format: (2, ""),
    category: MetricCategory::Provisioning,
    is_important: true,
};

const ACTIONS: Column = Column {
    heading: "scalings",
    key: "scalingActions",
    meaning: "How often the room was given another size",
    formula: "Σ [replicas differs from the sample before]",
    source: SOURCE_PROJECT,
    value: |of| of.scaling_actions.map(f64::from),
    format: (0, ""),
    category: MetricCategory::Room,
    is_important: false,
};

pub(crate) const RECONNECTS: Column = Column {
    heading: "reconnects",
    key: "reconnectsPerClientHour",
    meaning: "How often each client had to connect again per hour: because it was moved, or by a fault",
    formula: "3600 · ended connections / Σ c Δt",
    source: SOURCE_PROJECT,
    value: |of| Some(of.reconnects_per_client_hour),
    format: (1, "/h"),
    category: MetricCategory::Room,
    is_important: true,
};

const P99: Column = Column {
    heading: "p99",
    key: "p99Ms",
    meaning: "99 of 100 messages were acknowledged within this time",
    formula: "the median, over the samples with messages, of each one's 99th percentile",
    source: SOURCE_PROJECT,
    value: |of| Some(of.p99_ms),
    format: (1, " ms"),
    category: MetricCategory::Messages,
    is_important: true,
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
        let is_there = |column: &&Self| results.runs.iter().any(|run| (column.value)(&run.summary).is_some());
        COLUMNS.into_iter().filter(is_there)
    }

    pub(crate) fn is_simulated(&self) -> bool {
        self.category != MetricCategory::Messages
    }

    /// Returns this metric's value for `run`, or `None` if it was not measured or is not meaningful for the
    /// run.
    pub(crate) fn value_for(&self, results: &Results, run: &Run) -> Option<f64> {
        let is_known = match self.category {
            MetricCategory::Room => true,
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
        // Good arms differ by only 0.01% in waiting time, so show more digits for small values.
        let is_small = self.key == WAITING.key && value != 0.0 && value.abs() < 1.0;
        format!("{value:.*}{}", if is_small { 3 } else { self.format.0 }, self.format.1)
    }

    pub(crate) fn format_signed(&self, value: f64) -> String {
        let text = self.format_value(value.abs());
        let is_visible = text.contains(|digit| ('1'..='9').contains(&digit));
        format!("{}{text}", if value < 0.0 && is_visible { "−" } else { "+" })
    }

    pub(crate) fn cell(&self, results: &Results, runs: &ArmRuns<'_>) -> String {
        self.median(results, runs).map_or_else(|| "–".to_owned(), |median| self.format_value(median))
    }

    /// Formats the confidence interval of the median. Returns `None` if there is no interval or its bounds
    /// are equal.
    pub(crate) fn format_interval(&self, results: &Results, runs: &ArmRuns<'_>) -> Option<String> {
        let (least, most) = statistics::median_confidence_interval(&self.sorted_values(results, runs))?;
        (least < most).then(|| format!("{} – {}", self.format_value(least), self.format_value(most)))
    }

    /// Returns the mean difference of `runs` minus `base` with its confidence interval, pairing runs that
    /// used the same seed.
    pub(crate) fn paired_difference(
        &self,
        results: &Results,
        base: &ArmRuns<'_>,
        runs: &ArmRuns<'_>,
    ) -> Option<statistics::Difference> {
        let within_pair = |run: &&Run| {
            let partner = base.all.iter().find(|other| other.repeat == run.repeat)?;
            Some(self.value_for(results, run)? - self.value_for(results, partner)?)
        };
        let differences: Vec<f64> = runs.all.iter().filter_map(within_pair).collect();
        statistics::Difference::paired(&differences)
    }

    /// Formats the paired difference of `runs` minus `base`. An asterisk marks a statistically significant
    /// difference.
    pub(crate) fn format_difference(
        &self,
        results: &Results,
        base: &ArmRuns<'_>,
        runs: &ArmRuns<'_>,
    ) -> String {
        self.paired_difference(results, base, runs).map_or_else(
            || "–".to_owned(),
            |difference| {
                let [mean, least, most] = [difference.mean, difference.lower, difference.upper]
                    .map(|value| self.format_signed(value));
                format!("{mean} ({least} to {most}){}", if difference.is_significant() { " *" } else { "" })
            },
        )
    }
}

/// Returns whether the run often missed the SLO despite having enough nodes. This shows that a node cannot
/// serve as many clients as it accepts.
pub(crate) fn is_capacity_overstated(run: &Run) -> bool {
    run.summary.slo.is_some_and(|slo| slo.missed_with_enough_nodes_percent > MAX_MISSED_PERCENT)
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
