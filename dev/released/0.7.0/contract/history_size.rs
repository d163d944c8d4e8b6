//! The size limit of a room's message history, and its current usage.

use serde::{Deserialize, Serialize};

pub const MIB: u64 = 1 << 20;

/// Default history size limit per channel shard, used if the room does not set `maxBytes`.
pub const DEFAULT_BYTES_PER_SHARD: u64 = 64 * MIB;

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
        Ok(bytes) if bytes <= 1 << 50 => Ok(bytes),
        _ => Err(format!("{text} is too large: write at most 1024Ti")),
    }
}

/// Formats a size as a Kubernetes quantity, rounded up to whole mebibytes.
pub fn format_quantity(bytes: u64) -> String {
    match bytes.div_ceil(MIB) {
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
}

impl HistorySize {
    pub fn rounded(self) -> Self {
        Self { bytes: round_up(self.bytes).min(self.max_bytes), ..self }
    }
}
