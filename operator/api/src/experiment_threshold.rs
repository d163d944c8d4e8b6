//! The pass/fail limits of a ChatExperiment.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::DurationText;

/// A pass/fail limit on a result metric. The experiment fails if the limit is violated with any load or node
/// startup time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.max) || has(self.min)",
    "message": "set max, min or both"
}]))]
pub struct Threshold {
    /// Name of the entry in `spec.arms` that this threshold applies to. Defaults to all entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub arm: Option<String>,

    /// Name of the metric to check, such as waitingPercent or nodeMinutes. Valid names are the keys of a
    /// run's summary in results.json. The limits apply to the median over all repetitions. The check fails
    /// if a run has no value for the metric.
    #[schemars(length(min = 1, max = 100))]
    pub figure: String,

    /// Name of an entry in `spec.arms` to use as a baseline.
    ///
    /// If set, `min` and `max` limit the metric's difference from the baseline. The check fails only if the
    /// whole 95% confidence interval of that difference is outside the limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    pub versus: Option<String>,

    /// Start of the time window in which the metric is measured, such as 10m. Defaults to the end of
    /// the warm-up, or to the start of the load if there is no warm-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<DurationText>,

    /// End of the time window in which the metric is measured, as the time since the start of the load, such
    /// as 2h. Defaults to the end of the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<DurationText>,

    /// Maximum allowed value of the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,

    /// Minimum allowed value of the metric.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
}
