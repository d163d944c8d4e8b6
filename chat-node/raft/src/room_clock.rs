//! The time of the entries that this node orders. A leader's clock may be wrong, so the nodes compare theirs: one that
//! differs from most others uses their time.

use std::{sync::Arc, time::Duration};

use chat_entry::ids::MemberId;
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::{sync::watch, time};

use crate::{
    messages::{Answer, Request},
    node::Node,
};

/// Clocks that differ by less are not corrected: messages may take a while.
const TOLERATED_MS: u64 = 30_000;
/// Number of clocks of which the middle one is taken to be right.
const NEEDED: usize = 3;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const COMPARE_INTERVAL: Duration = Duration::from_secs(10);
/// First interval until enough others have answered. It doubles, since a room may have fewer members.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A proposal waits this long for the first comparison. Then the others cannot be reached, or are older programs.
const FIRST_TIMEOUT: Duration = Duration::from_millis(500);

/// The correction of this node's clock in milliseconds; `None` before the first comparison.
pub(crate) struct RoomClock(watch::Sender<Option<i64>>);

impl Default for RoomClock {
    fn default() -> Self {
        Self(watch::Sender::new(None))
    }
}

impl Node {
    /// The time for an entry, in Unix milliseconds.
    pub(crate) async fn room_time_ms(&self) -> u64 {
        let known = *self.room_clock.0.borrow();
        let correction_ms = match known {
            Some(correction_ms) => correction_ms,
            None => self.first_correction().await,
        };
        self.settings.clock.now_ms().saturating_add_signed(correction_ms)
    }

    async fn first_correction(&self) -> i64 {
        if self.members().len() < NEEDED {
            return 0;
        }
        let mut corrections = self.room_clock.0.subscribe();
        let first = time::timeout(FIRST_TIMEOUT, corrections.wait_for(Option::is_some)).await;
        let first = first.ok().and_then(Result::ok).and_then(|correction| *correction);
        first.unwrap_or_else(|| {
            self.room_clock.0.send_if_modified(|correction| correction.replace(0).is_none());
            0
        })
    }

    /// How far the clocks of other members are ahead of this node's, for those that answer in time. Returns as soon as
    /// most members have.
    async fn clock_differences(&self) -> Vec<i64> {
        let others: Vec<_> = self.members().into_keys().filter(|id| *id != self.me.0).collect();
        let most = others.len().div_ceil(2).max(NEEDED - 1);
        let ask = async |id| {
            let (asked_at, own_ms) = (self.now(), self.settings.clock.now_ms());
            let answer = self.ask(MemberId(id), &Request::Clock, ANSWER_TIMEOUT).await;
            let Answer::Clock(their_ms) = answer else { return None };
            let half = (self.now().saturating_sub(asked_at) / 2).as_millis();
            Some(their_ms.cast_signed() - own_ms.cast_signed() - i64::try_from(half).unwrap_or(0))
        };
        let answers: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        answers.filter_map(std::future::ready).take(most).collect().await
    }
}

/// Compares the clocks of the members, until it is dropped.
pub(crate) async fn compare_clocks(node: Arc<Node>) {
    let mut interval = RETRY_INTERVAL;
    loop {
        let mut differences = node.clock_differences().await;
        // This node's own.
        differences.push(0);
        if differences.len() >= NEEDED {
            interval = COMPARE_INTERVAL;
            let correction_ms = correction(differences);
            let before_ms = node.room_clock.0.send_replace(Some(correction_ms)).unwrap_or(0);
            // The correction itself differs a little each time.
            if before_ms.signum() != correction_ms.signum() {
                report(correction_ms);
            }
        }
        time::sleep(interval).await;
        interval = (interval * 2).min(COMPARE_INTERVAL);
    }
}

/// The correction that leads to the time of the middle clock. Of two middle ones, the nearer counts.
fn correction(mut differences: Vec<i64>) -> i64 {
    differences.sort_unstable();
    let (low, high) = (differences[(differences.len() - 1) / 2], differences[differences.len() / 2]);
    let middle = 0.clamp(low, high);
    if middle.unsigned_abs() > TOLERATED_MS { middle } else { 0 }
}

fn report(correction_ms: i64) {
    let seconds = correction_ms.unsigned_abs() / 1000;
    match correction_ms {
        0 => tracing::info!("the clock of this node is right again"),
        ..0 => tracing::warn!(
            seconds,
            "the clock of this node is ahead of most others, whose time it uses for messages. Correct the clock"
        ),
        _ => tracing::warn!(
            seconds,
            "the clock of this node is behind most others, whose time it uses for messages. Correct the clock"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::correction;

    #[test]
    fn the_middle_clock_is_right() {
        const WEEK: i64 = 7 * 86_400_000;
        // One of the others is wrong.
        assert_eq!(correction(vec![0, WEEK, 20]), 0);
        // This node is.
        assert_eq!(correction(vec![0, -WEEK, -WEEK - 400]), -WEEK);
        assert_eq!(correction(vec![WEEK, WEEK + 5, 0, 3 * WEEK, WEEK + 1]), WEEK + 1);
        // Two against two.
        assert_eq!(correction(vec![0, 100, WEEK, WEEK]), 0);
        // Slightly different.
        assert_eq!(correction(vec![0, 20_000, 21_000]), 0);
    }
}
