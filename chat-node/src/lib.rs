//! A chat node: sockets, threads, disks and clocks around layers that do no I/O.
//!
//! Each worker thread runs an epoll loop with its own sockets and its own replica of the state
//! ([`worker`]). Another thread accepts connections and answers HTTP ([`listeners::acceptor`]). The log has
//! its own thread, and one thread writes snapshots ([`worker::snapshots`]). The main thread answers probes
//! ([`admin`]) and supervises the others ([`startup::node`]).
//!
//! `cli.rs` has the flags and subcommands, `config.rs` reads the file, and `logging.rs` sets up the node's
//! own log. `memory/mod.rs` keeps it within its limit. `accounts/mod.rs` and `certificates/mod.rs` load what administrators provide. `backup/mod.rs` and
//! `check.rs` are the commands `backup`, `backups`, `restore` and `check`.

mod accounts;
mod admin;
mod backup;
mod certificates;
mod check;
pub mod cli;
mod config;
mod startup;
// Not a Cargo feature that only tests enable: Cargo would then build the node twice.
#[cfg(debug_assertions)]
pub mod fuzz_targets;
mod listeners;
mod logging;
mod memory;
mod worker;

pub use memory::allocator::configure as configure_allocator;
