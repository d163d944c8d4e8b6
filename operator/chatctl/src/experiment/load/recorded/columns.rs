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
    /// Index of the column with the time of day or the hour, if the `time` column contains only dates.
    pub(super) time_of_day: Option<usize>,
    pub(super) clients: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// A date without a time of day, or at midnight.
    Day,
    DateTime,
    TimeOfDay,
    Duration,
    Number,
    Text,
}

impl Kind {
    fn classify(cell: &str) -> Self {
        match dates::parse(cell) {
            Some(written) if written.date.is_none() => Self::TimeOfDay,
            Some(written) if written.clock == 0.0 => Self::Day,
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
    kind: Kind,
    varies: bool,
    /// Whether two consecutive cells among the first 16 rows are equal.
    repeats: bool,
    /// The numeric values in the first 16 rows.
    numbers: Vec<f64>,
}

impl<'a> Column<'a> {
    fn from_sample(table: &Table<'a>, at: usize) -> Self {
        let cells: Vec<_> = sample(&table.rows).map(|row| row.cell(at)).collect();
        let kinds: Vec<_> = cells.iter().map(|cell| Kind::classify(cell)).collect();
        let count = |wanted: &[Kind]| kinds.iter().filter(|kind| wanted.contains(kind)).count();
        let is_usual = |wanted: &[Kind]| count(wanted) * 2 >= kinds.len();
        let kind = if is_usual(&[Kind::Day, Kind::DateTime]) {
            if kinds.contains(&Kind::DateTime) { Kind::DateTime } else { Kind::Day }
        } else {
            let others = [Kind::TimeOfDay, Kind::Duration, Kind::Number];
            others.into_iter().find(|kind| is_usual(&[*kind])).unwrap_or(Kind::Text)
        };
        let first = &cells[..cells.len().min(16)];
        Self {
            index: at,
            heading: table.heading(at),
            kind,
            varies: cells.windows(2).any(|pair| pair[0] != pair[1]),
            repeats: first.windows(2).any(|pair| pair[0] == pair[1]),
            numbers: first.iter().filter_map(|cell| numbers::parse_with_any_mark(cell)).collect(),
        }
    }

    fn has_time_heading(&self) -> bool {
        headings::is_time(self.heading)
    }

    fn is_sorted(&self) -> bool {
        self.kind == Kind::Number && self.varies && self.numbers.is_sorted()
    }

    fn is_epoch(&self) -> bool {
        self.kind == Kind::Number && self.numbers.iter().all(|number| *number >= MIN_UNIX_SECONDS)
    }

    fn counts_rows(&self) -> bool {
        self.numbers.first().is_some_and(|first| *first <= 1.0)
            && self.numbers.windows(2).all(|pair| pair[1] - pair[0] == 1.0)
    }

    fn is_index(&self) -> bool {
        self.kind == Kind::Number && self.counts_rows() && headings::is_index(self.heading)
    }
}

impl Columns {
    pub(super) fn detect(table: &Table<'_>, wanted: Option<&str>, notes: &mut Vec<String>) -> Result<Self> {
        let width =
            sample(&table.rows).map(|row| row.cells.len()).max().unwrap_or(0).max(table.headings.len());
        let wanted = wanted.map(|wanted| find_column(table, wanted, width)).transpose()?;
        // Limit the columns, so that a single very long line cannot make detection slow.
        let columns: Vec<_> = (0..width.min(1000)).map(|at| Column::from_sample(table, at)).collect();
        let (time, time_of_day) = find_date_and_time(&columns)
            .unwrap_or_else(|| (find_later_time_column(&columns, wanted).unwrap_or(0), None));
        if time > 0 && !headings::is_time(table.heading(time)) {
            notes.push(format!("Column {} was read as the time.", format_columns(table, [time])));
        }
        let is_time = |column: usize| column == time || Some(column) == time_of_day;
        let clients = match wanted {
            Some(wanted) => wanted,
            None => find_clients_column(table, &columns, is_time, notes)?,
        };
        ensure!(
            !is_time(clients),
            "`load.column` names the column of the times, counted from 1. The columns are {}",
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
    let named = table.headings.iter().rposition(|name| !name.is_empty());
    let expected = named.map_or_else(shortest, |last| last + 1).max(column + 1);
    let ends_with_separator =
        |row: &Row<'_>| row.cells.len() == expected + 1 && row.cell(expected).is_empty();
    let is_no_group =
        |row: &Row<'_>| row.cell(column + 1).len() != 3 || row.cell(column + 1).parse::<u16>().is_err();
    if table.rows.iter().all(ends_with_separator) && table.rows.iter().any(is_no_group) {
        return Ok(());
    }
    let is_split = |row: &&Row<'_>| {
        row.cells.len() > expected && row.cell(column + 1).starts_with(|first: char| first.is_ascii_digit())
    };
    if let Some(row) = table.rows.iter().find(is_split) {
        bail!("line {}: more cells than names. A number with a comma needs quotes", row.number);
    }
    Ok(())
}

/// Returns the index of the column that `load.column` selects by heading or by 1-based number.
fn find_column(table: &Table<'_>, wanted: &str, width: usize) -> Result<usize> {
    let matching = |matches: &dyn Fn(&str) -> bool| -> Vec<usize> {
        (0..table.headings.len()).filter(|at| matches(table.heading(*at))).collect()
    };
    // Headings such as `up{pod="a"}` have their quotes doubled in the file.
    let loose = |text: &str| text.replace('"', "").trim().to_lowercase();
    let loosely = loose(wanted);
    let mut found = matching(&|heading| heading == wanted);
    if found.is_empty() {
        found = matching(&|heading| loose(heading) == loosely);
    }
    match (&found[..], wanted.trim().parse::<usize>()) {
        ([column], _) => Ok(*column),
        ([], Ok(number)) if (1..=width).contains(&number) => Ok(number - 1),
        ([], _) => bail!(
            "`load.column`: there is no column `{}`. The columns are {}",
            excerpt(wanted),
            format_columns(table, 0..width)
        ),
        _ => bail!(
            "`load.column`: several columns have this heading: give the number of one of {}",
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

/// Detects a table that has the date and the time of day in separate columns, and returns the indexes of
/// both.
fn find_date_and_time(columns: &[Column<'_>]) -> Option<(usize, Option<usize>)> {
    let day = columns.iter().filter(|column| column.kind == Kind::Day).min_by_key(|day| !day.varies)?;
    let completes = |column: &&Column<'_>| match column.kind {
        Kind::TimeOfDay => day.repeats || column.index.abs_diff(day.index) == 1,
        Kind::Number => {
            day.repeats && column.has_time_heading() && headings::unit(column.heading) == Some(HOUR)
        }
        _ => false,
    };
    let clock = columns.iter().filter(completes).min_by_key(|column| !column.varies)?;
    (columns.first()?.kind != Kind::DateTime).then_some((day.index, Some(clock.index)))
}

/// Returns the index of the time column if it is not the first column. That requires that the first column is
/// not clearly a time and another column is.
fn find_later_time_column(columns: &[Column<'_>], clients: Option<usize>) -> Option<usize> {
    let first = columns.first()?;
    let is_first_clear = match first.kind {
        Kind::Day => !first.repeats,
        Kind::Number => first.has_time_heading() && !first.repeats,
        Kind::Text => false,
        Kind::DateTime | Kind::TimeOfDay | Kind::Duration => first.varies,
    };
    if is_first_clear {
        return None;
    }
    let best = |fits: &dyn Fn(&Column<'_>) -> bool| {
        let fitting = columns[1..].iter().filter(|column| {
            column.varies && (Some(column.index) != clients || column.kind != Kind::Number) && fits(column)
        });
        fitting.min_by_key(|column| !column.has_time_heading()).map(|column| column.index)
    };
    let dated =
        best(&|column| column.kind == Kind::DateTime || column.has_time_heading() && column.is_epoch())
            .or_else(|| best(&|column| column.kind == Kind::Day && !column.repeats));
    // An hour column next to a day column, or a day next to a month, holds only part of the time.
    if dated.is_some() || first.has_time_heading() {
        return dated;
    }

    let numeric = columns.iter().filter(|column| column.kind == Kind::Number).count();
    let first_is_clients = headings::is_clients(first.heading) || clients == Some(0);
    let is_doubtful = first_is_clients || !first.is_sorted() || first.is_index() || numeric == 1;
    let named = |column: &Column<'_>| match column.kind {
        Kind::Text => false,
        Kind::Number if !is_doubtful => {
            column.is_sorted() && (first.counts_rows() || !headings::is_only_unit(column.heading))
        }
        _ => true,
    };
    let is_evident = |column: &Column<'_>| {
        matches!(column.kind, Kind::TimeOfDay | Kind::Duration)
            || column.is_epoch() && column.heading.is_empty()
    };
    // In `0,100,5` and `1,200,7` without headings, it is ambiguous whether the first number is a row index.
    let is_skipped =
        first_is_clients || first.kind == Kind::Text && !first.varies || first.is_index() && numeric > 2;
    let is_next = |column: &Column<'_>| {
        let is_even = column.numbers.windows(3).all(|three| three[1] - three[0] == three[2] - three[1]);
        let has_heading = !column.heading.is_empty() && !headings::is_clients(column.heading);
        column.is_epoch() || column.is_sorted() && (!first.is_index() || is_even && has_heading)
    };
    best(&|column| column.has_time_heading() && named(column))
        .or_else(|| best(&|column| is_doubtful && is_evident(column)))
        .or_else(|| {
            let next = columns[1..].iter().find(|column| column.kind != Kind::Text)?;
            best(&|column| is_skipped && column.index == next.index && is_next(column))
        })
}

/// Returns the index of the column with the client counts: the column with a heading such as `clients`, or
/// else the only numeric column apart from the time.
fn find_clients_column(
    table: &Table<'_>,
    columns: &[Column<'_>],
    is_time: impl Fn(usize) -> bool,
    notes: &mut Vec<String>,
) -> Result<usize> {
    let is_named = |at: &usize| !is_time(*at) && headings::is_clients(table.heading(*at));
    if let [column] = (0..table.headings.len()).filter(is_named).collect::<Vec<_>>()[..] {
        return Ok(column);
    }
    let mut others: Vec<_> = columns.iter().filter(|column| !is_time(column.index)).collect();
    let has_choice = others.len() > 1;
    let is_no_load = |column: &mut &Column<'_>| {
        let is_index = match column.heading {
            "" => column.index == 0 && (column.counts_rows() || !table.headings.is_empty()),
            heading => {
                headings::is_index(heading) && (column.counts_rows() || !column.varies || column.index == 0)
            }
        };
        has_choice && (is_index || column.has_time_heading() && headings::unit(column.heading).is_none())
    };
    let excluded: BTreeSet<_> = others.extract_if(.., is_no_load).map(|column| column.index).collect();
    let mut found = BTreeSet::new();
    for (at, cell) in table.rows.iter().flat_map(|row| row.cells.iter().enumerate()) {
        if !is_time(at) && !found.contains(&at) && !excluded.contains(&at) && numbers::could_be_clients(cell)
        {
            found.insert(at);
        }
    }
    ensure!(
        found.len() <= 1,
        "{} columns have numbers, and it is unclear which counts the clients: set `load.column` to one of {}; or \
         export their sum, or call one of them `clients` in the first line. A number with a comma needs quotes",
        found.len(),
        format_columns(table, found.iter().copied())
    );
    let Some(column) = found.first().copied() else {
        let unused = (0..).find(|at| !is_time(*at) && !excluded.contains(at));
        return Ok(unused.unwrap_or(1));
    };
    if others.iter().filter(|column| !column.heading.is_empty()).count() > 1 {
        notes.push(format!("Column {} was read as the clients.", format_columns(table, [column])));
    }
    Ok(column)
}
