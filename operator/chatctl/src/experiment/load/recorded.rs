//! Reads a recorded load. The fuzz targets include this file, so it imports nothing of its crate.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use contract::duration::Span;
use jiff::{Timestamp, civil, tz::TimeZone};

/// When a load without dates begins: on a Monday at midnight.
pub(super) const MONDAY: Timestamp = Timestamp::constant(1_704_067_200, 0);
/// Larger numbers of seconds count from 1970, and smaller ones from the beginning of the load.
const FIRST_DATE: f64 = 1e9;
/// Larger numbers count fractions of seconds.
const LAST_DATE: f64 = 1e11;
/// The names that monitoring and load generators give the column of clients, without case and punctuation.
const CLIENT_COLUMNS: [&str; 7] =
    ["clients", "connections", "chatconnections", "users", "usercount", "sessions", "vus"];
const EXAMPLE: &str = "such as `10,250` or `2026-01-31T18:00:00Z,250`";

/// Duration of each stage, and the number of clients at its end.
pub(super) type Stages = Vec<(Duration, u32)>;

/// Returns the first date and number of clients, and the stages that follow. Reads a table with a time
/// and a number of clients in each line, as monitoring exports it.
pub(super) fn recorded(csv: &str) -> Result<(Timestamp, u32, Stages)> {
    let csv = csv.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let table = Table::of(&csv);
    ensure!(
        table.rows.len() >= 2,
        "at least two lines with a time and a number of clients are needed: the table itself, not the name of a file"
    );
    let column = table.column_of_clients()?;
    let mark = table.decimal_mark(column)?;
    let point = |row: &Row<'_>| {
        let point = seconds(row.cell(0)).zip(clients(row.cell(column), mark));
        point.with_context(|| {
            let remedy = if row.cell(0).starts_with(|first: char| first.is_ascii_digit()) {
                "write dates as 2026-01-31, and remove lines without a number"
            } else {
                "remove titles and totals"
            };
            format!(
                "line {}: `{}` is not a time and a number of clients, {EXAMPLE}: {remedy}",
                row.number, row.text
            )
        })
    };
    let mut points = table.rows.iter().map(point).collect::<Result<Vec<_>>>()?;
    if let Some(at) = points.windows(2).position(|pair| pair[1].0 < pair[0].0) {
        ensure!(
            points.len() > 2 && points.is_sorted_by(|newer, older| newer.0 > older.0),
            "line {}: the time is before that of the last line. Sort the lines; where summer time ends, export the \
             times in UTC or with their offset",
            table.rows[at + 1].number
        );
        points.reverse();
    }
    let stages = points.windows(2).map(|pair| (Duration::from_secs_f64(pair[1].0 - pair[0].0), pair[1].1));
    let (begin, clients) = points[0];
    let has_dates = begin >= FIRST_DATE;
    let first = if has_dates { Timestamp::from_second(begin as i64)? } else { MONDAY };
    Ok((first, clients, stages.collect()))
}

struct Table<'a> {
    separator: char,
    /// The names of the columns, if the first line has them.
    names: Vec<&'a str>,
    rows: Vec<Row<'a>>,
}

struct Row<'a> {
    number: usize,
    text: &'a str,
    cells: Vec<&'a str>,
}

impl Row<'_> {
    fn cell(&self, column: usize) -> &str {
        self.cells.get(column).unwrap_or(&"")
    }
}

impl<'a> Table<'a> {
    fn of(csv: &'a str) -> Self {
        let is_empty = |text: &str| text.chars().all(|char| char.is_whitespace() || ",;\"".contains(char));
        // Excel is told the separator by such a line.
        let is_hint = |text: &str| text.trim_start_matches('"').starts_with("sep=");
        let lines: Vec<_> = (1..)
            .zip(csv.split(['\n', '\r']))
            .filter(|(_, text)| !is_empty(text) && !is_hint(text))
            .collect();
        // Commas come last, since numbers have them too.
        let last = lines.last().map_or("", |(_, text)| text.trim());
        let separator =
            ['\t', ';'].into_iter().find(|separator| cells(last, *separator).len() > 1).unwrap_or(',');
        let mut rows: Vec<_> = lines
            .into_iter()
            .map(|(number, text)| Row { number, text, cells: cells(text, separator) })
            .collect();
        let has_names = rows.first().is_some_and(|row| seconds(row.cell(0)).is_none());
        let names = if has_names { rows.remove(0).cells } else { Vec::new() };
        Self { separator, names, rows }
    }

    fn column_of_clients(&self) -> Result<usize> {
        let is_named = |column: &usize| {
            let name: String = self.names[*column].chars().filter(|char| char.is_alphanumeric()).collect();
            CLIENT_COLUMNS.contains(&&*name.to_lowercase())
        };
        if let [column] = (1..self.names.len()).filter(is_named).collect::<Vec<_>>()[..] {
            let is_split = |row: &&Row<'_>| {
                let next = row.cell(column + 1);
                row.cells.len()
                    > self.names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1)
                    && next.starts_with(|first: char| first.is_ascii_digit())
            };
            if let Some(row) = self.rows.iter().find(is_split) {
                bail!("line {}: more cells than names. A number with a comma needs quotes", row.number);
            }
            return Ok(column);
        }
        let has_number = |cell: &str| ['.', ','].into_iter().any(|mark| clients(cell, mark).is_some());
        let numbers: BTreeSet<usize> = (self.rows.iter())
            .flat_map(|row| (1..row.cells.len()).filter(|column| has_number(row.cells[*column])))
            .collect();
        ensure!(
            numbers.len() <= 1,
            "{} columns have numbers, and it is unclear which counts the clients: export their sum, or call one of \
             them `clients` in the first line. A number with a comma needs quotes",
            numbers.len()
        );
        Ok(numbers.first().copied().unwrap_or(1))
    }

    /// `.` or `,`; the other one separates thousands. One number that can be read in one way only decides.
    fn decimal_mark(&self, column: usize) -> Result<char> {
        let cells = || self.rows.iter().map(|row| row.cell(column));
        let decides = |cell| match (clients(cell, '.'), clients(cell, ',')) {
            (Some(_), None) => Some('.'),
            (None, Some(_)) => Some(','),
            _ => None,
        };
        if let Some(mark) = cells().find_map(decides) {
            return Ok(mark);
        }
        // Who writes `120` does not write `1.250` for one and a quarter.
        let has_whole = cells().any(|cell| !cell.contains('.'));
        let is_unclear = |row: &&Row<'_>| {
            let cell = row.cell(column);
            let is_english = match self.separator {
                ';' => false,
                ',' => !(cell.contains('.') && has_whole && cell.ends_with('0')),
                _ => !cell.contains('.'),
            };
            !is_english && clients(cell, '.') != clients(cell, ',')
        };
        self.rows.iter().find(is_unclear).map_or(Ok('.'), |row| {
            Err(anyhow!(
                "line {}: the mark in `{}` may separate thousands or decimals: export whole numbers without separators",
                row.number,
                row.cell(column)
            ))
        })
    }
}

/// The cells of a line, without their quotes.
fn cells(line: &str, separator: char) -> Vec<&str> {
    let mut is_quoted = false;
    let ends_cell = |char| {
        is_quoted ^= char == '"';
        char == separator && !is_quoted
    };
    line.split(ends_cell).map(|cell| cell.trim().trim_matches('"').trim()).collect()
}

/// The time of a line in seconds, since any moment.
fn seconds(text: &str) -> Option<f64> {
    let number = text.parse::<f64>().ok().filter(|number| *number >= 0.0).and_then(|number| {
        [1.0, 1e3, 1e6, 1e9].into_iter().map(|per_second| number / per_second).find(|time| *time < LAST_DATE)
    });
    let span = || Some(text.parse::<Span>().ok()?.as_duration().as_secs_f64());
    let moment = || {
        let text = if text.get(4..5) == Some("/") { text.replacen('/', "-", 2) } else { text.to_owned() };
        let local = || text.parse::<civil::DateTime>().ok()?.to_zoned(TimeZone::UTC).ok();
        let timestamp = text.parse::<Timestamp>().ok().or_else(|| Some(local()?.timestamp()))?;
        Some(timestamp.as_duration().as_secs_f64())
    };
    number.or_else(span).or_else(moment)
}

/// A number with this decimal mark, as people read it: `1,250.5`, `1 250`, `1.25 K`. Averages are not whole.
fn clients(text: &str, mark: char) -> Option<u32> {
    let (text, factor) = text.strip_suffix(['k', 'K']).map_or((text, 1.0), |text| (text.trim_end(), 1e3));
    let (whole, fraction) = text.split_once(mark).unwrap_or((text, ""));
    let groups: Vec<&str> = whole.split(['.', ',', ' ', '\u{a0}', '\u{202f}', '\'', '’']).collect();
    if let [first, rest @ ..] = &groups[..]
        && !rest.is_empty()
        && (!(1..=3).contains(&first.len())
            || first.starts_with('0')
            || rest.iter().any(|group| group.len() != 3))
    {
        return None;
    }
    let point = if fraction.is_empty() { "" } else { "." };
    let clients = (format!("{}{point}{fraction}", groups.concat()).parse::<f64>().ok()? * factor).round();
    // The range makes the conversion exact.
    (0.0..=f64::from(u32::MAX)).contains(&clients).then_some(clients as u32)
}
