//! Compares the durability settings of the stores, using a single chat node under closed-loop load.

use std::path::Path;

use anyhow::{Context, Result};
use chat_jetstream::test_server::TestServer as JetStreamServers;
use chat_valkey::test_server::TestServer as ValkeyServer;
use fixtures::StoreServer;

use crate::{
    load::{
        closed_loop::{IN_FLIGHT_COUNTS, MAX_CLIENTS, Measurement},
        irc,
    },
    room::Room,
    store::StoreKind,
    table::render_closed_loops,
};

/// The URL of a running store, and handles to its server processes. Dropping the handles stops the servers.
type RunningStore = (String, Vec<Box<dyn StoreServer>>);

/// A store configuration to benchmark, as `(store type, table label, start function)`.
type StoreSetup = (StoreKind, &'static str, fn() -> RunningStore);

const STORE_SETUPS: [StoreSetup; 8] = [
    (StoreKind::Valkey, "valkey, 1 server, `appendfsync always`", || with_url(StoreKind::Valkey.start())),
    (StoreKind::Valkey, "valkey, `?replicas=1`", || valkey_with_replica("replicas=1")),
    (StoreKind::Valkey, "valkey, `?flushedReplicas=1`", || valkey_with_replica("flushedReplicas=1")),
    (StoreKind::Postgres, "postgres, 1 server", || with_url(StoreKind::Postgres.start())),
    (StoreKind::JetStream, "jetstream, 1 server", || jetstream(1, false)),
    (StoreKind::JetStream, "jetstream, 1 server, `sync_interval: always`", || jetstream(1, true)),
    (StoreKind::JetStream, "jetstream, 3 servers", || jetstream(3, false)),
    (StoreKind::JetStream, "jetstream, 3 servers, `sync_interval: always`", || jetstream(3, true)),
];

pub(super) fn run(program: &Path, stores: &[StoreKind], rounds: usize) -> Result<()> {
    let mut settings: Vec<_> = STORE_SETUPS.into_iter().filter(|(kind, ..)| stores.contains(kind)).collect();
    if stores.contains(&StoreKind::Valkey) && !ValkeyServer::start().supports_waitaof() {
        eprintln!("`?flushedReplicas` is skipped: it needs Valkey, or Redis 7.2 or later, in PATH");
        settings.retain(|(_, name, _)| !name.contains("flushedReplicas"));
    }
    let mut rows = vec![<[Vec<Measurement>; IN_FLIGHT_COUNTS.len()]>::default(); settings.len()];
    for round in 1..=rounds {
        for ((kind, name, start), row) in settings.iter().zip(&mut rows) {
            eprintln!("round {round} of {rounds}, {name}");
            let (url, _servers) = start();
            let mut room = Room::new_stateless(program, *kind, 1, 1)?;
            room.write_store_url(0, &url)?;
            room.start_nodes().context(*name)?;
            for (in_flight, measurements) in IN_FLIGHT_COUNTS.into_iter().zip(row) {
                measurements
                    .push(irc::measure_closed_loop(&[room.irc_address(0)], 1, in_flight).context(*name)?);
            }
        }
    }
    println!(
        "One chat node with one channel shard. Messages of 128 bytes in a closed loop, {rounds} interleaved rounds of \
         2 s. One client with 1 message in flight, otherwise {MAX_CLIENTS} clients. Median (lowest–highest).\n"
    );
    print!("{}", render_closed_loops(settings.iter().map(|(_, name, _)| *name).zip(&rows)));
    Ok(())
}

fn with_url(server: Box<dyn StoreServer>) -> RunningStore {
    (server.url(), vec![server])
}

fn valkey_with_replica(option: &str) -> RunningStore {
    let (primary, replica) = (ValkeyServer::start(), ValkeyServer::start());
    replica.replicate_from(&primary);
    replica.wait_until_caught_up(&primary);
    (format!("redis://{}?{option}", primary.address()), vec![Box::new(primary), Box::new(replica)])
}

fn jetstream(servers: usize, flushes_always: bool) -> RunningStore {
    with_url(Box::new(JetStreamServers::start_with_fsync(servers, flushes_always)))
}
