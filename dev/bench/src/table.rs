//! Renders benchmark results as Markdown tables, with the median and range over all rounds.

use std::{fmt::Write, time::Duration};

use anyhow::Result;

use crate::load::closed_loop::{IN_FLIGHT_COUNTS, Measurement};

#[derive(Clone, Copy, Debug)]
pub(crate) struct RoundStats {
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// CPU time per delivered message, used by the servers under test (chat nodes or baseline relays).
    pub(crate) cpu_per_delivery: Duration,
    /// CPU time that the store used per published message.
    pub(crate) store_cpu_per_message: Duration,
}

pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) rounds: Vec<RoundStats>,
}

/// Runs `measure` on each of `rows` for the given number of rounds. Each round starts with a different row.
///
/// Returns the results, indexed by row and then by round.
pub(crate) fn measure_interleaved<R, T>(
    title: &str,
    rows: &[R],
    rounds: u16,
    measure: impl Fn(&R) -> Result<T>,
) -> Result<Vec<Vec<T>>> {
    let mut results: Vec<_> = rows.iter().map(|_| Vec::new()).collect();
    for round in 0..usize::from(rounds) {
        eprintln!("{title}: round {} of {rounds}", round + 1);
        for n in (0..rows.len()).map(|turn| (round + turn) % rows.len()) {
            results[n].push(measure(&rows[n])?);
        }
    }
    Ok(results)
}

/// Renders the latency and CPU usage of each row as a Markdown table.
pub(crate) fn render(rows: &[Row]) -> String {
    let mut out = String::new();
    out.push_str("| | p50 ms | p99 ms | servers' CPU µs per delivery | store's CPU µs per message |\n|---|---|---|---|---|\n");
    for row in rows {
        let of = |pick: fn(&RoundStats) -> Duration, unit: f64| {
            format_median_and_range(row.rounds.iter().map(|stats| pick(stats).as_secs_f64() * unit), 2)
        };
        let (p50, p99) = (of(|f| f.p50, 1e3), of(|f| f.p99, 1e3));
        let (cpu, store) = (of(|f| f.cpu_per_delivery, 1e6), of(|f| f.store_cpu_per_message, 1e6));
        writeln!(out, "| {} | {p50} | {p99} | {cpu} | {store} |", row.name)
            .expect("writing to a String does not fail");
    }
    out
}

/// Compares two table rows round by round with `compare`, and returns the median of the results.
pub(crate) fn paired_median(rows: (&Row, &Row), compare: impl Fn(&RoundStats, &RoundStats) -> f64) -> f64 {
    median(rows.0.rounds.iter().zip(&rows.1.rounds).map(|(a, b)| compare(a, b)))
}

/// Renders the results of closed-loop benchmarks as a Markdown table.
///
/// Each row has a name and one list of measurements per concurrency level in [`IN_FLIGHT_COUNTS`]. A list has
/// one measurement per round.
pub(crate) fn render_closed_loops<'a>(
    rows: impl Iterator<Item = (&'a str, &'a [Vec<Measurement>; IN_FLIGHT_COUNTS.len()])>,
) -> String {
    let mut out =
        String::from("| | in flight | acknowledged a second | p50 ms | p99 ms |\n|---|---|---|---|---|\n");
    for (name, measurements) in rows {
        for (in_flight, rounds) in IN_FLIGHT_COUNTS.iter().zip(measurements) {
            let per_second = format_median_and_range(rounds.iter().map(|round| round.per_second), 0);
            let p50 = format_median_and_range(rounds.iter().map(|round| round.p50.as_secs_f64() * 1e3), 2);
            let p99 = format_median_and_range(rounds.iter().map(|round| round.p99.as_secs_f64() * 1e3), 2);
            writeln!(out, "| {name} | {in_flight} | {per_second} | {p50} | {p99} |")
                .expect("writing to a String does not fail");
        }
    }
    out
}

pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    min_median_max(values)[1]
}

/// Formats `values` as `median (min–max)`, with `digits` decimal places.
pub(crate) fn format_median_and_range(values: impl Iterator<Item = f64>, digits: usize) -> String {
    let [lowest, median, highest] = min_median_max(values);
    format!("{median:.digits$} ({lowest:.digits$}–{highest:.digits$})")
}

/// Returns the minimum, median and maximum of `values`. Panics if there are no values.
pub(crate) fn min_median_max(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut all: Vec<f64> = values.collect();
    all.sort_by(f64::total_cmp);
    [all[0], all[all.len() / 2], all[all.len() - 1]]
}
