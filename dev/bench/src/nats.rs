//! A three-server JetStream cluster that fsyncs every message before acknowledging it.

use std::{net::SocketAddr, path::Path};

use anyhow::Result;
use chat_jetstream::test_server::TestServer;
use harness::{Deadline, PROCESS_TIMEOUT};

use crate::load::stores::JetStreamProtocol;

pub(crate) const SERVER_COUNT: usize = 3;

/// A local NATS JetStream cluster. Dropping it stops the servers.
pub(crate) struct Cluster {
    _processes: TestServer,
    pub(crate) servers: Vec<SocketAddr>,
}

impl Cluster {
    /// Starts the servers and creates `stream_count` streams, each replicated on all servers.
    pub(crate) fn start(program: &Path, stream_count: usize) -> Result<Self> {
        let processes = TestServer::start_from_binary(program, SERVER_COUNT);
        let servers = processes.addresses();
        for stream in 0..stream_count {
            let create = || JetStreamProtocol::create_stream(servers[0], stream, SERVER_COUNT);
            Deadline::after(PROCESS_TIMEOUT)
                .retry("the servers have formed a cluster and created a stream", create)?;
        }
        Ok(Self { _processes: processes, servers })
    }
}
