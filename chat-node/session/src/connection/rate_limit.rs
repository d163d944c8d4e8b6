//! Per-connection rate limiting of commands.

use contract::config::ConnectionLimits;

use crate::types::Now;

/// Number of bytes that a command may make the room store or relay for each command that it is charged.
pub(crate) const BYTES_PER_COMMAND: usize = 2_048;
/// Number of bytes added to a text's size for each of its lines, to account for the sender and the target.
const LINE_OVERHEAD_BYTES: usize = 64;

/// An extra command budget that lets a newly registered client rejoin its channels.
///
/// These commands bypass the normal rate limit, under which rejoining fifty channels would take half a
/// minute.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct JoinBurst {
    left: u16,
    tick: u64,
    left_in_tick: u16,
}

impl JoinBurst {
    /// Total number of commands in the budget: four commands for each of 100 channels.
    const MAX_COMMANDS: u16 = 400;
    /// Maximum number of commands per tick, so that one client does not delay the worker's other clients.
    const MAX_COMMANDS_PER_TICK: u16 = 20;

    pub(crate) fn full() -> Self {
        Self { left: Self::MAX_COMMANDS, ..Self::default() }
    }

    pub(crate) fn take(&mut self, tick: u64) -> bool {
        if self.tick != tick {
            self.tick = tick;
            self.left_in_tick = Self::MAX_COMMANDS_PER_TICK;
        }
        let may_run = self.left > 0 && self.left_in_tick > 0;
        if may_run {
            self.left -= 1;
            self.left_in_tick -= 1;
        }
        may_run
    }

    pub(crate) fn refund(&mut self) {
        self.left += 1;
        self.left_in_tick += 1;
    }
}

/// A token bucket that limits the rate of a connection's commands.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TokenBucket {
    /// The available tokens, in thousandths of a command. Can be negative after [`Self::charge`].
    millitokens: i64,
    filled_ms: u64,
}

impl TokenBucket {
    pub(crate) fn full(limits: &ConnectionLimits, now: Now) -> Self {
        Self { millitokens: i64::from(limits.command_burst) * 1000, filled_ms: now.monotonic_ms }
    }

    /// Takes the tokens for one command. Returns `false` if there are not enough.
    pub(crate) fn take(&mut self, limits: &ConnectionLimits, now: Now) -> bool {
        let elapsed = now.monotonic_ms.saturating_sub(self.filled_ms);
        let gained = elapsed.saturating_mul(u64::from(limits.commands_per_second));
        self.millitokens =
            (self.millitokens.saturating_add_unsigned(gained)).min(i64::from(limits.command_burst) * 1000);
        self.filled_ms = now.monotonic_ms;
        let enough = self.millitokens >= 1000;
        if enough {
            self.millitokens -= 1000;
        }
        enough
    }

    /// Charges an expensive command for the cost of `commands` additional commands, after it has run.
    ///
    /// The balance may become negative, which delays later commands until the bucket has refilled.
    pub(crate) fn charge(&mut self, commands: usize) {
        self.millitokens = self.millitokens.saturating_sub_unsigned(commands as u64 * 1000);
    }

    /// Charges one additional command for each [`BYTES_PER_COMMAND`] that a command stores or relays.
    ///
    /// The command sends `bytes` of text and tags, in `lines` lines, to each of `targets` channels or users.
    pub(crate) fn charge_for_size(&mut self, bytes: usize, lines: usize, targets: usize) {
        self.charge((bytes + lines * LINE_OVERHEAD_BYTES) * targets / BYTES_PER_COMMAND);
    }

    /// Puts back the tokens of a command that could not run yet.
    pub(crate) fn refund(&mut self) {
        self.millitokens += 1000;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_a_burst_then_a_steady_rate() {
        let limits =
            ConnectionLimits { command_burst: 2, commands_per_second: 5, ..ConnectionLimits::default() };
        let at = |monotonic_ms| Now { monotonic_ms, unix_ms: 0 };
        let mut bucket = TokenBucket::full(&limits, at(0));
        assert!(bucket.take(&limits, at(0)));
        assert!(bucket.take(&limits, at(0)));
        assert!(!bucket.take(&limits, at(199)));
        assert!(bucket.take(&limits, at(200)));
        assert!(!bucket.take(&limits, at(200)));
    }
}
