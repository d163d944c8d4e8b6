//! Computes the Pareto front of cost against client waiting time, and finds the cheapest arms that meet the
//! objective.

use serde_json::json;

use super::{
    arm::{Arm, Scaler},
    columns::{COST, WAITING},
    results::{ArmRuns, Results},
    sweep,
};

const DEFAULT_WAITING_PERCENT: f64 = 0.1;
/// Maximum number of arms shown in the terminal summary and in time-series charts.
const MAX_HIGHLIGHTED_ARMS: usize = 12;

pub(crate) struct Point<'a> {
    pub(crate) runs: ArmRuns<'a>,
    pub(crate) cost: f64,
    pub(crate) waiting: f64,
    /// Group of related arms: the name of the arm's parameter sweep, or otherwise its autoscaler type.
    pub(crate) family: &'a str,
    pub(crate) is_on_front: bool,
    /// Whether the arm failed in a repeat after completing earlier ones.
    has_failed: bool,
    /// The parsed arm, or `None` if this version of chatctl rejects the arm's stored spec.
    arm: Option<Arm>,
}

pub(crate) struct ParetoFront<'a> {
    /// One point per arm, in manifest order.
    pub(crate) points: Vec<Point<'a>>,
    /// Maximum percentage of time that clients may spend waiting for a connection.
    pub(crate) max_waiting_percent: f64,
}

fn scaler_label(arm: Option<&Arm>) -> &'static str {
    match arm.map(|arm| &arm.scaler) {
        Some(Scaler::Fixed) => "fixed size",
        Some(Scaler::BuiltIn { policy, .. }) if policy.objective.is_some() => "built-in, by objective",
        Some(Scaler::BuiltIn { .. }) => "built-in, by targets",
        Some(Scaler::Hpa(_)) => "HPA",
        Some(Scaler::Program(_)) => "policy",
        Some(Scaler::Hindsight { .. }) => "hindsight",
        None => "other",
    }
}

impl Point<'_> {
    /// Returns whether the arm could be used in production. Failed arms and hindsight arms, which know the
    /// future load, cannot.
    fn is_deployable(&self) -> bool {
        self.runs.arm.hindsight.is_none() && !self.has_failed
    }

    /// Returns a description of where to apply the arm's configuration, and that configuration as YAML.
    pub(crate) fn config_snippet(&self) -> Option<(&'static str, String)> {
        let arm = self.arm.as_ref()?;
        let (place, value) = match &arm.scaler {
            Scaler::Hpa(hpa) => ("the HorizontalPodAutoscaler of a room NAME", hpa.spec(arm.min, arm.max)),
            Scaler::Program(program) => ("an arm", json!({"policy": program})),
            _ => ("the spec of a ChatRoom", json!(arm.raw_room)),
        };
        Some((place, serde_yaml::to_string(&value).ok()?))
    }
}

impl<'a> ParetoFront<'a> {
    pub(crate) fn from_results(results: &'a Results) -> Self {
        let point = |runs: ArmRuns<'a>| {
            let (cost, waiting) = (COST.median(results, &runs)?, WAITING.median(results, &runs)?);
            let arm = Arm::from_spec(&results.experiment, runs.arm).ok();
            let family = sweep::sweep_name(&runs.arm.name).unwrap_or_else(|| scaler_label(arm.as_ref()));
            let has_failed = results.failed.iter().any(|failed| failed.arm == runs.arm.name);
            Some(Point { runs, cost, waiting, family, is_on_front: false, has_failed, arm })
        };
        let mut points: Vec<_> = results.by_arm().into_iter().filter_map(point).collect();
        let mut by_cost: Vec<_> = points.iter_mut().filter(|point| point.is_deployable()).collect();
        by_cost.sort_by(|a, b| a.cost.total_cmp(&b.cost).then(a.waiting.total_cmp(&b.waiting)));
        let mut least = f64::INFINITY;
        for point in by_cost {
            point.is_on_front = point.waiting < least;
            least = least.min(point.waiting);
        }
        let objective = results.experiment.slo.as_ref().and_then(|slo| slo.waiting_percent);
        Self { points, max_waiting_percent: objective.unwrap_or(DEFAULT_WAITING_PERCENT) }
    }

    pub(crate) fn families(&self) -> Vec<&'a str> {
        let mut families = Vec::new();
        for point in &self.points {
            if !families.contains(&point.family) {
                families.push(point.family);
            }
        }
        families
    }

    /// Returns, for each family of arms, the cheapest arm that meets the waiting objective. The result is
    /// sorted by ascending cost.
    pub(crate) fn cheapest(&self) -> Vec<&Point<'a>> {
        let order =
            |a: &&Point<'_>, b: &&Point<'_>| a.cost.total_cmp(&b.cost).then(a.waiting.total_cmp(&b.waiting));
        let keeping = || {
            self.points
                .iter()
                .filter(|point| point.is_deployable() && point.waiting <= self.max_waiting_percent)
        };
        let of = |family| keeping().filter(|point| point.family == family).min_by(order);
        let mut cheapest: Vec<_> = self.families().into_iter().filter_map(of).collect();
        cheapest.sort_by(order);
        cheapest
    }

    /// Selects up to `MAX_HIGHLIGHTED_ARMS` arms to display, in manifest order.
    ///
    /// Each family's cheapest arm has priority, then arms that are alone in their family, then arms on the
    /// Pareto front. Ties go to the arm closest to the waiting objective.
    pub(crate) fn highlighted(&self) -> Vec<&Point<'a>> {
        let cheapest = self.cheapest();
        let rank = |point: &Point<'_>| {
            let is_alone = self.points.iter().filter(|other| other.family == point.family).count() == 1;
            let is_cheapest = cheapest.iter().any(|other| std::ptr::eq(*other, point));
            let distance = ((point.waiting + 1e-3) / (self.max_waiting_percent + 1e-3)).ln().abs();
            ((!is_cheapest, !is_alone, !point.is_on_front), distance)
        };
        let mut ranked: Vec<_> =
            self.points.iter().enumerate().map(|(at, point)| (rank(point), at)).collect();
        ranked.sort_by(|(a, _), (b, _)| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        ranked.truncate(MAX_HIGHLIGHTED_ARMS);
        ranked.sort_by_key(|(_, at)| *at);
        ranked.into_iter().map(|(_, at)| &self.points[at]).collect()
    }

    /// Returns sentences that recommend the cheapest arms. A sentence comes with the arm's YAML configuration
    /// if the arm was chosen from several candidates.
    pub(crate) fn recommendations(&self) -> Vec<(String, Option<String>)> {
        let possible = || self.points.iter().filter(|point| point.is_deployable());
        if possible().count() < 2 {
            return Vec::new();
        }
        let (cheapest, objective) = (self.cheapest(), self.max_waiting_percent);
        if cheapest.is_empty() {
            let best = possible().min_by(|a, b| a.waiting.total_cmp(&b.waiting));
            let best = best.map(|best| {
                format!("{} has the least, {}", best.runs.arm.name, WAITING.format_value(best.waiting))
            });
            return vec![(
                format!("No arm keeps waiting at or below {objective}%: {}.", best.unwrap_or_default()),
                None,
            )];
        }
        let verdict = |(at, point): (usize, &Point<'_>)| {
            let is_choice = possible().filter(|other| other.family == point.family).count() > 1;
            let name = &point.runs.arm.name;
            let sentence = match at {
                0 => format!("The cheapest arm with at most {objective}% waiting is {name}."),
                _ if !is_choice => return None,
                _ => {
                    let more = 100.0 * (point.cost / cheapest[0].cost - 1.0);
                    format!("Among those of {}, it is {name}, for {more:.1}% more.", point.family)
                }
            };
            Some(
                match point.config_snippet().filter(|_| is_choice || self.points.len() > MAX_HIGHLIGHTED_ARMS)
                {
                    Some((place, yaml)) => (format!("{sentence} For {place}:"), Some(yaml)),
                    None => (sentence, None),
                },
            )
        };
        cheapest.iter().copied().enumerate().filter_map(verdict).collect()
    }
}
