//! Durations written as `90s`, `5m`, `12h`, `7d` or `1m30s`: one or more integers, each followed by a unit.
//! As in Go, `0` needs no unit.

use std::{fmt, str::FromStr, time::Duration};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A duration in whole seconds, written `30s`, `5m`, `12h` or `7d`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(with = "String", extend("format" = "duration")))]
pub struct Span {
    seconds: u64,
}

/// Longest accepted duration in seconds (ten years). The bound prevents overflow when a duration is added to
/// a timestamp.
pub const MAX_SECONDS: u64 = 10 * 365 * 86_400;

/// Regular expression that matches a [`Span`] with units, for use in JSON schemas.
pub const PATTERN: &str = "^([0-9]{1,9}[smhd])+$";

impl Span {
    pub const fn from_secs(seconds: u64) -> Self {
        Self { seconds }
    }

    pub const fn as_secs(self) -> u64 {
        self.seconds
    }

    pub const fn as_millis(self) -> u64 {
        self.seconds * 1000
    }

    pub const fn as_duration(self) -> Duration {
        Duration::from_secs(self.seconds)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, unit) = match self.seconds {
            0 => (0, 's'),
            n if n % 86_400 == 0 => (n / 86_400, 'd'),
            n if n % 3_600 == 0 => (n / 3_600, 'h'),
            n if n % 60 == 0 => (n / 60, 'm'),
            n => (n, 's'),
        };
        write!(f, "{count}{unit}")
    }
}

impl FromStr for Span {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "0" {
            return Ok(Self::from_secs(0));
        }
        let wrong = || {
            format!(
                "`{text}` is not a duration: write a whole number and one of s, m, h, d, such as 90s, 1m30s or 7d"
            )
        };
        let mut parts = text.split_inclusive(|char: char| !char.is_ascii_digit());
        let seconds = parts.try_fold(0, |sum: u64, part| sum.checked_add(parse_component(part)?));
        let seconds = seconds.filter(|_| !text.is_empty()).ok_or_else(wrong)?;
        if seconds > MAX_SECONDS {
            return Err(format!("`{text}` is too long: at most 3650d"));
        }
        Ok(Self { seconds })
    }
}

/// Parses one number with its unit, such as `30m`, into seconds. Returns `None` if it is malformed or
/// overflows.
fn parse_component(part: &str) -> Option<u64> {
    let unit = match part.as_bytes().last()? {
        b's' => 1,
        b'm' => 60,
        b'h' => 3_600,
        b'd' => 86_400,
        _ => return None,
    };
    part[..part.len() - 1].parse::<u64>().ok()?.checked_mul(unit)
}

impl Serialize for Span {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}
