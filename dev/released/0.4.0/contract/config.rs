//! The configuration file of a chat node (YAML).
//!
//! Every key has a default, so an empty file is a working configuration. Unknown keys are errors, so that a
//! typo is never silently ignored. The comments of the fields are the text of `docs/configuration.md`.

use std::{collections::BTreeMap, net::Ipv4Addr, path::PathBuf};

use serde::{Deserialize, Serialize};

pub use super::{
    chat::{CHANNEL_FLAGS, ChatLimits, DeclaredChannel, HistorySettings, MAX_HISTORY_MESSAGES},
    connection_limits::ConnectionLimits,
    listeners::{
        ControlListener, Listeners, PEER_NAME, PeerListener, PeerTls, SecureTcpListener, SecureWebListener,
        TcpListener, WebListener,
    },
};
use super::{
    deletion::{DEFAULT_GRACE_PERIOD, DeletionId},
    duration::Span,
    known_keys,
    sign_in_rules::SignInRule,
};

/// The configuration file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct NodeConfig {
    /// Network name that clients see as `NETWORK=`. The operator sets the ChatRoom's name.
    pub network: String,
    /// Server name in the lines that the node sends: a host name, without spaces.
    pub server_name: String,
    /// Revision of the settings that are stored in the log: `chat`, `resumeWindow` and `log.raft.tolerate`.
    /// If it is set, raise it with every change of them. If omitted, the node counts the changes itself.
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
    /// Contact of the administrators, which the command ADMIN shows: one line of at most 300 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contact: Option<String>,
    /// Whether users see cloaked hosts instead of each other's IP addresses. Server operators see both.
    #[serde(skip_serializing_if = "is_true")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub hide_addresses: bool,
    pub chat: ChatSettings,
    /// The highest feature level that this node allows for the room's log, so that a rollback to an older
    /// version stays possible. If omitted, the log rises to the level that all nodes support. A log never
    /// returns to a lower level.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u16>,
    /// How long a session can be resumed after its connection was lost.
    pub resume_window: Span,
    /// Time limit for a graceful shutdown, in which the node moves its clients and saves its state.
    pub drain_deadline: Span,
    /// Logging.
    pub telemetry: Telemetry,
}

impl NodeConfig {
    /// The configuration without the keys that a running node reloads from its file. A change of the others
    /// needs a restart.
    pub fn fixed_part(&self) -> Self {
        let default = Self::default();
        let Accounts { directory, oidc, .. } = self.accounts.clone();
        Self {
            revision: default.revision,
            log: match self.log.clone() {
                LogConfig::Raft(raft) => {
                    LogConfig::Raft(RaftLog { split_history: false, abandon_history_of: None, ..raft })
                }
                other => other,
            },
            limits: default.limits,
            accounts: Accounts {
                directory,
                oidc: oidc.map(IdentityProvider::fixed_part),
                ..default.accounts
            },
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum LogConfig {
    /// A write-ahead log in the data directory of this node.
    Local {
        /// Number of channel shards; fixed once the data directory exists.
        shards: u16,
    },
    /// Valkey or Redis, shared by all nodes of the room; the nodes store nothing themselves.
    Valkey(StoreLog),
    /// A PostgreSQL database, shared by all nodes of the room.
    Postgres(StoreLog),
    /// A stream in NATS JetStream (2.12 or newer in a cluster, 2.9 or newer as a single server), shared by
    /// all nodes of the room.
    #[serde(rename = "jetstream")]
    JetStream(JetStreamLog),
    /// Write-ahead logs in the data directories of the room's nodes, replicated with Raft.
    Raft(RaftLog),
}

/// A log that the nodes of a room replicate with Raft. An entry is acknowledged once it is on the
/// disks of a majority of its shard's voters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RaftLog {
    /// Number of channel shards; fixed once the room is bootstrapped.
    pub shards: u16,
    /// Number of nodes that may fail at the same time, f. Every shard has 2f + 1 voters once there
    /// are as many nodes. The nodes agree on one number: that of the highest `revision`, otherwise
    /// that of the node that started last.
    #[serde(default = "default_tolerated")]
    pub tolerate: u16,
    /// Keeps the history of each shard on its voters only, so that the room can hold more than one disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub split_history: bool,
    /// The `cluster.id` of the status. Gives up the history that no member of that cluster has, after a rescue or
    /// an incomplete restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandon_history_of: Option<String>,
    /// Unique name of this node in the room. Required, here or as `--name`.
    #[serde(default)]
    pub name: String,
    /// `HOST:PORT` at which the other nodes reach this node's peer listener. Required, here or as
    /// `--advertise`.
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct FailureDomains {
    /// Host that the node runs on, such as its Kubernetes node.
    pub host: String,
    /// Zone of that host.
    pub zone: String,
}

/// A log in a store that the nodes of a room share.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StoreLog {
    /// Number of channel shards; fixed once the room exists in the store.
    pub shards: u16,
    /// Identifies the room in the store: the same for all its nodes, and different for every room.
    pub room: String,
    /// File with the store's URL on one line, with user and password. It is reloaded for every connection, so
    /// the password may change while the node runs. For Valkey (7.2 or newer) or Redis (6.2 or newer):
    /// `redis://USER:PASSWORD@HOST:PORT/DATABASE`, or `rediss://` for TLS. For PostgreSQL (13 or newer):
    /// `postgresql://USER:PASSWORD@HOST:PORT/DATABASE`.
    pub url_file: PathBuf,
    /// CA certificates (PEM) that verify the store's certificate. If omitted, the system's CAs are used; for
    /// PostgreSQL only if the URL has `sslmode=verify-full`. Reloaded for every connection.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
}

/// A log in NATS JetStream: 2.12 or newer in a cluster, 2.9 or newer as a single server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct JetStreamLog {
    /// Number of channel shards; fixed once the room exists in the store.
    pub shards: u16,
    /// Identifies the room in the store: the same for all its nodes, and different for every room.
    pub room: String,
    /// File with the servers' URL on one line: `nats://USER:PASSWORD@HOST:PORT`, or `tls://`, with several
    /// servers separated by commas. Reloaded for every connection.
    pub url_file: PathBuf,
    /// CA certificates (PEM) that verify the servers' certificates. If omitted, the system's CAs are used.
    /// Reloaded for every connection.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// NATS credentials file (a JWT and its key), if the URL has no user. Reloaded for every connection.
    #[serde(default)]
    pub credentials_file: Option<PathBuf>,
    /// Number of replicas of the stream; if omitted, one for each server, but at most 3.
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Accounts {
    /// Whether people may register accounts.
    pub registration: bool,
    /// Whether only people with an account may connect.
    pub required: bool,
    /// Directory of managed accounts, one file each: the file name is the account, and the content its
    /// password. The files are reloaded when they change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<PathBuf>,
    /// Managed account whose password admits guests when `required` is set. Clients send it as the server
    /// password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guests: Option<String>,
    /// OpenID Connect (OIDC) provider that people can sign in with. The first sign-in creates the account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc: Option<IdentityProvider>,
    /// Server operators: managed accounts, or accounts of the identity provider, whose owners may moderate
    /// every channel and disconnect people, after `OPER`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operators: Vec<String>,
    /// Rules for people of the identity provider. Somebody who meets one may become a server operator, for as long
    /// as that is so.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operator_rules: Vec<SignInRule>,
    /// How long a browser stays signed in after a sign-in; with 0s, only as long as its tab is open.
    #[serde(skip_serializing_if = "is_default_stay")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub stay_signed_in: Span,
    /// Whether direct messages to an offline account are stored for its owner.
    #[serde(skip_serializing_if = "is_true")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub offline_messages: bool,
}

pub const DEFAULT_STAY_SIGNED_IN: Span = Span::from_secs(30 * 86_400);

fn is_default_stay(span: &Span) -> bool {
    *span == DEFAULT_STAY_SIGNED_IN
}

/// An identity provider that speaks OpenID Connect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct IdentityProvider {
    /// Issuer URL, as in the `iss` claim of the provider's tokens. The discovery document is fetched from
    /// there.
    pub issuer: String,
    /// Client ID of the room at the provider. Tokens must name it in the `aud` claim.
    pub client_id: String,
    /// Claim that provides the account name at the first sign-in.
    #[serde(default = "default_username_claim")]
    pub username_claim: String,
    /// CA certificates (PEM) that verify the provider's certificate; if omitted, the system's CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// File with the client secret, which the web client needs for sign-in unless it is a public client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_file: Option<PathBuf>,
    /// Rules of which a person must meet one to sign in. If omitted, everybody whom the provider knows may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow: Option<Vec<SignInRule>>,
    /// How long the claims of a sign-in count for the rules. After that, the person signs in with the provider
    /// again. If omitted, 7d.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recheck_after: Option<Span>,
    /// Scopes that the web client asks for besides `openid`, `profile` and `email`, such as `groups`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
    /// Claim that identifies a person besides `sub`, and stays when the client ID changes. People must not be
    /// able to choose it. If omitted, `oid` for Microsoft Entra.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id_claim: Option<String>,
    /// Earlier issuer URLs of the same provider, whose accounts people keep. Their tokens are not accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous_issuers: Vec<String>,
    /// Accounts by name, each with the claim `sub` (or the `idClaim`) of the person who gets it at the next sign-in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links: Option<BTreeMap<String, String>>,
}

pub fn default_username_claim() -> String {
    "preferred_username".into()
}

impl IdentityProvider {
    /// The provider without the keys that a running node reloads.
    fn fixed_part(self) -> Self {
        Self {
            allow: None,
            recheck_after: None,
            scopes: Vec::new(),
            id_claim: None,
            previous_issuers: Vec::new(),
            links: None,
            ..self
        }
    }

    /// URL of the provider's discovery document.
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
            operator_rules: Vec::new(),
            stay_signed_in: DEFAULT_STAY_SIGNED_IN,
            offline_messages: true,
        }
    }
}

/// Settings of the chat service. They are entries of the log, and so the same on every node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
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
    /// Time until a managed account without a file, a channel that is no longer declared, and messages beyond a
    /// lowered history limit are deleted. If they return before, they are whole.
    #[serde(skip_serializing_if = "is_default_grace_period")]
    #[cfg_attr(feature = "schema", schemars(!skip_serializing_if))]
    pub deletion_grace_period: Span,
    /// Ids of pending deletions that need not wait, as the node's log and status show them. An id never concerns a
    /// later deletion, so it may stay in the file.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<String>"))]
    pub delete_now: Vec<DeletionId>,
}

fn is_default_grace_period(span: &Span) -> bool {
    *span == DEFAULT_GRACE_PERIOD
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Telemetry {
    /// Log level.
    pub level: LogLevel,
    /// Log format.
    pub format: LogFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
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
            deletion_grace_period: DEFAULT_GRACE_PERIOD,
            delete_now: Vec::new(),
        }
    }
}

impl Default for Telemetry {
    fn default() -> Self {
        Self { level: LogLevel::Info, format: LogFormat::Text }
    }
}
