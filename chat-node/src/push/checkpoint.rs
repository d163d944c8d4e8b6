//! Decides which positions to record in the log, so that the next leader knows where to continue.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use chat_state::ids::Position;

/// Maximum time that a pending notification can prevent the checkpoint from advancing. Without this limit, one
/// failing endpoint could stall the checkpoint for minutes, and a new leader would resend all pushes from that
/// period.
const MAX_HOLD: Duration = Duration::from_secs(30);
/// Minimum interval between checkpoints after notifications were sent.
const INTERVAL_AFTER_PUSHES: Duration = Duration::from_secs(1);
/// Minimum interval between checkpoints while messages cause no notifications.
const INTERVAL_WITHOUT_PUSHES: Duration = Duration::from_secs(30);

/// A guard that prevents the checkpoint from advancing past a batch of messages. Each notification from the batch
/// owns a clone. The hold ends when all clones are dropped, or after [`MAX_HOLD`].
#[derive(Clone, Default)]
pub(super) struct CheckpointHold(Arc<()>);

struct UnfinishedBatch {
    hold: Weak<()>,
    /// The position of each channel shard before the batch.
    start: Vec<Position>,
    read_at: Instant,
}

/// Tracks how far this node has read each channel shard, and which batches still have pending notifications.
pub(super) struct Progress {
    /// For each channel shard, the position up to which messages have been read.
    positions: Vec<Position>,
    unfinished: VecDeque<UnfinishedBatch>,
    /// Whether a batch with notifications has finished since the last checkpoint.
    has_pushed: bool,
    checkpoint_at: Instant,
}

impl Progress {
    pub(super) fn new(positions: Vec<Position>, now: Instant) -> Self {
        Self { positions, unfinished: VecDeque::new(), has_pushed: false, checkpoint_at: now }
    }

    pub(super) fn position(&self, shard_index: usize) -> Position {
        self.positions[shard_index]
    }

    /// Records that a batch was read up to `position`. `hold` is `None` if the batch caused no notifications.
    pub(super) fn advance(
        &mut self,
        shard_index: usize,
        position: Position,
        hold: Option<&CheckpointHold>,
        now: Instant,
    ) {
        if let Some(CheckpointHold(hold)) = hold {
            let start = self.positions.clone();
            self.unfinished.push_back(UnfinishedBatch { hold: Arc::downgrade(hold), start, read_at: now });
        }
        self.positions[shard_index] = position;
    }

    /// Returns the checkpoint to propose, if one is due and it differs from the `committed` checkpoint.
    pub(super) fn next_checkpoint(&mut self, committed: &[Position], now: Instant) -> Option<Vec<Position>> {
        let is_finished =
            |batch: &mut UnfinishedBatch| batch.hold.strong_count() == 0 || now - batch.read_at >= MAX_HOLD;
        while self.unfinished.pop_front_if(is_finished).is_some() {
            self.has_pushed = true;
        }
        let positions = self.unfinished.front().map_or(&self.positions, |batch| &batch.start);
        let interval = if self.has_pushed { INTERVAL_AFTER_PUSHES } else { INTERVAL_WITHOUT_PUSHES };
        if positions == committed || now - self.checkpoint_at < interval {
            return None;
        }
        self.has_pushed = false;
        self.checkpoint_at = now;
        Some(positions.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checkpoint_waits_for_unsent_notifications_but_not_forever() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut progress = Progress::new(vec![Position(0)], start);
        let [sent, failing] = [(); 2].map(|()| CheckpointHold::default());
        progress.advance(0, Position(3), Some(&sent), start);
        progress.advance(0, Position(7), Some(&failing), start);
        assert_eq!(progress.next_checkpoint(&[Position(0)], at(2)), None);
        drop(sent);
        assert_eq!(progress.next_checkpoint(&[Position(0)], at(2)), Some(vec![Position(3)]));
        assert_eq!(progress.next_checkpoint(&[Position(3)], at(29)), None);
        assert_eq!(progress.next_checkpoint(&[Position(3)], at(30)), Some(vec![Position(7)]));
        assert_eq!(progress.next_checkpoint(&[Position(7)], at(999)), None, "an idle room writes nothing");
    }
}
