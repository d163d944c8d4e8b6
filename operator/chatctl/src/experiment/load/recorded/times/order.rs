//! Decides whether `01/02/2026` is in January or in February.

use anyhow::{Result, bail};

use super::super::{
    dates::{Date, Order, ParsedTime},
    excerpt,
    headings::DAY,
    table::Table,
};

/// One candidate interpretation of a column's dates, using a particular field order.
struct Reading {
    order: Order,
    seconds: Vec<f64>,
    /// Sum of the absolute differences between consecutive times, in seconds.
    total_distance: f64,
}

/// Infers the order of day, month and year for a column. Returns `None` if the column has no ambiguous dates.
pub(super) fn infer_order(
    table: &Table<'_>,
    column: usize,
    written: &[Option<ParsedTime>],
    notes: &mut Vec<String>,
) -> Result<Option<Order>> {
    let open = table.rows.iter().zip(written).find_map(|(row, written)| match (*written)?.date? {
        Date::Ambiguous { mark, .. } => Some((row, mark)),
        Date::Known(_) => None,
    });
    let Some((row, mark)) = open else { return Ok(None) };
    if let Some(order) = order_from_heading(table.heading(column)) {
        return Ok(Some(order));
    }
    let orders = [Order::YearMonthDay, Order::MonthDayYear, Order::DayMonthYear];
    let seconds = |order| written.iter().flatten().map_while(move |written| written.seconds(order));
    let count = written.iter().flatten().count();
    let reading = |order| {
        let seconds: Vec<_> = seconds(order).collect();
        let length = seconds.windows(2).map(|pair| (pair[1] - pair[0]).abs()).sum();
        (seconds.len() == count).then_some(Reading { order, seconds, total_distance: length })
    };
    let mut readings: Vec<_> = orders.into_iter().filter_map(reading).collect();
    readings.sort_by(|one, other| one.total_distance.total_cmp(&other.total_distance));
    // By convention, dotted dates start with the day and a two-digit year comes last. Other orders are
    // considered only if the conventional one spreads the dates further apart, or, with dashes, about as far.
    let is_usual = |reading: &Reading| match reading.order {
        Order::DayMonthYear => true,
        Order::MonthDayYear => mark != '.',
        Order::YearMonthDay => false,
    };
    if let Some(usual) =
        readings.iter().find(|reading| is_usual(reading)).map(|reading| reading.total_distance)
    {
        let is_rival = |reading: &Reading| {
            mark == '-' && reading.total_distance <= usual + DAY || reading.total_distance + DAY < usual
        };
        readings.retain(|reading| is_usual(reading) || is_rival(reading));
    }
    readings.dedup_by(|one, other| one.seconds == other.seconds);

    let example = excerpt(row.cell(column));
    match &readings[..] {
        // No order fits all rows. Use the order that fits longest, so that the error points to the invalid
        // row.
        [] => Ok(orders.into_iter().max_by_key(|order| seconds(*order).count())),
        [only] => Ok(Some(only.order)),
        // A recording with several lines a day does not skip a month at midnight.
        [best, next, ..]
            if best.total_distance + DAY < next.total_distance
                && best.total_distance < DAY * (count - 1) as f64 =>
        {
            let first = match best.order {
                Order::DayMonthYear => "day",
                Order::MonthDayYear => "month",
                Order::YearMonthDay => "year",
            };
            notes.push(format!("Dates such as {example} were read with the {first} first."));
            Ok(Some(best.order))
        }
        _ => bail!(
            "line {}: the order of day and month in `{example}` is unclear: write dates as 2026-01-31, or call the \
             column `date (dd/mm/yyyy)` or `date (mm/dd/yyyy)` in the first line",
            row.number
        ),
    }
}

/// Returns the date order that the heading specifies, as in `dd/mm/yyyy`. Windows Performance Monitor
/// (`PDH-CSV`) writes the month first in every locale.
fn order_from_heading(heading: &str) -> Option<Order> {
    let letters: String = heading.to_lowercase().chars().filter(|char| char.is_alphabetic()).collect();
    let signs = [
        ("yymmdd", Order::YearMonthDay),
        ("ddmm", Order::DayMonthYear),
        ("mmdd", Order::MonthDayYear),
        ("pdhcsv", Order::MonthDayYear),
        ("pdhtsv", Order::MonthDayYear),
    ];
    signs.into_iter().find(|(sign, _)| letters.contains(sign)).map(|(_, order)| order)
}
