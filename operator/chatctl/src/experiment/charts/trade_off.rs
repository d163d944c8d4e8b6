//! Scatter plot of client waiting time against cost, with one point per arm and the Pareto front.

use std::ops::Range;

use super::{
    super::{
        columns::{COST, WAITING},
        pareto::{ParetoFront, Point},
    },
    axis::{Axis, Tick},
    figure::{Figure, Mark},
    style::{BLACK, DISTINCT_MARKER_COUNT, Dash, GREY, Marker, Shape, Stroke},
};

/// Height in pixels, without the legend.
const HEIGHT: f64 = 400.0;
/// Ratio of the highest to the lowest value above which an axis is logarithmic.
const MAX_LINEAR_RATIO: f64 = 5.0;
/// Space at each end of an axis, as a fraction of the range of the values.
const PADDING: f64 = 0.05;
/// Lowest waiting percentage that the logarithmic axis resolves.
const MIN_WAITING_PERCENT: f64 = 0.0001;
/// The objective is drawn if it is within this factor of the arms' waiting. A more distant objective would
/// leave most of the chart empty.
const MAX_OBJECTIVE_RATIO: f64 = 10.0;

/// The waiting axis, and the value at which it shows the arms with less waiting than it resolves.
struct WaitingAxis {
    axis: Axis,
    floor: f64,
}

pub(super) fn figure(front: &ParetoFront<'_>) -> Figure {
    let x_axis = fitted_axis("Cost (node minutes", bounds(front.points.iter().map(|point| point.cost)));
    let WaitingAxis { axis: y_axis, floor } = waiting_axis(front);
    let position = |point: &Point<'_>| (point.cost, point.waiting.max(floor));

    let mut layers = Vec::new();
    let objective = front.max_waiting_percent.max(floor);
    if y_axis.range.contains(&objective) {
        let points = vec![(x_axis.range.start, objective), (x_axis.range.end, objective)];
        let line = Mark::Line { points, stroke: Stroke::dashed(GREY, 1.25, Dash::MEDIUM) };
        layers.push(line.labelled(format!("limit of {}% waiting", front.max_waiting_percent)));
    }
    let mut optimal: Vec<_> = front.points.iter().filter(|point| point.is_on_front).map(position).collect();
    optimal.sort_by(|a, b| a.0.total_cmp(&b.0));
    if optimal.len() > 1 {
        layers
            .push(Mark::Line { points: optimal, stroke: Stroke::solid(BLACK, 1.0) }.labelled("Pareto front"));
    }
    for (index, (label, points)) in legend_groups(front).into_iter().enumerate() {
        let points = points.into_iter().map(position).collect();
        layers.push(Mark::Markers { points, marker: Marker::for_series(index) }.labelled(label));
    }
    if let Some(cheapest) = front.cheapest_per_group().first() {
        let marker = Marker { shape: Shape::Circle, colour: BLACK, radius: 9.0, is_filled: false };
        let ring = Mark::Markers { points: vec![position(cheapest)], marker };
        layers.push(ring.labelled(format!(
            "cheapest with at most {}% waiting: {}",
            front.max_waiting_percent, cheapest.runs.arm.name
        )));
    }
    let tooltip = |point: &Point<'_>| {
        let (waiting, cost) = (WAITING.format.value(point.waiting), COST.format.value(point.cost));
        (position(point), format!("{}: {waiting} waiting, {cost} {}", point.runs.arm.name, COST.heading))
    };
    Figure {
        description: "Client waiting time against cost, with the Pareto front".to_owned(),
        height: HEIGHT,
        tooltips: front.points.iter().map(tooltip).collect(),
        x_axis,
        y_axis,
        layers,
    }
}

/// Returns the label and the arms of each marker. If there are enough markers, each arm has its own.
fn legend_groups<'a>(front: &'a ParetoFront<'_>) -> Vec<(&'a str, Vec<&'a Point<'a>>)> {
    if front.points.len() <= DISTINCT_MARKER_COUNT {
        return front.points.iter().map(|point| (&*point.runs.arm.name, vec![point])).collect();
    }
    let members = |group| front.points.iter().filter(|point| point.group == group).collect();
    let mut groups: Vec<(&str, Vec<_>)> =
        front.groups().into_iter().map(|group| (group, members(group))).collect();
    if groups.len() > DISTINCT_MARKER_COUNT {
        let others = groups.drain(DISTINCT_MARKER_COUNT - 1..).flat_map(|(_, points)| points).collect();
        groups.push(("other arms", others));
    }
    groups
}

fn bounds(values: impl Iterator<Item = f64> + Clone) -> Range<f64> {
    values.clone().fold(f64::INFINITY, f64::min)..values.fold(0.0, f64::max)
}

/// Returns an axis that is just wide enough for `values`. `title_start` ends inside the unit's parentheses.
fn fitted_axis(title_start: &str, values: Range<f64>) -> Axis {
    let Range { start: min, end: max } = values;
    if min > 0.0 && max / min > MAX_LINEAR_RATIO {
        return logarithmic_axis(title_start, min..max);
    }
    let spread = [max - min, max, 1.0].into_iter().find(|spread| *spread > max * 1e-6).unwrap_or(1.0);
    let mut axis = Axis::linear(&format!("{title_start})"), min - spread * PADDING..max + spread * PADDING);
    axis.ticks.retain(|tick| tick.value >= 0.0);
    axis
}

fn logarithmic_axis(title_start: &str, values: Range<f64>) -> Axis {
    let padding = (values.end / values.start).powf(PADDING);
    Axis::logarithmic(&format!("{title_start}, log scale)"), values.start / padding..values.end * padding)
}

fn waiting_axis(front: &ParetoFront<'_>) -> WaitingAxis {
    const TITLE_START: &str = "Waiting (% of client time";
    let arms = front.points.iter().map(|point| point.waiting);
    let Range { start: min, end: max } = bounds(arms.clone());
    let objective = front.max_waiting_percent;
    let is_near =
        min <= objective * MAX_OBJECTIVE_RATIO && (max == 0.0 || objective <= max * MAX_OBJECTIVE_RATIO);
    let values = arms.chain(is_near.then_some(objective));
    let resolved = bounds(values.clone().filter(|value| *value > MIN_WAITING_PERCENT));
    let has_unresolved = values.clone().any(|value| value <= MIN_WAITING_PERCENT);
    if !has_unresolved || resolved.end <= resolved.start * MAX_LINEAR_RATIO {
        let all = bounds(values);
        // Starting at zero keeps the axis linear.
        let start = if has_unresolved { 0.0 } else { all.start };
        return WaitingAxis { axis: fitted_axis(TITLE_START, start..all.end), floor: 0.0 };
    }
    // A logarithmic axis has no zero, so the lowest values get their own tick below the others.
    let floor = 10_f64.powf((resolved.start / 2.0).log10().floor()).max(MIN_WAITING_PERCENT);
    let mut axis = logarithmic_axis(TITLE_START, floor..resolved.end);
    axis.ticks.retain(|tick| tick.value > floor * 1.5);
    axis.ticks.insert(0, Tick { value: floor, label: format!("≤{}", floor as f32) });
    WaitingAxis { axis, floor }
}
