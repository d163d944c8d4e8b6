//! Parses the time column. Ambiguities in a single cell are resolved by looking at the whole column.

use anyhow::{Context, Error, Result, bail};
use contract::duration::Span;
use jiff::{SignedDuration, Timestamp};

use self::numeric::NumericFormat;
use super::{
    DEFAULT_START_TIMESTAMP,
    columns::Columns,
    dates::{self, DateOrder, ParsedTime},
    excerpt,
    headings::{DAY, HOUR},
    numbers,
    table::{Row, Table},
};

mod date_order;
mod numeric;
mod time_of_day;

/// Smallest number of seconds that is interpreted as a Unix timestamp. Smaller numbers are interpreted as
/// elapsed time.
pub(super) const MIN_UNIX_SECONDS: f64 = 1e9;
/// Upper bound for a Unix timestamp in seconds. Larger numbers are interpreted as milli-, micro- or
/// nanoseconds.
const MAX_UNIX_SECONDS: f64 = 1e11;
const YEAR: f64 = 365.0 * DAY;

/// The reference point from which the times in a column are measured.
#[derive(Clone, Copy, PartialEq)]
enum TimeOrigin {
    Epoch,
    Midnight,
    Relative,
}

pub(super) struct Times {
    /// The time of each row, in seconds since `origin`.
    pub(super) seconds: Vec<f64>,
    origin: TimeOrigin,
    numeric_format: NumericFormat,
    order: Option<DateOrder>,
    /// The UTC offsets that the rows specify, with one entry for each change of the offset.
    offset_changes: Vec<OffsetChange>,
}

/// A change of the UTC offset within a recording, for example at the end of daylight saving time.
struct OffsetChange {
    /// Time of the first row that has the new offset, in seconds.
    time: f64,
    /// The new UTC offset, in seconds.
    utc_offset: f64,
}

pub(super) fn is_time(cell: &str) -> bool {
    let is_number = cell.ends_with(|last: char| last.is_ascii_digit()) && numbers::is_number(cell);
    is_number || parse_duration(cell).is_some() || dates::parse(cell).is_some()
}

/// Parses a duration such as `90m`, `1.5 hours`, `PT10M` or pandas' `1 days 02:00:00`, and returns it in
/// seconds.
fn parse_duration(text: &str) -> Option<f64> {
    if let Some((days, clock)) = text.split_once(" days ").or_else(|| text.split_once(" day ")) {
        let clock = dates::parse(clock).filter(|clock| clock.date.is_none())?.seconds_of_day;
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
        "write dates as 2026-01-31 18:00:00, with the year, and either in UTC or with a UTC offset"
    } else if cell.starts_with("##") {
        "widen the column in the spreadsheet, and save it again"
    } else {
        "give each line a time, and remove titles and totals"
    })
}

impl Times {
    pub(super) fn parse(table: &Table<'_>, columns: &Columns, notes: &mut Vec<String>) -> Result<Self> {
        let numeric_format = NumericFormat::detect(table, columns.time, notes)?;
        let parse_row = |row: &Row<'_>| {
            let date = numeric_format.parse_date(row.cell(columns.time));
            let Some(cell) = columns.time_of_day.map(|column| row.cell(column)) else { return Ok(date) };
            let date_only = date.filter(|date| date.date.is_some() && date.seconds_of_day == 0.0);
            let both = date_only.zip(time_of_day::parse_time_of_day(cell));
            let (date, time_of_day) = both.ok_or_else(|| invalid_time_error(row, row.cell(columns.time)))?;
            Ok(Some(ParsedTime { date: date.date, ..time_of_day }))
        };
        let parsed = table.rows.iter().map(parse_row).collect::<Result<Vec<_>>>()?;
        let order = date_order::infer_order(table, columns.time, &parsed, notes)?;

        let mut times = Self {
            seconds: Vec::new(),
            origin: TimeOrigin::Relative,
            numeric_format,
            order,
            offset_changes: Vec::new(),
        };
        for (row, parsed) in table.rows.iter().zip(&parsed) {
            let cell = row.cell(columns.time);
            let (seconds, origin) =
                times.cell_to_seconds(cell, *parsed).ok_or_else(|| invalid_time_error(row, cell))?;
            match times.seconds.last() {
                None => times.origin = origin,
                // A recording with Unix timestamps may cross `MIN_UNIX_SECONDS`.
                Some(last) if origin == times.origin || seconds.min(*last) > MIN_UNIX_SECONDS - YEAR => {}
                Some(_) => return Err(row.error("use the same time format as in the lines above")),
            }
            if let Some(utc_offset) = parsed.and_then(|parsed| parsed.utc_offset)
                && times.offset_changes.last().is_none_or(|last| last.utc_offset != utc_offset)
            {
                times.offset_changes.push(OffsetChange { time: seconds, utc_offset });
            }
            times.seconds.push(seconds);
        }
        if times.origin == TimeOrigin::Midnight
            && time_of_day::normalize_times(table, columns.time, &mut times.seconds, notes)?
        {
            times.origin = TimeOrigin::Relative;
        }
        Ok(times)
    }

    fn cell_to_seconds(&self, cell: &str, parsed: Option<ParsedTime>) -> Option<(f64, TimeOrigin)> {
        if let Some(parsed) = parsed {
            let origin = if parsed.date.is_some() { TimeOrigin::Epoch } else { TimeOrigin::Midnight };
            return Some((parsed.to_seconds(self.order.unwrap_or(DateOrder::DayMonthYear))?, origin));
        }
        let seconds = self.numeric_format.seconds(cell).or_else(|| parse_duration(cell))?;
        Some((
            seconds,
            if self.numeric_format.is_date(seconds) { TimeOrigin::Epoch } else { TimeOrigin::Relative },
        ))
    }

    /// Parses the start or end of a time range (`load.from` or `load.to`) into seconds, comparable to the
    /// rows' times.
    ///
    /// A duration is relative to `first_row_time`. A time of day means its next occurrence at or after
    /// `earliest`.
    pub(super) fn parse_bound(&self, text: &str, first_row_time: f64, earliest: f64) -> Result<f64> {
        let text = text.trim();
        if let Some(duration) = parse_duration(text) {
            return Ok(first_row_time + duration);
        }
        // If the table's times are plain numbers, `0` is one of them. Otherwise, it is a duration without a unit.
        if text == "0" && matches!(self.origin, TimeOrigin::Epoch | TimeOrigin::Midnight) {
            return Ok(first_row_time);
        }
        let error_message = || {
            let expected = if self.origin == TimeOrigin::Epoch {
                "a date such as 2026-01-31T18:00:00Z"
            } else {
                "a time in the table's format"
            };
            format!(
                "`{}` is not a valid time for this recording: use {expected}, \
                 or a duration since the first line, such as 6h",
                excerpt(text)
            )
        };
        let Some(parsed) = self.numeric_format.parse_date(text) else {
            let read = self.cell_to_seconds(text, None).filter(|(_, origin)| *origin == self.origin);
            return read.map(|(seconds, _)| seconds).with_context(error_message);
        };
        let readings =
            self.order.map_or(vec![DateOrder::DayMonthYear, DateOrder::MonthDayYear], |order| vec![order]);
        let mut readings: Vec<_> =
            readings.into_iter().filter_map(|order| parsed.to_seconds(order)).collect();
        readings.dedup();
        let [seconds] = readings[..] else { bail!(error_message()) };
        // A time without a UTC offset uses the offset of the table's rows at that time.
        let offset = |near: f64| {
            let earlier = self.offset_changes.iter().filter(|change| change.time + change.utc_offset <= near);
            let latest = earlier.max_by(|one, other| one.time.total_cmp(&other.time));
            let in_effect = latest.or(self.offset_changes.first());
            in_effect.filter(|_| parsed.utc_offset.is_none()).map_or(0.0, |change| change.utc_offset)
        };
        match (parsed.date, self.origin) {
            (Some(_), TimeOrigin::Epoch) => Ok(seconds - offset(seconds)),
            (None, TimeOrigin::Midnight) if parsed.seconds_of_day >= DAY => Ok(seconds - offset(seconds)),
            (None, TimeOrigin::Epoch | TimeOrigin::Midnight) => {
                Ok(earliest + (seconds - offset(earliest) - earliest).rem_euclid(DAY))
            }
            _ => bail!(error_message()),
        }
    }

    /// Returns whether the times are real dates. `first_row_time` is the time of the table's first row.
    pub(super) fn has_real_dates(&self, first_row_time: f64) -> bool {
        // Some tools format durations as dates in 1970 or 1900.
        self.has_dates() && first_row_time >= YEAR
    }

    /// Converts a row's time in seconds to a timestamp. `first_row_time` is the time of the table's first
    /// row.
    ///
    /// A recording without dates is assumed to start on a Monday.
    pub(super) fn to_timestamp(&self, seconds: f64, first_row_time: f64) -> Timestamp {
        let monday = DEFAULT_START_TIMESTAMP.as_duration().as_secs_f64();
        let seconds = match self.origin {
            _ if self.has_real_dates(first_row_time) => seconds,
            TimeOrigin::Midnight => monday + seconds,
            TimeOrigin::Epoch | TimeOrigin::Relative => monday + seconds - first_row_time,
        };
        Timestamp::from_second(seconds as i64).unwrap_or(Timestamp::MAX)
    }

    /// Formats a row's time for display: as a timestamp, a time of day, or a duration since the first row.
    pub(super) fn format_time(&self, seconds: f64, first_row_time: f64) -> String {
        match self.origin {
            TimeOrigin::Epoch => self.to_timestamp(seconds, first_row_time).to_string(),
            TimeOrigin::Midnight => {
                self.to_timestamp(seconds, first_row_time).strftime("%H:%M:%S").to_string()
            }
            TimeOrigin::Relative => format_duration(seconds - first_row_time),
        }
    }

    pub(super) fn has_dates(&self) -> bool {
        self.origin == TimeOrigin::Epoch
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
