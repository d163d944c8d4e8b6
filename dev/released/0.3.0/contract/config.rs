//! The configuration file of a chat node (YAML).
//!
//! Every key has a default, so an empty file is a working configuration. Unknown keys are errors,
//! so that a typing mistake is never silently ignored.

use std::{net::Ipv4Addr, path::PathBuf};

use serde::{Deserialize, Serialize};

pub use super::{
    chat::{CHANNEL_FLAGS, ChatLimits, DeclaredChannel, HistorySettings, MAX_HISTORY_MESSAGES},
    connection_limits::ConnectionLimits,
    listeners::{
        ControlListener, Listeners, PEER_NAME, PeerListener, PeerTls, SecureTcpListener, SecureWebListener,
        TcpListener, WebListener,
    },
};
use super::{duration::Span, known_keys};

/// The configuration file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct NodeConfig {
    /// The name that clients see as `NETWORK=`; the ChatRoom's name.
    pub network: String,
    /// The server name in the lines it sends. No spaces; contains a dot or is a host name.
    pub server_name: String,
    /// Increases with every change of `chat` or `log.raft.tolerate`. A node that runs without the
    /// operator omits it and counts the changes itself.
    pub revision: Option<u64>,
    /// The data directory: write-ahead log, snapshots, history.
    pub data: PathBuf,
    /// Number of worker threads, each with its own sockets; 1 makes the server single-threaded.
    pub workers: usize,
    pub log: LogConfig,
    pub listeners: Listeners,
    pub limits: ConnectionLimits,
    #[serde(skip_serializing_if = "Accounts::is_default")]
    pub accounts: Accounts,
    /// Contact of those who run this server, for the command ADMIN.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contact: Option<String>,
    /// Whether people see a host without meaning instead of each other's addresses. Server operators see
    /// both.
    #[serde(skip_serializing_if = "is_true")]
    pub hide_addresses: bool,
    pub chat: ChatSettings,
    /// The highest feature level that this node allows for the room's log, so that an older version
    /// can still take over again. If omitted, the log rises to the level that all nodes support. A
    /// log never returns to a lower level.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u16>,
    /// How long a session can be resumed after its connection was lost.
    pub resume_window: Span,
    /// Longest duration of a drain.
    pub drain_deadline: Span,
    pub telemetry: Telemetry,
}

impl NodeConfig {
    /// The configuration without the keys that a running node takes over from its file. A change of the others needs a
    /// restart.
    pub fn fixed_part(&self) -> Self {
        let default = Self::default();
        let Accounts { directory, oidc, .. } = self.accounts.clone();
        Self {
            revision: default.revision,
            limits: default.limits,
            accounts: Accounts { directory, oidc, ..default.accounts },
            contact: default.contact,
            hide_addresses: default.hide_addresses,
            chat: default.chat,
            resume_window: default.resume_window,
            telemetry: Telemetry { level: default.telemetry.level, format: self.telemetry.format },
            ..self.clone()
        }
    }
}

/// Where the log is stored; exactly one of these keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum LogConfig {
    /// A write-ahead log in the data directory of this node.
    Local {
        /// Number of channel shards; fixed once the data directory exists.
        shards: u16,
    },
    /// Valkey or Redis, shared by all nodes of the room; the nodes store nothing themselves.
    Valkey(StoreLog),
    /// A PostgreSQL database, used in the same way.
    Postgres(StoreLog),
    /// A stream in NATS JetStream, used in the same way.
    #[serde(rename = "jetstream")]
    JetStream(JetStreamLog),
    /// Write-ahead logs in the data directories of the room's nodes, replicated with Raft.
    Raft(RaftLog),
}

/// A log that the nodes of a room replicate with Raft. An entry is acknowledged once it is on the
/// disks of a majority of its shard's voters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RaftLog {
    /// Number of channel shards; fixed once the room is bootstrapped.
    pub shards: u16,
    /// Number of nodes that may fail at the same time, f. Every shard has 2f + 1 voters once there
    /// are as many nodes. The nodes agree on one number: that of the highest `revision`, otherwise
    /// that of the node that started last.
    #[serde(default = "default_tolerated")]
    pub tolerate: u16,
    /// This node's unique name in the room: the pod's name, where there is one.
    #[serde(default)]
    pub name: String,
    /// `HOST:PORT` at which the other nodes reach this node's peer listener.
    #[serde(default)]
    pub advertise: String,
    /// `HOST:PORT` of nodes of the room. A node that is new or has moved contacts any of them
    /// first. A host name may have several addresses.
    #[serde(default)]
    pub peers: Vec<String>,
    /// The failure domains of this node, narrowest first. The voters of a shard are spread over
    /// them.
    #[serde(default)]
    pub domains: FailureDomains,
}

/// Where a node runs; empty means unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct FailureDomains {
    /// The host: the name of the Kubernetes node.
    pub host: String,
    pub zone: String,
}

/// A log in a store that the nodes of a room share.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StoreLog {
    /// Number of channel shards; fixed once the room exists in the store.
    pub shards: u16,
    /// Identifies the room in the store: the same for all its nodes, and different for every room.
    pub room: String,
    /// A file with the store's URL on one line, with user and password. It is read again for every
    /// connection, so the password may change while the node runs. For Valkey (7.2 or newer) or Redis
    /// (6.2 or newer): `redis://USER:PASSWORD@HOST:PORT/DATABASE`, or `rediss://` for TLS. For
    /// PostgreSQL (13 or newer): `postgresql://USER:PASSWORD@HOST:PORT/DATABASE`.
    pub url_file: PathBuf,
    /// CA certificates (PEM) that verify the store's certificate. If omitted, those of the system are
    /// used; for PostgreSQL only if the URL has `sslmode=verify-full`. Read again for every connection.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
}

/// A log in NATS JetStream: 2.12 or newer in a cluster, 2.9 or newer as a single server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct JetStreamLog {
    /// As for other stores.
    pub shards: u16,
    /// As for other stores.
    pub room: String,
    /// As for other stores: `nats://USER:PASSWORD@HOST:PORT`, or `tls://`, with several servers
    /// separated by commas.
    pub url_file: PathBuf,
    /// As for other stores.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// A credentials file of NATS (a JWT and its key), if the URL has no user. Read again for every
    /// connection.
    #[serde(default)]
    pub credentials_file: Option<PathBuf>,
    /// Number of servers that keep the stream; if omitted, as many as there are, but at most 3.
    #[serde(default)]
    pub replicas: Option<u16>,
}

impl LogConfig {
    /// Number of channel shards of the room.
    pub fn shards(&self) -> u16 {
        match self {
            Self::Local { shards }
            | Self::Valkey(StoreLog { shards, .. })
            | Self::Postgres(StoreLog { shards, .. })
            | Self::JetStream(JetStreamLog { shards, .. })
            | Self::Raft(RaftLog { shards, .. }) => *shards,
        }
    }

    /// Number of node failures to tolerate, if the nodes replicate the log.
    pub fn tolerate(&self) -> Option<u16> {
        match self {
            Self::Raft(raft) => Some(raft.tolerate),
            Self::Local { .. } | Self::Valkey(_) | Self::Postgres(_) | Self::JetStream(_) => None,
        }
    }
}

/// Rules for accounts. The accounts themselves are in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Accounts {
    /// Whether people may register accounts.
    pub registration: bool,
    /// Whether only people with an account may connect.
    pub required: bool,
    /// A directory with a file for each account that administrators manage. The file's name is the
    /// account's, and its text the password. Read again when it changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<PathBuf>,
    /// Managed account whose password lets people in without an account of their own, where one is
    /// required. Clients send it alone, as the password of the server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guests: Option<String>,
    /// People also sign in with the tokens of this identity provider, which gives them their accounts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc: Option<IdentityProvider>,
    /// Managed accounts whose owners may moderate every channel and disconnect people, after `OPER`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operators: Vec<String>,
    /// How long a browser stays signed in, from the sign-in on; with 0s, only as long as its tab is open.
    #[serde(skip_serializing_if = "is_default_stay")]
    pub stay_signed_in: Span,
    /// Whether a direct message waits for the owner of an account who is not connected.
    #[serde(skip_serializing_if = "is_true")]
    pub offline_messages: bool,
}

pub const DEFAULT_STAY_SIGNED_IN: Span = Span::from_secs(30 * 86_400);

fn is_default_stay(span: &Span) -> bool {
    *span == DEFAULT_STAY_SIGNED_IN
}

/// An identity provider that speaks OpenID Connect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct IdentityProvider {
    /// As in the claim `iss` of its tokens. Its configuration is found below this address.
    pub issuer: String,
    /// The client as which the room is registered there. Tokens must be for it (claim `aud`).
    pub client_id: String,
    /// Claim that names the account of somebody who signs in for the first time.
    #[serde(default = "default_username_claim")]
    pub username_claim: String,
    /// CA certificates (PEM) that verify the provider's certificate; if omitted, those of the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// File with the client's secret, which the page needs to sign people in, unless the provider knows the
    /// client as a public one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_file: Option<PathBuf>,
}

pub fn default_username_claim() -> String {
    "preferred_username".into()
}

impl IdentityProvider {
    /// Address of the provider's configuration.
    pub fn configuration_url(&self) -> String {
        format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'))
    }

    /// The problem with the issuer, if any. Without TLS, anybody on the way could sign in as
    /// anybody.
    pub fn check_issuer(issuer: &str) -> Result<(), &'static str> {
        let is_local = |rest: &str| {
            let host = rest.split(['/', ':']).next().unwrap_or_default();
            host == "localhost" || host.parse::<Ipv4Addr>().is_ok_and(|address| address.is_loopback())
        };
        let is_valid = match issuer.split_once("://") {
            Some(("https", rest)) => !rest.is_empty(),
            Some(("http", rest)) => is_local(rest),
            _ => false,
        };
        if is_valid
            && issuer
                .bytes()
                .all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\' | b'?' | b'#'))
        {
            Ok(())
        } else {
            Err("must be an address that begins with https://, as in the claim iss of the provider's tokens")
        }
    }
}

impl Accounts {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for Accounts {
    fn default() -> Self {
        Self {
            registration: true,
            required: false,
            directory: None,
            guests: None,
            oidc: None,
            operators: Vec::new(),
            stay_signed_in: DEFAULT_STAY_SIGNED_IN,
            offline_messages: true,
        }
    }
}

/// Settings of the chat service. They are entries of the log, and so the same on every node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ChatSettings {
    /// Message of the day; may have several lines.
    pub motd: String,
    /// Channels that exist even when nobody is in them.
    #[serde(deserialize_with = "known_keys::of_each")]
    pub channels: Vec<DeclaredChannel>,
    #[serde(deserialize_with = "known_keys::of")]
    pub history: HistorySettings,
    #[serde(deserialize_with = "known_keys::of")]
    pub limits: ChatLimits,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Telemetry {
    pub level: LogLevel,
    pub format: LogFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum LogFormat {
    Text,
    Json,
}

/// Largest supported `tolerate`: more would need more voters than commits should wait for.
pub const MAX_TOLERATED: u16 = 3;

/// Largest number of channel shards: enough for any expected number of nodes, and few enough for
/// every node to follow all of them.
pub const MAX_SHARDS: u16 = 256;

/// Largest number of worker threads; more must be a typo.
pub const MAX_WORKERS: u16 = 64;

/// Largest value of the limits on the number of connections.
pub const MAX_CONNECTIONS: u32 = 1_000_000;

/// Largest number of lines in the message of the day.
pub const MAX_MOTD_LINES: usize = 200;

/// Largest length of a line in the message of the day.
pub const MAX_MOTD_LINE_BYTES: usize = 400;

/// Longest time that a session is kept for a client without a connection.
pub const MAX_RESUME_WINDOW: Span = Span::from_secs(30 * 86_400);

pub const DEFAULT_SHARDS: u16 = 4;
pub const DEFAULT_TOLERATED: u16 = 1;
pub const DEFAULT_WORKERS: u16 = 1;

fn is_true(value: &bool) -> bool {
    *value
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            network: "chat".into(),
            server_name: "chat.local".into(),
            revision: None,
            data: "data".into(),
            workers: DEFAULT_WORKERS.into(),
            log: LogConfig::default(),
            listeners: Listeners::default(),
            limits: ConnectionLimits::default(),
            accounts: Accounts::default(),
            contact: None,
            hide_addresses: true,
            chat: ChatSettings::default(),
            feature_level: None,
            resume_window: Span::from_secs(300),
            drain_deadline: Span::from_secs(30),
            telemetry: Telemetry::default(),
        }
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        Self::Local { shards: DEFAULT_SHARDS }
    }
}

fn default_tolerated() -> u16 {
    DEFAULT_TOLERATED
}

impl Default for ChatSettings {
    fn default() -> Self {
        Self {
            motd: "Welcome.".into(),
            channels: Vec::new(),
            history: HistorySettings::default(),
            limits: ChatLimits::default(),
        }
    }
}

impl Default for Telemetry {
    fn default() -> Self {
        Self { level: LogLevel::Info, format: LogFormat::Text }
    }
}
