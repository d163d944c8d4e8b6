//! Runs a local Valkey server for tests. It can be stopped, killed, and restarted with the same data. See
//! [`sentinels`] and [`cluster`] for setups with several servers.

pub mod cluster;
pub mod sentinels;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use chat_log::shared::open::{OpenError, OpenedStore};
use fixtures::{PROCESS_TIMEOUT, StoreServer, StoreSetup, wait_until};
use harness::{process::Process, valkey};

use crate::{Options, ValkeyStore};

/// A Valkey server process with a temporary data directory. Dropping this value kills the process and deletes
/// the directory.
pub struct TestServer {
    // Declared first, so that the process is killed before its directory is deleted.
    process: Option<Process>,
    directory: tempfile::TempDir,
    address: SocketAddr,
    arguments: Vec<String>,
}

impl TestServer {
    /// Starts a server that fsyncs every write before it replies.
    pub fn start() -> Self {
        Self::start_with(&["--appendonly", "yes", "--appendfsync", "always"])
    }

    pub fn start_with(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let address = harness::reserve();
        let arguments = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        let mut server = Self { directory, address, arguments, process: None };
        server.write_url(&server.url());
        server.start_and_wait();
        server
    }

    /// Returns store options for the test room `lounge` on this server.
    pub fn options(&self, shards: u16) -> Options {
        let options = Options::new(self.credential_files(), "lounge".to_owned(), shards);
        Options { connect_timeout: PROCESS_TIMEOUT, request_timeout: PROCESS_TIMEOUT, ..options }
    }

    pub fn client(&self) -> Option<redis::Connection> {
        let mut connection = connect(&self.url())?;
        // `PING` fails while the server is loading its data.
        let _: String = redis::cmd("PING").query(&mut connection).ok()?;
        Some(connection)
    }

    /// Runs a command on a new connection and returns the reply. Panics if the command fails.
    pub fn execute<T: redis::FromRedisValue>(&self, command: &str, arguments: &[&str]) -> T {
        let answer =
            redis::cmd(command).arg(arguments).query(&mut self.client().expect("the server answers"));
        answer.unwrap_or_else(|error| panic!("{command} {arguments:?}: {error}"))
    }

    pub fn set_config(&self, name: &str, value: &str) {
        let () = self.execute("CONFIG", &["SET", name, value]);
    }

    /// Returns the value of a server setting, read with `CONFIG GET`.
    pub fn get_config(&self, name: &str) -> String {
        let (_, value): (String, String) = self.execute("CONFIG", &["GET", name]);
        value
    }

    /// Returns the value of a field in the server's `INFO` output, or `None` if it is unavailable.
    pub fn info_field(&self, section: &str, name: &str) -> Option<String> {
        let report: String = redis::cmd("INFO").arg(section).query(&mut self.client()?).ok()?;
        let line = report.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.map(|value| value.trim().to_owned())
    }

    pub fn is_replica(&self) -> bool {
        self.info_field("replication", "role").as_deref() == Some("slave")
    }

    /// Returns whether the server is new enough for `WAITAOF`, which the URL option `flushedReplicas`
    /// requires.
    pub fn supports_waitaof(&self) -> bool {
        let version = self.info_field("server", "redis_version").expect("its version");
        ["7.2", "7.4", "8."].iter().any(|new| version.starts_with(new))
    }

    /// Writes all data to the file `dump.rdb` in [`Self::directory`].
    pub fn save(&self) {
        let () = self.execute("SAVE", &[]);
    }

    /// Makes this server a replica of `primary`.
    pub fn replicate_from(&self, primary: &Self) {
        let (ip, port) = (primary.address.ip().to_string(), primary.address.port().to_string());
        let () = self.execute("REPLICAOF", &[&ip, &port]);
    }

    /// Waits until this replica has received everything that `primary` has written so far.
    pub fn wait_until_caught_up(&self, primary: &Self) {
        let offset = |server: &Self, name| {
            server.info_field("replication", name).and_then(|offset| offset.parse::<u64>().ok())
        };
        let written = offset(primary, "master_repl_offset");
        wait_until("the replica has the data of its primary", || {
            offset(self, "slave_repl_offset") >= written
        });
    }

    /// Promotes this replica to primary after it has caught up with `primary`.
    pub fn take_over_from(&self, primary: &Self) {
        self.wait_until_caught_up(primary);
        let () = self.execute("REPLICAOF", &["NO", "ONE"]);
    }

    /// Returns every key with the result of `DUMP`, all from one point in time.
    pub fn dump_keys(&self) -> Vec<(String, Vec<u8>)> {
        const DUMP_ALL: &str = "local dump = {}
            for _, key in ipairs(redis.call('KEYS', '*')) do
                table.insert(dump, key)
                table.insert(dump, redis.call('DUMP', key))
            end
            return dump";
        self.execute("EVAL", &[DUMP_ALL, "0"])
    }

    /// Overwrites the keys in `dump` with `RESTORE`, in one transaction.
    pub fn restore_keys(&self, dump: &[(String, Vec<u8>)]) {
        let mut pipeline = redis::pipe();
        for (key, value) in dump {
            pipeline.cmd("RESTORE").arg(key).arg(0).arg(&value[..]).arg("REPLACE");
        }
        pipeline.atomic().exec(&mut self.client().expect("the server answers")).expect("restored");
    }

    pub fn delete_keys(&self, pattern: &str) {
        let mut connection = self.client().expect("the server answers");
        let keys: Vec<String> = redis::cmd("KEYS").arg(pattern).query(&mut connection).expect("the keys");
        let () = redis::cmd("DEL").arg(keys).query(&mut connection).expect("there are such keys");
    }
}

impl StoreServer for TestServer {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn url_at(&self, address: SocketAddr) -> String {
        format!("redis://{address}")
    }

    fn directory(&self) -> &Path {
        self.directory.path()
    }

    fn data_dir(&self) -> PathBuf {
        self.directory().join("appendonlydir")
    }

    fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    fn start_and_wait(&mut self) {
        let ip = self.address.ip().to_string();
        // Without these options, other servers would see the source address that the kernel chooses.
        let mut arguments = vec!["--replica-announce-ip", &ip, "--cluster-announce-ip", &ip];
        // By default, the primary delays a full sync by a few seconds in case more replicas connect.
        arguments.extend(["--repl-diskless-sync-delay", "0"]);
        // The path is relative to the server's directory.
        arguments.extend(["--logfile", "log"]);
        arguments.extend(self.arguments.iter().map(String::as_str));
        self.process = Some(valkey::start(self.address, self.directory(), &arguments).expect("a server"));
        wait_until("the server answers", || self.client().is_some());
    }

    fn kill(&mut self) {
        self.process = None;
    }

    fn limit_free_space(&self, bytes: u64) -> bool {
        let used = self.info_field("memory", "used_memory").and_then(|used| used.parse::<u64>().ok());
        self.set_config("maxmemory", &(used.expect("the memory that it uses") + bytes).to_string());
        true
    }

    fn stored_values(&self) -> Vec<Vec<u8>> {
        // Read streams with `XRANGE`, because their `DUMP` still contains trimmed entries.
        const READ_ALL: &str = "local values = {}
            for _, key in ipairs(redis.call('KEYS', '*')) do
                if redis.call('TYPE', key).ok == 'stream' then
                    for _, entry in ipairs(redis.call('XRANGE', key, '-', '+')) do
                        table.insert(values, table.concat(entry[2]))
                    end
                else
                    table.insert(values, redis.call('DUMP', key))
                end
            end
            return values";
        self.set_config("rdbcompression", "no");
        self.execute("EVAL", &[READ_ALL, "0"])
    }

    fn corrupt_history(&self) {
        const FLIP: &str = "for _, key in ipairs(redis.call('KEYS', '*:chunk:[1-9]*')) do
                redis.call('SETBIT', key, 80, 1 - redis.call('GETBIT', key, 80))
            end";
        self.execute::<()>("EVAL", &[FLIP, "0"]);
    }

    fn remove_space_limit(&self) {
        self.set_config("maxmemory", "0");
    }
}

impl StoreSetup for TestServer {
    type Store = ValkeyStore;

    fn start() -> Self {
        Self::start()
    }

    async fn open(&self, shards: u16) -> Result<OpenedStore<ValkeyStore>, OpenError> {
        ValkeyStore::open(self.options(shards)).await
    }

    fn server(&mut self) -> &mut dyn StoreServer {
        self
    }
}

/// Opens a blocking connection with read and write timeouts. Returns `None` if the server is unreachable.
fn connect(url: &str) -> Option<redis::Connection> {
    let connection =
        redis::Client::open(url).ok()?.get_connection_with_timeout(Duration::from_secs(1)).ok()?;
    connection.set_read_timeout(Some(PROCESS_TIMEOUT)).ok()?;
    connection.set_write_timeout(Some(PROCESS_TIMEOUT)).ok()?;
    Some(connection)
}
