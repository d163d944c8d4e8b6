//! Statistics that threads publish; the admin port reads them without waiting for the threads.

use std::{
    collections::VecDeque,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use chat_session::{Counters, Framing};

/// Upper bounds of the buckets of both histograms, in seconds. One more bucket counts everything
/// above.
pub(crate) const BUCKETS: [f64; 15] =
    [0.000_05, 0.000_1, 0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 5.0];

/// A histogram of durations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DurationHistogram {
    pub(crate) counts: [u64; BUCKETS.len() + 1],
    pub(crate) sum_seconds: f64,
}

impl DurationHistogram {
    pub(crate) fn observe(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        self.counts[BUCKETS.partition_point(|bound| *bound < seconds)] += 1;
        self.sum_seconds += seconds;
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count += more;
        }
        self.sum_seconds += other.sum_seconds;
    }
}

/// Rate of a counter over the last seconds.
#[derive(Debug, Default)]
pub(crate) struct RateMeter {
    /// Time and count of the last measurement.
    last: Option<(u64, u64)>,
    /// In thousandths.
    per_second: u64,
}

impl RateMeter {
    /// Returns the rate, which is updated once a second.
    pub(crate) fn measure(&mut self, count: u64, now_ms: u64) -> u32 {
        let (since_ms, before) = *self.last.get_or_insert((now_ms, count));
        let elapsed_ms = now_ms.saturating_sub(since_ms);
        if elapsed_ms >= 1000 {
            let latest = count.saturating_sub(before).saturating_mul(1_000_000) / elapsed_ms;
            // A single second would show every burst, and a longer average would be late.
            self.per_second = (2 * self.per_second + latest) / 3;
            self.last = Some((now_ms, count));
        }
        u32::try_from(self.per_second.div_ceil(1000)).unwrap_or(u32::MAX)
    }
}

/// Measures how late a worker is for its regular work: clients wait as long when it is busy, or gets no CPU.
#[derive(Debug, Default)]
pub(crate) struct Lateness {
    /// The last measurements, in milliseconds.
    recent: VecDeque<u32>,
}

impl Lateness {
    /// At ten measurements per second, these are the last ten seconds.
    const COUNT: usize = 100;

    /// Returns what 99 of 100 measurements did not exceed.
    pub(crate) fn measure(&mut self, late_ms: u64) -> u32 {
        if self.recent.len() == Self::COUNT {
            self.recent.pop_front();
        }
        self.recent.push_back(u32::try_from(late_ms).unwrap_or(u32::MAX));
        let (_, second) = self.recent.iter().fold((0, 0), |(first, second), late| match *late {
            late if late > first => (late, first),
            late => (first, second.max(late)),
        });
        second
    }
}

/// CPU time of this process in milliseconds. Its rate is a number of millicores.
pub(crate) fn cpu_time_ms() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    u64::try_from(time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).unwrap_or_default()
}

/// Statistics of one worker.
#[derive(Debug, Default)]
pub(crate) struct WorkerStats {
    /// Monotonic time in milliseconds at which the loop last ran.
    turned_ms: AtomicU64,
    /// Connections that were assigned to the worker and are not closed yet.
    pub(crate) tcp: AtomicU32,
    pub(crate) websocket: AtomicU32,
    /// Clients that can move to another node without losing anything.
    pub(crate) movable: AtomicU32,
    /// More clients are connecting than may begin at once, or have just done so.
    pub(crate) is_crowd: AtomicBool,
    /// Connections whose clients wait for their turn to log in, and how long one more would wait.
    pub(crate) newcomers: AtomicU32,
    pub(crate) newcomers_wait_ms: AtomicU64,
    pub(crate) deliveries_per_second: AtomicU32,
    /// CPU of the whole process, which the first worker measures.
    pub(crate) cpu_millicores: AtomicU32,
    /// See [`Lateness`].
    pub(crate) late_ms: AtomicU32,
    /// Deliveries of messages that no hint had announced.
    pub(crate) late_deliveries: AtomicU64,
    /// The log reported to the worker that it is read-only, and the worker refuses its clients'
    /// requests.
    pub(crate) refusing: AtomicBool,
    /// Why it refuses messages although the log would take them.
    overload: Mutex<Option<&'static str>>,
    totals: Mutex<Totals>,
}

/// Totals since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) counters: Counters,
    pub(crate) acknowledge: DurationHistogram,
    /// Turns of the workers' loops.
    pub(crate) turns: DurationHistogram,
}

impl Totals {
    pub(crate) fn add(&mut self, other: &Self) {
        let Counters {
            acknowledged,
            deliveries,
            closed_flood,
            closed_send_queue,
            closed_timeout,
            closed_full,
            refused,
            resumed_after_loss,
            events_read,
            left_early,
        } = other.counters;
        self.counters.acknowledged += acknowledged;
        self.counters.deliveries += deliveries;
        self.counters.closed_flood += closed_flood;
        self.counters.closed_send_queue += closed_send_queue;
        self.counters.closed_timeout += closed_timeout;
        self.counters.closed_full += closed_full;
        self.counters.refused += refused;
        self.counters.resumed_after_loss += resumed_after_loss;
        self.counters.events_read += events_read;
        self.counters.left_early += left_early;
        self.acknowledge.add(&other.acknowledge);
        self.turns.add(&other.turns);
    }
}

impl WorkerStats {
    pub(crate) fn record_turn(&self, monotonic_ms: u64) {
        self.turned_ms.store(monotonic_ms, Ordering::Relaxed);
    }

    pub(crate) fn last_turn_ms(&self) -> u64 {
        self.turned_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_overload(&self, reason: Option<&'static str>) {
        *self.overload.lock().unwrap_or_else(PoisonError::into_inner) = reason;
    }

    pub(crate) fn overload(&self) -> Option<&'static str> {
        *self.overload.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn connections(&self) -> u32 {
        self.tcp.load(Ordering::Relaxed) + self.websocket.load(Ordering::Relaxed)
    }

    /// The gauge for connections with this framing.
    pub(crate) fn connection_gauge(&self, framing: Framing) -> &AtomicU32 {
        match framing {
            Framing::Tcp => &self.tcp,
            Framing::WebSocketText | Framing::WebSocketBinary => &self.websocket,
        }
    }

    pub(crate) fn publish(&self, totals: Totals) {
        *self.lock() = totals;
    }

    pub(crate) fn totals(&self) -> Totals {
        *self.lock()
    }

    fn lock(&self) -> MutexGuard<'_, Totals> {
        // The value is only replaced as a whole, so it is consistent even after a panic.
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_follows_a_constant_load_within_seconds() {
        let mut rate = RateMeter::default();
        let measured: Vec<u32> = (0..=100).map(|tick| rate.measure(tick * 50, tick * 100)).collect();
        assert_eq!((measured[0], measured[9], measured[10]), (0, 0, 167));
        assert!((490..=500).contains(&measured[100]), "{measured:?}");
        for tick in 101..=300 {
            rate.measure(5_000, tick * 100);
        }
        assert!(rate.measure(5_000, 30_000) <= 1);
    }

    #[test]
    fn a_single_pause_is_no_lateness() {
        let mut lateness = Lateness::default();
        assert_eq!([3, 700, 2, 5].map(|late| lateness.measure(late)), [0, 3, 3, 5]);
        assert_eq!(lateness.measure(90), 90);
        assert_eq!((0..100).map(|_| lateness.measure(1)).last(), Some(1));
    }

    #[test]
    fn a_duration_falls_into_the_first_bucket_that_holds_it() {
        let mut durations = DurationHistogram::default();
        for micros in [50, 51, 1_000_000, 60_000_000] {
            durations.observe(Duration::from_micros(micros));
        }
        let filled: Vec<_> =
            durations.counts.iter().enumerate().filter(|(_, count)| **count > 0).map(|(n, _)| n).collect();
        assert_eq!(filled, [0, 1, 13, 15]);
        let mut twice = durations;
        twice.add(&durations);
        assert_eq!(twice.counts.iter().sum::<u64>(), 8);
    }
}
