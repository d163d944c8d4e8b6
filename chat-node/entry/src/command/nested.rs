//! Limits the nesting depth of commands during decoding. Each level takes only one byte in an entry, but
//! kilobytes of stack.

use std::cell::Cell;

use serde::{Deserialize, Deserializer, de::Error};

use super::ChannelCommand;

/// Maximum nesting depth of a decoded command.
///
/// Valid commands have a depth of at most three: `AsServerOperator(JoinAsAccount(JoinWithIdentity(Join)))`.
const MAX_DEPTH: u8 = 8;

thread_local! {
    /// Current nesting depth. It is thread-local because derived `Deserialize` implementations cannot pass
    /// arguments to their fields.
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
