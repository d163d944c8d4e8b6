//! The models and figures of autoscaling experiments, without a clock or I/O. The same seed gives the same result.
//!
//! - What a room meets: its clients (`demand.rs`), and the time that its nodes need (`start_time.rs`).
//! - What autoscalers are compared with: Kubernetes' (`hpa.rs`), and one that knows the future (`hindsight.rs`).
//! - A simulated run (`simulation.rs`) of a room that consists of numbers (`room.rs`).
//! - What real and simulated runs have in common: samples (`sample.rs`, `recorder.rs`), the figures that follow
//!   from them (`figures.rs`), and whether these differ (`statistics.rs`).

pub mod demand;
pub mod figures;
pub mod hindsight;
pub mod hpa;
pub mod recorder;
mod room;
pub mod sample;
pub mod simulation;
pub mod start_time;
pub mod statistics;

use rand::{SeedableRng, rngs::Xoshiro256PlusPlus};

/// Each matter of chance has its own numbers, so that an arm that starts more nodes still gets the same clients.
#[derive(Clone, Copy, Debug)]
pub enum Chance {
    Visits,
    StartTimes,
    WhoLeaves,
}

impl Chance {
    /// A generator whose numbers are the same on every platform.
    pub fn generator(self, seed: u64) -> Xoshiro256PlusPlus {
        Xoshiro256PlusPlus::seed_from_u64(seed.wrapping_mul(8).wrapping_add(self as u64))
    }
}

fn count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
