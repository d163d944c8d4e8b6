//! SVG time-series charts of a run: nodes, clients and latency.

use std::{collections::BTreeMap, fmt::Write as _};

use contract::duration::Span;
use elasticity::sample::Totals;

use super::{
    super::results::{Results, Run},
    COLOURS, INFALLIBLE_WRITE, WIDTH, format_axis_label, svg,
};

const HEIGHT: f64 = 150.0;
/// Top margin of a chart in pixels, which leaves room for the title.
const MARGIN_TOP: f64 = 20.0;
const MARGIN_LEFT: f64 = 44.0;
const MARGIN_BOTTOM: f64 = 20.0;
/// Candidate intervals between labels on the time axis, in seconds. The smallest interval that yields at most
/// six labels is used.
const TICK_INTERVALS_SECONDS: [u32; 15] =
    [5, 10, 15, 20, 30, 60, 120, 300, 600, 1_800, 3_600, 14_400, 86_400, 604_800, 5_184_000];
/// Axis ranges of the time-series charts. All charts of an experiment share them, so that the charts can be
/// compared.
pub(super) struct Scale {
    duration_seconds: f64,
    max_nodes: f64,
    max_clients: f64,
    max_latency_ms: f64,
    /// Latency limit of the SLO in milliseconds, if the experiment sets one.
    slo_ms: Option<f64>,
    /// SVG markup that draws a vertical line at the time of each injected fault.
    fault_markers: String,
}

impl Scale {
    pub(super) fn for_runs(results: &Results, runs: &[&Run]) -> Self {
        let samples = || runs.iter().flat_map(|run| &run.samples);
        let max_of = |value: &dyn Fn(&Totals) -> f64| {
            samples().map(|sample| value(&sample.totals)).fold(1.0, f64::max)
        };
        let nodes = runs
            .iter()
            .flat_map(|run| run.totals().map(|totals| totals.serving.max(totals.needed_nodes(run.capacity))));
        let clients = samples().map(|sample| sample.totals.clients.max(sample.nodes.values().sum()));
        let slo_ms = results
            .experiment
            .slo
            .as_ref()
            .and_then(|slo| slo.acknowledged_within_milliseconds)
            .map(f64::from);
        let mut scale = Self {
            duration_seconds: max_of(&|totals| totals.seconds),
            max_nodes: nodes.fold(1, u32::max).into(),
            max_clients: clients.fold(1, u32::max).into(),
            max_latency_ms: max_of(&|totals| totals.p99_ms).max(slo_ms.unwrap_or_default()),
            slo_ms,
            fault_markers: String::new(),
        };
        let times = results.experiment.faults.iter().filter_map(|fault| fault.at.0.parse::<Span>().ok());
        let line = |at: Span| {
            let x = scale.x(at.as_duration().as_secs_f64());
            format!(
                "<path d=\"M{x:.1} {MARGIN_TOP}V{}\" stroke=\"#c33\" stroke-dasharray=\"2 2\"/>",
                HEIGHT - MARGIN_BOTTOM
            )
        };
        scale.fault_markers = times.map(line).collect();
        scale
    }

    fn x(&self, seconds: f64) -> f64 {
        MARGIN_LEFT + (WIDTH - MARGIN_LEFT) * seconds / self.duration_seconds
    }
}

fn y(value: f64, y_max: f64) -> f64 {
    MARGIN_TOP + (HEIGHT - MARGIN_BOTTOM - MARGIN_TOP) * (1.0 - value / y_max)
}

fn chart(title: &str, y_max: f64, scale: &Scale, content: &str) -> String {
    let (bottom, top) = (y(0.0, y_max), y(y_max, y_max));
    let mut text = format!(
        "{content}{}<path d=\"M{MARGIN_LEFT} {top}V{bottom}H{WIDTH}\" fill=\"none\" stroke=\"#999\"/>\
         <text x=\"{MARGIN_LEFT}\" y=\"{}\">{title}</text>\
         <text x=\"{2}\" y=\"{3}\" text-anchor=\"end\">{4}</text>\
         <text x=\"{2}\" y=\"{bottom}\" text-anchor=\"end\">0</text>",
        scale.fault_markers,
        MARGIN_TOP - 7.0,
        MARGIN_LEFT - 4.0,
        top + 8.0,
        format_axis_label(y_max)
    );
    let step = TICK_INTERVALS_SECONDS
        .iter()
        .copied()
        .find(|step| scale.duration_seconds / f64::from(*step) <= 6.0)
        .unwrap_or(u32::MAX);
    for seconds in (step..=u32::MAX)
        .step_by(step as usize)
        .take_while(|seconds| f64::from(*seconds) <= scale.duration_seconds)
    {
        let x = scale.x(f64::from(seconds));
        let label = Span::from_secs(seconds.into());
        write!(text, "<text x=\"{x:.1}\" y=\"{}\" text-anchor=\"end\">{label}</text>", HEIGHT - 4.0)
            .expect(INFALLIBLE_WRITE);
    }
    svg(title, HEIGHT, &text)
}

/// A step function in chart coordinates. Each element is a horizontal segment `(start x, end x, y)`.
type Steps = Vec<(f64, f64, f64)>;

/// Returns the start and end x coordinate of each sample. A sample covers the interval that ends at its
/// timestamp.
fn sample_intervals(run: &Run, scale: &Scale) -> Vec<(f64, f64)> {
    let ends = || run.totals().map(|totals| scale.x(totals.seconds));
    [MARGIN_LEFT].into_iter().chain(ends()).zip(ends()).collect()
}

fn steps(run: &Run, scale: &Scale, y_max: f64, value: impl Fn(&Totals) -> f64) -> Steps {
    sample_intervals(run, scale)
        .into_iter()
        .zip(run.totals())
        .map(|((from, to), totals)| (from, to, y(value(totals), y_max)))
        .collect()
}

/// Returns the SVG path data for a step function, starting with `first_command` (`M` or `L`).
///
/// Consecutive steps of equal height are merged, which keeps the chart of a long run small.
fn path_data(steps: impl Iterator<Item = (f64, f64, f64)>, first_command: char) -> String {
    let (mut path, mut end, mut height) = (String::new(), 0.0, f64::NAN);
    for (from, to, y) in steps {
        let y = (y * 2.0).round() / 2.0;
        if path.is_empty() {
            write!(path, "{first_command}{from:.1} {y}").expect(INFALLIBLE_WRITE);
        } else if y != height {
            write!(path, "H{from:.1}V{y}").expect(INFALLIBLE_WRITE);
        }
        end = to;
        height = y;
    }
    if path.is_empty() { path } else { format!("{path}H{end:.1}") }
}

fn line(steps: Steps, style: &str) -> String {
    format!("<path d=\"{}\" fill=\"none\" {style}/>", path_data(steps.into_iter(), 'M'))
}

fn area(upper: &Steps, lower: &Steps, colour: &str) -> String {
    if upper == lower {
        return String::new();
    }
    let back = lower.iter().rev().map(|(from, to, y)| (*to, *from, *y));
    format!(
        "<path d=\"{}{}Z\" fill=\"{colour}\"/>",
        path_data(upper.iter().copied(), 'M'),
        path_data(back, 'L')
    )
}

const DASHED: &str = "stroke=\"#222\" stroke-dasharray=\"4 3\"";

/// Renders the chart of required and serving nodes, with under- and over-provisioning shaded.
pub(super) fn nodes_chart(run: &Run, scale: &Scale) -> String {
    let series = |value: fn(u32, u32) -> u32| {
        steps(run, scale, scale.max_nodes, |totals| {
            value(totals.needed_nodes(run.capacity), totals.serving).into()
        })
    };
    let (needed, serving, fewer) =
        (series(|needed, _| needed), series(|_, serving| serving), series(u32::min));
    let content = [
        area(&needed, &fewer, "#f4b6b0"),
        area(&serving, &fewer, "#d5e3f0"),
        line(needed, DASHED),
        line(serving, "stroke=\"#4477aa\" stroke-width=\"2\""),
    ];
    chart(
        "Nodes: demand (dashed) and serving (solid). Red: under-provisioned. Blue: over-provisioned.",
        scale.max_nodes,
        scale,
        &content.concat(),
    )
}

/// Renders the chart of the total number of clients, with each node's connections as a stacked area.
pub(super) fn clients_chart(run: &Run, scale: &Scale) -> String {
    /// Maximum number of data points in a stacked chart. Any more would be too dense to read.
    const MAX_STACKED_POINTS: usize = 5_000;
    let y_max = scale.max_clients;
    let all = steps(run, scale, y_max, |totals| totals.clients.into());
    let stacked: usize = run.samples.iter().map(|sample| sample.nodes.len()).sum();
    if stacked > MAX_STACKED_POINTS
        || run.samples.iter().any(|sample| sample.nodes.is_empty() && sample.totals.running > 0)
    {
        let connected = steps(run, scale, y_max, |totals| totals.connected.into());
        let content = [
            area(&connected, &steps(run, scale, y_max, |_| 0.0), "#d5e3f0"),
            area(&all, &connected, "#f4b6b0"),
            line(all, DASHED),
        ];
        return chart(
            "Clients: total (dashed), connected (blue) and waiting (red)",
            y_max,
            scale,
            &content.concat(),
        );
    }
    /// One node's layer in the stacked area chart, given by its upper and lower edge.
    #[derive(Default)]
    struct Band {
        upper: Steps,
        lower: Steps,
    }
    // One band for each node, in the order in which the nodes first appear.
    let mut bands: Vec<Band> = Vec::new();
    let mut current: BTreeMap<&str, usize> = BTreeMap::new();
    for ((from, to), sample) in sample_intervals(run, scale).into_iter().zip(&run.samples) {
        current.retain(|name, _| sample.nodes.contains_key(*name));
        let mut below = 0.0;
        for (name, connections) in &sample.nodes {
            let index = *current.entry(name).or_insert_with(|| {
                bands.push(Band::default());
                bands.len() - 1
            });
            bands[index].lower.push((from, to, y(below, y_max)));
            below += f64::from(*connections);
            bands[index].upper.push((from, to, y(below, y_max)));
        }
    }
    let areas =
        bands.iter().zip(COLOURS.iter().cycle()).map(|(band, colour)| area(&band.upper, &band.lower, colour));
    let content: String = areas.chain([line(all, DASHED)]).collect();
    chart("Clients: total (dashed) and connections per node (stacked)", y_max, scale, &content)
}

/// Renders the chart of the p99 latency from sending a message to its acknowledgement.
pub(super) fn latency_chart(run: &Run, scale: &Scale) -> String {
    let y_max = scale.max_latency_ms;
    let mut content = line(steps(run, scale, y_max, |totals| totals.p99_ms), "stroke=\"#4477aa\"");
    if let Some(slo) = scale.slo_ms {
        content +=
            &line(vec![(MARGIN_LEFT, WIDTH, y(slo, y_max))], "stroke=\"#c33\" stroke-dasharray=\"6 3\"");
    }
    chart("Message acknowledgement latency, p99 (ms)", y_max, scale, &content)
}
