//! A real server on this host, for tests. It can be killed, and restarted with the same data.

use std::{
    env,
    fs::{self, File, Permissions},
    net::SocketAddr,
    os::unix::{
        fs::{PermissionsExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use chat_log::shared::opening::{OpenError, Opened};
use fixtures::{PATIENCE, StoreServer, StoreSetup, copy_folder, in_time, run, until};
use harness::process::{self, Process, find_program};
use host::root::is_root;
use rustix::process::getuid;
use tempfile::TempDir;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use crate::{Options, PostgresStore};

/// The server refuses to run as root; as root, it runs as this user (`nobody` on every Linux).
const NOBODY: u32 = 65_534;

/// Rules for connections: an administrator without a password, for the tests, and everybody else with one.
const RULES: &str = "host all,replication admin 127.0.0.0/8 trust\nhost all,replication admin samehost trust\n\
                     host all all all scram-sha-256\n";

/// A user that owns a database, as on a hosted server.
const USER: &str = "CREATE ROLE chat LOGIN PASSWORD 'sesame';\nCREATE DATABASE chat OWNER chat;\n\
                    CREATE ROLE guest LOGIN PASSWORD 'sesame';\n";

/// The data of a new server. Copying it is faster than making it again, and one copy stays for later tests.
static TEMPLATE: LazyLock<PathBuf> = LazyLock::new(|| {
    let parts = format!("{USER}{RULES}{:?}", program("postgres").get_program());
    let name = format!("chat-postgres-{}-{:08x}", getuid().as_raw(), crc32c::crc32c(parts.as_bytes()));
    let template = env::temp_dir().join(name);
    if !template.exists() {
        let made = make_template();
        // Another test may have been faster.
        let _ = fs::rename(made.path(), &template);
    }
    template.join("data")
});

fn make_template() -> TempDir {
    let directory = owned_directory();
    let data = directory.path().join("data");
    run(program("initdb")
        .arg("--pgdata")
        .arg(&data)
        .args(["--username=admin", "--auth=trust", "--no-sync", "--encoding=UTF8", "--locale=C"])
        .arg("--wal-segsize=1"));
    fs::write(data.join("pg_hba.conf"), RULES).expect("the rules can be written");
    let mut single_user = program("postgres");
    process::run(single_user.args(["--single", "-D"]).arg(&data).arg("postgres"), USER).expect("the users");
    directory
}

/// A server with its own data directory. Dropping it removes both.
pub struct TestServer {
    // First, so that it ends before its directory is removed.
    process: Option<Process>,
    directory: TempDir,
    address: SocketAddr,
    arguments: Vec<String>,
}

impl TestServer {
    /// Starts a server that flushes every commit.
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a server with settings such as `fsync=off`.
    pub fn start_with(settings: &[&str]) -> Self {
        Self::start_at(harness::reserve(), settings)
    }

    /// The same at another address.
    pub fn start_at(address: SocketAddr, settings: &[&str]) -> Self {
        Self::on(owned_directory(), address, settings)
    }

    /// Starts a standby of this server, which must allow it (`wal_level`, `max_wal_senders`).
    pub fn standby(&self, name: &str) -> Self {
        let directory = owned_directory();
        let source = format!(
            "host={} port={} user=admin application_name={name}",
            self.address.ip(),
            self.address.port()
        );
        run(program("pg_basebackup")
            .args([
                "--write-recovery-conf",
                "--no-sync",
                "--checkpoint=fast",
                "--dbname",
                &source,
                "--pgdata",
            ])
            .arg(directory.path().join("data")));
        Self::on(directory, harness::reserve(), &[])
    }

    fn on(directory: TempDir, address: SocketAddr, settings: &[&str]) -> Self {
        let arguments = settings.iter().flat_map(|setting| ["-c".to_owned(), (*setting).to_owned()]);
        let mut server = Self { directory, address, arguments: arguments.collect(), process: None };
        server.write_url(&server.url());
        server.run();
        server
    }

    /// Writes a file into the data directory that only the server may read.
    pub fn write_data(&self, name: &str, text: &str) {
        let path = self.data().join(name);
        fs::write(&path, text).expect("the directory can be written");
        fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("just written");
        if is_root() {
            chown(&path, Some(NOBODY), Some(NOBODY)).expect("root may do this");
        }
    }

    /// Options of the room `lounge`.
    pub fn options(&self, shards: u16) -> Options {
        let options = Options::new(self.files(), "lounge".to_owned(), shards);
        Options { connect_within: PATIENCE, answer_within: PATIENCE, ..options }
    }

    fn start_process(&self) -> Process {
        let log = self.directory.path().join("log");
        let log = File::options().create(true).append(true).open(log).expect("the directory can be written");
        let mut command = program("postgres");
        command
            .arg("-D")
            .arg(self.data())
            .args(["-c", "unix_socket_directories=", "-c", "shared_buffers=16MB", "-c", "max_connections=60"])
            .args(["-c", &format!("listen_addresses={}", self.address.ip())])
            .args(["-c", &format!("port={}", self.address.port())])
            .args(&self.arguments);
        Process::start_with_log(&mut command, log).expect("a server")
    }

    /// Writes the room's schema to a file, as its owner, with the command of `docs/backup.md`.
    pub fn dump(&self, schema: &str, file: &Path) {
        run(program("pg_dump").args(["--schema", schema, "--file"]).arg(file).arg(self.url()));
    }

    /// Runs the statements of such a file.
    pub fn load(&self, file: &Path) {
        run(program("psql").args(["--quiet", "--set=ON_ERROR_STOP=1", "--file"]).arg(file).arg(self.url()));
    }

    /// Runs statements as the administrator, and returns the first column of the last answer.
    pub fn execute(&self, statements: &str) -> Vec<String> {
        self.try_execute(statements).unwrap_or_else(|error| panic!("{statements}: {error:?}"))
    }

    fn try_execute(&self, statements: &str) -> Result<Vec<String>, tokio_postgres::Error> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let url = format!("postgresql://admin@{}/chat", self.address);
        let answer = async {
            let (client, connection) = tokio_postgres::connect(&url, NoTls).await?;
            tokio::spawn(connection);
            let answer = client.simple_query(statements).await?;
            let row = |message: &SimpleQueryMessage| match message {
                SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or_default().to_owned()),
                _ => None,
            };
            Ok(answer.iter().filter_map(row).collect())
        };
        runtime.block_on(in_time(&format!("the server answers {statements}"), answer))
    }
}

impl StoreServer for TestServer {
    fn address(&self) -> SocketAddr {
        self.address
    }

    /// It has the password of the database's owner.
    fn url_at(&self, address: SocketAddr) -> String {
        // Behind a relay the server sees other ports than the nodes, as if there was a pooler.
        let direct = if address == self.address { "" } else { "?pgbouncer=false" };
        format!("postgresql://chat:sesame@{address}/chat{direct}")
    }

    fn directory(&self) -> &Path {
        self.directory.path()
    }

    fn data(&self) -> PathBuf {
        self.directory().join("data")
    }

    fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(Process::id)
    }

    fn run(&mut self) {
        if !self.data().exists() {
            copy_folder(&TEMPLATE, &self.data());
        }
        until("the server answers", || {
            // It refuses to start until the last process of its predecessor has ended.
            if self.process.as_mut().is_none_or(|process| process.exit_status().is_some()) {
                self.process = Some(self.start_process());
            }
            self.try_execute("SELECT 1").is_ok()
        });
    }

    fn kill(&mut self) {
        self.process = None;
    }

    /// Its data would need a file system of its own.
    fn fill(&self, _bytes: u64) -> bool {
        false
    }

    fn drain(&self) {}

    fn damage_history(&self) {
        self.execute(
            "UPDATE chatroom_lounge.files SET content = set_byte(content, 10, get_byte(content, 10) # 1) \
             WHERE name ~ '^chunk-[1-9]'",
        );
    }

    fn values(&self) -> Vec<Vec<u8>> {
        let values = self.execute(
            "SELECT encode(payload, 'escape') FROM chatroom_lounge.entries UNION ALL \
             SELECT encode(content, 'escape') FROM chatroom_lounge.files",
        );
        values.into_iter().map(String::into_bytes).collect()
    }
}

impl StoreSetup for TestServer {
    type Store = PostgresStore;

    fn start() -> Self {
        Self::start()
    }

    async fn open(&self, shards: u16) -> Result<Opened<PostgresStore>, OpenError> {
        PostgresStore::open(self.options(shards)).await
    }

    fn server(&mut self) -> &mut dyn StoreServer {
        self
    }
}

/// A directory that the server's user owns.
fn owned_directory() -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    if is_root() {
        chown(directory.path(), Some(NOBODY), Some(NOBODY)).expect("root may do this");
    }
    directory
}

/// A program of PostgreSQL. Debian keeps them out of PATH, in a folder for each version.
fn program(name: &str) -> Command {
    let mut installed = installed().into_iter().map(|version| version.join("bin").join(name));
    let found = find_program(name).or_else(|| installed.find(|file| file.is_file()));
    let program =
        found.unwrap_or_else(|| panic!("{name} of PostgreSQL; on Debian: apt-get install postgresql"));
    let mut command = Command::new(program);
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    // A directory that the user may enter.
    command.current_dir("/");
    command
}

/// The installed versions, the newest first.
fn installed() -> Vec<PathBuf> {
    let folders = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut folders: Vec<_> = folders.map(|folder| folder.path()).collect();
    let number = |folder: &PathBuf| folder.file_name()?.to_str()?.parse::<u32>().ok();
    folders.sort_by_key(|folder| std::cmp::Reverse(number(folder)));
    folders
}
