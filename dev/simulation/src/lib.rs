//! Deterministic simulation of a room: the real log, state machines and sessions on a simulated
//! disk or store, clock, network and random number generator. Simulated clients talk to it in real
//! IRC lines.
//!
//! The seed decides everything: what the clients do, how their bytes are split up, in which order
//! the shards' entries reach the workers, when a process dies and what its disk then holds, and
//! what happens to commands on their way to the store and to the replies. The invariants of logs
//! and shards are checked during the run and at its end. The same seed gives the same run.
//!
//! Of every eight seeds, two run a room of a single node on its own disk and two a room of three to
//! eight nodes that replicate the log with Raft. The other four run one to four nodes over a
//! modelled store; in one of them the store may lose its last commands when it restarts.
//!
//! A run has random faults, then heals and must settle. A replicated room may first meet one of the
//! `incidents`, and before it heals a majority must make `progress` while the rest stays broken. Any
//! room may have a `quiet` period. Its `history` is audited throughout.
//!
//! # Faults that it does not find
//!
//! - A log that ends in a later term than a received snapshot, but at an earlier index. That takes
//!   three leaders in a certain order, a snapshot before the third has written, and a crash just after
//!   its arrival. `raft/tests/raft/data_dir_recovery.rs` builds such a disk.
//! - A snapshot that is too large for its timeouts: states have kilobytes here, and the time of a disk
//!   operation does not depend on its size. `raft/tests/raft/snapshot_transfer.rs` has one of 100 MB.
//! - A room that is merely slow, or changes its leaders often: only ten seconds without a write count.
//! - Wrong dates of messages. History must survive any clock, but nothing says which one is right.
//! - Erased text that stays on the disk of a single node, and a slow read of history: reads take no time here.
//! - Faults in the crates of the stores. The model replaces them, so a stuck reader tests only the
//!   shared log and the sessions.
//!
//! Two faults are left out because the room does not survive them: an old disk whose node reaches
//! nobody who knows what it forgot, and a backup from before the last start with a clock that is behind.
//!
//! `cargo run -p chat-simulation -- --seeds 10000` runs that many seeds. Without arguments, the
//! program lists its options, among them the replay of one seed and the mutation tests.

mod backup;
mod client;
mod client_link;
mod cluster;
mod counts;
pub mod crowd;
mod env;
mod expected;
mod faults;
mod faulty_disk;
mod history;
mod incidents;
mod lifecycle;
mod local;
mod log_handle;
#[cfg(feature = "mutations")]
pub mod mutations;
mod node;
mod panics;
mod plan;
mod progress;
mod quiet;
mod recovery;
mod reference;
mod rng;
mod runtime;
mod second_session;
mod settled;
mod shared;
mod sim_worker;
mod snapshot_writer;
mod versions;
mod violation;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

pub use counts::Counts;
pub use plan::RoomKind;
pub use violation::{Checker, Violation};
use world::World;

/// Result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    pub room: RoomKind,
    /// Hash of everything that happened.
    pub trace: u64,
    pub counts: Counts,
    pub violation: Option<Violation>,
}

/// Runs one seed. `print` shows everything that happens.
pub fn run(seed: u64, print: bool) -> Report {
    let room = RoomKind::of(seed);
    let mut world = World::new(seed, room, print);
    panics::record();
    let result = catch_unwind(AssertUnwindSafe(|| world.run()));
    // Other violations may be consequences of a panic.
    let violation = panics::check().err().or_else(|| result.ok()?.err());
    if let node::LogBackend::Store(store) = &world.backend {
        (world.counts.hints, world.counts.hint_timeouts) = (store.hints.received, store.hints.timeouts);
    }
    Report { seed, room, trace: world.env.trace.digest(), counts: world.counts, violation }
}
