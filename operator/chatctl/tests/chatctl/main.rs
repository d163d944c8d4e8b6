//! Integration tests that run the binaries of this package.

mod experiment;
mod local_runs;
mod plugin;
