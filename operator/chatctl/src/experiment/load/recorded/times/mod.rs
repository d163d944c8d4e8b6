//! Parses the time column. Ambiguities in a single cell are resolved by looking at the whole column.

use anyhow::{Context, Error, Result, bail};
use contract::duration::Span;
use jiff::{SignedDuration, Timestamp};

use self::counted::NumericFormat;
use super::{
    MONDAY,
    columns::Columns,
    dates::{self, Order, ParsedTime},
    excerpt,
    headings::{DAY, HOUR},
    numbers,
    table::{Row, Table},
};

mod clocks;
mod counted;
mod order;

/// Smallest number of seconds that is interpreted as a Unix timestamp. Smaller numbers are relative to the
/// start of the load.
pub(super) const MIN_UNIX_SECONDS: f64 = 1e9;
/// Upper bound for a Unix timestamp in seconds. Larger numbers are interpreted as milli-, micro- or
/// nanoseconds.
const MAX_UNIX_SECONDS: f64 = 1e11;
const YEAR: f64 = 365.0 * DAY;

/// The reference point from which the times in a column are measured.
#[derive(Clone, Copy, PartialEq)]
enum Origin {
    Epoch,
    Midnight,
    Relative,
}

pub(super) struct Times {
    /// The time of each row, in seconds since `origin`.
    pub(super) seconds: Vec<f64>,
    origin: Origin,
    numeric_format: NumericFormat,
    order: Option<Order>,
    /// Changes of the UTC offset, as `(time of the change, new offset)` in seconds.
    offsets: Vec<(f64, f64)>,
}

pub(super) fn is_time(cell: &str) -> bool {
    let is_number = cell.ends_with(|last: char| last.is_ascii_digit()) && numbers::is_number(cell);
    is_number || parse_duration(cell).is_some() || dates::parse(cell).is_some()
}

/// Parses a duration such as `90m`, `1.5 hours`, `PT10M` or pandas' `1 days 02:00:00`, and returns it in
/// seconds.
fn parse_duration(text: &str) -> Option<f64> {
    if let Some((days, clock)) = text.split_once(" days ").or_else(|| text.split_once(" day ")) {
        let clock = dates::parse(clock).filter(|clock| clock.date.is_none())?.clock;
        return Some(f64::from(days.parse::<u16>().ok()?) * DAY + clock);
    }
    if !text.ends_with(char::is_alphabetic) || text.contains(':') {
        return None;
    }
    let span = text.parse::<Span>().ok().map(|span| span.as_duration().as_secs_f64());
    let seconds = span.or_else(|| Some(text.parse::<SignedDuration>().ok()?.as_secs_f64()))?;
    (0.0..MIN_UNIX_SECONDS).contains(&seconds).then_some(seconds)
}

fn invalid_time_error(row: &Row<'_>, cell: &str) -> Error {
    row.error(if cell.contains(|char: char| char.is_ascii_digit()) {
        "write dates as 2026-01-31 18:00:00, with the year and in UTC or with their offset"
    } else if cell.starts_with("##") {
        "widen the column in the spreadsheet, and save it again"
    } else {
        "give each line a time, and remove titles and totals"
    })
}

impl Times {
    pub(super) fn parse(table: &Table<'_>, columns: &Columns, notes: &mut Vec<String>) -> Result<Self> {
        let counting = NumericFormat::detect(table, columns.time, notes)?;
        let written = |row: &Row<'_>| {
            let date = counting.parse_date(row.cell(columns.time));
            let Some(cell) = columns.time_of_day.map(|column| row.cell(column)) else { return Ok(date) };
            let both = date
                .zip(clocks::parse_time_of_day(cell))
                .filter(|(date, _)| date.date.is_some() && date.clock == 0.0);
            let (date, clock) = both.ok_or_else(|| invalid_time_error(row, row.cell(columns.time)))?;
            Ok(Some(ParsedTime { date: date.date, ..clock }))
        };
        let written = table.rows.iter().map(written).collect::<Result<Vec<_>>>()?;
        let order = order::infer_order(table, columns.time, &written, notes)?;

        let mut times = Self {
            seconds: Vec::new(),
            origin: Origin::Relative,
            numeric_format: counting,
            order,
            offsets: Vec::new(),
        };
        for (row, written) in table.rows.iter().zip(&written) {
            let cell = row.cell(columns.time);
            let (seconds, origin) =
                times.read(cell, *written).ok_or_else(|| invalid_time_error(row, cell))?;
            match times.seconds.last() {
                None => times.origin = origin,
                // A recording with Unix timestamps may cross `MIN_UNIX_SECONDS`.
                Some(last) if origin == times.origin || seconds.min(*last) > MIN_UNIX_SECONDS - YEAR => {}
                Some(_) => return Err(row.error("write its time in the same form as in the lines above")),
            }
            if let Some(offset) = written.and_then(|written| written.offset)
                && times.offsets.last().is_none_or(|(_, last)| *last != offset)
            {
                times.offsets.push((seconds, offset));
            }
            times.seconds.push(seconds);
        }
        if times.origin == Origin::Midnight
            && clocks::normalize_times(table, columns.time, &mut times.seconds, notes)?
        {
            times.origin = Origin::Relative;
        }
        Ok(times)
    }

    fn read(&self, cell: &str, written: Option<ParsedTime>) -> Option<(f64, Origin)> {
        if let Some(written) = written {
            let origin = if written.date.is_some() { Origin::Epoch } else { Origin::Midnight };
            return Some((written.seconds(self.order.unwrap_or(Order::DayMonthYear))?, origin));
        }
        let seconds = self.numeric_format.seconds(cell).or_else(|| parse_duration(cell))?;
        Some((seconds, if self.numeric_format.is_date(seconds) { Origin::Epoch } else { Origin::Relative }))
    }

    /// Parses the value of `load.from` or `load.to` into seconds on this column's time scale. A duration is
    /// relative to `first`. A time of day means its next occurrence at or after `earliest`.
    pub(super) fn parse_bound(&self, text: &str, first: f64, earliest: f64) -> Result<f64> {
        let text = text.trim();
        if let Some(duration) = parse_duration(text) {
            return Ok(first + duration);
        }
        let wrong = || {
            let dates = if self.origin == Origin::Epoch {
                "a date such as 2026-01-31T18:00:00Z"
            } else {
                "a time as in the table"
            };
            format!(
                "`{}` is not a time of this recording: write {dates}, \
                 or a duration since the first line such as 6h",
                excerpt(text)
            )
        };
        let Some(written) = self.numeric_format.parse_date(text) else {
            let read = self.read(text, None).filter(|(_, origin)| *origin == self.origin);
            return read.map(|(seconds, _)| seconds).with_context(wrong);
        };
        let readings = self.order.map_or(vec![Order::DayMonthYear, Order::MonthDayYear], |order| vec![order]);
        let mut readings: Vec<_> = readings.into_iter().filter_map(|order| written.seconds(order)).collect();
        readings.dedup();
        let [seconds] = readings[..] else { bail!(wrong()) };
        // A time without a UTC offset uses the offset of the table's rows at that time.
        let offset = |near: f64| {
            let before = self.offsets.iter().filter(|(since, offset)| since + offset <= near);
            let found = before.max_by(|one, other| one.0.total_cmp(&other.0)).or(self.offsets.first());
            found.filter(|_| written.offset.is_none()).map_or(0.0, |(_, offset)| *offset)
        };
        match (written.date, self.origin) {
            (Some(_), Origin::Epoch) => Ok(seconds - offset(seconds)),
            (None, Origin::Midnight) if written.clock >= DAY => Ok(seconds - offset(seconds)),
            (None, Origin::Epoch | Origin::Midnight) => {
                Ok(earliest + (seconds - offset(earliest) - earliest).rem_euclid(DAY))
            }
            _ => bail!(wrong()),
        }
    }

    /// Converts a time of this column to a timestamp. `first` is the time of the earliest row. A recording
    /// without dates starts on a Monday.
    pub(super) fn to_timestamp(&self, seconds: f64, first: f64) -> Timestamp {
        let monday = MONDAY.as_duration().as_secs_f64();
        let seconds = match self.origin {
            // Some tools format durations as dates in 1970 or 1900.
            Origin::Epoch if first >= YEAR => seconds,
            Origin::Midnight => monday + seconds,
            Origin::Epoch | Origin::Relative => monday + seconds - first,
        };
        Timestamp::from_second(seconds as i64).unwrap_or(Timestamp::MAX)
    }

    /// Formats a time of this column for a message. `first` is the time of the earliest row.
    pub(super) fn format_time(&self, seconds: f64, first: f64) -> String {
        match self.origin {
            Origin::Epoch => self.to_timestamp(seconds, first).to_string(),
            Origin::Midnight => self.to_timestamp(seconds, first).strftime("%H:%M:%S").to_string(),
            Origin::Relative => format_duration(seconds - first),
        }
    }

    pub(super) fn has_dates(&self) -> bool {
        self.origin == Origin::Epoch
    }
}

/// Formats a duration in the syntax that `load.from` accepts, such as `1d2h30m`.
pub(super) fn format_duration(seconds: f64) -> String {
    let mut rest = seconds.round();
    let mut text = String::new();
    for (unit, name) in [(DAY, 'd'), (HOUR, 'h'), (60.0, 'm'), (1.0, 's')] {
        if rest >= unit {
            text += &format!("{}{name}", (rest / unit).floor());
            rest %= unit;
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}
