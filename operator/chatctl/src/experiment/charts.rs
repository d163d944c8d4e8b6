//! The charts of a report, as SVG.

use std::{collections::BTreeMap, fmt::Write as _};

use contract::duration::Span;

use super::results::{Results, Run, Sample};

const FITS: &str = "writing to a String cannot fail";
const WIDTH: f64 = 760.0;
const HEIGHT: f64 = 150.0;
/// Space for the title and the labels of the axes.
const TOP: f64 = 20.0;
const LEFT: f64 = 44.0;
const BOTTOM: f64 = 20.0;
/// Distances between the labels of the time axis, of which the first is taken that gives at most six.
const TICKS: [u32; 13] = [5, 10, 15, 20, 30, 60, 120, 300, 600, 1_800, 3_600, 14_400, 86_400];
/// Colours of the nodes, which people with any colour vision can tell apart.
const COLOURS: [&str; 8] =
    ["#4477aa", "#88ccee", "#117733", "#ddcc77", "#cc6677", "#aa4499", "#999933", "#bbbbbb"];

/// The axes, which all arms share, so that they can be compared.
pub(crate) struct Scale {
    seconds: f64,
    nodes: f64,
    clients: f64,
    delay_ms: f64,
    /// The delay that the objective allows.
    slo_ms: Option<f64>,
    /// Vertical lines in all charts, at the times of the faults.
    faults: String,
}

impl Scale {
    pub(crate) fn of(results: &Results) -> Self {
        let samples = || results.runs.iter().flat_map(|run| &run.samples);
        let needed = results.runs.iter().flat_map(|run| {
            run.samples.iter().map(|sample| f64::from(sample.serving.max(run.needed(sample.clients))))
        });
        let most = |value: &dyn Fn(&Sample) -> f64| samples().map(value).fold(1.0, f64::max);
        let seconds = most(&|sample| sample.seconds);
        let slo_ms =
            results.experiment.slo.as_ref().map(|slo| f64::from(slo.acknowledged_within_milliseconds));
        let mut scale = Self {
            seconds,
            nodes: needed.fold(1.0, f64::max),
            clients: most(&|sample| f64::from(sample.clients.max(sample.nodes.values().sum()))),
            delay_ms: most(&|sample| sample.p99_ms).max(slo_ms.unwrap_or_default()),
            slo_ms,
            faults: String::new(),
        };
        let times = results.experiment.faults.iter().filter_map(|fault| fault.at.0.parse::<Span>().ok());
        let line = |at: Span| {
            let x = scale.x(at.as_duration().as_secs_f64());
            format!(
                "<path d=\"M{x:.1} {TOP}V{}\" stroke=\"#c33\" stroke-dasharray=\"2 2\"/>",
                HEIGHT - BOTTOM
            )
        };
        scale.faults = times.map(line).collect();
        scale
    }

    fn x(&self, seconds: f64) -> f64 {
        LEFT + (WIDTH - LEFT) * seconds / self.seconds
    }
}

fn y(value: f64, most: f64) -> f64 {
    TOP + (HEIGHT - BOTTOM - TOP) * (1.0 - value / most)
}

fn chart(title: &str, most: f64, scale: &Scale, content: &str) -> String {
    let (bottom, top) = (y(0.0, most), y(most, most));
    let mut text = format!(
        "<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"{title}\">{content}{}\
         <path d=\"M{LEFT} {top}V{bottom}H{WIDTH}\" fill=\"none\" stroke=\"#999\"/>\
         <text x=\"{LEFT}\" y=\"{}\">{title}</text>\
         <text x=\"{2}\" y=\"{3}\" text-anchor=\"end\">{4}</text>\
         <text x=\"{2}\" y=\"{bottom}\" text-anchor=\"end\">0</text>",
        scale.faults,
        TOP - 7.0,
        LEFT - 4.0,
        top + 8.0,
        short(most)
    );
    let step =
        TICKS.iter().copied().find(|step| scale.seconds / f64::from(*step) <= 6.0).unwrap_or(TICKS[12]);
    for seconds in (step..).step_by(step as usize).take_while(|seconds| f64::from(*seconds) <= scale.seconds)
    {
        let x = scale.x(f64::from(seconds));
        let label = Span::from_secs(seconds.into());
        write!(text, "<text x=\"{x:.1}\" y=\"{}\" text-anchor=\"end\">{label}</text>", HEIGHT - 4.0)
            .expect(FITS);
    }
    text + "</svg>\n"
}

/// A number that fits beside an axis, such as 280 or 100M.
fn short(number: f64) -> String {
    match number {
        ..10_000.0 => format!("{number:.0}"),
        ..10_000_000.0 => format!("{:.0}k", number / 1e3),
        _ => format!("{:.0}M", number / 1e6),
    }
}

/// Samples with the time at which each begins: a sample describes the time before it.
fn with_begin(samples: &[Sample]) -> impl Iterator<Item = (f64, &Sample)> {
    let begins = [0.0].into_iter().chain(samples.iter().map(|sample| sample.seconds));
    begins.zip(samples)
}

fn rectangle(from: f64, to: f64, low: f64, high: f64, colour: &str) -> String {
    let (width, height) = (to - from + 0.3, low - high);
    format!(
        "<rect x=\"{from:.1}\" y=\"{high:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" fill=\"{colour}\"/>"
    )
}

/// Nodes that the clients needed, and nodes that served, with the difference shaded.
pub(crate) fn nodes(run: &Run, scale: &Scale) -> String {
    let most = scale.nodes;
    let (mut areas, mut needed_line, mut serving_line) = (String::new(), String::new(), String::new());
    for (begin, sample) in with_begin(&run.samples) {
        let (from, to) = (scale.x(begin), scale.x(sample.seconds));
        let needed = f64::from(run.needed(sample.clients));
        let serving = f64::from(sample.serving);
        if serving < needed {
            areas += &rectangle(from, to, y(serving, most), y(needed, most), "#f4b6b0");
        } else if serving > needed {
            areas += &rectangle(from, to, y(needed, most), y(serving, most), "#d5e3f0");
        }
        let first = if needed_line.is_empty() { "M" } else { "L" };
        write!(needed_line, "{first}{from:.1} {0:.1}H{to:.1}", y(needed, most)).expect(FITS);
        write!(serving_line, "{first}{from:.1} {0:.1}H{to:.1}", y(serving, most)).expect(FITS);
    }
    let lines = format!(
        "{areas}<path d=\"{needed_line}\" fill=\"none\" stroke=\"#222\" stroke-dasharray=\"4 3\"/>\
         <path d=\"{serving_line}\" fill=\"none\" stroke=\"#4477aa\" stroke-width=\"2\"/>"
    );
    chart("nodes: needed (dashed) and serving; red: too few, blue: too many", most, scale, &lines)
}

/// Connections of each node, stacked, below the number of clients.
pub(crate) fn clients(samples: &[Sample], scale: &Scale) -> String {
    let most = scale.clients;
    let mut colours: BTreeMap<&str, &str> = BTreeMap::new();
    let (mut areas, mut line) = (String::new(), String::new());
    for (begin, sample) in with_begin(samples) {
        let (from, to) = (scale.x(begin), scale.x(sample.seconds));
        let mut below = 0.0;
        for (node, connections) in &sample.nodes {
            let next = COLOURS[colours.len() % COLOURS.len()];
            let colour = *colours.entry(node).or_insert(next);
            let above = below + f64::from(*connections);
            if above > below {
                areas += &rectangle(from, to, y(below, most), y(above, most), colour);
            }
            below = above;
        }
        let first = if line.is_empty() { "M" } else { "L" };
        write!(line, "{first}{from:.1} {:.1}H{to:.1}", y(f64::from(sample.clients), most)).expect(FITS);
    }
    let content =
        format!("{areas}<path d=\"{line}\" fill=\"none\" stroke=\"#222\" stroke-dasharray=\"4 3\"/>");
    chart("clients (dashed), and the connections of each node", most, scale, &content)
}

/// The 99th percentile of the time until a message was acknowledged.
pub(crate) fn delays(samples: &[Sample], scale: &Scale) -> String {
    let most = scale.delay_ms;
    let mut line = String::new();
    for (begin, sample) in with_begin(samples) {
        let first = if line.is_empty() { "M" } else { "L" };
        let (from, to) = (scale.x(begin), scale.x(sample.seconds));
        write!(line, "{first}{from:.1} {:.1}H{to:.1}", y(sample.p99_ms, most)).expect(FITS);
    }
    let mut content = format!("<path d=\"{line}\" fill=\"none\" stroke=\"#4477aa\"/>");
    if let Some(slo) = scale.slo_ms {
        write!(
            content,
            "<path d=\"M{LEFT} {:.1}H{WIDTH}\" stroke=\"#c33\" stroke-dasharray=\"6 3\"/>",
            y(slo, most)
        )
        .expect(FITS);
    }
    chart("99 of 100 messages were acknowledged within so many ms", most, scale, &content)
}
