//! Splits a text into lines, and a line into cells.

use super::{dates, numbers, sample, times};

/// Separator value that stands for a table whose columns are aligned with whitespace.
pub(super) const WHITESPACE: char = ' ';
/// Candidate cell separators, in order of preference. The comma ranks below tab and semicolon because it also
/// occurs inside numbers.
const SEPARATORS: [char; 5] = ['\t', ';', ',', '|', WHITESPACE];
/// Maximum number of lines that a quoted cell may span. A quote that is not closed by then is treated as
/// literal text.
const MAX_CELL_LINES: usize = 10;
/// Maximum number of words in a date, as in `Sat Jan 31 2026 6:00 PM UTC`.
const MAX_DATE_WORDS: usize = 7;

/// Splits `csv` into rows with their line numbers, skipping blank and decorative lines. A row spans several
/// lines if a quoted cell contains line breaks.
pub(super) fn lines(csv: &str) -> Vec<(usize, &str)> {
    let mut lines = Vec::new();
    let (mut rest, mut number) = (csv, 1);
    while !rest.is_empty() {
        let (end, count) = end_of_row(rest);
        // Concatenated files contain one byte-order mark each, and legacy tools end a file with Ctrl-Z.
        let text = rest[..end].trim_matches(['\u{feff}', '\u{1a}']);
        if !is_decoration(text) {
            lines.push((number, text));
        }
        rest = skip_line_break(&rest[end..]);
        number += count;
    }
    lines
}

fn skip_line_break(text: &str) -> &str {
    text.strip_prefix("\r\n").or_else(|| text.get(1..)).unwrap_or_default()
}

/// Returns the byte offset at which the first row of `text` ends, and the number of lines that the row spans.
fn end_of_row(text: &str) -> (usize, usize) {
    let line = |text: &str| text.bytes().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(text.len());
    let is_odd = |text: &str| text.bytes().filter(|byte| *byte == b'"').count() % 2 == 1;
    let first = line(text);
    let opens = |(at, _): (usize, _)| at == 0 || text[..at].ends_with([',', ';', '\t']);
    if is_odd(&text[..first]) && text[..first].match_indices('"').any(opens) {
        let mut rest = &text[first..];
        for count in 2..=MAX_CELL_LINES {
            rest = skip_line_break(rest);
            let (next, after) = rest.split_at(line(rest));
            if is_odd(next) {
                let closes =
                    |(_, tail): (_, &str)| tail.is_empty() || tail.starts_with([',', ';', '\t', '"']);
                if next.split_once('"').is_some_and(closes) {
                    return (text.len() - after.len(), count);
                }
                break;
            }
            rest = after;
        }
    }
    (first, 1)
}

/// Returns whether `line` carries no data: it is blank, a horizontal rule, or boilerplate that Excel,
/// database clients or typeperf write around a table.
fn is_decoration(line: &str) -> bool {
    let line = line.trim().trim_start_matches("```csv");
    let is_count =
        |text: &str| text.split_once(" row").is_some_and(|(count, _)| count.parse::<u64>().is_ok());
    line.chars().all(|char| char.is_whitespace() || ",;\"|-+=:`".contains(char))
        || line.trim_start_matches('"').starts_with("sep=")
        || (line.ends_with(')') && line.strip_prefix('(').is_some_and(is_count))
        || ["Exiting, please wait...", "The command completed successfully."].contains(&line)
}

/// Detects the cell separator by choosing the candidate that splits the most lines into a time and a number.
pub(super) fn detect_separator(lines: &[(usize, &str)]) -> char {
    let score = |separator: &char| -> usize {
        let of_line = |(_, text): &(usize, &str)| {
            let cells = split(text, *separator);
            let is_known =
                |cell: &&str| numbers::is_number(cell) || numbers::is_gap(cell) || times::is_time(cell);
            if has_time_and_number(&cells) { 2 + usize::from(cells.iter().all(is_known)) } else { 0 }
        };
        sample(lines).map(of_line).sum()
    };
    let scores = SEPARATORS.map(|separator| (score(&separator), separator));
    let best = scores.into_iter().rev().max_by_key(|(score, _)| *score).filter(|(score, _)| *score > 0);
    let last = lines.last().map_or("", |(_, text)| text.trim());
    let splits = || SEPARATORS.into_iter().find(|separator| split(last, *separator).len() > 1);
    best.map(|(_, separator)| separator).or_else(splits).unwrap_or(',')
}

pub(super) fn has_time_and_number(cells: &[&str]) -> bool {
    let has_number_beside =
        |time| cells.iter().enumerate().any(|(at, cell)| at != time && numbers::is_number(cell));
    // Two time cells are enough to check: if the first is the only number, it pairs with the second.
    (0..cells.len()).filter(|at| times::is_time(cells[*at])).take(2).any(has_number_beside)
}

/// Splits a line into cells and removes their quotes.
pub(super) fn split(line: &str, separator: char) -> Vec<&str> {
    if separator == WHITESPACE {
        return split_at_whitespace(line);
    }
    let framed = || line.trim().strip_prefix('|')?.strip_suffix('|');
    let line = if separator == '|' { framed().unwrap_or(line) } else { line };
    let mut is_quoted = false;
    let ends_cell = |char| {
        is_quoted ^= char == '"';
        char == separator && !is_quoted
    };
    line.split(ends_cell).map(unquote).collect()
}

/// Strips whitespace and quotes from a cell, including the forms `="120"` and `'120` that spreadsheets use to
/// prevent type conversion.
fn unquote(cell: &str) -> &str {
    let cell = cell.trim();
    cell.strip_prefix("=\"").unwrap_or(cell).trim_matches(['"', '\'']).trim()
}

/// Splits a line into cells at whitespace. The words of a date form one cell, and a unit stays with the
/// preceding word.
fn split_at_whitespace(line: &str) -> Vec<&str> {
    let mut words: Vec<(usize, usize)> = Vec::new();
    let (mut is_quoted, mut begin) = (false, 0);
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
