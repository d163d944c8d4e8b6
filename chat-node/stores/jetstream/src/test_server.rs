//! Real servers on this host, for tests: a single one, or a cluster. They can be killed, and restarted
//! with the same data.

use std::{
    fmt::Write as _,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use async_nats::jetstream::{self, stream::Config};
use chat_log::shared::opening::{OpenError, Opened};
use fixtures::{PATIENCE, StoreServer, StoreSetup, replace_file, until};
use harness::{
    Deadline,
    process::{Process, Signal},
};
use tempfile::TempDir;

use crate::{JetStreamStore, Options, names::Names};

mod contents;
mod program;

/// The room of [`TestServer::options`].
const ROOM: &str = "lounge";

/// Servers with their own data directories. Dropping this value removes both.
pub struct TestServer {
    // First, so that they end before their directory is removed.
    members: Vec<Member>,
    directory: TempDir,
    program: PathBuf,
    /// Text at the end of each server's configuration.
    settings: String,
    admin: Admin,
    flushes_always: bool,
    is_first_isolated: bool,
}

/// How the test itself signs in.
#[derive(Clone, Debug)]
pub enum Admin {
    /// The servers require nothing.
    Anybody,
    /// As the user `admin` with the password `admin`.
    Password,
    Token(&'static str),
    /// With the content of a credentials file.
    Credentials(String),
}

impl Admin {
    fn options(&self) -> async_nats::ConnectOptions {
        let options = async_nats::ConnectOptions::new().connection_timeout(Duration::from_secs(5));
        match self {
            Self::Anybody => options,
            Self::Password => options.user_and_password("admin".to_owned(), "admin".to_owned()),
            Self::Token(token) => options.token((*token).to_owned()),
            Self::Credentials(credentials) => options.credentials(credentials).expect("valid credentials"),
        }
    }
}

struct Member {
    address: SocketAddr,
    route: SocketAddr,
    process: Option<Process>,
}

impl TestServer {
    pub fn start() -> Self {
        Self::start_with("", Admin::Anybody)
    }

    /// Starts a server with more settings.
    pub fn start_with(settings: &str, admin: Admin) -> Self {
        Self::start_members(1, false, settings, admin)
    }

    /// Starts a cluster of three servers.
    pub fn start_cluster() -> Self {
        Self::start_members(3, false, "", Admin::Anybody)
    }

    /// Starts so many servers that may flush every message before they acknowledge it. They must be of
    /// version 2.10 or newer.
    pub fn start_flushing(members: usize, flushes_always: bool) -> Self {
        Self::start_members(members, flushes_always, "", Admin::Anybody)
    }

    /// The same with another program, whose servers always flush.
    pub fn start_flushing_from(program: &Path, members: usize) -> Self {
        Self::start_on(program, reserve_all(members), true, "", Admin::Anybody)
    }

    /// Starts a server at this address.
    pub fn start_at(address: SocketAddr) -> Self {
        Self::start_on(program::path(), vec![address], false, "", Admin::Anybody)
    }

    fn start_members(count: usize, flushes_always: bool, settings: &str, admin: Admin) -> Self {
        Self::start_on(program::path(), reserve_all(count), flushes_always, settings, admin)
    }

    fn start_on(
        program: &Path,
        addresses: Vec<SocketAddr>,
        flushes_always: bool,
        settings: &str,
        admin: Admin,
    ) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let member = |address| Member { address, route: harness::reserve(), process: None };
        let members = addresses.into_iter().map(member).collect();
        let mut server = Self {
            directory,
            members,
            program: program.to_owned(),
            settings: settings.to_owned(),
            admin,
            flushes_always,
            is_first_isolated: false,
        };
        server.write_url(&server.url());
        server.run();
        if server.members.len() > 1 {
            server.wait_until_all_can_store();
        }
        server
    }

    /// Waits until the cluster can place a replica on every server. A new cluster answers as soon as it has a leader,
    /// which may not know the other servers yet. A room that started then would get a stream with one replica.
    fn wait_until_all_can_store(&self) {
        const PROBE: &str = "probe";
        let num_replicas = self.members.len();
        self.admin(|context| async move {
            context
                .create_stream(Config { name: PROBE.to_owned(), num_replicas, ..Config::default() })
                .await
                .ok()
        });
        self.admin(|context| async move {
            // An earlier attempt may have deleted it without an answer in time.
            drop(context.delete_stream(PROBE).await);
            context.query_account().await.ok().filter(|account| account.streams == 0)
        });
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.members.iter().map(|member| member.address).collect()
    }

    /// Waits until all servers have caught up with the room's stream, so that it survives the loss of any one.
    pub fn wait_until_replicated(&self) {
        let followers = self.members.len() - 1;
        self.admin(|context| async move {
            let stream = context.get_stream(Names::new(ROOM).stream).await.ok()?;
            let replicas = &stream.cached_info().cluster.as_ref()?.replicas;
            (replicas.iter().filter(|replica| replica.current).count() == followers).then_some(())
        });
    }

    /// Replaces a file atomically, as a mounted Secret is updated.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        replace_file(self.directory.path().join(name), text)
    }

    /// Options of the room `lounge`.
    pub fn options(&self, shards: u16) -> Options {
        let options = Options::new(self.files(), None, ROOM.to_owned(), shards, None);
        Options { connect_within: PATIENCE, answer_within: PATIENCE, ..options }
    }

    /// Restarts the servers with other settings.
    pub fn restart_with(&mut self, settings: &str, admin: Admin) {
        self.kill();
        settings.clone_into(&mut self.settings);
        self.admin = admin;
        self.run();
    }

    fn run_member(&mut self, number: usize) {
        if self.members[number].process.is_some() {
            return;
        }
        let config = self.configuration(number);
        let config = self.write(&format!("{number}.conf"), &config);
        let log = self.directory.path().join("log");
        let log =
            fs::File::options().create(true).append(true).open(log).expect("the directory can be written");
        let mut command = Command::new(&self.program);
        self.members[number].process =
            Some(Process::start_with_log(command.arg("--config").arg(config), log).expect("a server"));
    }

    fn configuration(&self, number: usize) -> String {
        let Member { address, route, .. } = &self.members[number];
        let mut text = format!(
            "server_name: n{number}\nlisten: \"{address}\"\njetstream {{ store_dir: \"{}\"{} }}\n",
            self.data_of(number).display(),
            if self.flushes_always { ", sync_interval: always" } else { "" }
        );
        if self.members.len() > 1 {
            let routes = self.members.iter().skip(usize::from(self.is_first_isolated));
            let routes: Vec<_> = routes.map(|member| format!("\"nats://{}\"", member.route)).collect();
            writeln!(text, "cluster {{ name: test, listen: \"{route}\", routes: [{}] }}", routes.join(", "))
                .expect("writing to a string does not fail");
        }
        text + &self.settings
    }

    fn data_of(&self, number: usize) -> PathBuf {
        self.directory.path().join(number.to_string())
    }

    /// Kills the server that leads the room's stream, and waits until another one leads.
    pub fn kill_leader(&mut self) {
        let killed = self.leader();
        self.members[number(&killed)].kill();
        until("another server leads the stream", || self.leader() != killed);
    }

    /// Restarts the server that leads the room's stream, which may be the only one that has it.
    pub fn restart_leader(&mut self) {
        let leader = self.leader();
        self.members[number(&leader)].kill();
        self.run();
    }

    /// Pauses all servers but the one that leads the room's stream, so that no message is replicated.
    /// Returns the leader's address.
    pub fn pause_followers(&self) -> SocketAddr {
        let leader = number(&self.leader());
        for (_, follower) in self.members.iter().enumerate().filter(|(number, _)| *number != leader) {
            follower.signal(Signal::STOP);
        }
        self.members[leader].address
    }

    /// Ends [`Self::pause_followers`].
    pub fn resume_followers(&self) {
        for member in &self.members {
            member.signal(Signal::CONT);
        }
    }

    /// Cuts the first server off from the others, which continue without it. It still accepts clients.
    pub fn isolate_first(&mut self) {
        for member in &mut self.members[1..] {
            member.kill();
            // The first server tries to reach the others where they were before.
            member.route = harness::reserve();
        }
        self.is_first_isolated = true;
        for number in 1..self.members.len() {
            self.run_member(number);
        }
    }

    /// The name of the server that leads the room's stream.
    fn leader(&self) -> String {
        self.admin(|context| async move {
            let stream = context.get_stream(Names::new(ROOM).stream).await.ok()?;
            stream.cached_info().cluster.as_ref()?.leader.clone()
        })
    }

    /// Changes the configuration of the room's stream.
    pub fn edit_stream(&self, edit: impl Fn(&mut Config)) {
        self.admin(|context| {
            let edit = &edit;
            async move {
                let stream = context.get_stream(Names::new(ROOM).stream).await.ok()?;
                let mut config = stream.cached_info().config.clone();
                edit(&mut config);
                context.update_stream(&config).await.ok()
            }
        });
    }

    /// Bytes of the room's stream.
    pub fn stream_bytes(&self) -> u64 {
        self.admin(|context| async move {
            let stream = context.get_stream(Names::new(ROOM).stream).await.ok()?;
            Some(stream.cached_info().state.bytes)
        })
    }

    /// Repeats a request of the test itself until it succeeds.
    pub fn admin<T, F: Future<Output = Option<T>>>(&self, request: impl Fn(jetstream::Context) -> F) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let answer = Deadline::after(PATIENCE).until("the servers answer", || {
            runtime.block_on(async {
                let urls: Vec<_> =
                    self.members.iter().map(|member| format!("nats://{}", member.address)).collect();
                let client = self.admin.options().connect(&urls[..]).await.ok()?;
                let mut context = jetstream::new(client);
                // A leader that is gone does not answer.
                context.set_timeout(Duration::from_secs(1));
                request(context).await
            })
        });
        let log = || fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
        answer.unwrap_or_else(|error| panic!("{error}: {}", log()))
    }
}

/// In a cluster, address, data and process are those of the first server.
impl StoreServer for TestServer {
    fn address(&self) -> SocketAddr {
        self.members[0].address
    }

    fn url_at(&self, address: SocketAddr) -> String {
        format!("nats://{address}")
    }

    fn url(&self) -> String {
        let addresses: Vec<_> = self.members.iter().map(|member| member.address.to_string()).collect();
        format!("nats://{}", addresses.join(","))
    }

    fn directory(&self) -> &Path {
        self.directory.path()
    }

    fn data(&self) -> PathBuf {
        self.data_of(0)
    }

    fn process_id(&self) -> Option<u32> {
        self.members[0].process.as_ref().map(Process::id)
    }

    fn run(&mut self) {
        for member in 0..self.members.len() {
            self.run_member(member);
        }
        self.admin(|context| async move {
            let account: serde_json::Value = context.request("INFO", &()).await.ok()?;
            account.get("error").is_none().then_some(())
        });
    }

    fn kill(&mut self) {
        for member in &mut self.members {
            member.kill();
        }
    }

    fn fill(&self, bytes: u64) -> bool {
        // The last eighth is for snapshots.
        let limit = (self.stream_bytes() + bytes) * 8 / 7;
        let limit = i64::try_from(limit).expect("a small stream");
        self.edit_stream(|config| config.max_bytes = limit);
        true
    }

    fn values(&self) -> Vec<Vec<u8>> {
        contents::payloads(&self.dump())
    }

    fn damage_history(&self) {
        self.load(&contents::with_damaged_chunks(&self.dump()));
    }

    fn drain(&self) {
        self.edit_stream(|config| config.max_bytes = -1);
    }
}

impl StoreSetup for TestServer {
    type Store = JetStreamStore;

    fn start() -> Self {
        Self::start()
    }

    async fn open(&self, shards: u16) -> Result<Opened<JetStreamStore>, OpenError> {
        JetStreamStore::open(self.options(shards)).await
    }

    fn server(&mut self) -> &mut dyn StoreServer {
        self
    }
}

fn reserve_all(count: usize) -> Vec<SocketAddr> {
    (0..count).map(|_| harness::reserve()).collect()
}

/// The number of the server with this name.
fn number(name: &str) -> usize {
    name.strip_prefix('n').and_then(|number| number.parse().ok()).expect("a name from here")
}

impl Member {
    fn signal(&self, signal: Signal) {
        self.process.as_ref().expect("the server runs").signal(signal).expect("a child of this process");
    }

    fn kill(&mut self) {
        self.process = None;
    }
}
