//! Runs the `bench` binary against real chat nodes and stores.

mod evidence;
mod tables;
