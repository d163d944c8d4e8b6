//! A real server on this host, for tests. It can be stopped, killed, and restarted with the same
//! data. [`sentinels`] watch over several of them, or they form a [`cluster`].

pub mod cluster;
pub mod sentinels;

use std::{
    env,
    net::SocketAddr,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use chat_log::shared::opening::CredentialFiles;

use crate::Options;

/// Time for a server to start or answer, even on a slow host.
const PATIENCE: Duration = Duration::from_secs(60);

/// A server with its own data directory. Dropping it removes both.
pub struct TestServer {
    directory: tempfile::TempDir,
    address: SocketAddr,
    arguments: Vec<String>,
    process: Option<Child>,
}

impl TestServer {
    /// Starts a server that flushes every write before it answers.
    pub fn start() -> Self {
        Self::start_with(&["--appendonly", "yes", "--appendfsync", "always"])
    }

    pub fn start_with(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let address = loopback::reserve();
        let arguments = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        let mut server = Self { directory, address, arguments, process: None };
        server.write_url(&format!("redis://{address}"));
        server.run();
        server
    }

    pub fn files(&self) -> CredentialFiles {
        CredentialFiles { url: self.url_file(), ca: None }
    }

    /// The file with the server's URL.
    pub fn url_file(&self) -> PathBuf {
        self.directory.path().join("url")
    }

    pub fn write_url(&self, url: &str) {
        // Replaces the file atomically, as a mounted Secret is updated.
        let next = self.directory.path().join("url.next");
        std::fs::write(&next, format!("{url}\n")).expect("the directory can be written");
        std::fs::rename(&next, self.url_file()).expect("the directory can be written");
    }

    /// Options of the room `lounge`.
    pub fn options(&self, shards: u16) -> Options {
        let options = Options::new(self.files(), "lounge".to_owned(), shards);
        Options { connect_within: PATIENCE, answer_within: PATIENCE, ..options }
    }

    /// The address stays the same over restarts.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn data(&self) -> &Path {
        self.directory.path()
    }

    /// Starts the server with its existing data.
    pub fn run(&mut self) {
        let ip = self.address.ip().to_string();
        let child = server_program()
            // Other servers would see the address that the kernel chooses for connections.
            .args(["--bind", &ip, "--replica-announce-ip", &ip, "--cluster-announce-ip", &ip])
            .args(["--port", &self.address.port().to_string(), "--save", ""])
            // By default replicas wait some seconds for others that may join them.
            .args(["--repl-diskless-sync-delay", "0"])
            .args(["--dir", &self.directory.path().display().to_string()])
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("the server starts");
        self.process = Some(child);
        until("the server answers", || self.client().is_some());
    }

    /// Kills the process. Unlike in a power failure, the kernel keeps its unflushed writes.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // The process may have ended by itself.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Copies the server's data, for [`Self::restore`]. The server must be stopped.
    pub fn back_up(&self) -> tempfile::TempDir {
        let copy = tempfile::tempdir().expect("a directory");
        copy_files(&self.directory.path().join(AOF), &copy.path().join(AOF));
        copy
    }

    /// Replaces the server's data with a copy. The server must be stopped.
    pub fn restore(&self, copy: &tempfile::TempDir) {
        let data = self.directory.path().join(AOF);
        std::fs::remove_dir_all(&data).expect("the old data exists");
        copy_files(&copy.path().join(AOF), &data);
    }

    pub fn client(&self) -> Option<redis::Connection> {
        let client = redis::Client::open(format!("redis://{}", self.address)).ok()?;
        let mut connection = client.get_connection_with_timeout(Duration::from_secs(1)).ok()?;
        // Refused while the server loads its data.
        let _: String = redis::cmd("PING").query(&mut connection).ok()?;
        Some(connection)
    }

    pub fn set(&self, name: &str, value: &str) {
        let mut connection = self.client().expect("the server answers");
        let () = redis::cmd("CONFIG")
            .arg("SET")
            .arg(name)
            .arg(value)
            .query(&mut connection)
            .expect("a setting of the server");
    }

    /// A setting of the server.
    pub fn setting(&self, name: &str) -> String {
        let mut connection = self.client().expect("the server answers");
        let pair: (String, String) =
            redis::cmd("CONFIG").arg("GET").arg(name).query(&mut connection).expect("a setting");
        pair.1
    }

    /// A line of the server's INFO.
    pub fn report(&self, section: &str, name: &str) -> Option<String> {
        let report: String = redis::cmd("INFO").arg(section).query(&mut self.client()?).ok()?;
        let line = report.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.map(|value| value.trim().to_owned())
    }

    pub fn is_replica(&self) -> bool {
        self.report("replication", "role").as_deref() == Some("slave")
    }

    /// Writes all data to the file `dump.rdb` in [`Self::data`].
    pub fn save(&self) {
        let mut connection = self.client().expect("the server answers");
        let () = redis::cmd("SAVE").query(&mut connection).expect("the file is written");
    }

    /// Makes this server a replica.
    pub fn follow(&self, primary: &Self) {
        let mut connection = self.client().expect("the server answers");
        let () = redis::cmd("REPLICAOF")
            .arg(primary.address.ip().to_string())
            .arg(primary.address.port())
            .query(&mut connection)
            .expect("it becomes a replica");
    }

    /// Waits until this replica has all data that its primary has by now.
    pub fn wait_for_data(&self, primary: &Self) {
        let offset = |server: &Self, name| {
            server.report("replication", name).and_then(|offset| offset.parse::<u64>().ok())
        };
        let written = offset(primary, "master_repl_offset");
        until("the replica has the data of its primary", || offset(self, "slave_repl_offset") >= written);
    }

    /// Makes this replica a primary with all data that the present primary has by now.
    pub fn replace(&self, primary: &Self) {
        self.wait_for_data(primary);
        let mut connection = self.client().expect("the server answers");
        let () = redis::cmd("REPLICAOF").arg("NO").arg("ONE").query(&mut connection).expect("promoted");
    }

    pub fn delete_keys(&self, pattern: &str) {
        let mut connection = self.client().expect("the server answers");
        let keys: Vec<String> = redis::cmd("KEYS").arg(pattern).query(&mut connection).expect("the keys");
        let () = redis::cmd("DEL").arg(keys).query(&mut connection).expect("there are such keys");
    }

    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.kill();
    }
}

// The tests exist only in debug builds, but benchmarks use the server too.
#[cfg(debug_assertions)]
mod for_store_tests {
    use chat_log::shared::{
        opening::{OpenError, Opened},
        store_tests::Server,
    };

    use super::{AOF, TestServer};
    use crate::ValkeyStore;

    impl Server for TestServer {
        type Store = ValkeyStore;

        fn start() -> Self {
            Self::start()
        }

        async fn open(&self, shards: u16) -> Result<Opened<ValkeyStore>, OpenError> {
            ValkeyStore::open(self.options(shards)).await
        }

        fn kill(&mut self) {
            self.kill();
        }

        fn run(&mut self) {
            self.run();
        }

        fn fill(&mut self, bytes: u64) -> bool {
            let used = self.report("memory", "used_memory").and_then(|used| used.parse::<u64>().ok());
            let used = used.expect("the memory that it uses");
            self.set("maxmemory", &(used + bytes).to_string());
            true
        }

        fn drain(&mut self) {
            self.set("maxmemory", "0");
        }

        fn lose_data(&mut self) {
            std::fs::remove_dir_all(self.directory.path().join(AOF)).expect("its log");
        }
    }
}

/// The directory of the server's append-only files.
const AOF: &str = "appendonlydir";

fn copy_files(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for file in std::fs::read_dir(from).expect("the server's files") {
        let file = file.expect("an entry");
        std::fs::copy(file.path(), to.join(file.file_name())).expect("copied");
    }
}

/// Polls until the condition holds.
fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_so() {
        assert!(Instant::now() < deadline, "{what}: did not happen");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The server program, without its arguments.
fn server_program() -> Command {
    let (program, name) = program();
    let mut command = Command::new(program);
    command.arg0(name);
    command
}

/// The path of the server program and the name to run it under. Debian's package `redis-tools`
/// contains the server under another name, without the service that the package `redis-server`
/// would start.
fn program() -> (PathBuf, &'static str) {
    let path = env::var_os("PATH").unwrap_or_default();
    let find =
        |name: &str| env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.is_file());
    [
        ("valkey-server", "valkey-server"),
        ("redis-server", "redis-server"),
        ("redis-check-rdb", "redis-server"),
    ]
    .into_iter()
    .find_map(|(file, name)| Some((find(file)?, name)))
    .expect("valkey-server or redis-server in PATH; on Debian: apt-get install redis-tools")
}
