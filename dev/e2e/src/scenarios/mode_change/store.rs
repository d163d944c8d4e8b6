//! A Valkey or Redis server outside the cluster, which a scenario can make full.

use std::{net::SocketAddr, process::Stdio};

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    process::{Child, Command},
    time::timeout,
};

use super::WAIT_TIMEOUT;
use crate::scenarios::World;

const PASSWORD: &str = "only-for-tests";

/// The running server. Dropping this value stops it.
pub(super) struct ExternalStore {
    address: SocketAddr,
    _server: Child,
}

impl ExternalStore {
    pub(super) fn start(world: &World) -> Result<Self> {
        let address = world.cluster.free_host_address()?;
        let (ip, port) = (address.ip().to_string(), address.port().to_string());
        let args = ["--bind", &ip, "--port", &port, "--requirepass", PASSWORD, "--save", ""];
        let binary = &world.binaries.valkey_server;
        let server = Command::new(binary)
            // The binary may be Debian's `redis-check-rdb`, which acts as a server only under another name.
            .arg0("redis-server")
            .args(args)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start {}", binary.display()))?;
        Ok(Self { address, _server: server })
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
