//! Detects which columns contain the time and which column contains the client counts.

use std::collections::BTreeSet;

use anyhow::{Result, bail, ensure};

use super::{
    dates, excerpt,
    headings::{self, HOUR},
    numbers, sample,
    table::{Row, Table},
    times::{self, MIN_UNIX_SECONDS},
};

/// Maximum number of columns listed in a message.
const MAX_LISTED_COLUMNS: usize = 12;

pub(super) struct Columns {
    pub(super) time: usize,
    /// Index of a separate column with the time of day or the hour. `None` if the `time` column contains the
    /// full time.
    pub(super) time_of_day: Option<usize>,
    pub(super) clients: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum ValueKind {
    /// A date without a time of day, or at midnight.
    Day,
    DateTime,
    TimeOfDay,
    Duration,
    Number,
    Text,
}

impl ValueKind {
    fn classify(cell: &str) -> Self {
        match dates::parse(cell) {
            Some(parsed) if parsed.date.is_none() => Self::TimeOfDay,
            Some(parsed) if parsed.seconds_of_day == 0.0 => Self::Day,
            Some(_) => Self::DateTime,
            None if numbers::is_number(cell) => Self::Number,
            None if times::is_time(cell) => Self::Duration,
            None => Self::Text,
        }
    }
}

/// Properties of a column, inferred from a sample of its rows.
struct Column<'a> {
    index: usize,
    heading: &'a str,
    kind: ValueKind,
    has_distinct_values: bool,
    /// Whether the column has equal values in two adjacent rows. Only the first 16 rows are checked.
    has_adjacent_duplicates: bool,
    /// The column's numeric values, taken from the first 16 rows only.
    numbers: Vec<f64>,
}

impl<'a> Column<'a> {
    fn from_sample(table: &Table<'a>, index: usize) -> Self {
        let cells: Vec<_> = sample(&table.rows).map(|row| row.cell(index)).collect();
        let kinds: Vec<_> = cells.iter().map(|cell| ValueKind::classify(cell)).collect();
        let count = |wanted: &[ValueKind]| kinds.iter().filter(|kind| wanted.contains(kind)).count();
        let is_at_least_half = |wanted: &[ValueKind]| count(wanted) * 2 >= kinds.len();
        let kind = if is_at_least_half(&[ValueKind::Day, ValueKind::DateTime]) {
            if kinds.contains(&ValueKind::DateTime) { ValueKind::DateTime } else { ValueKind::Day }
        } else {
            let others = [ValueKind::TimeOfDay, ValueKind::Duration, ValueKind::Number];
            others.into_iter().find(|kind| is_at_least_half(&[*kind])).unwrap_or(ValueKind::Text)
        };
        let first = &cells[..cells.len().min(16)];
        Self {
            index,
            heading: table.heading(index),
            kind,
            has_distinct_values: cells.windows(2).any(|pair| pair[0] != pair[1]),
            has_adjacent_duplicates: first.windows(2).any(|pair| pair[0] == pair[1]),
            numbers: first.iter().filter_map(|cell| numbers::parse_with_any_decimal_mark(cell)).collect(),
        }
    }

    fn has_time_heading(&self) -> bool {
        headings::is_time(self.heading)
    }

    fn is_sorted(&self) -> bool {
        self.kind == ValueKind::Number && self.has_distinct_values && self.numbers.is_sorted()
    }

    fn has_unix_timestamps(&self) -> bool {
        self.kind == ValueKind::Number && self.numbers.iter().all(|number| *number >= MIN_UNIX_SECONDS)
    }

    /// Returns whether the column looks like row numbers: its values start at 1 or less, and increase by one
    /// per row.
    fn has_row_numbers(&self) -> bool {
        self.numbers.first().is_some_and(|first| *first <= 1.0)
            && self.numbers.windows(2).all(|pair| pair[1] - pair[0] == 1.0)
    }

    fn is_index(&self) -> bool {
        self.kind == ValueKind::Number && self.has_row_numbers() && headings::is_index(self.heading)
    }
}

impl Columns {
    pub(super) fn detect(table: &Table<'_>, wanted: Option<&str>, notes: &mut Vec<String>) -> Result<Self> {
        let width =
            sample(&table.rows).map(|row| row.cells.len()).max().unwrap_or(0).max(table.headings.len());
        let wanted = wanted.map(|wanted| find_column(table, wanted, width)).transpose()?;
        // Limit the columns, so that a single very long line cannot make detection slow.
        let columns: Vec<_> = (0..width.min(1000)).map(|at| Column::from_sample(table, at)).collect();
        let (time, time_of_day) = match find_date_and_time(&columns) {
            Some(DateAndTimeColumns { date, time_of_day }) => (date, Some(time_of_day)),
            None => (find_later_time_column(&columns, wanted).unwrap_or(0), None),
        };
        if time > 0 && !headings::is_time(table.heading(time)) {
            notes.push(format!("Column {} was read as the time column.", format_columns(table, [time])));
        }
        let is_time = |column: usize| column == time || Some(column) == time_of_day;
        let clients = match wanted {
            Some(wanted) => wanted,
            None => find_clients_column(table, &columns, is_time, notes)?,
        };
        ensure!(
            !is_time(clients),
            "`load.column` selects the time column instead of the client counts. Column numbers start at 1. The columns are {}",
            format_columns(table, 0..width)
        );
        if wanted.is_some() || headings::is_clients(table.heading(clients)) {
            ensure_numbers_not_split(table, clients)?;
        }
        Ok(Self { time, time_of_day, clients })
    }
}

/// Fails if a number in `column` contains an unquoted comma and was therefore split into two cells.
fn ensure_numbers_not_split(table: &Table<'_>, column: usize) -> Result<()> {
    // Without headings, the shortest row determines the expected number of cells.
    let shortest = || table.rows.iter().map(|row| row.cells.len()).min().unwrap_or(0);
    let last_heading = table.headings.iter().rposition(|name| !name.is_empty());
    let expected = last_heading.map_or_else(shortest, |last| last + 1).max(column + 1);
    let ends_with_separator =
        |row: &Row<'_>| row.cells.len() == expected + 1 && row.cell(expected).is_empty();
    let is_followed_by_digit_group =
        |row: &Row<'_>| row.cell(column + 1).len() == 3 && row.cell(column + 1).parse::<u16>().is_ok();
    if table.rows.iter().all(ends_with_separator) && !table.rows.iter().all(is_followed_by_digit_group) {
        return Ok(());
    }
    let is_split = |row: &&Row<'_>| {
        row.cells.len() > expected && row.cell(column + 1).starts_with(|first: char| first.is_ascii_digit())
    };
    if let Some(row) = table.rows.iter().find(is_split) {
        bail!(
            "line {}: the line has more cells than expected. A number with a comma needs quotes",
            row.line_number
        );
    }
    Ok(())
}

/// Returns the index of the column that `selector` refers to, by heading or by 1-based number. `width` is the
/// number of columns.
fn find_column(table: &Table<'_>, selector: &str, width: usize) -> Result<usize> {
    let matching = |matches: &dyn Fn(&str) -> bool| -> Vec<usize> {
        (0..table.headings.len()).filter(|at| matches(table.heading(*at))).collect()
    };
    // Headings such as `up{pod="a"}` have their quotes doubled in the file.
    let normalize = |text: &str| text.replace('"', "").trim().to_lowercase();
    let normalized = normalize(selector);
    let mut found = matching(&|heading| heading == selector);
    if found.is_empty() {
        found = matching(&|heading| normalize(heading) == normalized);
    }
    match (&found[..], selector.trim().parse::<usize>()) {
        ([column], _) => Ok(*column),
        ([], Ok(number)) if (1..=width).contains(&number) => Ok(number - 1),
        ([], _) => bail!(
            "`load.column`: there is no column `{}`. The columns are {}",
            excerpt(selector),
            format_columns(table, 0..width)
        ),
        _ => bail!(
            "`load.column`: several columns have this heading. Select one by its number: {}",
            format_columns(table, found)
        ),
    }
}

fn format_columns(table: &Table<'_>, columns: impl IntoIterator<Item = usize>) -> String {
    let name = |at: usize| match table.heading(at) {
        "" => format!("{} (no heading)", at + 1),
        heading => format!("{} `{}`", at + 1, excerpt(heading)),
    };
    let mut columns = columns.into_iter();
    let names: Vec<_> = columns.by_ref().take(MAX_LISTED_COLUMNS).map(name).collect();
    match columns.count() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

/// The indexes of a date column and of the time-of-day column that belongs to it.
struct DateAndTimeColumns {
    date: usize,
    time_of_day: usize,
}

/// Finds separate columns for the date and the time of day. Returns `None` if the table has no such pair.
fn find_date_and_time(columns: &[Column<'_>]) -> Option<DateAndTimeColumns> {
    let date_columns = columns.iter().filter(|column| column.kind == ValueKind::Day);
    let date = date_columns.min_by_key(|column| !column.has_distinct_values)?;
    let is_time_of_day = |column: &&Column<'_>| match column.kind {
        ValueKind::TimeOfDay => date.has_adjacent_duplicates || column.index.abs_diff(date.index) == 1,
        ValueKind::Number => {
            let is_hour_column =
                column.has_time_heading() && headings::time_unit_seconds(column.heading) == Some(HOUR);
            date.has_adjacent_duplicates && is_hour_column
        }
        _ => false,
    };
    let time_of_day =
        columns.iter().filter(is_time_of_day).min_by_key(|column| !column.has_distinct_values)?;
    let starts_with_full_time = columns.first()?.kind == ValueKind::DateTime;
    (!starts_with_full_time)
        .then_some(DateAndTimeColumns { date: date.index, time_of_day: time_of_day.index })
}

/// Returns the index of the time column if it is not the first column.
///
/// Returns `None` if the first column clearly contains the time, or if no other column does.
fn find_later_time_column(columns: &[Column<'_>], clients_column: Option<usize>) -> Option<usize> {
    let first = columns.first()?;
    let first_is_clearly_time = match first.kind {
        ValueKind::Day => !first.has_adjacent_duplicates,
        ValueKind::Number => first.has_time_heading() && !first.has_adjacent_duplicates,
        ValueKind::Text => false,
        ValueKind::DateTime | ValueKind::TimeOfDay | ValueKind::Duration => first.has_distinct_values,
    };
    if first_is_clearly_time {
        return None;
    }
    // Returns the first candidate that matches, preferring one with a heading such as `time`.
    let find_best = |matches: &dyn Fn(&Column<'_>) -> bool| {
        let candidates = columns[1..].iter().filter(|column| {
            let has_client_counts = Some(column.index) == clients_column && column.kind == ValueKind::Number;
            column.has_distinct_values && !has_client_counts && matches(column)
        });
        candidates.min_by_key(|column| !column.has_time_heading()).map(|column| column.index)
    };

    // First choice: a column with absolute times.
    let has_timestamps = |column: &Column<'_>| {
        column.kind == ValueKind::DateTime || (column.has_time_heading() && column.has_unix_timestamps())
    };
    let has_unique_dates =
        |column: &Column<'_>| column.kind == ValueKind::Day && !column.has_adjacent_duplicates;
    let absolute_time = find_best(&has_timestamps).or_else(|| find_best(&has_unique_dates));
    // An hour column next to a day column, or a day next to a month, holds only part of the time.
    if absolute_time.is_some() || first.has_time_heading() {
        return absolute_time;
    }

    // Second choice: a column with a heading such as `time`. If the first column is plausible too, a numeric
    // column needs more evidence than its heading.
    let numeric_columns = columns.iter().filter(|column| column.kind == ValueKind::Number).count();
    let first_is_clients = headings::is_clients(first.heading) || clients_column == Some(0);
    let first_is_implausible =
        first_is_clients || !first.is_sorted() || first.is_index() || numeric_columns == 1;
    let has_plausible_values = |column: &Column<'_>| match column.kind {
        ValueKind::Text => false,
        ValueKind::Number if !first_is_implausible => {
            let may_be_measurement = headings::is_only_unit(column.heading);
            column.is_sorted() && (first.has_row_numbers() || !may_be_measurement)
        }
        _ => true,
    };
    if let Some(index) = find_best(&|column| column.has_time_heading() && has_plausible_values(column)) {
        return Some(index);
    }

    // Third choice: a column whose values can only be times.
    let has_time_values = |column: &Column<'_>| {
        let has_unlabeled_timestamps = column.has_unix_timestamps() && column.heading.is_empty();
        matches!(column.kind, ValueKind::TimeOfDay | ValueKind::Duration) || has_unlabeled_timestamps
    };
    if first_is_implausible && let Some(index) = find_best(&has_time_values) {
        return Some(index);
    }

    // Last choice: the next column that is not text, if the first column has another purpose.
    let first_is_constant_label = first.kind == ValueKind::Text && !first.has_distinct_values;
    let first_is_row_index = first.is_index() && numeric_columns > 2;
    let first_has_other_purpose = first_is_clients || first_is_constant_label || first_is_row_index;
    let could_be_time = |column: &Column<'_>| {
        let is_evenly_spaced =
            column.numbers.windows(3).all(|three| three[1] - three[0] == three[2] - three[1]);
        let has_other_heading = !column.heading.is_empty() && !headings::is_clients(column.heading);
        // In `0,100,5` and `1,200,7` without headings, it is ambiguous whether column 1 is a row index.
        let is_unambiguous = !first.is_index() || (is_evenly_spaced && has_other_heading);
        column.has_unix_timestamps() || (column.is_sorted() && is_unambiguous)
    };
    let next = columns[1..].iter().find(|column| column.kind != ValueKind::Text)?;
    find_best(&|column| first_has_other_purpose && column.index == next.index && could_be_time(column))
}

/// Returns the index of the column that contains the client counts.
///
/// Prefers a column with a heading such as `clients`. Otherwise, the table must have only one numeric column
/// besides the time.
fn find_clients_column(
    table: &Table<'_>,
    columns: &[Column<'_>],
    is_time: impl Fn(usize) -> bool,
    notes: &mut Vec<String>,
) -> Result<usize> {
    let has_clients_heading = |at: &usize| !is_time(*at) && headings::is_clients(table.heading(*at));
    if let [column] = (0..table.headings.len()).filter(has_clients_heading).collect::<Vec<_>>()[..] {
        return Ok(column);
    }
    let mut others: Vec<_> = columns.iter().filter(|column| !is_time(column.index)).collect();
    let has_several_candidates = others.len() > 1;
    let is_excluded = |column: &mut &Column<'_>| {
        let is_first = column.index == 0;
        let is_row_index = match column.heading {
            "" => is_first && (column.has_row_numbers() || !table.headings.is_empty()),
            heading => {
                headings::is_index(heading)
                    && (column.has_row_numbers() || !column.has_distinct_values || is_first)
            }
        };
        let is_other_time_column =
            column.has_time_heading() && headings::time_unit_seconds(column.heading).is_none();
        has_several_candidates && (is_row_index || is_other_time_column)
    };
    let excluded: BTreeSet<_> = others.extract_if(.., is_excluded).map(|column| column.index).collect();
    let mut found = BTreeSet::new();
    for (index, cell) in table.rows.iter().flat_map(|row| row.cells.iter().enumerate()) {
        let is_new_candidate = !is_time(index) && !found.contains(&index) && !excluded.contains(&index);
        if is_new_candidate && numbers::could_be_clients(cell) {
            found.insert(index);
        }
    }
    ensure!(
        found.len() <= 1,
        "{} columns contain numbers, and it is unclear which one is the client count. Set `load.column` to one of {}. \
         Alternatively, export their sum, or name one of them `clients` in the header line. A number with a comma \
         needs quotes",
        found.len(),
        format_columns(table, found.iter().copied())
    );
    let Some(column) = found.first().copied() else {
        let unused = (0..).find(|at| !is_time(*at) && !excluded.contains(at));
        return Ok(unused.unwrap_or(1));
    };
    if others.iter().filter(|column| !column.heading.is_empty()).count() > 1 {
        notes.push(format!("Column {} was read as the client count.", format_columns(table, [column])));
    }
    Ok(column)
}
