//! Scatter plot of cost against client waiting time, with one point per arm and the Pareto front.

use std::fmt::Write as _;

use super::{
    super::{
        columns::{COST, WAITING},
        pareto::{ParetoFront, Point},
    },
    COLOURS, INFALLIBLE_WRITE, WIDTH, escape_html, format_axis_label, svg,
};

const HEIGHT: f64 = 380.0;
const TOP: f64 = 26.0;
const LEFT: f64 = 54.0;
/// X coordinate of the plot area's right edge. The legend is drawn to the right of it.
const RIGHT: f64 = WIDTH - 170.0;
const BOTTOM: f64 = HEIGHT - 36.0;
/// Value and label of each horizontal grid line.
///
/// The y axis is logarithmic, and shows the percentage of time that clients wait for a connection. Values
/// below the lowest grid line are drawn on that line.
const GRID_LINES: [(f64, &str); 6] =
    [(0.001, "≤0.001%"), (0.01, "0.01%"), (0.1, "0.1%"), (1.0, "1%"), (10.0, "10%"), (100.0, "100%")];
const MAX_LEGEND_ENTRIES: usize = 20;
const MAX_LEGEND_CHARS: usize = 24;

fn y(waiting: f64) -> f64 {
    let (min, max) = (GRID_LINES[0].0, GRID_LINES[GRID_LINES.len() - 1].0);
    BOTTOM - 8.0 - (BOTTOM - 8.0 - TOP) * (waiting.max(min) / min).ln() / (max / min).ln()
}

/// Returns a round tick interval that divides `range` into about five parts.
fn tick_interval(range: f64) -> f64 {
    let power = 10_f64.powf((range / 5.0).log10().floor());
    [1.0, 2.0, 5.0]
        .map(|factor| factor * power)
        .into_iter()
        .find(|step| range / step <= 6.0)
        .unwrap_or(10.0 * power)
}

pub(super) fn chart(front: &ParetoFront<'_>) -> String {
    let costs = || front.points.iter().map(|point| point.cost);
    let (min, max) = (costs().fold(f64::INFINITY, f64::min), costs().fold(0.0, f64::max));
    let margin = ((max - min) / 20.0).max(max / 200.0).max(0.1);
    let (from, to) = ((min - margin).max(0.0), max + margin);
    let x = |cost: f64| LEFT + (RIGHT - LEFT) * (cost - from) / (to - from);

    let title = "Client waiting time (log scale) against cost. The line is the Pareto front.";
    let mut text = format!("<text x=\"{LEFT}\" y=\"13\">{title}</text>");
    for (waiting, label) in GRID_LINES {
        let y = y(waiting);
        let position = format!("x=\"{}\" y=\"{:.1}\" text-anchor=\"end\"", LEFT - 4.0, y + 4.0);
        write!(
            text,
            "<path d=\"M{LEFT} {y:.1}H{RIGHT}\" stroke=\"#e5e5e5\"/><text {position}>{label}</text>"
        )
        .expect(INFALLIBLE_WRITE);
    }
    let step = tick_interval(to - from);
    for cost in ((from / step).ceil() as u64..=(to / step) as u64).map(|count| count as f64 * step) {
        let label = if step < 1.0 {
            format!("{cost:.2}")
        } else if step < 1e3 {
            format!("{cost:.0}")
        } else {
            format_axis_label(cost)
        };
        write!(
            text,
            "<text x=\"{:.1}\" y=\"{}\" text-anchor=\"middle\">{label}</text>",
            x(cost),
            BOTTOM + 14.0
        )
        .expect(INFALLIBLE_WRITE);
    }
    let objective = y(front.max_waiting_percent);
    write!(
        text,
        "<path d=\"M{LEFT} {TOP}V{BOTTOM}H{RIGHT}\" fill=\"none\" stroke=\"#999\"/>\
         <text x=\"{RIGHT}\" y=\"{}\" text-anchor=\"end\">{}</text>\
         <path d=\"M{LEFT} {objective:.1}H{RIGHT}\" stroke=\"#c33\" stroke-dasharray=\"6 3\"/>\
         <text x=\"{RIGHT}\" y=\"{:.1}\" text-anchor=\"end\" fill=\"#c33\">objective</text>",
        HEIGHT - 6.0,
        COST.heading,
        objective - 4.0
    )
    .expect(INFALLIBLE_WRITE);

    let mut optimal: Vec<&Point<'_>> = front.points.iter().filter(|point| point.is_on_front).collect();
    optimal.sort_by(|a, b| a.cost.total_cmp(&b.cost));
    let corners: Vec<String> =
        optimal.iter().map(|point| format!("{:.1},{:.1}", x(point.cost), y(point.waiting))).collect();
    write!(text, "<polyline points=\"{}\" fill=\"none\" stroke=\"#222\"/>", corners.join(" "))
        .expect(INFALLIBLE_WRITE);
    for (index, (group, colour)) in front.groups().into_iter().zip(COLOURS.iter().cycle()).enumerate() {
        for point in front.points.iter().filter(|point| point.group == group) {
            let (radius, edge) = if point.is_on_front { (4.5, " stroke=\"#222\"") } else { (3.5, "") };
            write!(
                text,
                "<circle cx=\"{:.1}\" cy=\"{:.1}\" r=\"{radius}\" fill=\"{colour}\"{edge}><title>{}: {}, {} {}</title></circle>",
                x(point.cost),
                y(point.waiting),
                escape_html(&point.runs.arm.name),
                WAITING.format_value(point.waiting),
                COST.format_value(point.cost),
                COST.heading
            )
            .expect(INFALLIBLE_WRITE);
        }
        if index < MAX_LEGEND_ENTRIES {
            let (y, name) = (
                TOP + 16.0 * index as f64,
                escape_html(&group.chars().take(MAX_LEGEND_CHARS).collect::<String>()),
            );
            let dot = format!("<circle cx=\"{}\" cy=\"{y}\" r=\"4\" fill=\"{colour}\"/>", RIGHT + 18.0);
            write!(text, "{dot}<text x=\"{}\" y=\"{}\">{name}</text>", RIGHT + 27.0, y + 4.0)
                .expect(INFALLIBLE_WRITE);
        }
    }
    svg(title, HEIGHT, &text)
}
