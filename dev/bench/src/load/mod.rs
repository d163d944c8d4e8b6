//! The load generators. [`open_loop`] sends at fixed times, [`closed_loop`] keeps a fixed number of messages
//! unacknowledged, and [`window`] a fixed number undelivered. All use [`connection`] and [`layer`] for their sockets, and
//! [`clients::sequence`] to check what arrives. [`dialect`], [`irc`] and [`stores`] have the protocols.

pub(crate) mod closed_loop;
pub(crate) mod connection;
pub(crate) mod dialect;
pub(crate) mod irc;
pub(crate) mod layer;
pub(crate) mod open_loop;
pub(crate) mod stores;
#[cfg(test)]
mod tests;
pub(crate) mod window;

use std::{io::Write, time::Duration};

use chat_entry::ids::{ShardId, channel_shard};

/// Bytes of a message's text.
pub(crate) const TEXT_BYTES: usize = 128;
/// Longest time for an answer of a server. A message that has not arrived this long after the end of a run is lost.
pub(crate) const ANSWERED_WITHIN: Duration =
    if cfg!(test) { Duration::from_secs(5) } else { Duration::from_secs(20) };

/// Appends the text of the message with this number.
pub(crate) fn write_text(number: u32, out: &mut Vec<u8>) {
    let end = out.len() + TEXT_BYTES;
    write!(out, "@{number} ").expect("writing to a Vec does not fail");
    out.resize(end, b'x');
}

/// The first of the channel names with this prefix that falls into this channel shard. They count from 1.
pub(crate) fn channel_in_shard(prefix: &str, shard: u16, shards: u16) -> String {
    let mut names = (0_u32..).map(|n| format!("{prefix}{n}"));
    names.find(|name| channel_shard(name, shards) == ShardId(shard)).expect("names fall into every shard")
}

pub(crate) fn channel_in_each_shard(prefix: &str, shards: u16) -> Vec<String> {
    (1..=shards).map(|shard| channel_in_shard(prefix, shard, shards)).collect()
}

/// The median and the 99th percentile; `None` if there are no latencies.
pub(crate) fn percentiles(mut latencies: Vec<Duration>) -> Option<[Duration; 2]> {
    latencies.sort_unstable();
    let last = latencies.len().checked_sub(1)?;
    Some([0.5, 0.99].map(|share| latencies[(last as f64 * share).round() as usize]))
}
