//! The clock of a shard. Each entry has the time of the node that wrote it, and a clock may be wrong.
//!
//! History, and whatever else ends after a time, must not end because a clock has jumped. So the shard ages by a clock
//! of its own, which follows a jump only when the log's time has gone on for a day.

use serde::{Deserialize, Serialize};

use crate::ids::FeatureLevel;

const HOUR_MS: u64 = 60 * 60 * 1000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Jump of the log's time that is doubted. A room that was off for this long looks the same.
const DOUBTED_MS: u64 = DAY_MS;
/// Time for which the log's time must go on before a jump is believed.
const BELIEVED_AFTER_MS: u64 = DAY_MS;
/// Most that two successive entries prove. The nodes write at least one entry an hour as long as a jump is doubted.
const PROVED_BY_ENTRY_MS: u64 = 2 * HOUR_MS;
/// Time that the clocks of nodes may differ. The log's time goes back only if it is further ahead.
const TOLERATED_MS: u64 = HOUR_MS;

/// A jump of the log's time that may be the error of a clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DoubtedJump {
    /// Time by which the log's time may be ahead; 0 if nothing is doubted.
    ahead_ms: u64,
    /// Time for which the log's time has gone on since.
    proved_ms: u64,
}

impl DoubtedJump {
    pub(crate) const SINCE: FeatureLevel = FeatureLevel(4);

    /// Time of an entry that a node has stamped, after an entry at `last_ms`. Goes back only after a doubted jump, to a
    /// time that was possible without it.
    pub(crate) fn advance(&mut self, last_ms: u64, stamped_ms: u64) -> u64 {
        if stamped_ms < last_ms {
            let is_corrected = stamped_ms.saturating_add(TOLERATED_MS) >= self.age_ms(last_ms)
                && last_ms - stamped_ms > TOLERATED_MS;
            if self.ahead_ms == 0 || !is_corrected {
                return last_ms;
            }
            let left = self.ahead_ms.saturating_sub(last_ms - stamped_ms);
            *self = Self { ahead_ms: if left > DOUBTED_MS { left } else { 0 }, proved_ms: 0 };
            return stamped_ms;
        }
        #[cfg(feature = "mutations")]
        if crate::known_bugs::is_active(crate::known_bugs::Mutation::JumpBelieved) {
            return stamped_ms;
        }
        let step = stamped_ms - last_ms;
        // The first entry of a shard follows nothing.
        if step > DOUBTED_MS && last_ms > 0 {
            *self = Self { ahead_ms: self.ahead_ms.saturating_add(step), proved_ms: 0 };
        } else if self.is_doubted() {
            self.proved_ms = self.proved_ms.saturating_add(step.min(PROVED_BY_ENTRY_MS));
            if self.proved_ms >= BELIEVED_AFTER_MS {
                *self = Self::default();
            }
        }
        stamped_ms
    }

    /// The time by which the shard ages when the log's time is `time_ms`.
    pub(crate) fn age_ms(self, time_ms: u64) -> u64 {
        time_ms.saturating_sub(self.ahead_ms)
    }

    pub(crate) fn is_doubted(self) -> bool {
        self.ahead_ms > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies entries with these times, and returns the log's time and the shard's age after each.
    fn times(stamped: &[u64]) -> Vec<(u64, u64)> {
        let (mut jump, mut time_ms) = (DoubtedJump::default(), 0);
        let mut advance = |stamped_ms: &u64| {
            time_ms = jump.advance(time_ms, *stamped_ms);
            (time_ms, jump.age_ms(time_ms))
        };
        stamped.iter().map(&mut advance).collect()
    }

    const NOW: u64 = 20_000 * DAY_MS;

    #[test]
    fn a_clock_that_was_ahead_is_corrected() {
        let (ahead, corrected) = (NOW + 8 * DAY_MS, NOW + 3 * HOUR_MS);
        assert_eq!(
            times(&[NOW, ahead, ahead + HOUR_MS, corrected, corrected + 1]),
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
    fn a_clock_that_jumps_twice_is_not_believed() {
        let (first, second) = (NOW + 8 * DAY_MS, NOW + 40 * DAY_MS);
        assert_eq!(times(&[NOW, first, second]), [(NOW, NOW), (first, NOW), (second, NOW)]);
    }

    #[test]
    fn a_room_that_was_off_ages_again_after_a_day() {
        let on = NOW + 8 * DAY_MS;
        let hourly: Vec<u64> = [NOW].into_iter().chain((0..=24).map(|hours| on + hours * HOUR_MS)).collect();
        let ages: Vec<u64> = times(&hourly).into_iter().map(|(_, age)| age).collect();
        assert_eq!(ages[24], NOW + 23 * HOUR_MS);
        assert_eq!(ages[25], on + 24 * HOUR_MS);
    }

    #[test]
    fn a_clock_in_the_past_changes_nothing() {
        assert_eq!(times(&[NOW, 0, NOW - 9 * DAY_MS]), [(NOW, NOW); 3]);
        // Not after a doubted jump either.
        let on = NOW + 8 * DAY_MS;
        assert_eq!(times(&[NOW, on, NOW - DAY_MS]), [(NOW, NOW), (on, NOW), (on, NOW)]);
    }
}
