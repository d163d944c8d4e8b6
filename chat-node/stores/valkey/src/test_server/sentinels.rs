//! Runs local sentinels for tests. They monitor test servers and fail over when the primary fails.

use std::{net::SocketAddr, path::Path, process::Stdio};

use fixtures::StoreServer;
use harness::{process::Process, valkey};

use super::{TestServer, connect, wait_until};

/// Time in milliseconds after which the sentinels consider an unresponsive primary down. It is long enough to
/// avoid false alarms on a busy host.
const DOWN_AFTER_MS: u64 = 3_000;

/// The name under which the sentinels monitor the primary.
pub const MASTER_NAME: &str = "lounge";

/// Three sentinel processes. Dropping this value kills them.
pub struct TestSentinels {
    addresses: Vec<SocketAddr>,
    password: Option<String>,
    _processes: Vec<Process>,
    // Dropped after the processes.
    directory: tempfile::TempDir,
}

impl TestSentinels {
    /// Starts three sentinels that monitor `primary`, and waits until they have discovered `replica_count`
    /// replicas.
    pub fn start(primary: &TestServer, replica_count: usize, password: Option<&str>) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let addresses: Vec<_> = (0..3).map(|_| harness::reserve()).collect();
        let processes = addresses.iter().map(|address| {
            let (ip, port, watched) = (address.ip(), address.port(), primary.address());
            let password = password.map_or_else(String::new, |password| {
                format!("requirepass {password}\nsentinel sentinel-pass {password}\n")
            });
            let file = directory.path().join(format!("{port}.conf"));
            let text = format!(
                "bind {ip}\nport {port}\ndir {}\nlogfile log\nprotected-mode no\nsentinel announce-ip {ip}\n\
                 sentinel monitor {MASTER_NAME} {} {} 2\nsentinel down-after-milliseconds {MASTER_NAME} {DOWN_AFTER_MS}\n\
                 sentinel failover-timeout {MASTER_NAME} 5000\n{password}",
                directory.path().display(),
                watched.ip(),
                watched.port(),
            );
            std::fs::write(&file, text).expect("the directory can be written");
            let mut command = valkey::server_command().expect("a server");
Process::start_with_log(command.arg(file).arg("--sentinel"), Stdio::inherit()).expect("a sentinel")
        });
        let _processes = processes.collect();
        let sentinels = Self { addresses, password: password.map(str::to_owned), _processes, directory };
        sentinels.wait_for_discovery(replica_count);
        sentinels
    }

    /// Waits until the sentinels have discovered each other and the replicas, which a failover requires.
    fn wait_for_discovery(&self, replica_count: usize) {
        let knows = |address: &SocketAddr, what: &str, count: usize| {
            let found: Option<Vec<redis::Value>> = self.query(*address, &[what, MASTER_NAME]);
            found.is_some_and(|found| found.len() >= count)
        };
        wait_until("the sentinels find each other and the replicas", || {
            self.addresses
                .iter()
                .all(|address| knows(address, "SENTINELS", 2) && knows(address, "REPLICAS", replica_count))
        });
    }

    /// Returns the sentinels' addresses as a comma-separated list, for use in a URL.
    pub fn hosts(&self) -> String {
        let hosts: Vec<_> = self.addresses.iter().map(SocketAddr::to_string).collect();
        hosts.join(",")
    }

    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the directory that contains the sentinels' configuration files and log.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Triggers a manual failover with `SENTINEL FAILOVER`, while the primary is still running.
    pub fn fail_over(&self) {
        let done: Option<String> = self.query(self.addresses[0], &["FAILOVER", MASTER_NAME]);
        done.expect("a failover begins");
    }

    /// Makes all sentinels report `primary` as the primary, without reconfiguring the servers.
    pub fn redirect(&self, primary: &TestServer) {
        let (ip, port) = (primary.address().ip().to_string(), primary.address().port().to_string());
        for address in &self.addresses {
            let _: String = self.query(*address, &["REMOVE", MASTER_NAME]).expect("removed");
            let _: String =
                self.query(*address, &["MONITOR", MASTER_NAME, &ip, &port, "2"]).expect("monitored");
        }
    }

    fn query<T: redis::FromRedisValue>(&self, address: SocketAddr, arguments: &[&str]) -> Option<T> {
        let login = self.password.as_ref().map_or_else(String::new, |password| format!(":{password}@"));
        let mut connection = connect(&format!("redis://{login}{address}"))?;
        redis::cmd("SENTINEL").arg(arguments).query(&mut connection).ok()
    }
}
