//! Reads a recorded load. The fuzz targets include this file, so it imports nothing of its crate.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use contract::duration::Span;
use jiff::{Timestamp, civil, tz::TimeZone};

/// When a load without dates begins: on a Monday at midnight.
pub(super) const MONDAY: Timestamp = Timestamp::constant(1_704_067_200, 0);
/// Larger numbers of seconds count from 1970, and smaller ones from the beginning of the load.
const FIRST_DATE: f64 = 1e9;

/// Duration of each stage, and the number of clients at its end.
pub(super) type Stages = Vec<(Duration, u32)>;

/// Returns the first date and number of clients, and the stages that follow. Reads a table with a time
/// and a number of clients in each line, as monitoring exports it.
pub(super) fn recorded(csv: &str) -> Result<(Timestamp, u32, Stages)> {
    let mut points: Vec<(f64, u32)> = Vec::new();
    for (number, line) in (1..).zip(csv.trim_start_matches('\u{feff}').lines()) {
        let mut cells = line.split([',', ';', '\t']).map(|cell| cell.trim().trim_matches('"').trim());
        let (first, second) = (cells.next().unwrap_or_default(), cells.next());
        if first.is_empty() && second.is_none() {
            continue;
        }
        let point = seconds(first).zip(second.and_then(clients));
        let Some((time, clients)) = point else {
            // The first line may have the names of the columns.
            if number == 1 && seconds(first).is_none() {
                continue;
            }
            bail!(
                "line {number}: `{line}` is not a time and a number of clients, such as `10,250` or `2026-01-31T18:00:00Z,250`"
            );
        };
        ensure!(
            points.last().is_none_or(|(last, _)| time >= *last),
            "line {number}: the time is before that of the last line"
        );
        points.push((time, clients));
    }
    ensure!(points.len() >= 2, "at least two lines with a time and a number of clients are needed");
    let stages = points.windows(2).map(|pair| (Duration::from_secs_f64(pair[1].0 - pair[0].0), pair[1].1));
    let (begin, clients) = points[0];
    let has_dates = begin >= FIRST_DATE;
    let first = if has_dates { Timestamp::from_second(begin as i64)? } else { MONDAY };
    Ok((first, clients, stages.collect()))
}

/// The time of a line in seconds, since any moment.
fn seconds(text: &str) -> Option<f64> {
    // Anything longer than the time since 1970 in milliseconds is no time.
    let number = text.parse::<f64>().ok().filter(|seconds| (0.0..1e13).contains(seconds));
    let span = || Some(text.parse::<Span>().ok()?.as_duration().as_secs_f64());
    let moment = || {
        let local = || text.parse::<civil::DateTime>().ok()?.to_zoned(TimeZone::UTC).ok();
        let timestamp = text.parse::<Timestamp>().ok().or_else(|| Some(local()?.timestamp()))?;
        Some(timestamp.as_duration().as_secs_f64())
    };
    number.or_else(span).or_else(moment)
}

/// Averages are not whole.
fn clients(text: &str) -> Option<u32> {
    let clients = text.parse::<f64>().ok()?.round();
    // The range makes the conversion exact.
    (0.0..=f64::from(u32::MAX)).contains(&clients).then_some(clients as u32)
}
