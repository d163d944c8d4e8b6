//! The store of a stateless room: a Valkey or Redis server of this host.

use std::{
    env, fs,
    net::SocketAddr,
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

/// The programs that are looked for, and the names to run them under. Debian's package `redis-tools` has
/// the server under the last of these names, without a service that starts by itself.
const PROGRAMS: [(&str, &str); 3] = [
    ("valkey-server", "valkey-server"),
    ("redis-server", "redis-server"),
    ("redis-check-rdb", "redis-server"),
];
const START_WITHIN: Duration = Duration::from_secs(20);

/// A running server. Dropping it ends it and deletes its data.
pub(crate) struct Store {
    directory: TempDir,
    process: Child,
}

impl Store {
    pub(crate) fn start() -> Result<Self> {
        let path = env::var_os("PATH").unwrap_or_default();
        let find = |file: &str| {
            env::split_paths(&path).map(|directory| directory.join(file)).find(|program| program.is_file())
        };
        let (program, name) = PROGRAMS
            .iter()
            .find_map(|(file, name)| Some((find(file)?, name)))
            .context("the room needs a store: install valkey-server or redis-server")?;
        let directory = tempfile::Builder::new().prefix("chat-store-").tempdir()?;
        let address = harness::reserve();
        fs::write(directory.path().join("url"), format!("redis://{address}\n"))?;
        let process = Command::new(&program)
            .arg0(name)
            .args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()])
            .args(["--save", "", "--appendonly", "yes", "--appendfsync", "everysec", "--dir"])
            .arg(directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        let mut store = Self { directory, process };
        store.wait_for(address)?;
        Ok(store)
    }

    /// The file with the server's URL.
    pub(crate) fn url_file(&self) -> PathBuf {
        self.directory.path().join("url")
    }

    fn wait_for(&mut self, address: SocketAddr) -> Result<()> {
        let start = Instant::now();
        while std::net::TcpStream::connect(address).is_err() {
            if let Some(status) = self.process.try_wait()? {
                bail!("the store ended at once, with {status}");
            }
            if start.elapsed() > START_WITHIN {
                bail!("the store does not answer at {address}");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
