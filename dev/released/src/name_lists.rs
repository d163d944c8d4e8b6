//! Compares lists with one name per line, such as metrics, conditions, labels and IRC protocol tokens.

use std::collections::BTreeSet;

/// Returns a message for each line of `released` that is missing from `current`.
pub fn removed_lines(released: &str, current: &str) -> Vec<String> {
    let remaining: BTreeSet<_> = current.lines().collect();
    released.lines().filter(|line| !remaining.contains(line)).map(|line| format!("{line}: removed")).collect()
}

/// Compares two lists of `NAME` or `NAME=VALUE` lines, and returns a message for each breaking change.
///
/// Removing a name is a breaking change. So is removing a character from a value, or decreasing a number in
/// it.
pub fn breaking_changes(released: &str, current: &str) -> Vec<String> {
    let split = |line: &'_ str| -> (String, String) {
        let (name, value) = line.split_once('=').unwrap_or((line, ""));
        (name.to_owned(), value.to_owned())
    };
    let current: Vec<_> = current.lines().map(split).collect();
    let mut findings = Vec::new();
    for (name, before) in released.lines().map(split) {
        match current.iter().find(|(now, _)| *now == name) {
            None => findings.push(format!("{name}: removed")),
            Some((_, now)) if !is_compatible_value(now, &before) => {
                findings.push(format!("{name}: {before} changed to {now}"));
            }
            Some(_) => {}
        }
    }
    findings
}

/// Returns the metric names in a Prometheus text exposition, one per line.
///
/// Each metric is listed with its type, and each series with its labels. Histogram buckets are omitted,
/// because their bounds may change.
pub fn metric_names(text: &str) -> String {
    let series =
        |line: &str| Some(line.rsplit_once(' ')?.0.to_owned()).filter(|series| !series.contains("le=\""));
    let names: BTreeSet<_> = text
        .lines()
        .filter_map(|line| match line.strip_prefix("# ") {
            Some(comment) => comment.strip_prefix("TYPE ").map(str::to_owned),
            None => series(line),
        })
        .collect();
    names.into_iter().map(|name| name + "\n").collect()
}

/// Returns the string literals in Rust source code, skipping comment lines and tests.
///
/// Literals that contain escapes are not supported.
pub fn string_literals(source: &str) -> impl Iterator<Item = &str> {
    let code = source.split("#[cfg(test)]").next().unwrap_or_default();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.flat_map(|line| line.split('"').skip(1).step_by(2))
}

/// Returns whether the value `current` is backward compatible with the value `released`.
///
/// `current` must contain all characters of `released` in the same order, and may add others. Numbers in the
/// value may increase.
fn is_compatible_value(current: &str, released: &str) -> bool {
    let mut remaining = tokenize(current).into_iter();
    tokenize(released).into_iter().all(|wanted| {
        remaining.any(|token| match (wanted, token) {
            (Token::Number(wanted), Token::Number(number)) => number >= wanted,
            (wanted, token) => wanted == token,
        })
    })
}

#[derive(Clone, Copy, PartialEq)]
enum Token {
    Number(u64),
    Char(char),
}

fn tokenize(text: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    for character in text.chars() {
        match (character.to_digit(10).map(u64::from), tokens.last_mut()) {
            (Some(digit), Some(Token::Number(number))) => {
                *number = number.saturating_mul(10).saturating_add(digit);
            }
            (Some(digit), _) => tokens.push(Token::Number(digit)),
            (None, _) => tokens.push(Token::Char(character)),
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_may_grow() {
        let released = "CHANMODES=beI,k,l,imnst\nMAXLIST=beI:100\nPREFIX=(ov)@+\nWHOX";
        let grown = "CHANMODES=beIq,k,l,Cimnst\nMAXLIST=beI:200\nMONITOR=100\nPREFIX=(ohv)@%+\nWHOX";
        assert!(breaking_changes(released, grown).is_empty(), "{:?}", breaking_changes(released, grown));
        assert_eq!(
            breaking_changes(released, "CHANMODES=beI,k,l,imns\nMAXLIST=beI:99\nPREFIX=(ov)@+"),
            [
                "CHANMODES: beI,k,l,imnst changed to beI,k,l,imns",
                "MAXLIST: beI:100 changed to beI:99",
                "WHOX: removed",
            ]
        );
    }

    #[test]
    fn metrics_are_listed_with_type_and_labels() {
        let text = "# HELP a Some.\n# TYPE a counter\na_total{kind=\"x\"} 1\n# TYPE b histogram\nb_sum 0.5\nb_bucket{le=\"1\"} 2\n# EOF\n";
        assert_eq!(metric_names(text), "a counter\na_total{kind=\"x\"}\nb histogram\nb_sum\n");
    }

    #[test]
    fn literals_of_comments_and_tests_are_skipped() {
        let source = "// \"Comment\"\nsay(\"Ready\", \"a b\");\n#[cfg(test)]\nsay(\"Test\");";
        assert_eq!(string_literals(source).collect::<Vec<_>>(), ["Ready", "a b"]);
    }
}
