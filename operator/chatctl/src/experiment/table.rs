//! The summary of an experiment as a table, and how each of its columns is made.

use super::{
    conditions::Conditions,
    results::{Results, Run, Summary},
};

/// With a larger part of the time in which enough nodes missed the objective, in percent, the number of nodes
/// that the clients needed is unknown.
const MAX_MISSED_PERCENT: f64 = 10.0;
/// Probability that the median lies outside of an interval that is called confident.
const MAX_DOUBT: f64 = 0.05;

/// A column of the tables.
#[derive(Clone, Copy)]
pub(crate) struct Column {
    pub(crate) heading: &'static str,
    pub(crate) meaning: &'static str,
    value: fn(&Summary) -> f64,
    unit: &'static str,
    digits: usize,
    about: About,
    /// Whether it is only in the report, which has more space than a terminal.
    is_detail: bool,
}

/// The subject of a column, which decides when it has a value.
#[derive(Clone, Copy, Debug, PartialEq)]
enum About {
    Clients,
    /// The number of nodes, compared with the needed one.
    Nodes,
    /// Messages, which a simulation does not have.
    Messages,
    /// The service level objective.
    Slo,
}

const fn column(
    heading: &'static str,
    meaning: &'static str,
    about: About,
    value: fn(&Summary) -> f64,
    (digits, unit): (usize, &'static str),
) -> Column {
    Column { heading, meaning, value, unit, digits, about, is_detail: false }
}

const fn detail(column: Column) -> Column {
    Column { is_detail: true, ..column }
}

const COLUMNS: [Column; 12] = [
    column(
        "waiting",
        "Part of their time that clients spent without a connection",
        About::Clients,
        |of| of.waiting_percent,
        (1, "%"),
    ),
    column(
        "SLO missed",
        "Part of the time in which messages were too slow, or more than 1 of 100 clients had no connection",
        About::Slo,
        |of| of.slo.map_or(0.0, |slo| slo.missed_percent),
        (1, "%"),
    ),
    detail(column(
        "kept with",
        "Most clients of one node while the objective was kept",
        About::Slo,
        |of| of.slo.map_or(0.0, |slo| f64::from(slo.kept_with)),
        (0, ""),
    )),
    column(
        "too few nodes",
        "Part of the time with fewer nodes than the clients needed",
        About::Nodes,
        |of| of.under_percent,
        (0, "%"),
    ),
    column(
        "for at most",
        "Longest time without enough nodes",
        About::Nodes,
        |of| of.longest_under_seconds,
        (0, " s"),
    ),
    detail(column(
        "missing nodes",
        "How many of the needed nodes were missing, on average",
        About::Nodes,
        |of| of.missing_percent,
        (0, "%"),
    )),
    column(
        "too many nodes",
        "Part of the time with more nodes than the clients needed",
        About::Nodes,
        |of| of.over_percent,
        (0, "%"),
    ),
    detail(column(
        "spare nodes",
        "How many of the serving nodes were not needed, on average",
        About::Nodes,
        |of| of.spare_percent,
        (0, "%"),
    )),
    detail(column(
        "uneven",
        "Longest time in which the nodes had clearly different numbers of clients (Jain's index below 0.95)",
        About::Clients,
        |of| of.longest_uneven_seconds,
        (0, " s"),
    )),
    column("node minutes", "What the room cost", About::Clients, |of| of.node_minutes, (1, "")),
    column(
        "reconnects",
        "How often each client had to connect again per hour, also because it was moved",
        About::Clients,
        |of| of.reconnects_per_client_hour,
        (1, "/h"),
    ),
    column(
        "p99",
        "99 of 100 messages were acknowledged within this time",
        About::Messages,
        |of| of.p99_ms,
        (1, " ms"),
    ),
];
pub(crate) const LOST: &str = "lost messages";

impl Column {
    /// The columns that these results have.
    pub(crate) fn all(results: &Results) -> impl Iterator<Item = &'static Self> {
        let has_slo = results.experiment.slo.is_some() && results.simulated_start_seconds.is_none();
        COLUMNS.iter().filter(move |column| has_slo || column.about != About::Slo)
    }

    /// The columns that a terminal has space for.
    fn most_important(results: &Results) -> impl Iterator<Item = &'static Self> {
        Self::all(results).filter(|column| !column.is_detail)
    }

    /// The values of these runs, sorted. There are none if they are unknown.
    fn values(&self, results: &Results, runs: &[&Run]) -> Vec<f64> {
        let is_unknown = match self.about {
            About::Clients | About::Slo => false,
            About::Nodes => runs.iter().any(|run| capacity_is_refuted(run)),
            About::Messages => results.simulated_start_seconds.is_some(),
        };
        if is_unknown {
            return Vec::new();
        }
        let mut values: Vec<f64> = runs.iter().map(|run| (self.value)(&run.summary)).collect();
        values.sort_by(f64::total_cmp);
        values
    }

    fn text(&self, value: f64) -> String {
        format!("{value:.*}{}", self.digits, self.unit)
    }

    pub(crate) fn median(&self, results: &Results, runs: &[&Run]) -> String {
        let values = self.values(results, runs);
        values.get(values.len() / 2).map_or_else(|| "–".to_owned(), |median| self.text(*median))
    }

    /// The interval around the median, if the runs differ.
    pub(crate) fn interval(&self, results: &Results, runs: &[&Run]) -> Option<String> {
        let values = self.values(results, runs);
        let (least, most) = interval(&values)?;
        (least < most).then(|| format!("{} – {}", self.text(least), self.text(most)))
    }
}

/// Whether nodes missed the objective although there were enough of them. So they cannot serve as many clients
/// as they accept.
fn capacity_is_refuted(run: &Run) -> bool {
    run.summary.slo.is_some_and(|slo| slo.missed_with_enough_nodes_percent > MAX_MISSED_PERCENT)
}

/// Explanations that the numbers need.
pub(crate) fn warnings(results: &Results) -> Vec<String> {
    let mut collapsed = results.runs.iter().filter_map(|run| Some((run, run.collapse()?)));
    let collapsed = collapsed.next().map(|(run, end)| {
        format!(
            "The room of the arm {} did not recover: at the end, {} of {} clients were connected, although {} nodes had \
             places for {}.",
            run.arm,
            end.connected,
            end.clients,
            end.serving,
            run.capacity.saturating_mul(end.serving)
        )
    });
    let stops = results.runs.iter().find(|run| run.conditions.as_ref().is_some_and(|of| of.were_kills_stops));
    let stops = stops.map(|run| {
        format!(
            "The nodes of the arm {} were shut down gracefully, not killed: that needs chat-node 0.3.0.",
            run.arm
        )
    });
    [collapsed, stops, busy_host(results), missing_columns(results)].into_iter().flatten().collect()
}

fn is_disturbed(run: &Run) -> bool {
    run.conditions.as_ref().is_some_and(Conditions::is_disturbed)
}

fn busy_host(results: &Results) -> Option<String> {
    let run = results.runs.iter().find(|run| is_disturbed(run))?;
    Some(format!(
        "The host of the clients was busy while the arm {} ran, so delays may be its own: repeat on a \
         quiet or larger one.",
        run.arm
    ))
}

/// Why some columns are empty.
fn missing_columns(results: &Results) -> Option<String> {
    let run = results.runs.iter().find(|run| capacity_is_refuted(run))?;
    // On a busy host, it would measure the other work.
    let remedy = if is_disturbed(run) {
        ""
    } else {
        " `chatctl experiment calibrate` finds how many clients a node can serve."
    };
    Some(format!(
        "A node that accepts {} clients was too slow although there were enough nodes, so it is unknown how many the \
         clients needed.{remedy}",
        run.capacity
    ))
}

/// The smallest interval between two of these sorted values that contains the median of all possible runs with
/// a confidence of 95%. Fewer than six values have none, and give the smallest and the largest.
fn interval(values: &[f64]) -> Option<(f64, f64)> {
    let count = values.len();
    // Each run is below the median with the same probability as above. So this is how probable it is that no
    // more than `outside` runs are on one of the sides.
    let mut doubt = 2.0 * 0.5_f64.powi(i32::try_from(count).ok()?);
    let mut term = doubt;
    let mut outside = 0;
    loop {
        let next = outside + 1;
        term *= (count - outside) as f64 / next as f64;
        if doubt + term > MAX_DOUBT || 2 * next >= count {
            break;
        }
        doubt += term;
        outside = next;
    }
    Some((*values.get(outside)?, *values.get(count - 1 - outside)?))
}

/// The runs of each arm, in the order of the experiment.
pub(crate) fn by_arm(results: &Results) -> Vec<(&str, Vec<&Run>)> {
    let arms = results.experiment.arms.iter().map(|arm| arm.name.as_str());
    arms.map(|arm| (arm, results.runs.iter().filter(|run| run.arm == arm).collect::<Vec<_>>()))
        .filter(|(_, runs)| !runs.is_empty())
        .collect()
}

pub(crate) fn lost(results: &Results, runs: &[&Run]) -> String {
    match results.simulated_start_seconds {
        Some(_) => "–".to_owned(),
        None => {
            let lost: usize = runs.iter().map(|run| run.violations.len()).sum();
            match runs.iter().any(|run| run.unread_channels > 0) {
                true if lost == 0 => "unknown".to_owned(),
                true => format!("{lost} or more"),
                false => lost.to_string(),
            }
        }
    }
}

/// The summary of all arms, for a terminal.
pub(crate) fn summary(results: &Results) -> String {
    let columns = || Column::most_important(results);
    let headings = columns().map(|column| column.heading);
    let mut rows = vec![["arm"].into_iter().chain(headings).chain([LOST]).map(str::to_owned).collect()];
    for (arm, runs) in by_arm(results) {
        let values = columns().map(|column| column.median(results, &runs));
        rows.push([arm.to_owned()].into_iter().chain(values).chain([lost(results, &runs)]).collect());
    }
    [aligned(&rows)].into_iter().chain(warnings(results)).collect::<Vec<_>>().join("\n")
}

/// The differences between two experiments, for the arms that both have.
pub(crate) fn comparison(before: &Results, after: &Results) -> String {
    let columns = || Column::most_important(after);
    let headings = columns().map(|column| column.heading);
    let mut rows = vec![["arm", ""].into_iter().chain(headings).chain([LOST]).map(str::to_owned).collect()];
    let earlier = by_arm(before);
    for (arm, runs) in by_arm(after) {
        let Some((_, earlier)) = earlier.iter().find(|(name, _)| *name == arm) else { continue };
        for (label, when, results, runs) in [(arm, "before", before, earlier), ("", "after", after, &runs)] {
            let values = columns().map(|column| column.median(results, runs));
            let values = values.chain([lost(results, runs)]);
            rows.push([label.to_owned(), when.to_owned()].into_iter().chain(values).collect());
        }
    }
    aligned(&rows)
}

/// A table with columns of equal width, the first one aligned to the left.
fn aligned(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default();
    let widths: Vec<usize> = (0..rows[0].len()).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).enumerate().map(|(column, (cell, width))| {
            if column == 0 { format!("{cell:<width$}") } else { format!("{cell:>width$}") }
        });
        cells.collect::<Vec<_>>().join("  ")
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            report::tests::results,
            results::{SloSummary, tests::sample},
        },
        *,
    };

    #[test]
    fn table_has_a_line_for_each_arm() {
        let table = summary(&results("one"));
        let lines: Vec<&str> = table.lines().collect();
        assert_eq!(lines.len(), 2);
        assert!(lines[0].starts_with("arm") && lines[1].starts_with("one"), "{table}");
        assert_eq!(lines[0].chars().count(), lines[1].chars().count());
    }

    #[test]
    fn comparison_has_the_arms_of_both() {
        let (mut before, after) = (results("one"), results("one"));
        before.runs[0].summary.p99_ms = 77.0;
        let text = comparison(&before, &after);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].contains("before") && lines[1].contains("77.0 ms"), "{text}");
        assert!(lines[2].contains("after") && lines[2].contains("2.0 ms"), "{text}");
        assert_eq!(comparison(&before, &results("two")).lines().count(), 1);
    }

    #[test]
    fn interval_is_that_of_the_median() {
        let of = |count: u32| interval(&(1..=count).map(f64::from).collect::<Vec<_>>());
        // As in tables of the sign test.
        for (count, least, most) in
            [(1, 1, 1), (5, 1, 5), (6, 1, 6), (8, 1, 8), (9, 2, 8), (12, 3, 10), (20, 6, 15), (25, 8, 18)]
        {
            assert_eq!(of(count), Some((f64::from(least), f64::from(most))), "{count}");
        }
        assert_eq!(of(0), None);
    }

    #[test]
    fn a_collapse_is_no_lost_message() {
        let mut results = results("one");
        let run = &mut results.runs[0];
        run.capacity = 20;
        run.samples = (0..30).map(|n| sample(f64::from(n), 30, if n < 15 { 30 } else { 7 }, 2)).collect();
        run.unread_channels = 3;
        let text = summary(&results);
        assert!(text.lines().nth(1).unwrap().ends_with(" unknown"), "{text}");
        assert!(text.contains("at the end, 7 of 30 clients were connected"), "{text}");
        assert!(results.failure().unwrap().contains("3 channels"));
        // Clients that wait because the nodes are full are no sign of a collapse.
        results.runs[0].samples.iter_mut().for_each(|sample| (sample.connected, sample.serving) = (20, 1));
        assert!(!summary(&results).contains("at the end"));
    }

    #[test]
    fn needed_nodes_are_unknown_if_enough_of_them_were_too_slow() {
        let mut results = results("one");
        assert!(summary(&results).lines().nth(1).unwrap().contains("33%"));
        let slo = SloSummary { missed_with_enough_nodes_percent: 30.0, ..SloSummary::default() };
        results.runs[0].summary.slo = Some(slo);
        assert!(!summary(&results).lines().nth(1).unwrap().contains("33%"));
    }
}
