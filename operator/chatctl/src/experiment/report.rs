//! Renders the results of an experiment as a self-contained HTML report.

use operator::api::InitialState;

use super::{
    charts::{self, ArmCharts, escape_html},
    columns::{Column, FORMULA_LEGEND, LOST_MESSAGES_HEADING, format_lost_messages},
    pareto::{ParetoFront, Recommendation},
    results::{Results, Run},
    run_conditions::RunConditions,
    table::DIFFERENCES_LEGEND,
    thresholds, warnings,
};

pub(crate) const FILE: &str = "report.html";

const STYLE: &str = include_str!("report.css");
const SCRIPT: &str = include_str!("report.js");

pub(crate) fn html(results: &Results, front: &ParetoFront<'_>) -> String {
    let name = escape_html(&results.name);
    let mut text = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{name}</title>\n<style>{STYLE}</style>\n<h1>{name}</h1>\n"
    );
    let introduction = [describe_method(results)]
        .into_iter()
        .chain(describe_environment(results))
        .chain(results.notes.iter().cloned());
    text.extend(introduction.map(|fact| paragraph(&fact)));
    let threshold_failure = thresholds::check(results).err().map(|error| format!("Failed: {error}."));
    text.extend(
        warnings::run_warnings(results)
            .iter()
            .chain(&threshold_failure)
            .map(|warning| format!("<p><b>{}</b></p>\n", escape_html(warning))),
    );
    text.extend(charts::pareto_chart(front).map(|chart| chart.svg));
    for Recommendation { sentence, yaml } in front.recommendations() {
        text += &paragraph(&sentence);
        text.extend(yaml.map(|yaml| format!("<pre>{}</pre>\n", escape_html(&yaml))));
    }
    text += &metrics_section(results, front);
    text += &differences_section(results, front);
    if let Some(check) = &results.check {
        let rows =
            check.table_rows().into_iter().map(|row| row.iter().map(|cell| escape_html(cell)).collect());
        text += &format!(
            "<h2>Validation against real runs</h2>\n{}{}",
            paragraph(&check.introduction()),
            render_table("", rows)
        );
    }
    let charted = charts::arm_charts(results, front);
    let charted_arms = if charted.len() < front.points.len() { "the best arms" } else { "each arm" };
    text += &format!(
        "<h2>Time series</h2>\n<p>The charts show the first run of {charted_arms}. Vertical red lines mark injected faults. \
         Long runs are downsampled to the worst second of each interval. The data is in samples.csv.</p>\n"
    );
    for ArmCharts { arm_name, charts } in charted {
        text += &format!("<h3>{}</h3>\n", escape_html(arm_name));
        text.extend(charts.into_iter().map(|chart| chart.svg));
    }
    text + &definitions_section(results) + &format!("<script>{SCRIPT}</script>\n</html>\n")
}

fn paragraph(text: &str) -> String {
    format!("<p>{}</p>\n", escape_html(text))
}

/// Renders an HTML table whose first row is the header. Cells must already be HTML-escaped.
fn render_table(class: &str, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let row = |(index, cells): (usize, Vec<String>)| {
        let tag = if index == 0 { "th" } else { "td" };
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
            column.format_median(results, &point.runs) + &interval.unwrap_or_default()
        };
        let cells = columns.iter().map(cell).chain([format_lost_messages(results, &point.runs)]);
        [escape_html(&point.runs.arm.name)].into_iter().chain(cells).collect()
    });
    let headings = [headings(&columns), vec![LOST_MESSAGES_HEADING.to_owned()]].concat();
    format!("<h2>Metrics</h2>\n{}", render_table("", [headings].into_iter().chain(rows)))
}

fn differences_section(results: &Results, front: &ParetoFront<'_>) -> String {
    let [base, others @ ..] = &front.points[..] else { return String::new() };
    if others.is_empty() || base.runs.all.len() < 2 {
        return String::new();
    }
    let is_known = |column: &&Column| column.is_in_summary && column.median(results, &base.runs).is_some();
    let columns: Vec<&Column> = Column::available(results).filter(is_known).collect();
    let rows = others.iter().map(|point| {
        let cell = |column: &&Column| match column.format_difference(results, &base.runs, &point.runs) {
            text if text.contains(" (") => text.replacen(" (", "<br><small>(", 1) + "</small>",
            text => text,
        };
        [escape_html(&point.runs.arm.name)].into_iter().chain(columns.iter().map(cell)).collect()
    });
    let explanation = paragraph(&format!(
        "The table shows each arm minus the baseline arm, {}. {DIFFERENCES_LEGEND}",
        base.runs.arm.name
    ));
    format!(
        "<h2>Differences from the baseline</h2>\n{explanation}{}",
        render_table("", [headings(&columns)].into_iter().chain(rows))
    )
}

fn definitions_section(results: &Results) -> String {
    let headings = ["metric", "key", "meaning", "formula", "source"];
    let lost = [
        LOST_MESSAGES_HEADING,
        "violations",
        "Acknowledged messages that were not delivered to a client, or were delivered twice or out of order",
        "comparison of the messages that each client received with the channel's history",
        "this project",
    ];
    let rows = Column::available(results)
        .map(|column| [column.heading, column.key, column.meaning, column.formula, column.source]);
    let rows = [headings].into_iter().chain(rows).chain([lost]).map(|row| row.map(escape_html).to_vec());
    format!("<h2>Definitions</h2>\n{}{}", paragraph(FORMULA_LEGEND), render_table("words", rows))
}

/// Returns a paragraph that describes how the experiment was run.
fn describe_method(results: &Results) -> String {
    let spec = &results.experiment;
    let repeats = results.runs.iter().map(|run| run.repeat).max().unwrap_or_default();
    let statistics = match repeats {
        ..=1 => "Each arm ran once.".to_owned(),
        2..6 => format!(
            "Each arm ran {repeats} times. The table shows the median of each metric, with the minimum and maximum below it."
        ),
        _ => format!(
            "Each arm ran {repeats} times. The table shows the median of each metric, with its 95% confidence interval \
             (sign test) below it."
        ),
    };
    let initial_state = match results.begin {
        InitialState::Warm => "Rooms started warm, already scaled for the initial load.",
        InitialState::Cold => "Rooms started cold, at their minimum size.",
    };
    let sessions = spec.load.visits.as_ref().map(|visits| {
        format!(
            " Clients arrived at random (a Poisson process), with a mean session length of {}. Random seeds start at {}.",
            visits.stay.0, spec.seed
        )
    });
    let startup_time = match (&spec.node_start, results.simulated_start_seconds) {
        (Some(operator::api::NodeStartupTime { median, p95: Some(p95) }), _) => {
            Some(format!("{} (median; 95th percentile {})", median.0, p95.0))
        }
        (Some(start), _) => Some(start.median.0.clone()),
        (None, seconds) => seconds.map(|seconds| format!("{seconds:.1} s")),
    };
    let overrides = if spec.arms.iter().any(|arm| arm.node_start.is_some()) {
        ", except in arms that set their own nodeStart"
    } else {
        ""
    };
    let startup = startup_time.map(|time| format!(" The startup time of new nodes was {time}{overrides}."));
    let is_emulated =
        spec.arms.iter().any(|arm| arm.hpa.as_ref().is_some_and(|hpa| hpa.cpu_percent.is_none()));
    let emulation =
        if is_emulated { " HorizontalPodAutoscalers that scale on connections were emulated." } else { "" };
    let method = if results.is_simulated() {
        concat!("The runs were simulated by chatctl ", env!("CARGO_PKG_VERSION"), ".").to_owned()
    } else {
        let cpu =
            results.runs.iter().flat_map(Run::totals).map(|totals| totals.clients_cpu).fold(0.0, f64::max);
        format!(
            "The arms ran one after another under the same client load. The load generator used up to {cpu:.1} of {} CPU cores.",
            results.cores
        )
    };
    format!(
        "{method} {initial_state}{}{} {statistics}{emulation}",
        sessions.unwrap_or_default(),
        startup.unwrap_or_default()
    )
}

/// Returns paragraphs that describe the conditions of the runs: start time, software versions and host load.
/// The list is empty for simulated runs.
fn describe_environment(results: &Results) -> Vec<String> {
    let all = || results.runs.iter().filter_map(|run| run.conditions.as_ref());
    let Some(first) = all().next() else { return Vec::new() };
    let mut programs: Vec<&str> = Vec::new();
    for program in all().flat_map(|conditions| &conditions.software_versions) {
        if !programs.contains(&&**program) {
            programs.push(program);
        }
    }
    let samples = || results.runs.iter().flat_map(Run::totals);
    let clients = samples().map(|sample| sample.clients).max().unwrap_or_default();
    let connected = samples().map(|sample| sample.connected).max().unwrap_or_default();
    let format_max = |value: fn(&RunConditions) -> Option<f64>| {
        let max = all().filter_map(value).reduce(f64::max);
        max.map_or_else(|| "unknown".to_owned(), |percent| format!("up to {percent:.0}%"))
    };
    vec![
        format!("The experiment started at {}. Software versions: {}.", first.started, programs.join(", ")),
        format!(
            "The load peaked at {clients} clients, and up to {connected} were connected. On the load generator's host, \
             background CPU usage before a run was {}. CPU pressure (the share of a run in which processes waited for a \
             CPU) was {}.",
            format_max(|conditions| conditions.background_cpu_percent),
            format_max(|conditions| conditions.cpu_pressure_percent)
        ),
    ]
}

#[cfg(test)]
pub(crate) mod tests {
    use super::{
        super::{columns::COLUMNS, run_conditions::RunConditions, simulation},
        *,
    };

    /// Returns test results for a single-node room that becomes overloaded after a quarter of the run. The
    /// data comes from a simulation, but is labelled as a real run.
    pub(crate) fn overloaded_room_results(name: &str) -> Results {
        let load = "{start: 50, stages: [{duration: 10s, target: 50}, {duration: 0s, target: 300}, {duration: 30s, target: 300}]}";
        let results =
            simulation::tests::results(load, &format!("[{{name: {name:?}, room: {{replicas: 1}}}}]"), &[]);
        Results { simulated_start_seconds: None, ..results }
    }

    fn render(results: &Results) -> String {
        html(results, &ParetoFront::from_results(results))
    }

    #[test]
    fn arm_names_are_html_escaped() {
        let html = render(&overloaded_room_results("<script>alert(1)</script> & \"x\""));
        assert!(!html.contains("<script>alert") && !html.contains("NaN"));
        assert!(html.contains("&lt;script&gt;alert(1)&lt;/script&gt; &amp; &quot;x&quot;"));
    }

    #[test]
    fn report_lists_run_conditions_and_warns_of_a_busy_host() {
        let mut results = overloaded_room_results("one");
        results.runs[0].conditions = Some(RunConditions {
            started: "2026-01-31T12:00:00Z".into(),
            software_versions: vec!["chat-node 0.3.0 (optimised)".into()],
            background_cpu_percent: Some(3.0),
            cpu_pressure_percent: Some(95.0),
            had_graceful_kills: false,
        });
        let html = render(&results);
        for fact in
            ["2026-01-31", "chat-node 0.3.0 (optimised)", "peaked at 300 clients", "up to 95%", "was busy"]
        {
            assert!(html.contains(fact), "{fact}");
        }
    }

    #[test]
    fn report_defines_every_metric() {
        let html = render(&overloaded_room_results("one"));
        for column in COLUMNS.iter().filter(|column| !column.key.starts_with("slo.")) {
            assert!(html.contains(column.key), "{}", column.key);
        }
        assert!(html.contains("θO") && html.contains("SPEC"));
    }
}
