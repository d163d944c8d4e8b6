//! Fuzz targets for the parsers of untrusted input.
//!
//! A target passes arbitrary bytes to a parser, and panics unless the result is a reply, a rejection or a
//! cleanly closed connection. If the format has an encoder, the target also checks that the encoder's output
//! can be parsed.
//!
//! The tests run each target on its seeds and on deterministic mutations of them. `cargo xtask fuzz` runs the
//! targets under libFuzzer. Seeds come from the target's [`corpus`], from the IRC transcripts, and from data
//! written by a released version. Disks and connections are in memory, so no target opens a socket.

// Release builds of the other crates do not export their parsers.
#![cfg(debug_assertions)]

mod configuration;
pub mod corpus;
mod files;
mod irc;
mod peers;
mod samples;
mod session;
mod state;
mod wal;

use std::time::Duration;

use chat_node::fuzz_targets as node;

/// Bytes of memory that a target may allocate for each byte of input.
///
/// The factor is large because one byte can encode an empty value of a large type, and a round trip holds
/// several copies.
const MEMORY_PER_BYTE: u64 = 512;

/// A fuzz target with its seed inputs and memory limit.
pub struct Target {
    pub name: &'static str,
    check: fn(&[u8]),
    /// Returns seed inputs to use in addition to the target's corpus file.
    samples: fn() -> Vec<Vec<u8>>,
    /// Memory in KiB that the target may allocate regardless of the input's size.
    base_kib: u64,
}

pub const TARGETS: &[Target] = &[
    Target::new("irc-lines", irc::lines),
    Target::new("irc-tags", irc::tags),
    Target::new("irc-modes", irc::modes),
    Target::new("irc-masks", irc::masks),
    Target::new("irc-registration", session::registration).base_kib(1024),
    Target::new("irc-conversation", session::conversation).samples(session::transcripts).base_kib(1024),
    Target::new("sasl", session::sasl).base_kib(1024),
    Target::new("identity-token", node::identity_token),
    Target::new("password-hash", node::password_hash),
    Target::new("websocket-frames", node::websocket_frames).base_kib(512),
    Target::new("http-requests", |input| to_its_end(node::http_requests(input))).base_kib(256),
    Target::new("proxy-header", node::proxy_header),
    // The limit leaves room for the system's CA certificates.
    Target::new("postgres-url", configuration::postgres_url).base_kib(4096),
    Target::new("valkey-url", configuration::valkey_url),
    Target::new("jetstream-url", configuration::jetstream_url),
    Target::new("recorded-load", configuration::recorded_load),
    Target::new("wal-segment", wal::segment).samples(wal::segments).base_kib(256),
    Target::new("wal-records", wal::records).base_kib(256),
    Target::new("raft-record", files::raft_record)
        .samples(|| samples::encodings(&["entry", "record-", "vote"])),
    Target::new("identity-file", files::identity),
    Target::new("snapshot-file", files::snapshot).samples(|| samples::files("raft/0", "snapshot-")),
    Target::new("entries", state::entries).samples(state::batches).base_kib(1024),
    Target::new("directory-state", state::directory).samples(state::directories),
    Target::new("channel-state", state::channels).samples(state::channel_shards),
    Target::new("peer-connection", peers::connection).base_kib(1024),
    Target::new("peer-message", peers::message)
        .samples(|| samples::encodings(&["peer-request", "peer-answer"])),
    Target::new("snapshot-transfer", peers::snapshot_transfer).samples(peers::transfers),
];

impl Target {
    const fn new(name: &'static str, check: fn(&[u8])) -> Self {
        Self { name, check, samples: Vec::new, base_kib: 64 }
    }

    const fn samples(self, seeds: fn() -> Vec<Vec<u8>>) -> Self {
        Self { samples: seeds, ..self }
    }

    const fn base_kib(self, kib: u64) -> Self {
        Self { base_kib: kib, ..self }
    }

    /// Runs the target on `input`. Panics if a check fails or the target exceeds its memory limit.
    pub fn run(&self, input: &[u8]) {
        let peak = allocation_counter::measure(|| (self.check)(input)).bytes_max;
        let limit = self.base_kib * 1024 + MEMORY_PER_BYTE * input.len() as u64;
        assert!(peak <= limit, "{} bytes of input took {peak} bytes of memory", input.len());
    }

    /// Returns the target's seed inputs, including those from its corpus file.
    pub fn seeds(&self) -> Vec<Vec<u8>> {
        [corpus::read(&format!("corpus/{}.txt", self.name)), (self.samples)()].concat()
    }
}

/// Runs a connection's future to completion on a Tokio runtime with a paused clock.
///
/// Panics if the future is still pending after 60 seconds of simulated time.
fn to_its_end(connection: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true);
    #[cfg(tokio_unstable)]
    runtime.unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime);
    let limited = async { tokio::time::timeout(Duration::from_secs(60), connection).await };
    runtime.build().expect("a runtime").block_on(limited).expect("the connection did not close");
}
