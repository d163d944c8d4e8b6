//! Message ids: `<stream>-<position>`, where a stream is `<shard>.<lineage>`. An example is
//! `3.0-1234`.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

/// Identifies a stream of events by its shard and by the generation (lineage) of that shard's log. A new
/// generation starts whenever log entries may have been lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    pub shard: u32,
    pub lineage: u32,
}

/// An IRC message ID (`msgid`). It consists of the ID of an event stream and the message's sequence number in
/// that stream, starting at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MsgId {
    pub stream: StreamId,
    pub position: u64,
}

/// The error returned when a string is not a valid message ID of this server.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("not a message id of the form <shard>.<lineage>-<position>")]
pub struct ParseMsgIdError;

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.shard, self.lineage)
    }
}

impl fmt::Display for MsgId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.stream, self.position)
    }
}

impl FromStr for StreamId {
    type Err = ParseMsgIdError;

    fn from_str(text: &str) -> Result<Self, ParseMsgIdError> {
        let (shard, lineage) = text.split_once('.').ok_or(ParseMsgIdError)?;
        Ok(Self { shard: parse_canonical_number(shard)?, lineage: parse_canonical_number(lineage)? })
    }
}

impl FromStr for MsgId {
    type Err = ParseMsgIdError;

    fn from_str(text: &str) -> Result<Self, ParseMsgIdError> {
        let (stream, position) = text.rsplit_once('-').ok_or(ParseMsgIdError)?;
        Ok(Self { stream: stream.parse()?, position: parse_canonical_number(position)? })
    }
}

/// Parses a decimal number without leading zeros, so that each ID has exactly one text form.
fn parse_canonical_number<N: FromStr>(text: &str) -> Result<N, ParseMsgIdError> {
    let canonical = text.bytes().all(|byte| byte.is_ascii_digit()) && (text == "0" || !text.starts_with('0'));
    if canonical { text.parse().map_err(|_| ParseMsgIdError) } else { Err(ParseMsgIdError) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_id_has_one_text() {
        let id = MsgId { stream: StreamId { shard: 3, lineage: 0 }, position: 1234 };
        assert_eq!(id.to_string(), "3.0-1234");
        assert_eq!("3.0-1234".parse(), Ok(id));
        for bad in [
            "",
            "3.0-",
            "3.0",
            "-1",
            "3-1",
            ".0-1",
            "3.-1",
            "03.0-1",
            "3.0-01",
            "3.0-+1",
            "3.0--1",
            "3.0-1 ",
            "3.0.0-1",
            "s3.0-1",
            "4294967296.0-1",
            "3.0-18446744073709551616",
        ] {
            assert_eq!(bad.parse::<MsgId>(), Err(ParseMsgIdError), "{bad}");
        }
    }
}
