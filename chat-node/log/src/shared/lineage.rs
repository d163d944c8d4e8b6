//! Chooses the number of a new lineage for a store, which may have lost its record of the latest lineages.

use chat_entry::ids::Lineage;

/// How far the current lineage must be ahead of the clock, in seconds, to indicate that a clock jump was corrected.
const MIN_CLOCK_JUMP_S: u32 = 3_600;
/// After a corrected clock jump, a new lineage skips `now_s % STEP_COUNT` numbers.
const STEP_COUNT: u32 = 4_096;

/// Returns the lineage that follows `current`. It is greater than `current`, even if the clock is behind.
///
/// The number is normally the time in seconds, and so differs from the lineages that the store has lost. After a clock
/// jump was corrected, `current + 1` would repeat a lost lineage. The step then depends on the time instead.
pub fn next_lineage(current: Lineage, now_ms: u64) -> Lineage {
    let Lineage(now_s) = Lineage::from_unix_ms(now_ms);
    let is_clock_far_behind = current.0.saturating_sub(now_s) >= MIN_CLOCK_JUMP_S;
    let skipped = if is_clock_far_behind { now_s % STEP_COUNT } else { 0 };
    Lineage(current.0.saturating_add(skipped)).next(now_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_lineage_is_not_repeated_after_a_clock_jump() {
        let now_ms = 1_700_000_000_000;
        let recorded = Lineage::from_unix_ms(now_ms + 86_400_000);
        let (lost, repeated) = (next_lineage(recorded, now_ms), next_lineage(recorded, now_ms + 8_000));
        assert!(lost > recorded && repeated > recorded);
        assert_ne!(lost, repeated);
    }

    #[test]
    fn a_lineage_normally_follows_the_clock() {
        assert_eq!(next_lineage(Lineage(5), 9_000), Lineage(9));
        assert_eq!(next_lineage(Lineage(9), 9_000), Lineage(10));
    }
}
