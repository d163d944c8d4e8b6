//! Protects a shard against clock jumps. Each entry is timestamped by the node that wrote it, and that node's
//! clock may be wrong.
//!
//! History and other data with a lifetime must not expire because a clock jumped forward. Expiry therefore
//! uses a separate *aging clock*: the log time minus any unconfirmed jump. A jump is confirmed once the log
//! time has advanced normally for another day.

use serde::{Deserialize, Serialize};

use crate::ids::FeatureLevel;

const HOUR_MS: u64 = 60 * 60 * 1000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Forward steps of the log time that are larger than this are treated as possible clock errors. Restarting a
/// room after this much downtime looks the same.
const JUMP_THRESHOLD_MS: u64 = DAY_MS;
/// How long the log time must advance normally after a clock jump before the jump is accepted as correct.
const JUMP_CONFIRMATION_MS: u64 = DAY_MS;
/// Maximum time that a single log entry counts towards confirming a clock jump. While a jump is unconfirmed,
/// the nodes write at least one entry per hour.
const MAX_CONFIRMATION_PER_ENTRY_MS: u64 = 2 * HOUR_MS;
/// Tolerated clock skew between nodes. The log time is only corrected backwards if it is ahead by more than
/// this.
const MAX_CLOCK_SKEW_MS: u64 = HOUR_MS;

/// Tracks a forward jump in the log's timestamps that may have been caused by a wrong clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnconfirmedJump {
    /// Size of the unconfirmed clock jump in milliseconds, or 0 if there is no such jump.
    ahead_ms: u64,
    /// Log time that has elapsed since the jump, in milliseconds.
    elapsed_ms: u64,
}

impl UnconfirmedJump {
    pub(crate) const SINCE: FeatureLevel = FeatureLevel(4);

    /// Returns the log time for a new entry with the timestamp `stamped_ms`, and updates the jump tracking.
    ///
    /// `last_ms` is the log time of the previous entry. The log time only moves backwards to undo an
    /// unconfirmed jump, and only to a time that would have been plausible without the jump.
    pub(crate) fn advance(&mut self, last_ms: u64, stamped_ms: u64) -> u64 {
        if stamped_ms < last_ms {
            let is_corrected = stamped_ms.saturating_add(MAX_CLOCK_SKEW_MS)
                >= self.corrected_time_ms(last_ms)
                && last_ms - stamped_ms > MAX_CLOCK_SKEW_MS;
            if self.ahead_ms == 0 || !is_corrected {
                return last_ms;
            }
            let remaining = self.ahead_ms.saturating_sub(last_ms - stamped_ms);
            *self =
                Self { ahead_ms: if remaining > JUMP_THRESHOLD_MS { remaining } else { 0 }, elapsed_ms: 0 };
            return stamped_ms;
        }
        #[cfg(feature = "mutations")]
        if crate::known_bugs::is_active(crate::known_bugs::Mutation::JumpBelieved) {
            return stamped_ms;
        }
        let step = stamped_ms - last_ms;
        // The first entry of a shard has no predecessor, so it is never a jump.
        if step > JUMP_THRESHOLD_MS && last_ms > 0 {
            *self = Self { ahead_ms: self.ahead_ms.saturating_add(step), elapsed_ms: 0 };
        } else if self.is_pending() {
            self.elapsed_ms = self.elapsed_ms.saturating_add(step.min(MAX_CONFIRMATION_PER_ENTRY_MS));
            if self.elapsed_ms >= JUMP_CONFIRMATION_MS {
                *self = Self::default();
            }
        }
        stamped_ms
    }

    /// Returns `time_ms` minus the unconfirmed jump. This corrected time is used for expiry.
    pub(crate) fn corrected_time_ms(self, time_ms: u64) -> u64 {
        time_ms.saturating_sub(self.ahead_ms)
    }

    pub(crate) fn is_pending(self) -> bool {
        self.ahead_ms > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies entries with the given timestamps. Returns the log time and the corrected time after each
    /// entry.
    fn apply_timestamps(stamped: &[u64]) -> Vec<(u64, u64)> {
        let (mut jump, mut time_ms) = (UnconfirmedJump::default(), 0);
        let mut advance = |stamped_ms: &u64| {
            time_ms = jump.advance(time_ms, *stamped_ms);
            (time_ms, jump.corrected_time_ms(time_ms))
        };
        stamped.iter().map(&mut advance).collect()
    }

    const NOW: u64 = 20_000 * DAY_MS;

    #[test]
    fn a_clock_that_was_ahead_is_corrected() {
        let (ahead, corrected) = (NOW + 8 * DAY_MS, NOW + 3 * HOUR_MS);
        assert_eq!(
            apply_timestamps(&[NOW, ahead, ahead + HOUR_MS, corrected, corrected + 1]),
            [
                (NOW, NOW),
                (ahead, NOW),
                (ahead + HOUR_MS, NOW + HOUR_MS),
                (corrected, corrected),
                (corrected + 1, corrected + 1),
            ]
        );
    }

    #[test]
    fn a_second_jump_is_also_unconfirmed() {
        let (first, second) = (NOW + 8 * DAY_MS, NOW + 40 * DAY_MS);
        assert_eq!(apply_timestamps(&[NOW, first, second]), [(NOW, NOW), (first, NOW), (second, NOW)]);
    }

    #[test]
    fn a_jump_after_downtime_is_confirmed_after_a_day() {
        let on = NOW + 8 * DAY_MS;
        let hourly: Vec<u64> = [NOW].into_iter().chain((0..=24).map(|hours| on + hours * HOUR_MS)).collect();
        let ages: Vec<u64> = apply_timestamps(&hourly).into_iter().map(|(_, age)| age).collect();
        assert_eq!(ages[24], NOW + 23 * HOUR_MS);
        assert_eq!(ages[25], on + 24 * HOUR_MS);
    }

    #[test]
    fn a_clock_in_the_past_changes_nothing() {
        assert_eq!(apply_timestamps(&[NOW, 0, NOW - 9 * DAY_MS]), [(NOW, NOW); 3]);
        // The same holds after an unconfirmed jump.
        let on = NOW + 8 * DAY_MS;
        assert_eq!(apply_timestamps(&[NOW, on, NOW - DAY_MS]), [(NOW, NOW), (on, NOW), (on, NOW)]);
    }
}
