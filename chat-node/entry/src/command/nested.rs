//! Limits how deeply commands contain each other. Each level takes one byte of an entry, but kilobytes of the stack.

use std::cell::Cell;

use serde::{Deserialize, Deserializer, de::Error};

use super::ChannelCommand;

/// Nodes write at most three levels: a `Join` in a `JoinAs` in a `JoinAsAccount` in an `AsServerOperator`.
const MAX_DEPTH: u8 = 8;

thread_local! {
    /// Derived decoders cannot pass an argument to those of their fields.
    static DEPTH: Cell<u8> = const { Cell::new(0) };
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Box<ChannelCommand>, D::Error> {
    let depth = DEPTH.get();
    if depth == MAX_DEPTH {
        return Err(D::Error::custom("commands are nested too deeply"));
    }
    DEPTH.set(depth + 1);
    let command = Box::deserialize(deserializer);
    DEPTH.set(depth);
    command
}
