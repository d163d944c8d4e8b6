//! How many lines about members a worker can afford in large channels.

/// Lines per millisecond that a worker has for this in large channels.
const LINES_PER_MS: u64 = 200;

/// The most lines that it saves up while there is nothing to say.
const MAX_SAVED: u64 = 1_000 * LINES_PER_MS;

/// Lines about members that the worker may still send in large channels.
#[derive(Debug)]
pub(crate) struct Allowance {
    lines: u64,
    at_ms: u64,
}

impl Default for Allowance {
    fn default() -> Self {
        Self { lines: MAX_SAVED, at_ms: 0 }
    }
}

impl Allowance {
    pub(crate) fn take(&mut self, lines: u64, now_ms: u64) -> bool {
        let saved = self.lines + now_ms.saturating_sub(self.at_ms).saturating_mul(LINES_PER_MS);
        (self.lines, self.at_ms) = (saved.min(MAX_SAVED), now_ms);
        let is_enough = lines <= self.lines;
        if is_enough {
            self.lines -= lines;
        }
        is_enough
    }
}
