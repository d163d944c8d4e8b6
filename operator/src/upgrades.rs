//! Rolls out one room at a time when an operator upgrade changes the pods of all rooms. A broken version then
//! affects only one room, and users of the other rooms notice nothing.
//!
//! Changes to a room's own spec are not queued. The queue is kept in memory, so any room may go next after
//! the operator restarts.

use std::{
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// Requeue delay per waiting room. A waiting room's delay is this value multiplied by the number of waiting
/// rooms.
const REQUEUE_PER_ROOM: Duration = Duration::from_secs(2);
const REQUEUE_RANGE: std::ops::RangeInclusive<Duration> = Duration::from_secs(4)..=Duration::from_secs(60);

/// Queue that lets only one room at a time roll out its pods after an operator upgrade.
#[derive(Debug)]
pub struct UpgradeQueue {
    /// Time between the end of one room's rollout and the start of the next.
    pause: Duration,
    state: Mutex<QueueState>,
}

#[derive(Debug, Default)]
struct QueueState {
    current: Option<String>,
    /// Earliest time at which the next room may start its rollout.
    next_at: Option<Instant>,
    waiting: BTreeSet<String>,
}

/// The reason why a room's rollout has to wait, and when to check again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolloutWait {
    pub reason: String,
    /// Delay after which the room should request the rollout slot again.
    pub requeue: Duration,
}

impl UpgradeQueue {
    pub fn new(pause: Duration) -> Self {
        Self { pause, state: Mutex::default() }
    }

    /// Requests the single rollout slot for `room`. Returns `None` if the room may roll out, or the reason
    /// why it must wait.
    ///
    /// `exists` returns whether a room still exists, and is used to drop deleted rooms from the queue.
    pub fn request(&self, room: &str, now: Instant, exists: impl Fn(&str) -> bool) -> Option<RolloutWait> {
        let mut turns = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let turns = &mut *turns;
        turns.current.take_if(|current| !exists(current.as_str()));
        turns.waiting.retain(|room| exists(room.as_str()));
        let reason = match &turns.current {
            Some(other) if other != room => {
                format!("the operator was upgraded and updates room {other} first")
            }
            None if turns.next_at.is_some_and(|next_at| now < next_at) => {
                "the operator was upgraded and pauses before it updates the next room".into()
            }
            _ => {
                turns.current = Some(room.to_owned());
                turns.waiting.remove(room);
                return None;
            }
        };
        turns.waiting.insert(room.to_owned());
        let waiting = u32::try_from(turns.waiting.len()).unwrap_or(u32::MAX);
        let requeue =
            REQUEUE_PER_ROOM.saturating_mul(waiting).clamp(*REQUEUE_RANGE.start(), *REQUEUE_RANGE.end());
        Some(RolloutWait { reason, requeue })
    }

    /// Removes a room from the queue because it has no pending rollout. If the room held the rollout slot,
    /// releases the slot and starts the pause before the next room.
    pub fn finish(&self, room: &str, now: Instant) {
        let mut turns = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        turns.waiting.remove(room);
        if turns.current.take_if(|current| current == room).is_some() {
            turns.next_at = Some(now + self.pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_take_turns_with_a_pause() {
        let upgrades = UpgradeQueue::new(Duration::from_secs(10));
        let start = Instant::now();
        let request = |room: &str, seconds| {
            let wait = upgrades.request(room, start + Duration::from_secs(seconds), |_| true);
            wait.map(|wait| wait.reason)
        };
        assert_eq!(request("a/one", 0), None);
        assert!(request("a/two", 0).unwrap().contains("updates room a/one first"));
        assert_eq!(request("a/one", 1), None, "it keeps its turn");
        upgrades.finish("a/two", start);
        assert!(request("a/two", 2).is_some(), "another room cannot end the turn");
        upgrades.finish("a/one", start + Duration::from_secs(3));
        assert!(request("a/two", 4).unwrap().contains("pauses"));
        assert_eq!(request("a/two", 13), None);
    }

    #[test]
    fn deleted_room_loses_its_turn() {
        let upgrades = UpgradeQueue::new(Duration::ZERO);
        assert_eq!(upgrades.request("a/one", Instant::now(), |_| true), None);
        assert_eq!(upgrades.request("a/two", Instant::now(), |room| room != "a/one"), None);
    }
}
