//! Compares lists of names, one per line: metrics, conditions, labels, tokens of the chat protocol.

use std::collections::BTreeSet;

/// Returns the lines that were removed.
pub fn removed(released: &str, today: &str) -> Vec<String> {
    let left: BTreeSet<_> = today.lines().collect();
    released.lines().filter(|line| !left.contains(line)).map(|line| format!("{line}: removed")).collect()
}

/// Returns the lines `NAME` or `NAME=VALUE` whose name was removed, or whose value is narrower: a
/// lower number, or a missing character.
pub fn narrower(released: &str, today: &str) -> Vec<String> {
    let split = |line: &'_ str| -> (String, String) {
        let (name, value) = line.split_once('=').unwrap_or((line, ""));
        (name.to_owned(), value.to_owned())
    };
    let today: Vec<_> = today.lines().map(split).collect();
    let mut findings = Vec::new();
    for (name, before) in released.lines().map(split) {
        match today.iter().find(|(now, _)| *now == name) {
            None => findings.push(format!("{name}: removed")),
            Some((_, now)) if !holds(now, &before) => {
                findings.push(format!("{name}: {before} changed to {now}"));
            }
            Some(_) => {}
        }
    }
    findings
}

/// Lists the metrics in a Prometheus text: one line for each metric with its type, and one for each
/// series without its value. Buckets of histograms are omitted, since their bounds may change.
pub fn metrics(text: &str) -> String {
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

/// Returns the string literals of a source file, without those in its tests. Literals with escapes
/// are not supported.
pub fn literals(source: &str) -> impl Iterator<Item = &str> {
    let code = source.split("#[cfg(test)]").next().unwrap_or_default();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.flat_map(|line| line.split('"').skip(1).step_by(2))
}

/// Whether `now` has every character of `before` in the same order, and no lower numbers.
fn holds(now: &str, before: &str) -> bool {
    let mut left = pieces(now).into_iter();
    pieces(before).into_iter().all(|wanted| {
        left.any(|piece| match (wanted, piece) {
            (Piece::Number(wanted), Piece::Number(number)) => number >= wanted,
            (wanted, piece) => wanted == piece,
        })
    })
}

#[derive(Clone, Copy, PartialEq)]
enum Piece {
    Number(u64),
    Other(char),
}

fn pieces(text: &str) -> Vec<Piece> {
    let mut pieces = Vec::new();
    for character in text.chars() {
        match (character.to_digit(10).map(u64::from), pieces.last_mut()) {
            (Some(digit), Some(Piece::Number(number))) => {
                *number = number.saturating_mul(10).saturating_add(digit);
            }
            (Some(digit), _) => pieces.push(Piece::Number(digit)),
            (None, _) => pieces.push(Piece::Other(character)),
        }
    }
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_may_grow() {
        let released = "CHANMODES=beI,k,l,imnst\nMAXLIST=beI:100\nPREFIX=(ov)@+\nWHOX";
        let grown = "CHANMODES=beIq,k,l,Cimnst\nMAXLIST=beI:200\nMONITOR=100\nPREFIX=(ohv)@%+\nWHOX";
        assert!(narrower(released, grown).is_empty(), "{:?}", narrower(released, grown));
        assert_eq!(
            narrower(released, "CHANMODES=beI,k,l,imns\nMAXLIST=beI:99\nPREFIX=(ov)@+"),
            [
                "CHANMODES: beI,k,l,imnst changed to beI,k,l,imns",
                "MAXLIST: beI:100 changed to beI:99",
                "WHOX: removed",
            ]
        );
    }

    #[test]
    fn metrics_are_known_by_type_and_labels() {
        let text = "# HELP a Some.\n# TYPE a counter\na_total{kind=\"x\"} 1\n# TYPE b histogram\nb_sum 0.5\nb_bucket{le=\"1\"} 2\n# EOF\n";
        assert_eq!(metrics(text), "a counter\na_total{kind=\"x\"}\nb histogram\nb_sum\n");
    }

    #[test]
    fn literals_of_comments_and_tests_are_skipped() {
        let source = "// \"Comment\"\nsay(\"Ready\", \"a b\");\n#[cfg(test)]\nsay(\"Test\");";
        assert_eq!(literals(source).collect::<Vec<_>>(), ["Ready", "a b"]);
    }
}
