//! Integration tests that run the simulation.

mod crowd;
mod mutations;
mod parallel;
mod seeds;
