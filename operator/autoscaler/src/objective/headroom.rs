//! Computes the headroom that keeps the clients' waiting time within the objective.
//!
//! In inventory control, this is the safety stock for a fill rate: the headroom for which the expected number
//! of waiting clients is the allowed fraction of the demand.

use super::{demand::DemandStep, forecaster::Prediction};

/// Shape of the Lomax (Pareto type II) tail that is assumed for forecast errors. A smaller value is a heavier
/// tail.
const TAIL_SHAPE: f64 = 4.0;
/// Lower bound of [`max_headroom`], as a fraction of the current demand.
const HEADROOM_LIMIT_DEMAND_FRACTION: f64 = 0.5;
/// Value of [`max_headroom`] far below the day's peak, as a multiple of the typical demand.
const HEADROOM_LIMIT_TYPICAL_MULTIPLE: f64 = 2.0;
/// Fraction of the allowed waiting time that the feedback aims to use. The rest is a reserve for surges.
const PLANNED_BUDGET_FRACTION: f64 = 0.25;
/// Maximum factor by which the feedback tightens or loosens the objective.
const MAX_CORRECTION: f64 = 4.0;
/// Time constant of the measured waiting time, in steps. This equals one day.
const WAITING_MEMORY_STEPS: f64 = 17_280.0;
/// Weight of the prior, in steps. The prior is a correction factor of 1, and its weight equals one hour.
const PRIOR_STEPS: f64 = 720.0;

/// Sizes the headroom from the forecast error, with feedback from the waiting time of the last day.
#[derive(Clone, Debug, Default)]
pub(super) struct HeadroomPlanner {
    /// Exponentially weighted number of recorded steps.
    steps: f64,
    /// Exponentially weighted sum of the clients of those steps.
    clients: f64,
    /// Exponentially weighted sum of the waiting clients of those steps.
    waiting_clients: f64,
}

impl HeadroomPlanner {
    pub(super) fn record(&mut self, step: DemandStep) {
        let decay = 1.0 - 1.0 / WAITING_MEMORY_STEPS;
        self.steps = self.steps * decay + 1.0;
        self.clients = self.clients * decay + step.demand;
        self.waiting_clients = self.waiting_clients * decay + step.waiting;
    }

    /// Returns the headroom, in clients, with which clients wait at most `allowed_waiting` of their time.
    ///
    /// With the forecast error `s` and the tail shape `a`, the expected number of waiting clients for the
    /// headroom `h` is `s / 2 * (1 + h / (a * s))^-a`. This function solves that for `h`.
    pub(super) fn headroom(
        &self,
        allowed_waiting: f64,
        prediction: &Prediction,
        demand: f64,
        peak_demand: f64,
    ) -> f64 {
        let allowed_waiting_clients = allowed_waiting / self.correction(allowed_waiting) * demand.max(1.0);
        let required_reduction = prediction.error / 2.0 / allowed_waiting_clients;
        let headroom = TAIL_SHAPE * prediction.error * (required_reduction.powf(TAIL_SHAPE.recip()) - 1.0);
        headroom.clamp(0.0, max_headroom(demand, prediction.typical_demand, peak_demand))
    }

    /// Returns the factor by which to tighten the objective: the ratio of the measured to the planned waiting
    /// time. It corrects for a load whose errors have a heavier or lighter tail than assumed.
    fn correction(&self, allowed_waiting: f64) -> f64 {
        let measured = self.waiting_clients / self.clients.max(1.0);
        let ratio = measured / (PLANNED_BUDGET_FRACTION * allowed_waiting);
        let ratio_with_prior = (ratio * self.steps + PRIOR_STEPS) / (self.steps + PRIOR_STEPS);
        ratio_with_prior.clamp(MAX_CORRECTION.recip(), MAX_CORRECTION)
    }
}

/// Returns the upper limit of the headroom. No headroom covers every burst, so this bounds what a burst costs.
fn max_headroom(demand: f64, typical_demand: f64, peak_demand: f64) -> f64 {
    let up_to_peak = (HEADROOM_LIMIT_TYPICAL_MULTIPLE * typical_demand).min(peak_demand - demand);
    (HEADROOM_LIMIT_DEMAND_FRACTION * demand).max(up_to_peak)
}
