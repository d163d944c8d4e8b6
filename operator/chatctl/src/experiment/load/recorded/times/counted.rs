//! Interprets times that are plain numbers: seconds, the unit given in the heading, or spreadsheet serial
//! dates.

use std::ops::Range;

use anyhow::{Result, bail, ensure};

use super::{
    super::{
        dates::{self, ParsedTime},
        excerpt,
        headings::{self, DAY},
        numbers,
        table::Table,
    },
    MAX_UNIX_SECONDS, MIN_UNIX_SECONDS, format_duration,
};

/// Range of spreadsheet serial dates for the years 1990 to 2049.
const SERIAL_DATE_RANGE: Range<f64> = 32_874.0..54_789.0;
/// Spreadsheet serial date of the Unix epoch, 1970-01-01.
const SERIAL_OF_EPOCH: f64 = 25_569.0;

#[derive(Clone, Copy, PartialEq)]
enum Interpretation {
    /// A count of time units. The field is the length of one unit in seconds.
    Unit(f64),
    Serial,
    /// A digits-only date, such as `20260131`.
    CompactDate,
}

#[derive(Clone, Copy)]
pub(super) struct NumericFormat {
    mark: char,
    meaning: Interpretation,
}

impl NumericFormat {
    pub(super) fn detect(table: &Table<'_>, column: usize, notes: &mut Vec<String>) -> Result<Self> {
        let mark = decimal_mark(table, column)?;
        let heading = table.heading(column);
        let unit = headings::unit(heading);
        let with = |meaning| Ok(Self { mark, meaning });
        let cells = || table.rows.iter().map(|row| row.cell(column));
        let values: Vec<_> = cells().filter_map(|cell| parse_plain_number(cell, mark)).collect();
        // Too few plain numbers to infer a format. The remaining cells are durations or dates, or are
        // rejected later.
        if values.len() < 2 || values.len() * 2 <= table.rows.len() {
            return with(Interpretation::Unit(unit.unwrap_or(1.0)));
        }
        let (line, example) = (table.rows[0].number, table.rows[0].cell(column));
        if cells().all(|cell| {
            parse_plain_number(cell, mark).is_none()
                || cell.len() == example.len() && dates::parse_compact(cell).is_some()
        }) {
            notes.push(format!("Times such as {} were read as the digits of a date.", excerpt(example)));
            return with(Interpretation::CompactDate);
        }
        ensure!(
            !headings::is_month_or_year(heading),
            "line {line}: months and years have no fixed length: write dates as 2026-01-31"
        );

        let (least, most) = values
            .iter()
            .fold((f64::MAX, 0.0_f64), |(least, most), value| (least.min(*value), most.max(*value)));
        let changes = values.windows(2).filter(|pair| pair[0] != pair[1]).count();
        let step = (most - least) / changes.max(1) as f64;
        let could_be_serial = SERIAL_DATE_RANGE.contains(&least)
            && SERIAL_DATE_RANGE.contains(&most)
            && unit.is_none_or(|unit| unit == DAY);
        // Read as seconds, these values would mean several samples per second starting about ten hours in,
        // which is implausible.
        if could_be_serial && (step < 0.9 || unit.is_some() || headings::is_date(heading)) {
            notes.push(format!("Times such as {} were read as a spreadsheet's days.", excerpt(example)));
            return with(Interpretation::Serial);
        }
        if unit.is_none() {
            let is_part_of_a_day = most <= 1.0 && values.iter().any(|value| value.fract() != 0.0);
            if is_part_of_a_day || could_be_serial && (step < 1.5 || step == 7.0) {
                bail!(
                    "line {line}: times such as `{}` may be seconds or a spreadsheet's days: call the column \
                     `seconds` or `days` in the first line",
                    excerpt(example)
                );
            }
            if could_be_serial || step <= 1.0 && most < MIN_UNIX_SECONDS {
                notes.push(
                    "The times were read as seconds; a heading such as `minutes` or `days` changes that."
                        .to_owned(),
                );
            }
        }
        if let Some(unit) = unit.filter(|unit| *unit > 1.0 && most < MIN_UNIX_SECONDS) {
            notes.push(format!(
                "By the heading `{}`, a time of 1 was read as {}.",
                excerpt(heading),
                format_duration(unit)
            ));
        }
        with(Interpretation::Unit(unit.unwrap_or(1.0)))
    }

    /// Parses the cell as a date or a time of day. Digits-only dates are accepted only if the column uses
    /// them.
    pub(super) fn parse_date(&self, cell: &str) -> Option<ParsedTime> {
        let digits = || dates::parse_compact(cell).filter(|_| self.meaning == Interpretation::CompactDate);
        digits().or_else(|| dates::parse(cell))
    }

    pub(super) fn seconds(&self, cell: &str) -> Option<f64> {
        let number = parse_plain_number(cell, self.mark)?;
        let seconds = match self.meaning {
            // Serial dates have limited precision. Without rounding, 18:00:00 could become 17:59:59.9.
            Interpretation::Serial => ((number - SERIAL_OF_EPOCH) * DAY).round(),
            Interpretation::Unit(unit) if unit < 1.0 => number / (1.0 / unit).round(),
            Interpretation::Unit(unit) if number < MIN_UNIX_SECONDS => number * unit,
            Interpretation::Unit(_) => [1.0, 1e3, 1e6, 1e9]
                .into_iter()
                .map(|per_second| number / per_second)
                .find(|time| *time < MAX_UNIX_SECONDS)?,
            Interpretation::CompactDate => return None,
        };
        (0.0..MAX_UNIX_SECONDS).contains(&seconds).then_some(seconds)
    }

    pub(super) fn is_date(&self, seconds: f64) -> bool {
        seconds >= MIN_UNIX_SECONDS || self.meaning == Interpretation::Serial
    }
}

/// Parses a numeric time. Unlike a client count, a time may not have a `K` suffix or be slightly negative.
fn parse_plain_number(cell: &str, mark: char) -> Option<f64> {
    let is_plain = !cell.ends_with(['k', 'K']) && !cell.contains(':');
    let number = is_plain.then(|| numbers::parse_number(cell, mark))??;
    (!cell.starts_with('-') || cell.parse() == Ok(0.0)).then_some(number)
}

/// Detects the decimal mark of a time column. Times often have three decimals, so a point is considered
/// ambiguous only in round numbers such as `1.000`, in a column that also contains integers.
fn decimal_mark(table: &Table<'_>, column: usize) -> Result<char> {
    if let Some(mark) = numbers::unambiguous_decimal_mark(table, column) {
        return Ok(mark);
    }
    let has_whole = numbers::has_integers(table, column);
    numbers::assume_decimal_point(table, column, |cell| match table.separator {
        ',' => true,
        _ => !(cell.contains(',') || has_whole && cell.ends_with("00")),
    })
}
