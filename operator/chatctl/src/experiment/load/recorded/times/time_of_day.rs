//! Times of day without a date.

use anyhow::{Result, bail};

use super::super::{
    dates::{self, ParsedTime},
    excerpt,
    headings::{self, DAY, HOUR},
    table::Table,
};

/// Parses a time of day or a whole hour, for tables that have the date in a separate column.
pub(super) fn parse_time_of_day(cell: &str) -> Option<ParsedTime> {
    let hour = || {
        Some(ParsedTime {
            date: None,
            seconds_of_day: f64::from(cell.parse::<u8>().ok()?) * HOUR,
            utc_offset: None,
        })
    };
    dates::parse(cell).or_else(hour).filter(|parsed| parsed.date.is_none() && parsed.seconds_of_day <= DAY)
}

/// Converts the times of day in `seconds` to increasing times, by adding a day at each midnight rollover.
///
/// If the column turns out to hold elapsed times (`mm:ss`), converts those to seconds instead and returns
/// `true`.
pub(super) fn normalize_times(
    table: &Table<'_>,
    column: usize,
    seconds: &mut [f64],
    notes: &mut Vec<String>,
) -> Result<bool> {
    let heading = table.heading(column).to_lowercase();
    let has_two_fields =
        |cell: &str| cell.matches(':').count() == 1 && cell.ends_with(|last: char| last.is_ascii_digit());
    if table.rows.iter().all(|row| has_two_fields(row.cell(column))) {
        let heading_means_hours =
            heading.contains("h:m") || headings::time_unit_seconds(&heading) == Some(HOUR);
        let heading_means_minutes =
            heading.contains("m:ss") || headings::time_unit_seconds(&heading) == Some(60.0);
        if !heading_means_hours && heading_means_minutes {
            for time in &mut *seconds {
                *time /= 60.0;
            }
            return Ok(true);
        }
        if !heading_means_hours {
            if let Some((row, _)) = table.rows.iter().zip(&*seconds).find(|(_, time)| **time > DAY) {
                bail!(
                    "line {}: `{}` may be hours or minutes: change the column heading to `time (hh:mm)` or `time (mm:ss)`",
                    row.line_number,
                    excerpt(row.cell(column))
                );
            }
            notes.push("The times were read as hours and minutes.".to_owned());
        }
    }
    if seconds.is_sorted() || seconds.iter().any(|time| *time > DAY) {
        return Ok(false);
    }
    let goes_back = |pair: &&[f64]| (pair[1] - pair[0]).rem_euclid(DAY) > DAY / 2.0;
    let is_newest_first = seconds.windows(2).filter(goes_back).count() * 2 >= seconds.len();
    if is_newest_first {
        seconds.reverse();
    }
    // A smaller step back means the end of daylight saving time or unsorted rows, and is rejected later.
    let mut days = 0.0;
    let mut last = 0.0;
    for time in &mut *seconds {
        if last - *time >= DAY / 2.0 {
            days += DAY;
        }
        last = *time;
        *time += days;
    }
    if is_newest_first {
        seconds.reverse();
    }
    if days > 0.0 {
        notes.push(
            "The times have no dates, so the recording was assumed to continue across midnight.".to_owned(),
        );
    }
    Ok(false)
}
