//! The size limit of a room's message history, and its current usage.

use serde::{Deserialize, Serialize};

pub const MIB: u64 = 1 << 20;

/// The highest size limit, which means no limit.
pub const UNLIMITED_BYTES: u64 = 1 << 50;

/// Regular expression that matches the sizes accepted by [`parse`], for use in JSON schemas.
pub const PATTERN: &str = r"^[0-9]{1,15}(\.[0-9]{1,3})? ?([kKMGT]i?)?B?$";

/// Parses a history size limit such as `512Mi`, `1.5Gi` or `2GB` into bytes.
pub fn parse(text: &str) -> Result<u64, String> {
    let wrong =
        || format!("`{text}` is not a size: write a number and one of Mi, Gi, Ti, M, G, T, such as 512Mi");
    let (number, unit) =
        text.split_at(text.find(|char: char| !char.is_ascii_digit() && char != '.').unwrap_or(text.len()));
    let unit = unit.trim_start();
    let unit = unit.strip_suffix('B').unwrap_or(unit);
    let (base, letter): (u128, _) = unit
        .strip_suffix('i')
        .filter(|letter| !letter.is_empty())
        .map_or((1000, unit), |letter| (1024, letter));
    let power = match letter {
        "" => 0,
        "k" | "K" => 1,
        "M" => 2,
        "G" => 3,
        "T" => 4,
        _ => return Err(wrong()),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let thousandths = format!("{whole}{fraction:0<3}").parse::<u64>().ok();
    let thousandths = thousandths.filter(|_| !whole.is_empty() && fraction.len() <= 3).ok_or_else(wrong)?;
    match u64::try_from(u128::from(thousandths) * base.pow(power) / 1000) {
        // Most likely the unit is missing.
        Ok(..1_000_000) => Err(format!("{text} is too small: write at least 1Mi")),
        Ok(bytes) if bytes <= UNLIMITED_BYTES => Ok(bytes),
        _ => Err(format!("{text} is too large: write at most 1024Ti")),
    }
}

/// Formats a size as a Kubernetes quantity, rounded up to whole mebibytes.
pub fn format_quantity(bytes: u64) -> String {
    match bytes.div_ceil(MIB) {
        mib if mib > 0 && mib.is_multiple_of(1024 * 1024) => format!("{}Ti", mib / (1024 * 1024)),
        mib if mib > 0 && mib.is_multiple_of(1024) => format!("{}Gi", mib / 1024),
        mib => format!("{mib}Mi"),
    }
}

/// Rounds a size up to two significant digits in mebibytes, so that the reported size does not change with
/// every message.
pub fn round_up(bytes: u64) -> u64 {
    let mib = bytes.div_ceil(MIB);
    mib.next_multiple_of(10_u64.pow(mib.checked_ilog10().unwrap_or(0).saturating_sub(1))).saturating_mul(MIB)
}

/// The size of a room's message history and its limit, as reported by one node.
///
/// A message's size includes its names and tags, plus 160 bytes of overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HistorySize {
    pub bytes: u64,
    /// The size limit currently in effect, in bytes. It is divided equally among the channel shards.
    pub max_bytes: u64,
    /// Number of shards that have reached their share of the size limit. In these shards, new messages evict
    /// old ones even if the age and count limits have not been reached.
    pub full_shards: u16,
    /// The value of `maxMessages`, if that limit has removed a message within the last day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reached_max_messages: Option<u32>,
}

impl HistorySize {
    pub fn rounded(self) -> Self {
        Self { bytes: round_up(self.bytes).min(self.max_bytes), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_size_notations_are_parsed() {
        for (written, bytes) in [
            ("512Mi", 512 * MIB),
            ("1.5Gi", 1536 * MIB),
            ("2 GiB", 2048 * MIB),
            ("2GB", 2_000_000_000),
            ("1048576", MIB),
        ] {
            assert_eq!(parse(written), Ok(bytes), "{written}");
        }
        for (written, problem) in [
            ("512", "too small"),
            ("0", "too small"),
            ("999999999999999Ti", "too large"),
            ("", "not a size"),
            ("Gi", "not a size"),
            ("1.2.3Gi", "not a size"),
            ("-1Gi", "not a size"),
            ("512m", "not a size"),
            ("9999999i", "not a size"),
        ] {
            assert!(parse(written).is_err_and(|message| message.contains(problem)), "{written}");
        }
    }

    #[test]
    fn sizes_are_shown_with_two_digits() {
        let shown = |bytes| {
            format_quantity(
                HistorySize { bytes, max_bytes: 2048 * MIB, ..HistorySize::default() }.rounded().bytes,
            )
        };
        assert_eq!(
            [0, 1, 99 * MIB, 101 * MIB, 2047 * MIB].map(shown),
            ["0Mi", "1Mi", "99Mi", "110Mi", "2Gi"]
        );
    }
}
