//! Reads a recorded load. The fuzz targets include this module, so it imports nothing of its crate.

use std::time::Duration;

use anyhow::{Result, ensure};
use jiff::Timestamp;

use self::{columns::Columns, curve::Curve, table::Table, times::Times};

mod cells;
mod columns;
mod curve;
mod dates;
mod encoding;
mod headings;
mod numbers;
mod series;
mod table;
#[cfg(test)]
mod tests;
mod times;

/// When a load without dates begins: on a Monday at midnight.
pub(super) const MONDAY: Timestamp = Timestamp::constant(1_704_067_200, 0);

/// Duration of each stage, and the number of clients at its end.
pub(super) type Stages = Vec<(Duration, u32)>;

/// The part of a table that is the load.
#[derive(Clone, Copy, Debug)]
pub(super) struct Selection<'a> {
    /// A heading, or a number counted from 1.
    pub(super) column: Option<&'a str>,
    /// Multiplies the numbers before they are rounded.
    pub(super) scale: f64,
    /// A date, a time, or a duration since the first line.
    pub(super) from: Option<&'a str>,
    pub(super) to: Option<&'a str>,
}

impl Default for Selection<'_> {
    fn default() -> Self {
        Self { column: None, scale: 1.0, from: None, to: None }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Recording {
    /// The date at the beginning.
    pub(super) first: Timestamp,
    /// The number of clients at the beginning.
    pub(super) start: u32,
    pub(super) stages: Stages,
    /// Sentences that tell the user what was assumed.
    pub(super) notes: Vec<String>,
}

/// The text of a file, in whichever encoding it was saved.
pub(super) fn decode(bytes: &[u8]) -> Result<String> {
    encoding::text(bytes)
}

/// Reads a table with a time and a number of clients in each line, as monitoring and spreadsheets save it.
pub(super) fn recorded(csv: &str, selection: &Selection<'_>) -> Result<Recording> {
    ensure!(selection.scale.is_finite() && selection.scale > 0.0, "`load.scale` must be a number above 0");
    let mut notes = Vec::new();
    let table = Table::of(csv, &mut notes)?;
    let columns = Columns::of(&table, selection.column, &mut notes)?;
    let times = Times::of(&table, &columns, &mut notes)?;
    let clients = numbers::clients(&table, columns.clients)?;
    series::ensure_one(&table, &columns, &times.seconds, &clients, &mut notes)?;
    let curve = Curve::of(&table, &times, &clients)?;
    curve.cut(selection, notes)
}

/// The beginning of a text, to be quoted in a message.
fn short(text: &str) -> String {
    const MOST: usize = 60;
    let mut chars = text.trim().chars().map(|char| if char.is_control() { ' ' } else { char });
    let shown: String = chars.by_ref().take(MOST).collect();
    if chars.next().is_some() { shown + "…" } else { shown }
}

/// Items from all parts of a list. They decide its form, in a time that does not grow with it.
fn sample<T>(items: &[T]) -> impl Iterator<Item = &T> {
    let (first, rest) = items.split_at(items.len().min(16));
    first.iter().chain(rest.iter().skip(rest.len() / 48).step_by(rest.len() / 48 + 1))
}
