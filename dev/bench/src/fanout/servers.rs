//! Configures and starts the servers of the `fanout` benchmark, and connects clients to them.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use anyhow::Result;
use contract::config::{LogConfig, SecureTcpListener};
use harness::{
    node::{Node, NodeSpec},
    process::Process,
    reserve, valkey,
};
use rustls::ClientConfig;
use tempfile::TempDir;

use super::{Transport, bare_loop};
use crate::{
    load::{
        RESPONSE_TIMEOUT,
        connection::Connection,
        dialect::Dialect,
        irc::{self, Echo},
        layer::Framing,
        open_loop::{Client, Role},
        tls,
    },
    ngircd,
    process::read_version,
    room::config_without_pings,
};

const CHANNEL: &str = "#bench";
/// Path of an in-memory file system.
const TMPFS_PATH: &str = "/dev/shm";

const REDIS_SETTINGS: &str = "save \"\"\nappendonly no\nclient-output-buffer-limit pubsub 0 0 0\n";
const NATS_SETTINGS: &str = "ping_interval: \"24h\"\n";
/// Maximum size of the TLS records sent to ngircd. With larger records, ngircd leaves part of a record unread
/// until the next record arrives.
const NGIRCD_MAX_RECORD_BYTES: usize = 2048;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ServerKind {
    BareLoop,
    ChatNode { program: PathBuf, storage: Storage },
    Redis,
    Nats(PathBuf),
    Ngircd(PathBuf),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Disk,
    /// Stores data on tmpfs, where fsync returns immediately. This gives a fair comparison with the
    /// benchmarked servers that persist nothing.
    Memory,
}

impl ServerKind {
    pub(super) fn supports(&self, transport: Transport) -> bool {
        transport != Transport::WebSocket || !matches!(self, Self::Redis | Self::Ngircd(_))
    }

    /// Returns a description of the server's durability, version and settings for the report.
    pub(super) fn describe(&self) -> Result<String> {
        let (command, settings, more) = match self {
            Self::BareLoop => {
                return Ok(
                    "stores nothing. One blocking read, then one write for each reader; in the WebSocket tables, \
                           over plain TCP"
                        .to_owned(),
                );
            }
            Self::ChatNode { storage, .. } => {
                let class = match storage {
                    Storage::Disk => "fsync before the delivery",
                    Storage::Memory => "log and history on tmpfs",
                };
                return Ok(format!("{class}. `log: local`, one worker, no rate limit"));
            }
            Self::Redis => (valkey::server_command()?, REDIS_SETTINGS, "PUBLISH without replies"),
            Self::Nats(program) => (Command::new(program), NATS_SETTINGS, "GOMAXPROCS=1, no replies"),
            Self::Ngircd(program) => (Command::new(program), ngircd::SETTINGS, "the publisher has mode +F"),
        };
        let version = read_version(command)?;
        Ok(format!("stores nothing. {version}; `{}`; {more}", settings.trim().replace('\n', "; ")))
    }
}

/// A running server under test. Dropping it kills the process.
pub(super) struct Server {
    // Declared first, so that the process is killed before its directory is removed.
    pub(super) process: Process,
    _directory: TempDir,
    kind: ServerKind,
    transport: Transport,
    address: SocketAddr,
    tls: Arc<ClientConfig>,
}

impl Server {
    pub(super) fn start(kind: ServerKind, transport: Transport) -> Result<Self> {
        let directory = match kind {
            ServerKind::ChatNode { storage: Storage::Memory, .. } => tempfile::tempdir_in(TMPFS_PATH)?,
            _ => tempfile::tempdir()?,
        };
        tls::issue_certificate(directory.path())?;
        let (address, mut tls) = (reserve(), tls::client_config(directory.path())?);
        tls.max_fragment_size = matches!(kind, ServerKind::Ngircd(_)).then_some(NGIRCD_MAX_RECORD_BYTES);
        let launcher = ServerLauncher { directory: directory.path(), address, transport };
        let mut process = match &kind {
            ServerKind::BareLoop => {
                bare_loop::start(address, (transport == Transport::Tls).then_some(directory.path()))
            }
            ServerKind::ChatNode { program, .. } => launcher.start_chat_node(program),
            ServerKind::Redis => {
                launcher.start_with_config(&mut valkey::server_command()?, &launcher.redis_config())
            }
            // With more threads, NATS writes smaller batches and has lower throughput.
            ServerKind::Nats(program) => launcher.start_with_config(
                Command::new(program).env("GOMAXPROCS", "1").arg("--config"),
                &launcher.nats_config(),
            ),
            ServerKind::Ngircd(program) => launcher.start_with_config(
                Command::new(program).args(["--nodaemon", "--config"]),
                &launcher.ngircd_config(),
            ),
        }?;
        process.wait_until_listening(address)?;
        Ok(Self { process, _directory: directory, kind, transport, address, tls: Arc::new(tls) })
    }

    /// Connects `reader_count` readers and one publisher. The publisher is the last client returned.
    pub(super) fn connect_clients(&self, reader_count: u16) -> Result<Vec<Client>> {
        let reader = |n| self.connect_client(&format!("r{n}"), Role::Subscriber);
        let mut clients = (0..reader_count).map(reader).collect::<Result<Vec<_>>>()?;
        clients.push(self.connect_client("p", Role::Publisher)?);
        Ok(clients)
    }

    fn connect_client(&self, nick: &str, role: Role) -> Result<Client> {
        let mut connection = self.connect()?;
        let dialect = match self.kind {
            ServerKind::BareLoop => Dialect::Irc,
            ServerKind::Redis => Dialect::Redis,
            ServerKind::Nats(_) => Dialect::Nats,
            ServerKind::ChatNode { .. } | ServerKind::Ngircd(_) => {
                irc::send_registration_and_join(&mut connection, nick, CHANNEL, Echo::Off)?;
                irc::wait_joined(&mut connection)?;
                Dialect::Irc
            }
        };
        let connect = "CONNECT {\"verbose\":false,\"pedantic\":false}\r\n";
        let greeting = match (&self.kind, role) {
            (ServerKind::BareLoop, Role::Publisher) => {
                Some((bare_loop::PUBLISHER_GREETING.to_owned(), bare_loop::WELCOME))
            }
            (ServerKind::BareLoop, _) => Some((bare_loop::READER_GREETING.to_owned(), bare_loop::WELCOME)),
            (ServerKind::Redis, Role::Publisher) => Some(("PING\r\nCLIENT REPLY OFF\r\n".to_owned(), "PONG")),
            (ServerKind::Redis, _) => Some((format!("SUBSCRIBE {CHANNEL}\r\n"), ":1")),
            (ServerKind::Nats(_), Role::Publisher) => Some((format!("{connect}PING\r\n"), "PONG")),
            (ServerKind::Nats(_), _) => Some((format!("{connect}SUB {CHANNEL} 1\r\nPING\r\n"), "PONG")),
            // With mode +F, ngircd processes more of the publisher's commands between two writes.
            (ServerKind::Ngircd(_), Role::Publisher) => {
                Some((format!("OPER bench bench\r\nMODE {nick} +F\r\n"), "+F"))
            }
            (ServerKind::ChatNode { .. } | ServerKind::Ngircd(_), _) => None,
        };
        if let Some((lines, expected_reply)) = greeting {
            connection.queue(&lines);
            connection.wait_for_line(expected_reply, RESPONSE_TIMEOUT)?;
        }
        Ok(Client::new(connection, CHANNEL, role).with_dialect(dialect))
    }

    fn connect(&self) -> Result<Connection> {
        match (self.transport, &self.kind) {
            (Transport::Tcp, _) | (Transport::WebSocket, ServerKind::BareLoop) => {
                Connection::open(self.address)
            }
            (Transport::Tls, _) => {
                Ok(Connection::open(self.address)?.with_layer(tls::client_layer(&self.tls)?))
            }
            (Transport::WebSocket, ServerKind::Nats(_)) => {
                Connection::open_websocket(self.address, Framing::Stream)
            }
            (Transport::WebSocket, _) => Connection::open_websocket(self.address, Framing::Line),
        }
    }
}

/// The working directory, listen address and transport with which a server under test is started.
struct ServerLauncher<'a> {
    directory: &'a Path,
    address: SocketAddr,
    transport: Transport,
}

impl ServerLauncher<'_> {
    fn start_chat_node(&self, program: &Path) -> Result<Process> {
        let mut config = NodeSpec::new(self.directory, "node".to_owned()).config(&config_without_pings(1));
        config.log = LogConfig::Local { shards: 4 };
        let (address, [certificate_file, key_file]) = (self.address, tls::certificate_paths(self.directory));
        match self.transport {
            Transport::Tcp => config.listeners.irc = Some(address.into()),
            Transport::WebSocket => config.listeners.web = Some(address.into()),
            Transport::Tls => {
                let (sts_duration, sts_port) = (None, None);
                config.listeners.ircs =
                    Some(SecureTcpListener { address, certificate_file, key_file, sts_duration, sts_port });
            }
        }
        Ok(Node::start(Command::new(program), &config)?.process)
    }

    /// Writes `config` to a file, and starts `command` with that file's path as its last argument.
    fn start_with_config(&self, command: &mut Command, config: &str) -> Result<Process> {
        let file = self.directory.join("server.conf");
        fs::write(&file, config)?;
        Process::start(command.arg(file))
    }

    fn tls_files(&self) -> [String; 2] {
        tls::certificate_paths(self.directory).map(|file| file.display().to_string())
    }

    fn redis_config(&self) -> String {
        let (ip, port, [certificate, key]) = (self.address.ip(), self.address.port(), self.tls_files());
        let listener = match self.transport {
            Transport::Tls => {
                format!(
                    "port 0\ntls-port {port}\ntls-cert-file {certificate:?}\ntls-key-file {key:?}\ntls-auth-clients no"
                )
            }
            Transport::Tcp | Transport::WebSocket => format!("port {port}"),
        };
        format!("{REDIS_SETTINGS}dir {:?}\nbind {ip}\n{listener}\n", self.directory)
    }

    fn nats_config(&self) -> String {
        let (listen, [certificate, key]) = (format!("listen: \"{}\"", self.address), self.tls_files());
        let listener = match self.transport {
            Transport::Tcp => listen,
            Transport::Tls => {
                format!(
                    "{listen}\ntls {{ cert_file: {certificate:?}, key_file: {key:?}, handshake_first: true }}"
                )
            }
            Transport::WebSocket => {
                format!("listen: \"{}\"\nwebsocket {{ {listen}, no_tls: true }}", reserve())
            }
        };
        format!("{NATS_SETTINGS}{listener}\n")
    }

    fn ngircd_config(&self) -> String {
        let [certificate, key] = self.tls_files();
        let section = match self.transport {
            Transport::Tls => format!("[SSL]\nCertFile = {certificate}\nKeyFile = {key}\n"),
            Transport::Tcp | Transport::WebSocket => String::new(),
        };
        ngircd::config(self.address, &section)
    }
}
