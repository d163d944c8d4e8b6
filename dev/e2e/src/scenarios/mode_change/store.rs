//! A Valkey or Redis server outside the cluster, which a scenario can make full.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use harness::{process::Process, valkey};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use super::WAIT_TIMEOUT;
use crate::scenarios::World;

const PASSWORD: &str = "only-for-tests";

/// The running server. Dropping this value stops it.
pub(super) struct ExternalStore {
    address: SocketAddr,
    _server: Process,
    _directory: TempDir,
}

impl ExternalStore {
    pub(super) fn start(world: &World) -> Result<Self> {
        let address = world.cluster.free_host_address()?;
        let directory = TempDir::new()?;
        let server =
            valkey::start(address, directory.path(), &["--requirepass", PASSWORD, "--appendonly", "yes"])?;
        Ok(Self { address, _server: server, _directory: directory })
    }

    pub(super) fn url(&self) -> String {
        format!("redis://default:{PASSWORD}@{}", self.address)
    }

    /// Sets `maxmemory`. Zero removes the limit.
    pub(super) async fn set_memory_limit(&self, bytes: u64) -> Result<()> {
        let mut stream = TcpStream::connect(self.address).await?;
        stream
            .write_all(format!("AUTH {PASSWORD}\r\nCONFIG SET maxmemory {bytes}\r\nQUIT\r\n").as_bytes())
            .await?;
        let mut replies = String::new();
        timeout(WAIT_TIMEOUT, stream.read_to_string(&mut replies)).await??;
        ensure!(replies == "+OK\r\n".repeat(3), "the store rejected the limit: {replies}");
        Ok(())
    }
}
