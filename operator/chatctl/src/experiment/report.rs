//! The report of an experiment: one HTML file that needs nothing else.

use std::fmt::Write as _;

use super::{
    charts::{self, Scale},
    conditions::Conditions,
    results::Results,
    table::{self, Column, LOST, by_arm, lost},
};

pub(crate) const FILE: &str = "report.html";

const FITS: &str = "writing to a String cannot fail";
const STYLE: &str = include_str!("report.css");
const SCRIPT: &str = include_str!("report.js");

pub(crate) fn html(results: &Results) -> String {
    let name = escaped(&results.name);
    let mut text = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{name}</title>\n<style>{STYLE}</style>\n<h1>{name}</h1>\n<p>{}</p>\n",
        conditions(results)
    );
    for fact in facts(results) {
        writeln!(text, "<p>{}</p>", escaped(&fact)).expect(FITS);
    }
    text += "<table><tr><th>Arm</th>";
    for Column { heading, meaning, .. } in Column::all(results) {
        write!(text, "<th title=\"{meaning}\">{heading}</th>").expect(FITS);
    }
    writeln!(text, "<th>{LOST}</th></tr>").expect(FITS);
    for (arm, runs) in by_arm(results) {
        write!(text, "<tr><td>{}</td>", escaped(arm)).expect(FITS);
        for column in Column::all(results) {
            let interval = column.interval(results, &runs);
            let interval =
                interval.map(|interval| format!("<br><small>{interval}</small>")).unwrap_or_default();
            write!(text, "<td>{}{interval}</td>", column.median(results, &runs)).expect(FITS);
        }
        writeln!(text, "<td>{}</td></tr>", lost(results, &runs)).expect(FITS);
    }
    text += "</table>\n";
    for warning in table::warnings(results) {
        writeln!(text, "<p><b>{}</b></p>", escaped(&warning)).expect(FITS);
    }
    text += "<ul>\n";
    for Column { heading, meaning, .. } in Column::all(results) {
        writeln!(text, "<li><b>{heading}</b>: {}</li>", meaning.to_lowercase()).expect(FITS);
    }
    text += "</ul>\n";
    let scale = Scale::of(results);
    for (arm, runs) in by_arm(results) {
        writeln!(text, "<h2>{}</h2>", escaped(arm)).expect(FITS);
        text += &charts::nodes(runs[0], &scale);
        text += &charts::clients(&runs[0].samples, &scale);
        if results.simulated_start_seconds.is_none() {
            text += &charts::delays(&runs[0].samples, &scale);
        }
    }
    text += "<p>Charts show the first run of each arm, with red lines at the times of faults. The numbers are in samples.csv.</p>\n";
    writeln!(text, "<script>{SCRIPT}</script>\n</html>").expect(FITS);
    text
}

/// How the numbers came about.
fn conditions(results: &Results) -> String {
    if let Some(start) = results.simulated_start_seconds {
        return format!(
            "The runs were simulated, with nodes that need {start:.1} s to start. HorizontalPodAutoscalers are emulated."
        );
    }
    let repeats = results.experiment.repeats;
    let samples = results.runs.iter().flat_map(|run| &run.samples);
    let cpu = samples.map(|sample| sample.clients_cpu).fold(0.0, f64::max);
    let table = match repeats {
        1 => "Each arm ran once.".to_owned(),
        2..6 => format!(
            "Each arm ran {repeats} times: the table has the medians, and below them the smallest and the largest value."
        ),
        _ => format!(
            "Each arm ran {repeats} times: the table has the medians, and below them their 95% confidence intervals."
        ),
    };
    format!(
        "Each arm had the same clients, one arm after the other. {table} The clients used up to {cpu:.1} of {} cores. \
         HorizontalPodAutoscalers on connections are emulated.",
        results.cores
    )
}

/// Facts that somebody needs to cite the runs, or to repeat them.
fn facts(results: &Results) -> Vec<String> {
    let all = || results.runs.iter().filter_map(|run| run.conditions.as_ref());
    let Some(first) = all().next() else { return Vec::new() };
    let mut programs: Vec<&str> = Vec::new();
    for program in all().flat_map(|conditions| &conditions.programs) {
        if !programs.contains(&&**program) {
            programs.push(program);
        }
    }
    let samples = || results.runs.iter().flat_map(|run| &run.samples);
    let clients = samples().map(|sample| sample.clients).max().unwrap_or_default();
    let connected = samples().map(|sample| sample.connected).max().unwrap_or_default();
    let most = |value: fn(&Conditions) -> Option<f64>| {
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

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::{
        super::{
            file::tests::experiment,
            population::Checked,
            results::{Run, tests::sample},
        },
        *,
    };

    pub(crate) fn results(name: &str) -> Results {
        let mut experiment =
            experiment(10, "{stages: [{duration: 10s, target: 30}]}", "[{name: one, room: {replicas: 1}}]");
        name.clone_into(&mut experiment.spec.arms[0].name);
        name.clone_into(&mut experiment.arms[0].name);
        let mut results = Results::new(&experiment);
        let samples = vec![sample(1.0, 10, 10, 1), sample(2.0, 30, 10, 1), sample(3.0, 30, 30, 3)];
        results.runs.push(Run::new(&experiment.arms[0], None, 1, samples, Checked::default()));
        results
    }

    #[test]
    fn names_stay_text() {
        let html = html(&results("<script>alert(1)</script> & \"x\""));
        assert!(!html.contains("<script>alert"));
        assert!(html.contains("&lt;script&gt;alert(1)&lt;/script&gt; &amp; &quot;x&quot;"));
    }

    #[test]
    fn a_report_names_its_conditions_and_warns_of_a_busy_host() {
        let mut results = results("one");
        results.runs[0].conditions = Some(Conditions {
            started: "2026-01-31T12:00:00Z".into(),
            programs: vec!["chat-node 0.3.0 (optimised)".into()],
            other_work_percent: Some(3.0),
            cpu_pressure_percent: Some(95.0),
            were_kills_stops: false,
        });
        let html = html(&results);
        for fact in ["2026-01-31", "chat-node 0.3.0 (optimised)", "Up to 30 clients", "up to 95%", "was busy"]
        {
            assert!(html.contains(fact), "{fact}");
        }
    }

    #[test]
    fn shading_shows_when_nodes_were_missing() {
        let html = html(&results("one"));
        assert_eq!(html.matches("#f4b6b0").count(), 1, "only the second sample lacks nodes");
        assert!(!html.contains("NaN"));
    }
}
