//! A cluster of three JetStream servers, which flush every message before they acknowledge it.

use std::{net::SocketAddr, path::Path};

use anyhow::Result;
use chat_jetstream::test_server::TestServer;
use harness::{Deadline, PATIENCE};

use crate::load::stores::JetStream;

pub(crate) const SERVERS: usize = 3;

/// The servers end when this value is dropped.
pub(crate) struct Cluster {
    _processes: TestServer,
    pub(crate) servers: Vec<SocketAddr>,
}

impl Cluster {
    /// Starts the servers, and creates streams that all of them replicate.
    pub(crate) fn start(program: &Path, streams: usize) -> Result<Self> {
        let processes = TestServer::start_flushing_from(program, SERVERS);
        let servers = processes.addresses();
        for stream in 0..streams {
            let create = || JetStream::create(servers[0], stream, SERVERS);
            Deadline::after(PATIENCE)
                .retry("the servers have formed a cluster and created a stream", create)?;
        }
        Ok(Self { _processes: processes, servers })
    }
}
