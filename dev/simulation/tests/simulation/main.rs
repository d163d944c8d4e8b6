//! Runs the simulation.

mod crowd;
mod mutations;
mod seeds;
