//! Decides whether `01/02/2026` is in January or in February.

use anyhow::{Result, bail};

use super::super::{
    dates::{Date, DateOrder, ParsedTime},
    excerpt,
    headings::DAY,
    table::Table,
};

/// A column of ambiguous dates, parsed with one candidate order of day, month and year.
struct OrderCandidate {
    order: DateOrder,
    seconds: Vec<f64>,
    /// Sum of the absolute differences between consecutive timestamps, in seconds. A smaller sum makes the
    /// date order more plausible.
    total_distance: f64,
}

/// Infers the order of day, month and year for a column. Returns `None` if the column has no ambiguous dates.
pub(super) fn infer_order(
    table: &Table<'_>,
    column: usize,
    parsed: &[Option<ParsedTime>],
    notes: &mut Vec<String>,
) -> Result<Option<DateOrder>> {
    let first_ambiguous = table.rows.iter().zip(parsed).find_map(|(row, parsed)| match (*parsed)?.date? {
        Date::Ambiguous { separator, .. } => Some((row, separator)),
        Date::Known(_) => None,
    });
    let Some((row, separator)) = first_ambiguous else { return Ok(None) };
    if let Some(order) = order_from_heading(table.heading(column)) {
        return Ok(Some(order));
    }
    let orders = [DateOrder::YearMonthDay, DateOrder::MonthDayYear, DateOrder::DayMonthYear];
    let seconds = |order| parsed.iter().flatten().map_while(move |parsed| parsed.to_seconds(order));
    let count = parsed.iter().flatten().count();
    let reading = |order| {
        let seconds: Vec<_> = seconds(order).collect();
        let total_distance = seconds.windows(2).map(|pair| (pair[1] - pair[0]).abs()).sum();
        (seconds.len() == count).then_some(OrderCandidate { order, seconds, total_distance })
    };
    let mut readings: Vec<_> = orders.into_iter().filter_map(reading).collect();
    readings.sort_by(|one, other| one.total_distance.total_cmp(&other.total_distance));
    // By convention, dotted dates start with the day and a two-digit year comes last. Other orders are
    // considered only if the conventional one spreads the dates further apart, or, with dashes, about as far.
    let is_conventional = |reading: &OrderCandidate| match reading.order {
        DateOrder::DayMonthYear => true,
        DateOrder::MonthDayYear => separator != '.',
        DateOrder::YearMonthDay => false,
    };
    let best_conventional = readings.iter().find(|reading| is_conventional(reading));
    if let Some(conventional_distance) = best_conventional.map(|reading| reading.total_distance) {
        let is_competitive = |reading: &OrderCandidate| {
            let is_about_as_close = reading.total_distance <= conventional_distance + DAY;
            let is_clearly_closer = reading.total_distance + DAY < conventional_distance;
            (separator == '-' && is_about_as_close) || is_clearly_closer
        };
        readings.retain(|reading| is_conventional(reading) || is_competitive(reading));
    }
    readings.dedup_by(|one, other| one.seconds == other.seconds);

    // A recording with several lines a day does not skip a month at midnight.
    let is_clear_winner = |best: &OrderCandidate, next: &OrderCandidate| {
        let is_clearly_closer = best.total_distance + DAY < next.total_distance;
        let has_several_rows_per_day = best.total_distance < DAY * (count - 1) as f64;
        is_clearly_closer && has_several_rows_per_day
    };
    let example = excerpt(row.cell(column));
    match &readings[..] {
        // No order fits all rows. Use the order that fits longest, so that the error points to the invalid
        // row.
        [] => Ok(orders.into_iter().max_by_key(|order| seconds(*order).count())),
        [only] => Ok(Some(only.order)),
        [best, next, ..] if is_clear_winner(best, next) => {
            let first = match best.order {
                DateOrder::DayMonthYear => "day",
                DateOrder::MonthDayYear => "month",
                DateOrder::YearMonthDay => "year",
            };
            notes.push(format!("Dates such as {example} were read with the {first} first."));
            Ok(Some(best.order))
        }
        _ => bail!(
            "line {}: the order of day and month in `{example}` is ambiguous: write dates as 2026-01-31, or change \
             the column heading to `date (dd/mm/yyyy)` or `date (mm/dd/yyyy)`",
            row.line_number
        ),
    }
}

/// Returns the date order that a column heading specifies, as in `dd/mm/yyyy`.
///
/// The heading `PDH-CSV` implies month first, because Windows Performance Monitor uses that order in every
/// locale.
fn order_from_heading(heading: &str) -> Option<DateOrder> {
    let letters: String = heading.to_lowercase().chars().filter(|char| char.is_alphabetic()).collect();
    let patterns = [
        ("yymmdd", DateOrder::YearMonthDay),
        ("ddmm", DateOrder::DayMonthYear),
        ("mmdd", DateOrder::MonthDayYear),
        ("pdhcsv", DateOrder::MonthDayYear),
        ("pdhtsv", DateOrder::MonthDayYear),
    ];
    patterns.into_iter().find(|(pattern, _)| letters.contains(pattern)).map(|(_, order)| order)
}
