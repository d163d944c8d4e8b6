//! Servers of every kind of store, on this host.

mod replicated;

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::ValueEnum;
use contract::config::{JetStreamLog, LogConfig, StoreLog};
use fixtures::StoreServer;

pub(crate) use self::replicated::ReplicatedStore;
use crate::process::{descendants, has_ended};

/// The room's name in its store.
const ROOM: &str = "lounge";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum StoreKind {
    Valkey,
    Postgres,
    #[value(name = "jetstream")]
    JetStream,
}

impl StoreKind {
    /// Name of the store in commands.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Valkey => "valkey",
            Self::Postgres => "postgres",
            Self::JetStream => "jetstream",
        }
    }

    /// The log of a node that reads the store's URL from this file.
    pub(crate) fn log(self, shards: u16, url_file: PathBuf) -> LogConfig {
        let (room, ca_file) = (ROOM.to_owned(), None);
        match self {
            Self::Valkey => LogConfig::Valkey(StoreLog { shards, room, url_file, ca_file }),
            Self::Postgres => LogConfig::Postgres(StoreLog { shards, room, url_file, ca_file }),
            Self::JetStream => {
                let (credentials_file, replicas) = (None, None);
                LogConfig::JetStream(JetStreamLog {
                    shards,
                    room,
                    url_file,
                    ca_file,
                    credentials_file,
                    replicas,
                })
            }
        }
    }

    /// Starts a server that keeps what it has acknowledged when it is killed.
    pub(crate) fn start(self) -> Box<dyn StoreServer> {
        match self {
            Self::Valkey => Box::new(chat_valkey::test_server::TestServer::start()),
            Self::Postgres => Box::new(chat_postgres::test_server::TestServer::start()),
            Self::JetStream => Box::new(chat_jetstream::test_server::TestServer::start()),
        }
    }

    /// The same with the server's default sizes of buffers and log. Those of tests are too small for gigabytes.
    pub(crate) fn start_for_much_data(self) -> Box<dyn StoreServer> {
        match self {
            Self::Postgres => Box::new(chat_postgres::test_server::TestServer::start_with(&[
                "shared_buffers=128MB",
                "min_wal_size=80MB",
                "max_wal_size=1GB",
            ])),
            Self::Valkey | Self::JetStream => self.start(),
        }
    }

    /// Starts a server that flushes every write before it acknowledges it.
    pub(crate) fn start_flushing(self) -> Box<dyn StoreServer> {
        match self {
            // Needs a newer version than faults do.
            Self::JetStream => Box::new(chat_jetstream::test_server::TestServer::start_flushing(1, true)),
            // Enough for the largest rooms.
            Self::Postgres => {
                Box::new(chat_postgres::test_server::TestServer::start_with(&["max_connections=400"]))
            }
            Self::Valkey => self.start(),
        }
    }

    /// Starts servers that have copies of everything that they acknowledge, so that another one can
    /// take over without loss.
    pub(crate) fn start_replicated(self) -> Box<dyn ReplicatedStore> {
        match self {
            Self::Valkey => Box::new(replicated::Valkey::start()),
            Self::Postgres => Box::new(replicated::Postgres::start()),
            Self::JetStream => Box::new(replicated::JetStream::start()),
        }
    }
}

/// Restarts a server that ended by itself, as a supervisor does. Returns whether it had ended.
pub(crate) fn restart_ended(server: &mut dyn StoreServer) -> bool {
    let has_ended = server.process_id().is_none_or(has_ended);
    if has_ended {
        server.kill();
        server.run();
    }
    has_ended
}

/// All processes of a server.
pub(crate) fn process_ids(server: &dyn StoreServer) -> Result<Vec<u32>> {
    let first = server.process_id().context("the store does not run")?;
    Ok([vec![first], descendants(first)?].concat())
}
