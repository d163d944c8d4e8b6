//! Extracts the headings and rows of a table from text, skipping titles and comments.

use anyhow::{Error, Result, anyhow, bail, ensure};

use super::{
    cells::{self, WHITESPACE_SEPARATOR},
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
    pub(super) line_number: usize,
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
            self.line_number,
            excerpt(self.text)
        )
    }

    fn non_empty_cell_count(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }

    /// Returns whether this row looks like data rather than a title or header.
    ///
    /// A row with a malformed time counts as data, so that it is reported instead of skipped.
    fn is_data(&self) -> bool {
        let first = self.cell(0);
        let has_malformed_time = || {
            first.starts_with(|first: char| first.is_ascii_digit())
                && self.cells.iter().skip(1).any(|cell| numbers::is_number(cell))
        };
        !headings::is_time(first)
            && (times::is_time(first) || cells::has_time_and_number(&self.cells) || has_malformed_time())
    }

    fn could_be_headings(&self) -> bool {
        let is_value = |cell: &&str| numbers::is_number(cell) || times::is_time(cell);
        // A single non-empty cell is a title, unless it follows an unnamed first column.
        let is_title = self.non_empty_cell_count() <= 1 && !self.cell(0).is_empty();
        let has_heading_text = || headings::is_time(self.cell(0)) || !self.cells.iter().any(is_value);
        self.cells.len() > 1 && !is_title && has_heading_text()
    }
}

impl<'a> Table<'a> {
    pub(super) fn parse(csv: &'a str, notes: &mut Vec<String>) -> Result<Self> {
        let (comments, lines): (Vec<_>, Vec<_>) =
            cells::split_rows(csv).into_iter().partition(|(_, text)| is_comment(text));
        ensure!(
            !lines.first().is_some_and(|(_, text)| is_json_or_markup(text)),
            "the data is JSON or markup, but must be lines with a time and a number of clients: export the data as CSV"
        );
        let separator = cells::detect_separator(&lines);
        let row = |(line_number, text)| Row { line_number, text, cells: cells::split(text, separator) };
        let mut rows: Vec<_> = lines.into_iter().map(row).collect();

        // A date alone above the headings is a title.
        let is_title = |at: usize| {
            rows[at].non_empty_cell_count() == 1 && rows.get(at + 1).is_some_and(|next| !next.is_data())
        };
        let first_data_row =
            (0..rows.len()).find(|at| rows[*at].is_data() && !is_title(*at)).unwrap_or(rows.len().min(1));
        // Rows between the headings and the first valid row belong to the table, so they are rejected later
        // instead of being skipped.
        let body_start = rows[..first_data_row]
            .iter()
            .rposition(Row::could_be_headings)
            .map_or(first_data_row, |at| at + 1);
        let mut titles: Vec<_> = rows.drain(..body_start).collect();
        let [first, _, ..] = &rows[..] else { return Err(too_few_rows_error()) };
        let width = first.cells.len();
        // A whitespace-separated table with two columns may have a single heading.
        let allows_single_heading = separator == WHITESPACE_SEPARATOR && width == 2;
        let heading = titles.pop_if(|row| row.cells.len() > 1 || allows_single_heading).or_else(|| {
            // NumPy and gnuplot write the headings in a comment.
            let (number, text) = comments.iter().rfind(|(number, _)| *number < first.line_number)?;
            let row = row((*number, text.trim_start().trim_start_matches('#')));
            let has_known_heading =
                row.cells.iter().any(|cell| headings::is_time(cell) || headings::is_clients(cell));
            (row.cells.len() == width && (has_known_heading || separator != WHITESPACE_SEPARATOR))
                .then_some(row)
        });
        if let Some(last) = titles.last() {
            notes.push(format!("The text above the table, up to line {}, was skipped.", last.line_number));
        }
        let headings = heading.map(|row| row.cells).unwrap_or_default();
        // Concatenated exports repeat their header row.
        rows.retain(|row| row.cells != headings);
        if rows.len() < 2 {
            return Err(too_few_rows_error());
        }
        let mut table = Self { separator, headings, rows };
        if table.has_unlabeled_row_numbers() {
            table.headings.insert(0, "");
        }
        if separator == WHITESPACE_SEPARATOR {
            table.align_columns()?;
        }
        Ok(table)
    }

    pub(super) fn heading(&self, column: usize) -> &'a str {
        self.headings.get(column).unwrap_or(&"")
    }

    /// Returns whether each row starts with a row number that has no column heading. R and pandas can export
    /// tables in this form.
    fn has_unlabeled_row_numbers(&self) -> bool {
        let starts_with_row_number = |row: &Row<'_>| {
            let has_extra_cell = row.cells.len() == self.headings.len() + 1;
            // Without one of these two indications, the extra cell may be the rest of a number with a comma.
            let quotes_only_row_number = || row.text.starts_with('"') && !row.text.contains("\",\"");
            let has_date = || row.cells.iter().any(|cell| dates::parse(cell).is_some());
            has_extra_cell && row.cell(0).parse::<u32>().is_ok() && (quotes_only_row_number() || has_date())
        };
        let has_value_in_last_cell = |row: &Row<'_>| !row.cell(self.headings.len()).is_empty();
        !self.headings.is_empty()
            && self.rows.iter().all(starts_with_row_number)
            && self.rows.iter().any(has_value_in_last_cell)
    }

    /// Matches the headings of a whitespace-separated table to its columns.
    ///
    /// Fails if the rows have different numbers of cells, because an empty cell would silently shift the
    /// cells after it.
    fn align_columns(&mut self) -> Result<()> {
        let width = self.rows.iter().find(|row| row.cells.len() > 1).map_or(0, |row| row.cells.len());
        let has_wrong_width = |row: &&Row<'_>| {
            let is_missing_value = width == 2 && row.cells.len() == 1;
            row.cells.len() != width && !is_missing_value
        };
        if let Some(row) = self.rows.iter().find(has_wrong_width) {
            return Err(row.error("give all lines the same number of cells, or separate them with commas"));
        }
        let are_time_headings = |pair: &[&str]| pair.iter().all(|heading| headings::is_time(heading));
        if self.headings.len() > width
            && let Some(at) = self.headings.windows(2).position(are_time_headings)
        {
            // The date and the time of day are one cell.
            self.headings.remove(at);
        }
        if self.headings.len() != width && !self.headings.is_empty() {
            if width > 2
                || self.headings.iter().skip(1).any(|word| headings::time_unit_seconds(word).is_some())
            {
                bail!(
                    "line {}: the number of cells does not match the number of headings: separate cells and headings with commas",
                    self.rows[0].line_number
                );
            }
            self.headings.truncate(1);
        }
        Ok(())
    }
}

fn too_few_rows_error() -> Error {
    anyhow!(
        "the load needs at least two lines, each with a time and a number of clients. Provide the CSV data itself, \
         not the name of a file"
    )
}

/// Returns whether `line` is a comment that starts with `#`.
///
/// A column heading `#` and spreadsheet errors such as `#N/A`, `#REF!` and `####` are not comments.
fn is_comment(line: &str) -> bool {
    let line = line.trim_start().trim_start_matches('"');
    let Some(rest) = line.strip_prefix('#') else { return false };
    rest.split_once([',', ';', '\t']).is_none_or(|(first, _)| {
        let first = first.trim_end_matches('"');
        let is_only_hashes = first.bytes().all(|byte| byte == b'#');
        let is_spreadsheet_error =
            ["N/A", "NV", "REF!", "VALUE!", "NUM!", "NAME?", "DIV/0!"].contains(&first);
        !is_only_hashes && !is_spreadsheet_error
    })
}

fn is_json_or_markup(line: &str) -> bool {
    let line = line.trim();
    ["{", "["].contains(&line)
        || ["{\"", "[{", "[[", "<?xml", "<!", "<html"].iter().any(|begin| line.starts_with(begin))
}
