//! Wall-clock time in the format of the protocol: `2026-01-01T00:00:00.000Z` (IRCv3 server-time).

use std::fmt;
use std::str::FromStr;

use jiff::{
    SignedDuration,
    civil::{Date, DateTime},
};
use thiserror::Error;

/// Milliseconds since 1970-01-01T00:00:00Z, not counting leap seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UnixMillis(pub u64);

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Latest time that can be formatted with a four-digit year: 9999-12-31T23:59:59.999Z.
const MAX_TIME_MS: u64 = 253_402_300_799_999;

/// The error returned when a string is not a valid `server-time` timestamp.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("not a time of the form YYYY-MM-DDThh:mm:ss.sssZ")]
pub struct ParseTimeError;

impl UnixMillis {
    /// Returns the Unix time in whole seconds, as used in the numerics 317, 329 and 333.
    pub const fn seconds(self) -> u64 {
        self.0 / 1000
    }
}

/// Formats the time as an IRCv3 `server-time` timestamp. Times after the year 9999 are clamped to the end of
/// that year.
impl fmt::Display for UnixMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.0.min(MAX_TIME_MS);
        // Add whole seconds, for which jiff needs no 128-bit arithmetic.
        let time = EPOCH + SignedDuration::from_secs((ms / 1000).cast_signed());
        write!(f, "{time}.{:03}Z", ms % 1000)
    }
}

/// Parses a `server-time` timestamp.
///
/// The fraction of a second is optional, may have any length, and is truncated to milliseconds. A leap second
/// (`:60`) is parsed as the following second.
impl FromStr for UnixMillis {
    type Err = ParseTimeError;

    fn from_str(text: &str) -> Result<Self, ParseTimeError> {
        let (head, zone) = text.as_bytes().split_at_checked(19).ok_or(ParseTimeError)?;
        let pattern = b"dddd-dd-ddTdd:dd:dd";
        let shaped =
            |(byte, want): (&u8, &u8)| if *want == b'd' { byte.is_ascii_digit() } else { byte == want };
        if !head.iter().zip(pattern).all(shaped) {
            return Err(ParseTimeError);
        }
        let fraction = match zone.strip_suffix(b"Z").ok_or(ParseTimeError)? {
            [] => &[][..],
            [b'.', digits @ ..] if !digits.is_empty() && digits.iter().all(u8::is_ascii_digit) => digits,
            _ => return Err(ParseTimeError),
        };
        let milli = (0..3).fold(0, |value, place| {
            value * 10 + u64::from(fraction.get(place).map_or(0, |digit| digit - b'0'))
        });
        let date: Date = text[..10].parse().map_err(|_| ParseTimeError)?;
        let midnight =
            u64::try_from(date.duration_since(EPOCH.date()).as_secs()).map_err(|_| ParseTimeError)?;
        let number = |at: usize| u64::from(head[at] - b'0') * 10 + u64::from(head[at + 1] - b'0');
        let (hour, minute, second) = (number(11), number(14), number(17));
        if hour > 23 || minute > 59 || second > 60 {
            return Err(ParseTimeError);
        }
        Ok(Self((midnight + hour * 3600 + minute * 60 + second) * 1000 + milli))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_times() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_767_225_600_000, "2026-01-01T00:00:00.000Z"),
            (1_234_567_890_123, "2009-02-13T23:31:30.123Z"),
            (4_107_542_399_999, "2100-02-28T23:59:59.999Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (MAX_TIME_MS, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(UnixMillis(ms).to_string(), text);
            assert_eq!(text.parse(), Ok(UnixMillis(ms)));
        }
        assert_eq!(UnixMillis(u64::MAX).to_string(), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn fractions_of_any_length() {
        for (text, ms) in [
            ("1970-01-01T00:00:01Z", 1000),
            ("1970-01-01T00:00:01.5Z", 1500),
            ("1970-01-01T00:00:01.123456Z", 1123),
            ("1970-01-01T00:00:60.000Z", 60_000),
        ] {
            assert_eq!(text.parse(), Ok(UnixMillis(ms)), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in [
            "",
            "*",
            "2026-01-01",
            "2026-01-01T00:00:00.000",
            "2026-01-01T00:00:00.Z",
            "2026-01-01 00:00:00.000Z",
            "2026-13-01T00:00:00.000Z",
            "2026-00-01T00:00:00.000Z",
            "2026-02-29T00:00:00.000Z",
            "2026-01-01T24:00:00.000Z",
            "1969-12-31T23:59:59.999Z",
            "+026-01-01T00:00:00.000Z",
            "2026-01-01T00:00:00.000é",
        ] {
            assert_eq!(text.parse::<UnixMillis>(), Err(ParseTimeError), "{text}");
        }
    }
}
