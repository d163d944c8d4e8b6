//! Collects the metrics of each run, and renders all runs as one Markdown table.

use std::fmt::Write as _;

use super::{
    Variant,
    options::{Phase, value_name},
    plan::Layout,
    servers::ServerKind,
};
use crate::table::format_median_and_range;

pub(super) const CPU_PER_DELIVERY: Metric = Metric::cost("CPU per delivery, µs", 2);

/// The name of a measured quantity, and how it is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Metric {
    name: &'static str,
    digits: usize,
    /// Whether the table shows the ratio to the baseline.
    is_compared: bool,
}

impl Metric {
    pub(super) const fn cost(name: &'static str, digits: usize) -> Self {
        Self { name, digits, is_compared: true }
    }

    pub(super) const fn count(name: &'static str) -> Self {
        Self { name, digits: 0, is_compared: false }
    }
}

/// A row of the table.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Row {
    phase: Phase,
    metric: Metric,
}

/// The results of one run.
pub(super) struct Results {
    pub(super) title: String,
    values: Vec<(Row, f64)>,
    is_complete: bool,
}

impl Results {
    pub(super) fn new(title: String) -> Self {
        Self { title, values: Vec::new(), is_complete: true }
    }

    /// Records the metrics of a phase, and prints them.
    pub(super) fn add_phase(&mut self, phase: Phase, values: &[(Metric, f64)]) {
        let format =
            |(Metric { name, digits, .. }, value): &(Metric, f64)| format!("{name}: {value:.digits$}");
        let texts: Vec<_> = values.iter().map(format).collect();
        println!("- {}, {}: {}", self.title, value_name(&phase), texts.join("; "));
        self.values.extend(values.iter().map(|&(metric, value)| (Row { phase, metric }, value)));
    }

    pub(super) fn mark_incomplete(&mut self) {
        self.is_complete = false;
    }

    fn get(&self, row: Row) -> Option<f64> {
        self.values.iter().find(|(own, _)| *own == row).map(|(_, value)| *value)
    }
}

/// The runs of one variant.
pub(super) struct Column {
    variant: Variant,
    pub(super) rounds: Vec<Results>,
}

impl Column {
    pub(super) fn new(variant: Variant) -> Self {
        Self { variant, rounds: Vec::new() }
    }

    fn title(&self) -> String {
        let is_complete = self.rounds.iter().all(|results| results.is_complete);
        format!("{}{}", self.variant, if is_complete { "" } else { " (**incomplete**)" })
    }

    /// Returns the values of a row and their ratio to the baseline, which is the same variant with small channels.
    fn cell(&self, row: Row, columns: &[Self]) -> String {
        let values: Vec<_> = self.rounds.iter().filter_map(|results| results.get(row)).collect();
        let mut cell = format_values(&values, row.metric.digits).unwrap_or_else(|| "–".to_owned());
        let baseline =
            columns.iter().find(|other| other.variant == Variant { layout: Layout::Small, ..self.variant });
        if let Some(ratio) = baseline.filter(|_| row.metric.is_compared).and_then(|it| self.ratio_to(it, row))
        {
            write!(cell, ", **× {ratio}**").expect("writing to a String does not fail");
        }
        cell
    }

    /// Divides a row's values by those of `other`, round by round.
    fn ratio_to(&self, other: &Self, row: Row) -> Option<String> {
        let ratio =
            |(own, other): (&Results, &Results)| Some(own.get(row)? / other.get(row).filter(|it| *it > 0.0)?);
        let ratios: Vec<_> = self.rounds.iter().zip(&other.rounds).filter_map(ratio).collect();
        format_values(&ratios, 2).filter(|_| self.variant != other.variant)
    }
}

pub(super) fn render(columns: &[Column]) -> String {
    let mut rows = Vec::new();
    for (row, _) in columns.iter().flat_map(|column| &column.rounds).flat_map(|results| &results.values) {
        if !rows.contains(row) {
            rows.push(*row);
        }
    }
    rows.sort_by_key(|row| row.phase as u8);
    let line = |head: String, cell: &dyn Fn(&Column) -> String| {
        format!("| {head} | {} |\n", columns.iter().map(cell).collect::<Vec<_>>().join(" | "))
    };
    let mut out =
        "Median (lowest–highest). × is the ratio to the layout `small`, taken round by round.\n\n".to_owned();
    out += &line("phase | metric".to_owned(), &Column::title);
    out += &line("--- | ---".to_owned(), &|_| "---".to_owned());
    let bare_loop = columns.iter().find(|column| column.variant.server == ServerKind::BareLoop);
    for row in rows {
        let phase = value_name(&row.phase);
        out += &line(format!("{phase} | {}", row.metric.name), &|column| column.cell(row, columns));
        if let Some(bare_loop) = bare_loop.filter(|_| row.metric == CPU_PER_DELIVERY) {
            let ratio = |column: &Column| column.ratio_to(bare_loop, row).unwrap_or_else(|| "–".to_owned());
            out += &line(format!("{phase} | times the bare loop's"), &ratio);
        }
    }
    out
}

/// Formats a single value, or the median and range of several values.
fn format_values(values: &[f64], digits: usize) -> Option<String> {
    match values {
        [] => None,
        [value] => Some(format!("{value:.digits$}")),
        _ => Some(format_median_and_range(values.iter().copied(), digits)),
    }
}
