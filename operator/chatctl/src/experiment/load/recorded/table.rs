//! Extracts the headings and rows of a table from text, skipping titles and comments.

use anyhow::{Error, Result, anyhow, bail, ensure};

use super::{
    cells::{self, WHITESPACE},
    dates, excerpt, headings, numbers, times,
};

pub(super) struct Table<'a> {
    pub(super) separator: char,
    /// The column headings. Empty if the table has no header row.
    pub(super) headings: Vec<&'a str>,
    /// The data rows. There are at least two.
    pub(super) rows: Vec<Row<'a>>,
}

pub(super) struct Row<'a> {
    pub(super) number: usize,
    text: &'a str,
    pub(super) cells: Vec<&'a str>,
}

impl<'a> Row<'a> {
    pub(super) fn cell(&self, column: usize) -> &'a str {
        self.cells.get(column).unwrap_or(&"")
    }

    pub(super) fn error(&self, remedy: &str) -> Error {
        anyhow!(
            "line {}: `{}` is not a time and a number of clients, such as `10,250` or \
             `2026-01-31T18:00:00Z,250`: {remedy}",
            self.number,
            excerpt(self.text)
        )
    }

    fn non_empty_cell_count(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }

    /// Returns whether this looks like a data row. That includes a row with a malformed time, which must not
    /// be skipped as a title.
    fn is_data(&self) -> bool {
        let first = self.cell(0);
        let is_damaged = || {
            first.starts_with(|first: char| first.is_ascii_digit())
                && self.cells.iter().skip(1).any(|cell| numbers::is_number(cell))
        };
        !headings::is_time(first)
            && (times::is_time(first) || cells::has_time_and_number(&self.cells) || is_damaged())
    }

    fn could_be_headings(&self) -> bool {
        let is_value = |cell: &&str| numbers::is_number(cell) || times::is_time(cell);
        self.cells.len() > 1
            && (self.non_empty_cell_count() > 1 || self.cell(0).is_empty())
            && (headings::is_time(self.cell(0)) || !self.cells.iter().any(is_value))
    }
}

impl<'a> Table<'a> {
    pub(super) fn parse(csv: &'a str, notes: &mut Vec<String>) -> Result<Self> {
        let (comments, lines): (Vec<_>, Vec<_>) =
            cells::lines(csv).into_iter().partition(|(_, text)| is_comment(text));
        ensure!(
            !lines.first().is_some_and(|(_, text)| is_json_or_markup(text)),
            "this is JSON or markup, not lines with a time and a number of clients: export the data as CSV"
        );
        let separator = cells::detect_separator(&lines);
        let row = |(number, text)| Row { number, text, cells: cells::split(text, separator) };
        let mut rows: Vec<_> = lines.into_iter().map(row).collect();

        // A date alone above the headings is a title.
        let is_title = |at: usize| {
            rows[at].non_empty_cell_count() == 1 && rows.get(at + 1).is_some_and(|next| !next.is_data())
        };
        let data =
            (0..rows.len()).find(|at| rows[*at].is_data() && !is_title(*at)).unwrap_or(rows.len().min(1));
        // Rows between the headings and the first valid row belong to the table, so they are rejected later
        // instead of being skipped.
        let above = rows[..data].iter().rposition(Row::could_be_headings).map_or(data, |at| at + 1);
        let mut titles: Vec<_> = rows.drain(..above).collect();
        let [first, _, ..] = &rows[..] else { return Err(too_few_rows_error()) };
        let width = first.cells.len();
        let heading =
            titles.pop_if(|row| row.cells.len() > 1 || separator == WHITESPACE && width == 2).or_else(|| {
                // NumPy and gnuplot have the headings in a comment.
                let (number, text) = comments.iter().rfind(|(number, _)| *number < first.number)?;
                let row = row((*number, text.trim_start().trim_start_matches('#')));
                let is_named =
                    row.cells.iter().any(|cell| headings::is_time(cell) || headings::is_clients(cell));
                (row.cells.len() == width && (is_named || separator != WHITESPACE)).then_some(row)
            });
        if let Some(last) = titles.last() {
            notes.push(format!("The text above the table, up to line {}, was skipped.", last.number));
        }
        let headings = heading.map(|row| row.cells).unwrap_or_default();
        // Concatenated exports repeat their header row.
        rows.retain(|row| row.cells != headings);
        if rows.len() < 2 {
            return Err(too_few_rows_error());
        }
        let mut table = Self { separator, headings, rows };
        if table.has_row_names() {
            table.headings.insert(0, "");
        }
        if separator == WHITESPACE {
            table.align_columns()?;
        }
        Ok(table)
    }

    pub(super) fn heading(&self, column: usize) -> &'a str {
        self.headings.get(column).unwrap_or(&"")
    }

    /// Returns whether each row starts with a row number that has no heading, as R and pandas may write it.
    fn has_row_names(&self) -> bool {
        let has_name = |row: &Row<'_>| {
            row.cells.len() == self.headings.len() + 1
                && row.cell(0).parse::<u32>().is_ok()
                // Otherwise the surplus cell may be the rest of a number with a comma.
                && (row.text.starts_with('"') && !row.text.contains("\",\"")
                    || row.cells.iter().any(|cell| dates::parse(cell).is_some()))
        };
        !self.headings.is_empty()
            && self.rows.iter().all(has_name)
            && self.rows.iter().any(|row| !row.cell(self.headings.len()).is_empty())
    }

    /// Matches the headings of a whitespace-separated table to its columns. Fails if rows differ in length,
    /// because an empty cell is invisible and would shift the following cells.
    fn align_columns(&mut self) -> Result<()> {
        let width = self.rows.iter().find(|row| row.cells.len() > 1).map_or(0, |row| row.cells.len());
        let is_uneven = |row: &&Row<'_>| row.cells.len() != width && (width, row.cells.len()) != (2, 1);
        if let Some(row) = self.rows.iter().find(is_uneven) {
            return Err(row.error("give all lines the same number of cells, or separate them with commas"));
        }
        let is_split = |pair: &[&str]| pair.iter().all(|heading| headings::is_time(heading));
        if self.headings.len() > width
            && let Some(at) = self.headings.windows(2).position(is_split)
        {
            // The date and the time of day are one cell.
            self.headings.remove(at);
        }
        if self.headings.len() != width && !self.headings.is_empty() {
            if width > 2 || self.headings.iter().skip(1).any(|word| headings::unit(word).is_some()) {
                bail!(
                    "line {}: the cells do not match the headings above: separate both with commas",
                    self.rows[0].number
                );
            }
            self.headings.truncate(1);
        }
        Ok(())
    }
}

fn too_few_rows_error() -> Error {
    anyhow!(
        "at least two lines with a time and a number of clients are needed: the table itself, \
         not the name of a file"
    )
}

/// Returns whether `line` is a `#` comment. An index heading `#` and spreadsheet errors such as `#N/A`,
/// `#REF!` and `####` do not count.
fn is_comment(line: &str) -> bool {
    let line = line.trim_start().trim_start_matches('"');
    let Some(rest) = line.strip_prefix('#') else { return false };
    rest.split_once([',', ';', '\t']).is_none_or(|(first, _)| {
        let first = first.trim_end_matches('"');
        !(first.bytes().all(|byte| byte == b'#')
            || ["N/A", "NV", "REF!", "VALUE!", "NUM!", "NAME?", "DIV/0!"].contains(&first))
    })
}

fn is_json_or_markup(line: &str) -> bool {
    let line = line.trim();
    ["{", "["].contains(&line)
        || ["{\"", "[{", "[[", "<?xml", "<!", "<html"].iter().any(|begin| line.starts_with(begin))
}
