//! Measures a reader's lag as the age of the oldest entry that it has not reached. An idle log causes no lag.

use std::{collections::VecDeque, time::Duration};

use chat_log::progress::StreamProgress;

/// Number of checks that are remembered, which limits the measured lag.
const MAX_SAMPLES: usize = 10;

#[derive(Default)]
pub(super) struct LagMeter {
    /// The samples whose ends the reader has not reached, oldest first.
    unreached: VecDeque<Sample>,
}

/// The ends of all streams at one time.
struct Sample {
    at: Duration,
    ends: Vec<u64>,
}

impl LagMeter {
    /// Returns the lag, which is zero if the reader has reached the ends of the previous check.
    pub(super) fn check(&mut self, streams: &[StreamProgress], now: Duration) -> Duration {
        // An end can move backwards, for example when Raft discards uncommitted entries.
        let is_unreached = |(end, stream): (&u64, &StreamProgress)| stream.offset < stream.end.min(*end);
        self.unreached.retain(|sample| sample.ends.iter().zip(streams).any(is_unreached));
        if self.unreached.len() == MAX_SAMPLES {
            self.unreached.pop_front();
        }
        self.unreached.push_back(Sample { at: now, ends: streams.iter().map(|stream| stream.end).collect() });
        now.saturating_sub(self.unreached[0].at)
    }
}

/// Distinguishes slow workers from workers that have stopped.
#[derive(Default)]
pub(super) struct ProgressMeter {
    /// The progress at the previous check, indexed by worker and then by stream.
    previous: Vec<Vec<StreamProgress>>,
}

impl ProgressMeter {
    /// Records the progress, and returns whether any worker has stopped: it had unread entries at the previous check,
    /// and has read none since.
    pub(super) fn detect_stopped_worker(&mut self, workers: &[Vec<StreamProgress>]) -> bool {
        let has_stopped = |(previous, current): (&Vec<StreamProgress>, &Vec<StreamProgress>)| {
            let was_behind = previous.iter().any(|stream| stream.offset < stream.end);
            was_behind && previous.iter().zip(current).all(|(before, now)| before.offset == now.offset)
        };
        let has_stopped_worker = self.previous.iter().zip(workers).any(has_stopped);
        self.previous = workers.to_vec();
        has_stopped_worker
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lag at each check of one stream, beside a stream that is always up to date.
    fn lags(offsets_and_ends: [(u64, u64); 4]) -> [u64; 4] {
        let mut meter = LagMeter::default();
        std::array::from_fn(|second| {
            let (offset, end) = offsets_and_ends[second];
            let streams = [StreamProgress { offset: end, end }, StreamProgress { offset, end }];
            meter.check(&streams, Duration::from_secs(second as u64)).as_secs()
        })
    }

    #[test]
    fn only_entries_that_stay_unread_count() {
        assert_eq!(lags([(5, 5); 4]), [0; 4], "idle");
        assert_eq!(lags([(0, 90), (100, 190), (200, 290), (300, 390)]), [0; 4], "busy");
        assert_eq!(lags([(0, 10), (1, 20), (2, 30), (10, 40)]), [0, 1, 2, 2], "slow");
        assert_eq!(lags([(5, 6), (5, 6), (5, 6), (5, 5)]), [0, 1, 2, 0], "stuck, then truncated");
    }

    #[test]
    fn only_a_worker_with_unread_entries_can_have_stopped() {
        let mut meter = ProgressMeter::default();
        let mut check = |offsets: [u64; 2]| {
            meter.detect_stopped_worker(&offsets.map(|offset| vec![StreamProgress { offset, end: 100 }]))
        };
        assert!(!check([10, 10]), "first check");
        assert!(!check([11, 50]), "both are slow");
        assert!(check([11, 100]), "the first has stopped");
        assert!(!check([12, 100]), "the first is slow, and the second has caught up");
    }
}
