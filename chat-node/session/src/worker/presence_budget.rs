//! Rate limiting of presence updates (JOIN, PART, NICK and similar lines) in large channels.

/// Number of presence update lines per millisecond that a worker may send in large channels.
const LINES_PER_MS: u64 = 200;

/// Capacity of the token bucket: the number of lines that accumulate in one idle second.
const MAX_BURST_LINES: u64 = 1_000 * LINES_PER_MS;

/// A token bucket that limits how many presence update lines (such as JOIN) a worker sends in large channels.
#[derive(Debug)]
pub(crate) struct PresenceBudget {
    lines: u64,
    refilled_at_ms: u64,
}

impl Default for PresenceBudget {
    fn default() -> Self {
        Self { lines: MAX_BURST_LINES, refilled_at_ms: 0 }
    }
}

impl PresenceBudget {
    pub(crate) fn take(&mut self, lines: u64, now_ms: u64) -> bool {
        let saved = self.lines + now_ms.saturating_sub(self.refilled_at_ms).saturating_mul(LINES_PER_MS);
        self.lines = saved.min(MAX_BURST_LINES);
        self.refilled_at_ms = now_ms;
        let is_enough = lines <= self.lines;
        if is_enough {
            self.lines -= lines;
        }
        is_enough
    }
}
