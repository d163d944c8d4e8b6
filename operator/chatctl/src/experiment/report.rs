//! Renders the results of an experiment as a self-contained HTML report.

use operator::api::InitialState;

use super::{
    charts::{self, escape_html},
    columns::{Column, FORMULA_LEGEND, LOST_MESSAGES_HEADING, format_lost_messages},
    conditions::RunConditions,
    pareto::ParetoFront,
    results::{Results, Run},
    table::DIFFERENCES,
    thresholds, warnings,
};

pub(crate) const FILE: &str = "report.html";

const STYLE: &str = include_str!("report.css");
const SCRIPT: &str = include_str!("report.js");

pub(crate) fn html(results: &Results) -> String {
    let (name, front) = (escape_html(&results.name), ParetoFront::from_results(results));
    let mut text = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{name}</title>\n<style>{STYLE}</style>\n<h1>{name}</h1>\n"
    );
    let about = [describe_method(results)]
        .into_iter()
        .chain(describe_environment(results))
        .chain(results.notes.iter().cloned());
    text.extend(about.map(|fact| paragraph(&fact)));
    let crossed = thresholds::check(results).err().map(|crossed| format!("Failed: {crossed}."));
    text.extend(
        warnings::run_warnings(results)
            .iter()
            .chain(&crossed)
            .map(|warning| format!("<p><b>{}</b></p>\n", escape_html(warning))),
    );
    text.extend(charts::pareto_chart(&front).map(|chart| chart.svg));
    for (sentence, yaml) in front.recommendations() {
        text += &paragraph(&sentence);
        text.extend(yaml.map(|yaml| format!("<pre>{}</pre>\n", escape_html(&yaml))));
    }
    text += &metrics_section(results, &front);
    text += &differences_section(results, &front);
    if let Some(check) = &results.check {
        let rows = check.rows().into_iter().map(|row| row.iter().map(|cell| escape_html(cell)).collect());
        text += &format!(
            "<h2>Simulated against real</h2>\n{}{}",
            paragraph(&check.introduction()),
            table("", rows)
        );
    }
    let charted = charts::arm_charts(results, &front);
    let which = if charted.len() < front.points.len() { "the best arms" } else { "each arm" };
    text += &format!(
        "<h2>Over time</h2>\n<p>The first run of {which}, with red lines at the times of faults. A long run has the worst \
         second of each interval. The numbers are in samples.csv.</p>\n"
    );
    for (arm, charts) in charted {
        text += &format!("<h3>{}</h3>\n", escape_html(arm));
        text.extend(charts.into_iter().map(|chart| chart.svg));
    }
    text + &definitions_section(results) + &format!("<script>{SCRIPT}</script>\n</html>\n")
}

fn paragraph(text: &str) -> String {
    format!("<p>{}</p>\n", escape_html(text))
}

/// Renders an HTML table whose first row is the header. Cells must already be HTML-escaped.
fn table(class: &str, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let row = |(at, cells): (usize, Vec<String>)| {
        let tag = if at == 0 { "th" } else { "td" };
        format!("<tr><{tag}>{}</{tag}></tr>\n", cells.join(&format!("</{tag}><{tag}>")))
    };
    format!(
        "<div class=\"table {class}\"><table>{}</table></div>\n",
        rows.into_iter().enumerate().map(row).collect::<String>()
    )
}

fn headings(columns: &[&Column]) -> Vec<String> {
    let heading = |column: &&Column| format!("<span title=\"{}\">{}</span>", column.meaning, column.heading);
    ["Arm".to_owned()].into_iter().chain(columns.iter().map(heading)).collect()
}

fn metrics_section(results: &Results, front: &ParetoFront<'_>) -> String {
    let columns: Vec<&Column> = Column::available(results).collect();
    let rows = front.points.iter().map(|point| {
        let cell = |column: &&Column| {
            let interval = column
                .format_interval(results, &point.runs)
                .map(|interval| format!("<br><small>{interval}</small>"));
            column.cell(results, &point.runs) + &interval.unwrap_or_default()
        };
        let cells = columns.iter().map(cell).chain([format_lost_messages(results, &point.runs)]);
        [escape_html(&point.runs.arm.name)].into_iter().chain(cells).collect()
    });
    let headings = [headings(&columns), vec![LOST_MESSAGES_HEADING.to_owned()]].concat();
    format!("<h2>Figures</h2>\n{}", table("", [headings].into_iter().chain(rows)))
}

fn differences_section(results: &Results, front: &ParetoFront<'_>) -> String {
    let [base, others @ ..] = &front.points[..] else { return String::new() };
    if others.is_empty() || base.runs.all.len() < 2 {
        return String::new();
    }
    let is_known = |column: &&Column| column.is_important && column.median(results, &base.runs).is_some();
    let columns: Vec<&Column> = Column::available(results).filter(is_known).collect();
    let rows = others.iter().map(|point| {
        let cell = |column: &&Column| match column.format_difference(results, &base.runs, &point.runs) {
            text if text.contains(" (") => text.replacen(" (", "<br><small>(", 1) + "</small>",
            text => text,
        };
        [escape_html(&point.runs.arm.name)].into_iter().chain(columns.iter().map(cell)).collect()
    });
    let about = paragraph(&format!("Each arm less {}: {DIFFERENCES}.", base.runs.arm.name));
    format!("<h2>Differences</h2>\n{about}{}", table("", [headings(&columns)].into_iter().chain(rows)))
}

fn definitions_section(results: &Results) -> String {
    let headings = ["figure", "key", "meaning", "formula", "source"];
    let lost = [
        LOST_MESSAGES_HEADING,
        "violations",
        "Acknowledged messages that a client missed, or got twice or out of order",
        "what each client received, compared with the history of its channel",
        "this project",
    ];
    let rows = Column::available(results)
        .map(|column| [column.heading, column.key, column.meaning, column.formula, column.source]);
    let rows = [headings].into_iter().chain(rows).chain([lost]).map(|row| row.map(escape_html).to_vec());
    format!("<h2>Definitions</h2>\n{}{}", paragraph(FORMULA_LEGEND), table("words", rows))
}

/// Returns a paragraph that describes how the experiment was run.
fn describe_method(results: &Results) -> String {
    let spec = &results.experiment;
    let repeats = results.runs.iter().map(|run| run.repeat).max().unwrap_or_default();
    let table = match repeats {
        ..=1 => "Each arm ran once.".to_owned(),
        2..6 => format!(
            "Each arm ran {repeats} times: the table has the medians, and below them the smallest and the largest value."
        ),
        _ => format!(
            "Each arm ran {repeats} times: the table has the medians, and below them their 95% confidence intervals \
             (sign test)."
        ),
    };
    let begin = match results.begin {
        InitialState::Warm => "Rooms began warm, with the nodes for the first load.",
        InitialState::Cold => "Rooms began cold, at their minimum.",
    };
    let visits = spec.load.visits.as_ref().map(|visits| {
        format!(
            " Clients came by chance and stayed for {} on average, with seeds from {}.",
            visits.stay.0, spec.seed
        )
    });
    let start = match (&spec.node_start, results.simulated_start_seconds) {
        (Some(operator::api::NodeStartupTime { median, p95: Some(p95) }), _) => {
            Some(format!("{} (median; 95% within {})", median.0, p95.0))
        }
        (Some(start), _) => Some(start.median.0.clone()),
        (None, seconds) => seconds.map(|seconds| format!("{seconds:.1} s")),
    };
    let own = if spec.arms.iter().any(|arm| arm.node_start.is_some()) {
        ", unless their arm has its own time"
    } else {
        ""
    };
    let start = start.map(|start| format!(" New nodes needed {start} to start{own}."));
    let is_emulated =
        spec.arms.iter().any(|arm| arm.hpa.as_ref().is_some_and(|hpa| hpa.cpu_percent.is_none()));
    let emulated = if is_emulated { " HorizontalPodAutoscalers on connections are emulated." } else { "" };
    let how = if results.is_simulated() {
        concat!("The runs were simulated by chatctl ", env!("CARGO_PKG_VERSION"), ".").to_owned()
    } else {
        let cpu =
            results.runs.iter().flat_map(Run::totals).map(|totals| totals.clients_cpu).fold(0.0, f64::max);
        format!(
            "Each arm had the same clients, one arm after the other. They used up to {cpu:.1} of {} cores.",
            results.cores
        )
    };
    format!("{how} {begin}{}{} {table}{emulated}", visits.unwrap_or_default(), start.unwrap_or_default())
}

/// Returns sentences with the details needed to cite or reproduce the runs: start time, software versions and
/// host load.
fn describe_environment(results: &Results) -> Vec<String> {
    let all = || results.runs.iter().filter_map(|run| run.conditions.as_ref());
    let Some(first) = all().next() else { return Vec::new() };
    let mut programs: Vec<&str> = Vec::new();
    for program in all().flat_map(|conditions| &conditions.programs) {
        if !programs.contains(&&**program) {
            programs.push(program);
        }
    }
    let samples = || results.runs.iter().flat_map(Run::totals);
    let clients = samples().map(|sample| sample.clients).max().unwrap_or_default();
    let connected = samples().map(|sample| sample.connected).max().unwrap_or_default();
    let most = |value: fn(&RunConditions) -> Option<f64>| {
        let most = all().filter_map(value).reduce(f64::max);
        most.map_or_else(|| "an unknown part".to_owned(), |percent| format!("up to {percent:.0}%"))
    };
    vec![
        format!("Begun at {}, with {}.", first.started, programs.join(", ")),
        format!(
            "Up to {clients} clients wanted to chat, and up to {connected} were connected. Before a run, other work \
             used {} of the CPU of the clients' host. Processes there waited for a CPU for {} of a run.",
            most(|of| of.other_work_percent),
            most(|of| of.cpu_pressure_percent)
        ),
    ]
}

#[cfg(test)]
pub(crate) mod tests {
    use super::{
        super::{columns::COLUMNS, conditions::RunConditions, simulation},
        *,
    };

    /// Returns simulated results marked as real, in which the only node is overloaded after a quarter of the
    /// run.
    pub(crate) fn results(name: &str) -> Results {
        let load = "{start: 50, stages: [{duration: 10s, target: 50}, {duration: 0s, target: 300}, {duration: 30s, target: 300}]}";
        let results =
            simulation::tests::results(load, &format!("[{{name: {name:?}, room: {{replicas: 1}}}}]"), &[]);
        Results { simulated_start_seconds: None, ..results }
    }

    #[test]
    fn names_stay_text() {
        let html = html(&results("<script>alert(1)</script> & \"x\""));
        assert!(!html.contains("<script>alert") && !html.contains("NaN"));
        assert!(html.contains("&lt;script&gt;alert(1)&lt;/script&gt; &amp; &quot;x&quot;"));
    }

    #[test]
    fn a_report_names_its_conditions_and_warns_of_a_busy_host() {
        let mut results = results("one");
        results.runs[0].conditions = Some(RunConditions {
            started: "2026-01-31T12:00:00Z".into(),
            programs: vec!["chat-node 0.3.0 (optimised)".into()],
            other_work_percent: Some(3.0),
            cpu_pressure_percent: Some(95.0),
            were_kills_stops: false,
        });
        let html = html(&results);
        for fact in
            ["2026-01-31", "chat-node 0.3.0 (optimised)", "Up to 300 clients", "up to 95%", "was busy"]
        {
            assert!(html.contains(fact), "{fact}");
        }
    }

    #[test]
    fn each_figure_is_explained() {
        let html = html(&results("one"));
        for column in COLUMNS.iter().filter(|column| !column.key.starts_with("slo.")) {
            assert!(html.contains(column.key), "{}", column.key);
        }
        assert!(html.contains("θO") && html.contains("SPEC"));
    }
}
