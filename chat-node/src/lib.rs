//! A chat node: sockets, threads, disks and clocks around layers that do no I/O.
//!
//! Each worker thread runs an epoll loop with its own sockets and its own replica of the state
//! ([`worker`]). Another thread accepts connections and answers HTTP ([`acceptor`]). The log has
//! its own thread, and one thread writes snapshots ([`snapshots`]). The main thread answers probes
//! ([`admin`]) and supervises the others ([`node`]).

mod acceptor;
mod admin;
mod admission;
mod backup;
mod certificate;
mod certificates;
mod check;
pub mod cli;
mod client_certificate;
mod config;
mod control_api;
mod descriptors;
mod drain;
mod flushes;
mod forwarded;
// Not a Cargo feature that only tests enable: Cargo would then build the node twice.
#[cfg(debug_assertions)]
pub mod fuzz_targets;
mod http;
mod https;
mod identity_provider;
mod job_runner;
mod latency;
mod listen;
mod listeners;
mod logging;
mod managed_accounts;
mod metrics;
mod node;
mod open;
mod origin;
mod password_hasher;
mod password_text;
mod proxy_protocol;
mod recover;
mod refusal_sender;
mod session_config;
mod settings;
mod shared_state;
mod snapshots;
mod socket;
mod startup_admin;
mod state_summary;
mod stats;
mod tcp;
mod transport;
mod trusted_proxies;
mod unsafe_recovery;
mod web;
mod websocket;
mod worker;
mod worker_pool;
mod worker_waker;
