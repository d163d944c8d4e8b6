//! SVG charts of an experiment. Each chart is written to its own file and embedded in the report.

mod time_series;
mod trade_off;

use super::{pareto::ParetoFront, results::Results};

/// Opening text of every generated SVG file. It is used to recognize and delete outdated chart files.
pub(crate) const SVG_PREFIX: &str = "<svg class=\"chatctl\" xmlns=\"http://www.w3.org/2000/svg\"";

const INFALLIBLE_WRITE: &str = "writing to a String cannot fail";
const WIDTH: f64 = 760.0;
/// Colour-blind-safe palette for the charts.
const COLOURS: [&str; 8] =
    ["#4477aa", "#cc6677", "#117733", "#ddcc77", "#88ccee", "#aa4499", "#999933", "#bbbbbb"];

pub(crate) struct Chart {
    pub(crate) file: String,
    pub(crate) svg: String,
}

/// Renders the scatter plot of cost against client waiting time. Returns `None` if the experiment has fewer
/// than two arms to compare.
pub(crate) fn pareto_chart(front: &ParetoFront<'_>) -> Option<Chart> {
    (front.points.len() > 1).then(|| Chart { file: "front.svg".to_owned(), svg: trade_off::chart(front) })
}

/// The time-series charts of one experiment arm.
pub(crate) struct ArmCharts<'a> {
    pub(crate) arm_name: &'a str,
    pub(crate) charts: Vec<Chart>,
}

/// Renders time-series charts for the experiment arms that the report displays, using the first run of each
/// arm.
pub(crate) fn arm_charts<'a>(results: &Results, front: &ParetoFront<'a>) -> Vec<ArmCharts<'a>> {
    let runs: Vec<_> = front.points_to_display().into_iter().map(|point| point.runs.all[0]).collect();
    let scale = time_series::Scale::for_runs(results, &runs);
    let render_run = |(number, run): (usize, &'a super::results::Run)| {
        let words = run.arm.split(|char: char| !char.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        let mut name = words.collect::<Vec<_>>().join("-");
        name.truncate(80);
        let latency = (!results.is_simulated()).then(|| ("delays", time_series::latency_chart(run, &scale)));
        let charts = [
            ("nodes", time_series::nodes_chart(run, &scale)),
            ("clients", time_series::clients_chart(run, &scale)),
        ];
        let chart = |(kind, svg)| Chart { file: format!("{number:02}-{name}-{kind}.svg"), svg };
        ArmCharts {
            arm_name: run.arm.as_str(),
            charts: charts.into_iter().chain(latency).map(chart).collect(),
        }
    };
    (1..).zip(runs).map(render_run).collect()
}

fn svg(label: &str, height: f64, content: &str) -> String {
    format!(
        "{SVG_PREFIX} viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"{}\" font-family=\"sans-serif\" font-size=\"11\" \
         fill=\"#555\"><rect width=\"{WIDTH}\" height=\"{height}\" fill=\"#fff\"/>{content}</svg>\n",
        escape_html(label)
    )
}

/// Escapes text for HTML and XML. Control characters other than newlines become spaces.
pub(crate) fn escape_html(text: &str) -> String {
    let text = text.replace(|char: char| char.is_control() && char != '\n', " ");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Formats a number compactly for an axis label, such as `280` or `100M`.
fn format_axis_label(number: f64) -> String {
    match number {
        ..10_000.0 => format!("{number:.0}"),
        ..10_000_000.0 => format!("{:.0}k", number / 1e3),
        _ => format!("{:.0}M", number / 1e6),
    }
}
