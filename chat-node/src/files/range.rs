//! Parses the `Range` header (RFC 9110, section 14).

use std::ops::Range;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RequestedRange {
    Whole,
    /// A non-empty range within the file.
    Partial(Range<u64>),
    NotSatisfiable,
}

/// Returns the bytes that `header` requests. An invalid header, or one with several ranges, requests the whole file.
pub(crate) fn parse(header: &str, file_bytes: u64) -> RequestedRange {
    match parse_single_range(header, file_bytes) {
        None => RequestedRange::Whole,
        Some(range) if range.is_empty() => RequestedRange::NotSatisfiable,
        Some(range) => RequestedRange::Partial(range),
    }
}

fn parse_single_range(header: &str, file_bytes: u64) -> Option<Range<u64>> {
    match header.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", suffix_bytes) => Some(file_bytes.saturating_sub(suffix_bytes.parse().ok()?)..file_bytes),
        (first, "") => Some(first.parse().ok()?..file_bytes),
        (first, last) => {
            let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
            (first <= last).then(|| first..last.saturating_add(1).min(file_bytes))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{RequestedRange::*, *};

    #[test]
    fn ranges_are_clamped_to_the_file() {
        for (header, expected) in [
            ("bytes=0-0", Partial(0..1)),
            ("bytes=4-", Partial(4..10)),
            ("bytes=4-18446744073709551615", Partial(4..10)),
            ("bytes=-3", Partial(7..10)),
            ("bytes=-30", Partial(0..10)),
            ("bytes=10-", NotSatisfiable),
            ("bytes=-0", NotSatisfiable),
            ("bytes=5-4", Whole),
            ("bytes=0-1,4-5", Whole),
            ("lines=1-2", Whole),
        ] {
            assert_eq!(parse(header, 10), expected, "{header}");
        }
    }
}
