//! Computes the Pareto front of cost against client waiting time, and finds the cheapest arms that meet the
//! objective.

use std::borrow::Borrow;

use api::ChatExperimentSpec;
use serde_json::{Map, Value, json};

use super::{ArmRuns, cases::CaseResults, thresholds};
use crate::experiment::{
    metrics::{COST, P99, UNACKNOWLEDGED, WAITING, number_format::NumberFormat},
    spec::{
        arm::{Arm, Scaler},
        sweep,
    },
};

const DEFAULT_WAITING_PERCENT: f64 = 0.1;
/// Maximum number of experiment arms shown in the terminal summary and in time-series charts.
pub(crate) const MAX_HIGHLIGHTED_ARMS: usize = 12;
/// Maximum number of arms in a chart that overlays arms. More lines cannot be told apart.
pub(crate) const MAX_OVERLAID_ARMS: usize = 5;
/// Lowest waiting percentage that a logarithmic scale resolves. Less waiting counts as this value.
pub(crate) const MIN_RESOLVED_WAITING_PERCENT: f64 = 0.0001;

/// The median cost and client waiting time of one experiment arm.
pub(crate) struct Point<'a> {
    pub(crate) runs: ArmRuns<'a>,
    pub(crate) cost: f64,
    pub(crate) waiting: f64,
    /// Name of the group in which this arm is compared. It is the name of the arm's parameter sweep, or the
    /// autoscaler type if the arm is not part of a sweep.
    pub(crate) group: &'a str,
    pub(crate) is_on_front: bool,
    /// Whether one of this experiment arm's runs failed. The point then reflects only the runs that
    /// completed.
    pub(crate) has_failed: bool,
    /// Describes an objective other than the waiting time that the arm has missed.
    missed_objective: Option<String>,
    /// Parsed configuration of the experiment arm, or `None` if this version of chatctl cannot parse it.
    arm: Option<Arm>,
}

/// A sentence that recommends the configuration of an experiment arm.
pub(crate) struct Recommendation {
    pub(crate) sentence: String,
    /// The recommended configuration as YAML, to be shown below the sentence. `None` if only the sentence is
    /// shown.
    pub(crate) yaml: Option<String>,
}

/// The configuration of an experiment arm, in a form that users can copy into their own manifests.
struct ConfigSnippet {
    /// Describes where the YAML belongs, such as "the spec of your ChatRoom".
    destination: &'static str,
    yaml: String,
}

/// The trade-off between cost and client waiting time across all arms in one case.
pub(crate) struct ParetoFront<'a> {
    /// One point for each experiment arm, in the order of the manifest.
    pub(crate) points: Vec<Point<'a>>,
    /// Maximum percentage of time that clients may spend waiting for a connection.
    pub(crate) max_waiting_percent: f64,
    /// Paths of the ChatRoom fields that had no effect on the runs, and are therefore not recommended.
    ignored_room_fields: &'a [String],
}

/// Returns the experiment's objective: the percentage of time that clients may spend waiting for a connection.
pub(super) fn max_waiting_percent(spec: &ChatExperimentSpec) -> f64 {
    spec.slo.as_ref().and_then(|slo| slo.waiting_percent).unwrap_or(DEFAULT_WAITING_PERCENT)
}

/// Returns the Pareto front of `points`, by ascending cost: each point has less waiting than all cheaper points.
pub(super) fn non_dominated<'a, P: Borrow<Point<'a>>>(points: impl Iterator<Item = P>) -> Vec<P> {
    let cost = |point: &P| Borrow::<Point<'a>>::borrow(point).cost;
    let waiting = |point: &P| Borrow::<Point<'a>>::borrow(point).waiting;
    let mut front: Vec<P> = points.collect();
    front.sort_by(|a, b| cost(a).total_cmp(&cost(b)).then(waiting(a).total_cmp(&waiting(b))));
    front.dedup_by(|costlier, cheaper| waiting(costlier) >= waiting(cheaper));
    front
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

/// Describes the first objective other than the waiting time that the arm `runs` has missed: correct delivery, the
/// latency objective, or a threshold. `arms` are all arms of the case.
fn find_missed_objective(case: &CaseResults<'_>, runs: &ArmRuns<'_>, arms: &[ArmRuns<'_>]) -> Option<String> {
    let results = case.results;
    if runs.all.iter().any(|run| !run.violations.is_empty() || run.unread_channels > 0) {
        return Some("its messages were lost, duplicated or reordered, or could not be checked".to_owned());
    }
    if runs.all.iter().any(|run| UNACKNOWLEDGED.value_for(run).is_some_and(|count| count > 0.0)) {
        return Some("some of its messages were never acknowledged".to_owned());
    }
    let max_latency_ms = results.experiment.slo.as_ref().and_then(|slo| slo.acknowledged_within_milliseconds);
    if let Some((limit, p99)) = max_latency_ms.map(f64::from).zip(P99.median(runs))
        && p99 > limit
    {
        let p99 = P99.format.format_against_limit(p99, limit);
        return Some(format!("its p99 latency is {p99}, above the objective of {limit} ms"));
    }
    thresholds::violations_of(case, runs, arms).into_iter().next()
}

/// Removes the field with the dotted `path` from `object`, and the objects that contained only that field. The objects
/// that select a room's mode remain.
fn remove_field(object: &mut Map<String, Value>, path: &str) {
    let Some((key, rest)) = path.split_once('.') else {
        object.remove(path);
        return;
    };
    let Some(Value::Object(inner)) = object.get_mut(key) else { return };
    remove_field(inner, rest);
    if inner.is_empty() && !["stateful", "stateless"].contains(&key) {
        object.remove(key);
    }
}

impl Point<'_> {
    /// Returns whether this arm's configuration could be used in production.
    ///
    /// That excludes arms that failed, and the ideal autoscaler that knows the future load.
    fn is_deployable(&self) -> bool {
        self.runs.arm.hindsight.is_none() && !self.has_failed
    }

    /// Renders this arm's configuration as YAML. Returns `None` if the configuration could not be parsed.
    fn config_snippet(&self, ignored_room_fields: &[String]) -> Option<ConfigSnippet> {
        let arm = self.arm.as_ref()?;
        let (destination, value) = match &arm.scaler {
            Scaler::Hpa(hpa) => (
                "your HorizontalPodAutoscaler, where NAME is the name of the room",
                hpa.spec(self.runs.all[0].min_replicas.unwrap_or(arm.min_nodes), arm.max_nodes),
            ),
            Scaler::Program(policy) => ("an arm of an experiment", json!({"policy": policy})),
            _ => {
                let mut room = arm.raw_room.clone();
                for path in ignored_room_fields {
                    remove_field(&mut room, path);
                }
                ("the spec of your ChatRoom", json!(room))
            }
        };
        Some(ConfigSnippet { destination, yaml: serde_yaml::to_string(&value).ok()? })
    }
}

impl<'a> ParetoFront<'a> {
    pub(crate) fn of(case: &CaseResults<'a>) -> Self {
        let results = case.results;
        let arms = case.by_arm();
        let point = |runs: ArmRuns<'a>| {
            let (cost, waiting) = (COST.median(&runs)?, WAITING.median(&runs)?);
            let arm = Arm::from_spec(&results.experiment, runs.arm).ok();
            let group = sweep::sweep_name(&runs.arm.name).unwrap_or_else(|| scaler_label(arm.as_ref()));
            let has_failed = case.has_failed(&runs.arm.name);
            let missed_objective = find_missed_objective(case, &runs, &arms);
            Some(Point { runs, cost, waiting, group, is_on_front: false, has_failed, missed_objective, arm })
        };
        let mut points: Vec<_> = case.by_arm().into_iter().filter_map(point).collect();
        for point in non_dominated(points.iter_mut().filter(|point| point.is_deployable())) {
            point.is_on_front = true;
        }
        Self {
            points,
            max_waiting_percent: max_waiting_percent(&results.experiment),
            ignored_room_fields: &results.ignored_room_fields,
        }
    }

    fn meets_waiting_objective(&self, point: &Point<'_>) -> bool {
        point.is_deployable() && point.waiting <= self.max_waiting_percent
    }

    pub(crate) fn groups(&self) -> Vec<&'a str> {
        let mut groups = Vec::new();
        for point in &self.points {
            if !groups.contains(&point.group) {
                groups.push(point.group);
            }
        }
        groups
    }

    /// Returns the cheapest experiment arm of each group, sorted by ascending cost. Arms that have missed
    /// any objective are ignored.
    ///
    /// A group consists of the arms of one parameter sweep, or of the arms with the same type of autoscaler.
    pub(crate) fn cheapest_per_group(&self) -> Vec<&Point<'a>> {
        let order =
            |a: &&Point<'_>, b: &&Point<'_>| a.cost.total_cmp(&b.cost).then(a.waiting.total_cmp(&b.waiting));
        let within_objective = || {
            self.points
                .iter()
                .filter(|point| self.meets_waiting_objective(point) && point.missed_objective.is_none())
        };
        let cheapest_in = |group| within_objective().filter(|point| point.group == group).min_by(order);
        let mut cheapest: Vec<_> = self.groups().into_iter().filter_map(cheapest_in).collect();
        cheapest.sort_by(order);
        cheapest
    }

    /// Selects the experiment arms to show in the terminal summary and the charts.
    pub(crate) fn points_to_display(&self) -> Vec<&Point<'a>> {
        self.best_points(MAX_HIGHLIGHTED_ARMS)
    }

    /// Selects up to `count` experiment arms.
    ///
    /// Arms are compared in groups, one for each parameter sweep or autoscaler type. In order of priority,
    /// this selects:
    ///
    /// 1. The first arm, which is the baseline for differences.
    /// 2. The cheapest arm of each group that meets the objective.
    /// 3. Arms that are the only member of their group.
    /// 4. Other arms that meet the objective.
    /// 5. Arms on the Pareto front.
    ///
    /// Ties go to the arm whose waiting time is closest to `max_waiting_percent`. The result is in the order
    /// of the manifest.
    pub(crate) fn best_points(&self, count: usize) -> Vec<&Point<'a>> {
        let cheapest = self.cheapest_per_group();
        let rank = |point: &Point<'_>| {
            let is_alone = self.points.iter().filter(|other| other.group == point.group).count() == 1;
            let is_cheapest = cheapest.iter().any(|other| std::ptr::eq(*other, point));
            let distance = ((point.waiting + 1e-3) / (self.max_waiting_percent + 1e-3)).ln().abs();
            let is_first = std::ptr::eq(&self.points[0], point);
            let meets_objective = !point.has_failed && point.waiting <= self.max_waiting_percent;
            ((!is_first, !is_cheapest, !is_alone, !meets_objective, !point.is_on_front), distance)
        };
        let mut ranked: Vec<_> =
            self.points.iter().enumerate().map(|(index, point)| (rank(point), index)).collect();
        ranked.sort_by(|(a, _), (b, _)| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
        ranked.truncate(count);
        ranked.sort_by_key(|(_, index)| *index);
        ranked.into_iter().map(|(_, index)| &self.points[index]).collect()
    }

    /// Recommends the cheapest configurations that meet all objectives.
    ///
    /// The list is empty if the experiment compares fewer than two configurations that could be used in
    /// production.
    pub(crate) fn recommendations(&self) -> Vec<Recommendation> {
        let deployable = || self.points.iter().filter(|point| point.is_deployable());
        if deployable().count() < 2 {
            return Vec::new();
        }
        let (cheapest, objective) = (self.cheapest_per_group(), self.max_waiting_percent);
        let exclusion = self.describe_exclusion(cheapest.first().copied());
        if cheapest.is_empty() {
            if let Some(exclusion) = exclusion {
                return vec![Recommendation {
                    sentence: format!("No arm meets all objectives. {exclusion}"),
                    yaml: None,
                }];
            }
            let closest = deployable().min_by(|a, b| a.waiting.total_cmp(&b.waiting)).map(|point| {
                format!(
                    " The closest is {}, with {}.",
                    point.runs.arm.name,
                    WAITING.format.format_against_limit(point.waiting, objective)
                )
            });
            let sentence = format!(
                "No arm meets the objective of at most {objective}% waiting.{}",
                closest.unwrap_or_default()
            );
            return vec![Recommendation { sentence, yaml: None }];
        }
        let recommend = |(rank, point): (usize, &Point<'_>)| {
            let has_alternatives = deployable().filter(|other| other.group == point.group).count() > 1;
            let name = &point.runs.arm.name;
            let sentence = match rank {
                0 => match &exclusion {
                    Some(exclusion) => {
                        format!("{exclusion} The cheapest arm that meets all objectives is {name}.")
                    }
                    None => format!("The cheapest arm with at most {objective}% waiting is {name}."),
                },
                _ if !has_alternatives => return None,
                _ => {
                    let extra = NumberFormat::percent(1).value(100.0 * (point.cost / cheapest[0].cost - 1.0));
                    format!(
                        "In the group {:?}, the cheapest arm that meets the objective is {name}, which costs {extra} more.",
                        point.group
                    )
                }
            };
            let should_show_config = has_alternatives || self.points.len() > MAX_HIGHLIGHTED_ARMS;
            Some(match point.config_snippet(self.ignored_room_fields).filter(|_| should_show_config) {
                Some(ConfigSnippet { destination, yaml }) => Recommendation {
                    sentence: format!("{sentence} Use these settings in {destination}:"),
                    yaml: Some(yaml),
                },
                None => Recommendation { sentence, yaml: None },
            })
        };
        cheapest.iter().copied().enumerate().filter_map(recommend).collect()
    }

    /// Explains why the cheapest arm within the waiting objective is not recommended. Returns `None` if no such arm is
    /// cheaper than `recommended`.
    fn describe_exclusion(&self, recommended: Option<&Point<'_>>) -> Option<String> {
        let is_cheaper =
            |point: &Point<'_>| recommended.is_none_or(|recommended| point.cost < recommended.cost);
        let candidates =
            self.points.iter().filter(|point| self.meets_waiting_objective(point) && is_cheaper(point));
        let excluded = candidates.min_by(|a, b| a.cost.total_cmp(&b.cost))?;
        Some(format!(
            "The arm {} has at most {}% waiting, but {}.",
            excluded.runs.arm.name,
            self.max_waiting_percent,
            excluded.missed_objective.as_ref()?
        ))
    }
}
