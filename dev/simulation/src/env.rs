//! The environment of a simulation run: clocks, random number generator and event trace.

use std::{
    fmt::{self, Write},
    hash::{DefaultHasher, Hasher},
};

use chat_session::Now;

use crate::rng::Rng;

/// Wall-clock time at which every simulation run starts, in milliseconds since the Unix epoch.
pub(crate) const EPOCH_MS: u64 = 1_700_000_000_000;

pub(crate) struct Env {
    pub(crate) rng: Rng,
    pub(crate) trace: Trace,
    monotonic_ms: u64,
    /// Offset of the wall clock from the monotonic clock. Injected clock faults change it.
    wall_offset_ms: u64,
}

impl Env {
    pub(crate) fn new(seed: u64, print: bool) -> Self {
        let trace = Trace { hash: DefaultHasher::new(), print };
        Self { rng: Rng::new(seed), trace, monotonic_ms: 0, wall_offset_ms: EPOCH_MS }
    }

    pub(crate) fn now(&self) -> Now {
        Now { monotonic_ms: self.monotonic_ms, unix_ms: self.wall_offset_ms + self.monotonic_ms }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.monotonic_ms
    }

    pub(crate) fn advance(&mut self, ms: u64) {
        self.monotonic_ms += ms;
    }

    pub(crate) fn jump_wall_clock(&mut self, ms: i64) {
        self.wall_offset_ms = self.wall_offset_ms.saturating_add_signed(ms);
    }

    pub(crate) fn correct_wall_clock(&mut self) {
        self.wall_offset_ms = EPOCH_MS;
    }

    pub(crate) fn trace_event(&mut self, what: fmt::Arguments<'_>) {
        self.trace.record(self.monotonic_ms, what);
    }
}

/// A running hash of all simulation events, which can also print each event.
pub(crate) struct Trace {
    hash: DefaultHasher,
    print: bool,
}

impl Trace {
    fn record(&mut self, now_ms: u64, what: fmt::Arguments<'_>) {
        self.hash.write_u64(now_ms);
        HashWriter(&mut self.hash).write_fmt(what).expect("hashing does not fail");
        if self.print {
            println!("{:>4}.{:03} {what}", now_ms / 1000, now_ms % 1000);
        }
    }

    /// Returns the hash of all events so far. Two identical runs have the same hash.
    pub(crate) fn digest(&self) -> u64 {
        self.hash.finish()
    }
}

struct HashWriter<'a>(&'a mut DefaultHasher);

impl Write for HashWriter<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

/// Formats bytes as escaped text for the event trace.
pub(crate) fn escape_bytes(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).escape_debug().to_string()
}
