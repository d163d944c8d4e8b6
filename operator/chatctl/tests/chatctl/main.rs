//! Runs the binaries of this package.

mod experiment;
mod plugin;
