//! The metrics shown in result tables, each with its heading, formula and source.

use elasticity::{metrics::Summary, statistics};

use super::{
    number_format::NumberFormat,
    results::{ArmRuns, Results, Run},
};

/// Maximum percentage of a run's duration in which the SLO may be missed although the room has enough nodes.
///
/// Above this limit, the configured capacity per node is considered too high.
const MAX_SLO_MISS_PERCENT: f64 = 10.0;

/// Legend that explains the symbols used in the metric formulas.
pub(crate) const FORMULA_LEGEND: &str = "Sums are over the samples of a run. Δt is the sampling interval (one second), and T is \
    the duration of the run. In each sample, c is the number of clients, k the number of connected clients, s the number \
    of serving nodes, and r the number of running nodes. The number of needed nodes is d = ⌈c / maxConnections⌉. [x] is 1 \
    if x is true, and 0 otherwise.";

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
    pub(crate) format: NumberFormat,
    category: MetricCategory,
}

/// The category of a metric, which determines when the metric is available.
#[derive(Clone, Copy, Debug, PartialEq)]
enum MetricCategory {
    General,
    /// Metrics that compare the number of serving nodes with the number that the load requires.
    Provisioning,
    /// Metrics of message delivery. They are unavailable in simulations.
    Messages,
    /// Metrics that require an autoscaler that reports its forecasts.
    Forecast,
}

pub(crate) const WAITING: Column = Column {
    heading: "waiting",
    key: "waitingPercent",
    meaning: "Share of total client time spent waiting for a connection",
    formula: "100 · Σ (c − k) Δt / Σ c Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.waiting_percent),
    format: NumberFormat::percent(3),
    category: MetricCategory::General,
};

const SLO_MISSED: Column = Column {
    heading: "SLO missed",
    key: "slo.missedPercent",
    meaning: "Share of time in which the p99 latency exceeded the SLO, or more than 1% of the clients were not connected",
    formula: "100 / T · Σ [p99 > limit or c − k > c / 100] Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.slo?.missed_percent),
    format: NumberFormat::percent(2),
    category: MetricCategory::General,
};

const MAX_CLIENTS_WITHIN_SLO: Column = Column {
    heading: "capacity within SLO",
    key: "slo.keptWith",
    meaning: "Highest number of clients on one node while the SLO was met",
    formula: "maximum connections per node, over the samples that met the SLO",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.slo?.max_connections_within_slo.into()),
    format: NumberFormat::COUNT,
    category: MetricCategory::General,
};

const UNDER_PROVISIONED: Column = Column {
    heading: "under-provisioning time share",
    key: "underPercent",
    meaning: "Share of time with fewer serving nodes than needed",
    formula: "τU = 100 / T · Σ [s < d] Δt",
    source: SOURCE_SPEC,
    value: |summary| Some(summary.under_percent),
    format: NumberFormat::percent(2),
    category: MetricCategory::Provisioning,
};

const LONGEST_UNDER_PROVISIONED: Column = Column {
    heading: "longest shortfall",
    key: "longestUnderSeconds",
    meaning: "Longest continuous period of under-provisioning",
    formula: "longest period with s < d",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.longest_under_seconds),
    format: NumberFormat::SECONDS,
    category: MetricCategory::Provisioning,
};

const MISSING: Column = Column {
    heading: "under-provisioning accuracy",
    key: "missingPercent",
    meaning: "Mean shortfall of nodes, relative to the needed nodes",
    formula: "θU = 100 / T · Σ max(d − s, 0) / max(d, 1) · Δt",
    source: SOURCE_SPEC,
    value: |summary| Some(summary.missing_percent),
    format: NumberFormat::percent(2),
    category: MetricCategory::Provisioning,
};

const OVER_PROVISIONED: Column = Column {
    heading: "over-provisioning time share",
    key: "overPercent",
    meaning: "Share of time with more serving nodes than needed",
    formula: "τO = 100 / T · Σ [s > d] Δt",
    source: SOURCE_SPEC,
    value: |summary| Some(summary.over_percent),
    format: NumberFormat::percent(2),
    category: MetricCategory::Provisioning,
};

const EXCESS: Column = Column {
    heading: "over-provisioning accuracy",
    key: "excessPercent",
    meaning: "Mean surplus of nodes, relative to the needed nodes",
    formula: "θO = 100 / T · Σ max(s − d, 0) / max(d, 1) · Δt",
    source: SOURCE_SPEC,
    value: |summary| summary.excess_percent,
    format: NumberFormat::percent(2),
    category: MetricCategory::Provisioning,
};

const SPARE: Column = Column {
    heading: "surplus share",
    key: "sparePercent",
    meaning: "Mean surplus of nodes, relative to the number of serving nodes",
    formula: "100 / T · Σ max(s − d, 0) / max(s, 1) · Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.spare_percent),
    format: NumberFormat::percent(2),
    category: MetricCategory::Provisioning,
};

const LONGEST_IMBALANCE: Column = Column {
    heading: "longest load imbalance",
    key: "longestUnevenSeconds",
    meaning: "Longest continuous period of load imbalance between the serving nodes",
    formula: "longest period with (Σ x)² / (s · Σ x²) < 0.95, where x is the connection count of each serving node",
    source: "Jain's fairness index (Jain, Chiu and Hawe)",
    value: |summary| Some(summary.longest_uneven_seconds),
    format: NumberFormat::SECONDS,
    category: MetricCategory::General,
};

pub(crate) const COST: Column = Column {
    heading: "node minutes",
    key: "nodeMinutes",
    meaning: "Cost of the room: the total running time of its nodes, including startup and shutdown",
    formula: "Σ r Δt / 60",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.node_minutes),
    format: NumberFormat { decimals: 1, unit: "" },
    category: MetricCategory::General,
};

pub(crate) const COST_MULTIPLE: Column = Column {
    heading: "cost / ideal",
    key: "costMultiple",
    meaning: "Cost divided by the cost of an ideal (hindsight) autoscaler that knows the future load",
    formula: "Σ r Δt / Σ h Δt, where h is the maximum of d over a look-ahead of one node startup time, but at least the room's minimum size",
    source: SOURCE_PROJECT,
    value: |summary| summary.cost_multiple,
    format: NumberFormat { decimals: 2, unit: "" },
    category: MetricCategory::Provisioning,
};

const ACTIONS: Column = Column {
    heading: "scaling actions",
    key: "scalingActions",
    meaning: "Number of changes to the desired replica count",
    formula: "Σ [the replica count differs from the previous sample]",
    source: SOURCE_PROJECT,
    value: |summary| summary.scaling_actions.map(f64::from),
    format: NumberFormat::COUNT,
    category: MetricCategory::General,
};

pub(crate) const RECONNECTS: Column = Column {
    heading: "reconnects",
    key: "reconnectsPerClientHour",
    meaning: "Client moves: reconnects per client and hour, caused by scaling, rebalancing or faults",
    formula: "3600 · disconnects / Σ c Δt",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.reconnects_per_client_hour),
    format: NumberFormat { decimals: 2, unit: "/h" },
    category: MetricCategory::General,
};

const P99: Column = Column {
    heading: "p99 latency",
    key: "p99Ms",
    meaning: "99th percentile of the time from sending a message to its acknowledgement",
    formula: "median of the per-sample 99th percentiles, over the samples that contain messages",
    source: SOURCE_PROJECT,
    value: |summary| Some(summary.p99_ms),
    format: NumberFormat { decimals: 1, unit: " ms" },
    category: MetricCategory::Messages,
};

const PEAK_NODES: Column = Column {
    heading: "peak nodes",
    key: "peakNodes",
    meaning: "Highest number of running nodes",
    formula: "max r",
    source: SOURCE_PROJECT,
    value: |summary| summary.peak_nodes.map(f64::from),
    format: NumberFormat::COUNT,
    category: MetricCategory::General,
};

const UTILISATION: Column = Column {
    heading: "utilisation",
    key: "utilisationPercent",
    meaning: "Share of the running nodes' connection capacity that was in use",
    formula: "100 · Σ k Δt / (maxConnections · Σ r Δt)",
    source: SOURCE_PROJECT,
    value: |summary| summary.utilisation_percent,
    format: NumberFormat::percent(1),
    category: MetricCategory::General,
};

const FORECAST_ERROR: Column = Column {
    heading: "forecast error (WAPE)",
    key: "forecastErrorPercent",
    meaning: "Error of the autoscaler's forecasts of the number of clients, each measured at the end of its horizon",
    formula: "100 · Σ |f − c| / Σ c, where f is the forecast that was made for the time of the sample",
    source: "weighted absolute percentage error (WAPE)",
    value: |summary| summary.forecast_error_percent,
    format: NumberFormat::percent(2),
    category: MetricCategory::Forecast,
};

/// All metrics, in the order of the columns of `summary.csv`. New metrics go at the end.
pub(crate) const COLUMNS: [&Column; 18] = [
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
    &PEAK_NODES,
    &UTILISATION,
    &FORECAST_ERROR,
];

/// A set of metrics that are shown together, as a table with one row per arm.
pub(crate) struct MetricTable {
    pub(crate) title: &'static str,
    columns: &'static [&'static Column],
    /// Whether the table ends with the number of lost messages, if the runs were real.
    has_lost_messages: bool,
}

/// The tables of the terminal summary. The report has them too.
pub(crate) const SUMMARY_TABLES: [MetricTable; 2] = [
    MetricTable {
        title: "Service and cost",
        columns: &[&WAITING, &SLO_MISSED, &COST, &COST_MULTIPLE, &RECONNECTS, &ACTIONS, &PEAK_NODES, &P99],
        has_lost_messages: true,
    },
    MetricTable {
        title: "Provisioning",
        columns: &[
            &UTILISATION,
            &UNDER_PROVISIONED,
            &LONGEST_UNDER_PROVISIONED,
            &OVER_PROVISIONED,
            &FORECAST_ERROR,
        ],
        has_lost_messages: false,
    },
];

/// The metrics that only the report shows.
pub(crate) const DETAIL_TABLE: MetricTable = MetricTable {
    title: "Accuracy and balance",
    columns: &[&MISSING, &EXCESS, &SPARE, &LONGEST_IMBALANCE, &MAX_CLIENTS_WITHIN_SLO],
    has_lost_messages: false,
};

impl MetricTable {
    /// Returns the columns that have a valid value for at least one run of the given experiments.
    pub(crate) fn columns(&self, sources: &[&Results]) -> Vec<&'static Column> {
        let has_value = |column: &&Column| {
            sources
                .iter()
                .any(|results| results.runs.iter().any(|run| column.value_for(results, run).is_some()))
        };
        self.columns.iter().copied().filter(has_value).collect()
    }

    pub(crate) fn shows_lost_messages(&self, results: &Results) -> bool {
        self.has_lost_messages && !results.is_simulated()
    }
}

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
            MetricCategory::General | MetricCategory::Forecast => true,
            MetricCategory::Provisioning => !is_capacity_overstated(run),
            // A latency of zero means that no message was acknowledged.
            MetricCategory::Messages => !results.is_simulated() && run.summary.p99_ms > 0.0,
        };
        (self.value)(&run.summary).filter(|_| is_known)
    }

    /// Explains why this metric has no value for `runs`, or for a time window of `runs`.
    pub(crate) fn why_unavailable(&self, results: &Results, runs: &ArmRuns<'_>) -> &'static str {
        match self.category {
            MetricCategory::General => "the results do not contain this metric",
            MetricCategory::Provisioning => {
                "the needed nodes are unknown, because maxConnections is too high"
            }
            MetricCategory::Messages if results.is_simulated() => {
                "the simulation does not model messages: use `chatctl experiment run`, or remove the threshold"
            }
            MetricCategory::Messages => "no message was acknowledged",
            MetricCategory::Forecast if self.median(results, runs).is_some() => {
                "no forecast was both made and due within the time window while there were clients: make the window \
                 longer than the forecast horizon"
            }
            MetricCategory::Forecast => {
                "only an arm with an objective reports forecasts, and not in a cluster: set `arm` to such an arm, \
                 and use a load that is longer than the forecast horizon"
            }
        }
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

    /// Formats the median of this metric over `runs`, or a dash if the median is unknown.
    pub(crate) fn format_median(&self, results: &Results, runs: &ArmRuns<'_>) -> String {
        self.median(results, runs).map_or_else(|| "–".to_owned(), |median| self.format.value(median))
    }

    /// Formats the confidence interval of the median. Returns `None` if there is no interval or its bounds
    /// are equal after rounding.
    pub(crate) fn format_interval(&self, results: &Results, runs: &ArmRuns<'_>) -> Option<String> {
        let (lower, upper) = statistics::median_confidence_interval(&self.sorted_values(results, runs))?;
        let [lower, upper] = [lower, upper].map(|bound| self.format.value(bound));
        (lower != upper).then(|| format!("{lower} – {upper}"))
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
            Some(statistics::difference(self.value_for(results, run)?, self.value_for(results, partner)?))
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
        let difference = self.paired_difference(results, base, runs);
        difference
            .map_or_else(|| "–".to_owned(), |difference| self.format.confidence_interval(&difference, 0.0))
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
