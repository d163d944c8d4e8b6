//! Splits a text into lines, and a line into cells.

use super::{dates, numbers, sample, times};

/// Separator value that indicates a table whose columns are separated by any amount of whitespace.
pub(super) const WHITESPACE_SEPARATOR: char = ' ';
/// Candidate cell separators, in order of preference. The comma ranks below tab and semicolon because it also
/// occurs inside numbers.
const SEPARATORS: [char; 5] = ['\t', ';', ',', '|', WHITESPACE_SEPARATOR];
/// Maximum number of lines that a quoted cell may span. A quote that is not closed within this limit is
/// treated as literal text.
const MAX_CELL_LINES: usize = 10;
/// Maximum number of words in a date, as in `Sat Jan 31 2026 6:00 PM UTC`.
const MAX_DATE_WORDS: usize = 7;

/// Splits `csv` into rows, and returns each row with its line number. Skips lines without data, such as blank
/// lines.
///
/// A row spans several lines if a quoted cell contains line breaks.
pub(super) fn split_rows(csv: &str) -> Vec<(usize, &str)> {
    let mut lines = Vec::new();
    let mut rest = csv;
    let mut number = 1;
    while !rest.is_empty() {
        let RowExtent { end, line_count } = measure_first_row(rest);
        // Concatenated files contain one byte-order mark each, and legacy tools end a file with Ctrl-Z.
        let text = rest[..end].trim_matches(['\u{feff}', '\u{1a}']);
        if !is_blank_or_boilerplate(text) {
            lines.push((number, text));
        }
        rest = skip_line_break(&rest[end..]);
        number += line_count;
    }
    lines
}

fn skip_line_break(text: &str) -> &str {
    text.strip_prefix("\r\n").or_else(|| text.get(1..)).unwrap_or_default()
}

/// The size of a CSV row, in bytes and in lines.
struct RowExtent {
    /// Byte offset at which the row ends, excluding its final line break.
    end: usize,
    line_count: usize,
}

/// Returns the size of the first CSV row in `text`. A row spans several lines if a quoted cell contains line
/// breaks.
fn measure_first_row(text: &str) -> RowExtent {
    let line_len =
        |text: &str| text.bytes().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(text.len());
    let has_unpaired_quote = |text: &str| text.bytes().filter(|byte| *byte == b'"').count() % 2 == 1;
    let (first_line, mut rest) = text.split_at(line_len(text));
    let opens_cell = |(at, _): (usize, _)| at == 0 || text[..at].ends_with([',', ';', '\t']);
    if has_unpaired_quote(first_line) && first_line.match_indices('"').any(opens_cell) {
        for line_count in 2..=MAX_CELL_LINES {
            rest = skip_line_break(rest);
            let (next, after) = rest.split_at(line_len(rest));
            if has_unpaired_quote(next) {
                let closes_cell =
                    |(_, tail): (_, &str)| tail.is_empty() || tail.starts_with([',', ';', '\t', '"']);
                if next.split_once('"').is_some_and(closes_cell) {
                    return RowExtent { end: text.len() - after.len(), line_count };
                }
                break;
            }
            rest = after;
        }
    }
    RowExtent { end: first_line.len(), line_count: 1 }
}

/// Returns whether `line` is blank, a horizontal rule, or boilerplate around a table.
///
/// Excel, database clients and Windows `typeperf` write such boilerplate.
fn is_blank_or_boilerplate(line: &str) -> bool {
    let line = line.trim().trim_start_matches("```csv");
    let is_count =
        |text: &str| text.split_once(" row").is_some_and(|(count, _)| count.parse::<u64>().is_ok());
    let is_blank_or_rule = line.chars().all(|char| char.is_whitespace() || ",;\"|-+=:`".contains(char));
    let is_excel_separator_hint = line.trim_start_matches('"').starts_with("sep=");
    let is_row_count_footer = line.ends_with(')') && line.strip_prefix('(').is_some_and(is_count);
    let is_typeperf_footer =
        ["Exiting, please wait...", "The command completed successfully."].contains(&line);
    is_blank_or_rule || is_excel_separator_hint || is_row_count_footer || is_typeperf_footer
}

/// Detects the cell separator by choosing the candidate that splits the most lines into a time and a number.
pub(super) fn detect_separator(lines: &[(usize, &str)]) -> char {
    let score = |separator: &char| -> usize {
        let score_line = |(_, text): &(usize, &str)| {
            let cells = split(text, *separator);
            let is_recognized = |cell: &&str| {
                numbers::is_number(cell) || numbers::is_missing_value(cell) || times::is_time(cell)
            };
            if has_time_and_number(&cells) { 2 + usize::from(cells.iter().all(is_recognized)) } else { 0 }
        };
        sample(lines).map(score_line).sum()
    };
    let scores = SEPARATORS.map(|separator| (score(&separator), separator));
    let best = scores.into_iter().rev().max_by_key(|(score, _)| *score).filter(|(score, _)| *score > 0);
    let last = lines.last().map_or("", |(_, text)| text.trim());
    let splitting_last_line = || SEPARATORS.into_iter().find(|separator| split(last, *separator).len() > 1);
    best.map(|(_, separator)| separator).or_else(splitting_last_line).unwrap_or(',')
}

pub(super) fn has_time_and_number(cells: &[&str]) -> bool {
    let has_number_in_other_cell =
        |time| cells.iter().enumerate().any(|(at, cell)| at != time && numbers::is_number(cell));
    // Two time cells are enough to check: if the first is the only number, it pairs with the second.
    (0..cells.len()).filter(|at| times::is_time(cells[*at])).take(2).any(has_number_in_other_cell)
}

/// Splits a line into cells and removes their quotes.
pub(super) fn split(line: &str, separator: char) -> Vec<&str> {
    if separator == WHITESPACE_SEPARATOR {
        return split_at_whitespace(line);
    }
    let without_outer_pipes = || line.trim().strip_prefix('|')?.strip_suffix('|');
    let line = if separator == '|' { without_outer_pipes().unwrap_or(line) } else { line };
    let mut is_quoted = false;
    let ends_cell = |char| {
        is_quoted ^= char == '"';
        char == separator && !is_quoted
    };
    line.split(ends_cell).map(unquote).collect()
}

/// Strips whitespace and quotes from a cell.
///
/// Also handles `="120"` and `'120`, which spreadsheets use to prevent type conversion.
fn unquote(cell: &str) -> &str {
    let cell = cell.trim();
    cell.strip_prefix("=\"").unwrap_or(cell).trim_matches(['"', '\'']).trim()
}

/// Splits a line into cells at whitespace.
///
/// A date of several words stays in one cell. So does a word followed by a unit, such as `1.25 K` or
/// `time (s)`.
fn split_at_whitespace(line: &str) -> Vec<&str> {
    let mut words: Vec<(usize, usize)> = Vec::new();
    let mut is_quoted = false;
    let mut begin = 0;
    for (at, char) in line.char_indices() {
        is_quoted ^= char == '"';
        if matches!(char, ' ' | '\t') && !is_quoted {
            words.extend((begin < at).then_some((begin, at)));
            begin = at + 1;
        }
    }
    words.extend((begin < line.len()).then_some((begin, line.len())));
    let mut cells = Vec::new();
    let mut rest = &words[..];
    while let [(begin, _), others @ ..] = rest {
        let text = |count: usize| &line[*begin..rest[count - 1].1];
        let is_date = |count: &usize| dates::parse(text(*count)).is_some();
        let is_unit = |(begin, end): &(usize, usize)| {
            let word = &line[*begin..*end];
            word.starts_with(['(', '[']) || word.eq_ignore_ascii_case("k")
        };
        let count = (2..=rest.len().min(MAX_DATE_WORDS)).rev().find(is_date);
        let count = count.unwrap_or(1 + usize::from(others.first().is_some_and(is_unit)));
        cells.push(unquote(text(count)));
        rest = &rest[count..];
    }
    cells
}
