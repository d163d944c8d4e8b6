//! Splits a text into lines, and a line into cells.

use super::{dates, numbers, sample, times};

/// The separator of tables that are aligned with blanks.
pub(super) const BLANKS: char = ' ';
/// Commas come after tabs and semicolons, since numbers have them too.
const SEPARATORS: [char; 5] = ['\t', ';', ',', '|', BLANKS];
/// A quote that is not closed within so many lines is a part of the text.
const LINES_OF_A_CELL: usize = 10;
/// As in `Sat Jan 31 2026 6:00 PM UTC`.
const WORDS_OF_A_DATE: usize = 7;

/// The lines that say something, with their numbers. A cell in quotes may have line breaks.
pub(super) fn lines(csv: &str) -> Vec<(usize, &str)> {
    let mut lines = Vec::new();
    let (mut rest, mut number) = (csv, 1);
    while !rest.is_empty() {
        let (end, count) = end_of_row(rest);
        // Files that were joined have a byte-order mark each, and old programs end with Ctrl-Z.
        let text = rest[..end].trim_matches(['\u{feff}', '\u{1a}']);
        if !is_decoration(text) {
            lines.push((number, text));
        }
        (rest, number) = (after_break(&rest[end..]), number + count);
    }
    lines
}

fn after_break(text: &str) -> &str {
    text.strip_prefix("\r\n").or_else(|| text.get(1..)).unwrap_or_default()
}

/// Where the first row ends, and how many lines it has.
fn end_of_row(text: &str) -> (usize, usize) {
    let line = |text: &str| text.bytes().position(|byte| matches!(byte, b'\n' | b'\r')).unwrap_or(text.len());
    let is_odd = |text: &str| text.bytes().filter(|byte| *byte == b'"').count() % 2 == 1;
    let first = line(text);
    let opens = |(at, _): (usize, _)| at == 0 || text[..at].ends_with([',', ';', '\t']);
    if is_odd(&text[..first]) && text[..first].match_indices('"').any(opens) {
        let mut rest = &text[first..];
        for count in 2..=LINES_OF_A_CELL {
            rest = after_break(rest);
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

/// Empty lines, rules, and what Excel, databases and typeperf write around a table.
fn is_decoration(line: &str) -> bool {
    let line = line.trim().trim_start_matches("```csv");
    let is_count =
        |text: &str| text.split_once(" row").is_some_and(|(count, _)| count.parse::<u64>().is_ok());
    line.chars().all(|char| char.is_whitespace() || ",;\"|-+=:`".contains(char))
        || line.trim_start_matches('"').starts_with("sep=")
        || (line.ends_with(')') && line.strip_prefix('(').is_some_and(is_count))
        || ["Exiting, please wait...", "The command completed successfully."].contains(&line)
}

/// The separator that gives most lines a time and a number.
pub(super) fn separator(lines: &[(usize, &str)]) -> char {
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
    // With two times, one that is a number has the other beside it.
    (0..cells.len()).filter(|at| times::is_time(cells[*at])).take(2).any(has_number_beside)
}

/// The cells of a line, without their quotes.
pub(super) fn split(line: &str, separator: char) -> Vec<&str> {
    if separator == BLANKS {
        return words(line);
    }
    let framed = || line.trim().strip_prefix('|')?.strip_suffix('|');
    let line = if separator == '|' { framed().unwrap_or(line) } else { line };
    let mut is_quoted = false;
    let ends_cell = |char| {
        is_quoted ^= char == '"';
        char == separator && !is_quoted
    };
    line.split(ends_cell).map(unquoted).collect()
}

/// Spreadsheets keep a cell from being converted by `="120"` or `'120`.
fn unquoted(cell: &str) -> &str {
    let cell = cell.trim();
    cell.strip_prefix("=\"").unwrap_or(cell).trim_matches(['"', '\'']).trim()
}

/// The cells between blanks. The words of a date stay together, and a unit with what it follows.
fn words(line: &str) -> Vec<&str> {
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
        let count = (2..=rest.len().min(WORDS_OF_A_DATE)).rev().find(is_date);
        let count = count.unwrap_or(1 + usize::from(others.first().is_some_and(is_unit)));
        cells.push(unquoted(text(count)));
        rest = &rest[count..];
    }
    cells
}
