//! Connections whose clients have yet to log in. They begin at a bounded rate, so that a crowd that connects at
//! once does not delay the people who chat.
//!
//! Those that began are finished before the next begin. Otherwise, all of a crowd would still be in their TLS
//! handshake when the time for it is over, and would start again.

use std::collections::VecDeque;

#[cfg(feature = "mutations")]
use chat_state::known_bugs::{Mutation, is_active};

use crate::types::ConnectionId;

/// Connections that begin in one interval: 1,000 per second.
const BEGIN_AT_ONCE: usize = 20;
const INTERVAL_MS: u64 = 20;
/// When somebody has waited for longer, those who came last begin first: the others may have given up, and
/// would be served in vain.
const OLDEST_FIRST_MS: u64 = 1_000;
/// For so long after a crowd, the node asks none of its clients to move: they would join the next one.
const CALM_AFTER_MS: u64 = 5_000;

/// `T` is a connection that has not begun.
#[derive(Debug)]
pub struct Newcomers<T> {
    /// Not begun, with the time at which they were accepted, in this order.
    arrivals: VecDeque<(u64, T)>,
    /// Begun, and may be read.
    readable: VecDeque<ConnectionId>,
    /// The current interval, and how many connections began in it.
    interval_ends_ms: u64,
    begun: usize,
    /// When more connections waited than may begin at once.
    crowd_ms: Option<u64>,
    /// Since when there is a queue, and how many connections began meanwhile.
    queue: Option<(u64, u64)>,
}

impl<T> Default for Newcomers<T> {
    fn default() -> Self {
        Self {
            arrivals: VecDeque::new(),
            readable: VecDeque::new(),
            interval_ends_ms: 0,
            begun: 0,
            crowd_ms: None,
            queue: None,
        }
    }
}

impl<T> Newcomers<T> {
    pub fn arrive(&mut self, newcomer: T, now_ms: u64) {
        self.arrivals.push_back((now_ms, newcomer));
    }

    pub fn is_readable(&mut self, id: ConnectionId) {
        self.readable.push_back(id);
    }

    /// Number of connections that have not begun.
    pub fn waiting(&self) -> u32 {
        u32::try_from(self.arrivals.len()).unwrap_or(u32::MAX)
    }

    /// How long a client that arrives now would wait, at the rate at which the others have begun.
    pub fn wait_ms(&self, now_ms: u64) -> u64 {
        let waiting = self.arrivals.len() as u64;
        let at_best = waiting * INTERVAL_MS / BEGIN_AT_ONCE as u64;
        match self.queue {
            Some((since_ms, begun)) if now_ms >= since_ms + 1_000 => {
                at_best.max(waiting * (now_ms - since_ms) / begun)
            }
            // The rate is not known yet.
            _ => at_best,
        }
    }

    /// When the worker has something to do for them.
    pub fn next_work_ms(&self) -> Option<u64> {
        if !self.readable.is_empty() {
            return Some(0);
        }
        let may_begin = if self.begun < BEGIN_AT_ONCE { 0 } else { self.interval_ends_ms };
        (!self.arrivals.is_empty()).then_some(may_begin)
    }

    /// The next connection that begins, if one may begin now.
    pub fn next_arrival(&mut self, now_ms: u64) -> Option<T> {
        if now_ms >= self.interval_ends_ms {
            (self.interval_ends_ms, self.begun) = (now_ms + INTERVAL_MS, 0);
        }
        if self.arrivals.len() > BEGIN_AT_ONCE {
            self.crowd_ms = Some(now_ms);
        }
        if !self.readable.is_empty() || self.begun == BEGIN_AT_ONCE {
            return None;
        }
        let oldest_ms = self.arrivals.front()?.0;
        #[cfg(feature = "mutations")]
        let oldest_ms = if is_active(Mutation::GoneAreServed) { now_ms } else { oldest_ms };
        let next = if now_ms >= oldest_ms + OLDEST_FIRST_MS {
            self.arrivals.pop_back()
        } else {
            self.arrivals.pop_front()
        };
        self.begun += 1;
        let (since_ms, begun) = self.queue.unwrap_or((now_ms, 0));
        self.queue = (!self.arrivals.is_empty()).then_some((since_ms, begun + 1));
        next.map(|(_, newcomer)| newcomer)
    }

    /// Whether a crowd is connecting, or has just done so.
    pub fn is_crowd(&self, now_ms: u64) -> bool {
        #[cfg(feature = "mutations")]
        if is_active(Mutation::CrowdIsMoved) {
            return false;
        }
        self.crowd_ms.is_some_and(|at| now_ms < at + CALM_AFTER_MS)
    }

    /// The next connection to read.
    pub fn next_readable(&mut self) -> Option<ConnectionId> {
        self.readable.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crowd(size: u32) -> Newcomers<u32> {
        let mut newcomers = Newcomers::default();
        (0..size).for_each(|n| newcomers.arrive(n, 1_000));
        newcomers
    }

    fn begin(newcomers: &mut Newcomers<u32>, now_ms: u64) -> Vec<u32> {
        std::iter::from_fn(|| newcomers.next_arrival(now_ms)).collect()
    }

    #[test]
    fn a_crowd_begins_at_a_bounded_rate() {
        let mut newcomers = crowd(50);
        assert_eq!((newcomers.next_work_ms(), begin(&mut newcomers, 1_000).len()), (Some(0), 20));
        assert_eq!((newcomers.next_work_ms(), begin(&mut newcomers, 1_019).len()), (Some(1_020), 0));
        assert_eq!(begin(&mut newcomers, 1_020), Vec::from_iter(20..40));
        assert!(newcomers.is_crowd(1_020));
        assert_eq!(begin(&mut newcomers, 1_900).len(), 10);
        assert_eq!(newcomers.next_work_ms(), None);
        assert!(newcomers.is_crowd(6_019) && !newcomers.is_crowd(6_020));
    }

    #[test]
    fn after_a_second_those_who_came_last_begin_first() {
        let mut newcomers = crowd(10_000);
        newcomers.arrive(7_777_777, 1_999);
        assert_eq!(begin(&mut newcomers, 1_999)[0], 0);
        newcomers.arrive(8_888_888, 2_020);
        assert_eq!(begin(&mut newcomers, 2_020)[..3], [8_888_888, 7_777_777, 9_999]);
    }

    #[test]
    fn the_wait_follows_from_the_rate() {
        let mut newcomers = crowd(10_020);
        begin(&mut newcomers, 1_000);
        assert_eq!(newcomers.wait_ms(1_500), 10_000);
        // A turn took two seconds.
        assert_eq!(newcomers.wait_ms(3_000), 1_000_000);
        begin(&mut newcomers, 3_000);
        assert_eq!(newcomers.wait_ms(3_000), 499_000);
        let mut newcomers = crowd(20);
        begin(&mut newcomers, 1_000);
        assert_eq!(newcomers.wait_ms(60_000), 0);
    }

    #[test]
    fn those_that_began_come_before_the_next() {
        let mut newcomers = crowd(2);
        newcomers.is_readable(ConnectionId(7));
        assert_eq!((newcomers.next_work_ms(), begin(&mut newcomers, 1_000).len()), (Some(0), 0));
        assert_eq!(newcomers.next_readable(), Some(ConnectionId(7)));
        assert_eq!(begin(&mut newcomers, 1_000).len(), 2);
    }
}
