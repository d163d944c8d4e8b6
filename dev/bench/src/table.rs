//! Tables that compare rows by their medians over the rounds, with the range.

use std::{fmt::Write, time::Duration};

#[derive(Clone, Copy, Debug)]
pub(crate) struct RoundStats {
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// CPU time of the servers for each delivery.
    pub(crate) cpu: Duration,
    /// CPU time of the store for each message.
    pub(crate) store_cpu: Duration,
}

pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) rounds: Vec<RoundStats>,
}

/// A Markdown table of the rows.
pub(crate) fn render(rows: &[Row]) -> String {
    let mut out = String::new();
    out.push_str("| | p50 ms | p99 ms | servers' CPU µs per delivery | store's CPU µs per message |\n|---|---|---|---|---|\n");
    for row in rows {
        let of = |pick: fn(&RoundStats) -> Duration, unit: f64| {
            let mut all: Vec<f64> = row.rounds.iter().map(|stats| pick(stats).as_secs_f64() * unit).collect();
            all.sort_by(f64::total_cmp);
            let median = all[all.len() / 2];
            format!("{median:.2} ({:.2}–{:.2})", all[0], all[all.len() - 1])
        };
        let (p50, p99) = (of(|f| f.p50, 1e3), of(|f| f.p99, 1e3));
        let (cpu, store) = (of(|f| f.cpu, 1e6), of(|f| f.store_cpu, 1e6));
        writeln!(out, "| {} | {p50} | {p99} | {cpu} | {store} |", row.name)
            .expect("writing to a String does not fail");
    }
    out
}

/// Median of the differences or ratios between two rows, which are taken round by round.
pub(crate) fn paired(rows: (&Row, &Row), of: impl Fn(&RoundStats, &RoundStats) -> f64) -> f64 {
    let mut all: Vec<f64> = rows.0.rounds.iter().zip(&rows.1.rounds).map(|(a, b)| of(a, b)).collect();
    all.sort_by(f64::total_cmp);
    all[all.len() / 2]
}
