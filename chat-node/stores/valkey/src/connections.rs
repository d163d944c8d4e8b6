//! Manages the connections to the store: tracks which server they use, and replaces them when necessary.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use chat_entry::ids::{Index, ShardId};
use chat_log::{
    log::Durability,
    shared::{
        open::{self, CredentialFiles, OpenError},
        store::StoreError,
    },
};
use redis::RedisError;

use crate::{
    credentials::{Endpoint, parse},
    durability::DurabilitySettings,
    error::{RoomError, ServerError, classify_error},
    identity::ServerIdentity,
    keys::Keys,
    memory::MemoryTracker,
    primary::{Primary, PrimaryLocator, cluster_nodes},
    replication::{Confirmations, RequiredReplicas},
    sentinel, server,
    transport::Connection,
    url::Address,
};

#[derive(Clone, Debug)]
pub struct Options {
    /// Paths of the files that contain the server URL and the CA certificate.
    ///
    /// The URL has the form `redis://user:password@host:6379/0`, or `rediss://` for TLS. See `docs/data/valkey.md`
    /// for the other forms.
    pub files: CredentialFiles,
    /// Name of the room. It keeps the keys of different rooms in one store apart.
    pub room: String,
    pub shards: u16,
    pub connect_timeout: Duration,
    /// Timeout for each command. A command that times out may still have been executed.
    pub request_timeout: Duration,
    /// Interval between background checks, which read the server's settings and ask Sentinel for the current
    /// primary.
    pub check_interval: Duration,
}

impl Options {
    pub fn new(files: CredentialFiles, room: String, shards: u16) -> Self {
        Self {
            files,
            room,
            shards,
            connect_timeout: Duration::from_secs(2),
            request_timeout: Duration::from_secs(3),
            check_interval: Duration::from_secs(5),
        }
    }
}

/// The state shared by all of this chat node's connections to the store.
pub struct Connections {
    pub(crate) options: Options,
    pub(crate) keys: Arc<Keys>,
    /// Tracks which entries the replicas have confirmed. Relevant only if the URL requires confirmation by
    /// replicas.
    pub(crate) confirmations: Confirmations,
    pub(crate) memory: MemoryTracker,
    endpoint: open::ReloadableEndpoint<Endpoint>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The shared connection for all commands except the reader's.
    writer: Option<ServerConnection>,
    /// The last server that was verified not to have lost any entry that this chat node has read.
    verified_identity: Option<ServerIdentity>,
    /// The last known lineage of each shard, indexed by shard ID. A lineage is a generation number that
    /// changes whenever entries may have been lost.
    lineages: Vec<u64>,
    /// Index of the last entry that the reader has read from each shard, indexed by shard ID.
    last_read: Vec<Index>,
    /// The server's durability settings, as last read.
    settings: Option<DurabilitySettings>,
    /// The connection settings of the latest connection attempt.
    endpoint: Option<Arc<Endpoint>>,
    /// Addresses of the nodes of the Valkey cluster. Empty if the server is not part of a cluster.
    cluster_nodes: Vec<Address>,
    /// Host and port of the server, for use in log and error messages.
    address: String,
    /// Status of the latest background check, or `None` before the first check.
    last_check: Option<BackgroundCheck>,
}

#[derive(Clone, Copy)]
enum BackgroundCheck {
    Running,
    FinishedAt(Instant),
}

/// An open connection, together with the identity of the server process that it is connected to.
pub(crate) struct ServerConnection {
    pub(crate) connection: Connection,
    pub(crate) identity: ServerIdentity,
    pub(crate) epoch: u64,
}

impl Connections {
    pub fn new(options: Options) -> Self {
        let keys = Arc::new(Keys::new(&options.room));
        let endpoint = open::ReloadableEndpoint::new(options.files.clone(), parse);
        Self {
            options,
            keys,
            confirmations: Confirmations::new(),
            memory: MemoryTracker::default(),
            endpoint,
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the connections' state")
    }

    pub fn durability(&self) -> Durability {
        self.state().settings.as_ref().map_or(Durability::Memory, DurabilitySettings::durability)
    }

    pub fn durability_caveat(&self) -> Option<String> {
        self.state().settings.as_ref()?.caveat()
    }

    pub(crate) fn volatility_caveat(&self) -> Option<String> {
        self.state().settings.as_ref()?.volatility_caveat().map(str::to_owned)
    }

    pub(crate) fn address(&self) -> String {
        self.state().address.clone()
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=self.options.shards).map(ShardId)
    }

    /// Converts a command's error into a [`StoreError`].
    pub(crate) fn classify_error(&self, error: &RedisError) -> StoreError {
        classify_error(error, &self.address())
    }

    /// Converts an error on the writer connection into a [`StoreError`], and discards connections that are no
    /// longer usable.
    pub(crate) fn handle_writer_error(&self, error: &RedisError) -> StoreError {
        let classified = self.classify_error(error);
        match error.code() {
            Some("LINEAGE") => self.require_verification(),
            // The server was demoted to a replica. Reconnecting finds the new primary, through the same
            // address or through the sentinels.
            Some("READONLY") => {
                self.reconnect();
                if self.has_sentinels() {
                    return StoreError::Unavailable(ServerError::Demoted { address: self.address() }.into());
                }
            }
            _ if matches!(classified, StoreError::Unavailable(_)) => self.drop_writer(),
            _ => {}
        }
        classified
    }

    fn has_sentinels(&self) -> bool {
        self.state().endpoint.as_ref().is_some_and(|endpoint| endpoint.sentinels.is_some())
    }

    /// Returns how many replicas must confirm an entry before it is acknowledged.
    pub(crate) fn required_replicas(&self) -> RequiredReplicas {
        self.state()
            .endpoint
            .as_ref()
            .map_or_else(RequiredReplicas::default, |endpoint| endpoint.required_replicas)
    }

    /// Returns the shared connection for non-blocking commands, and the identity of its server. Connects if
    /// necessary.
    pub(crate) async fn writer(&self) -> Result<(Connection, ServerIdentity), OpenError> {
        if let Some(writer) = self.current_writer() {
            return Ok(writer);
        }
        let connected = self.connect(self.options.request_timeout).await?;
        let writer = (connected.connection.clone(), connected.identity.clone());
        self.state().writer = Some(connected);
        Ok(writer)
    }

    /// Returns the existing writer connection, or `None` if there is none or it is outdated.
    ///
    /// A connection is outdated once the URL or CA file changes or a reconnect is requested.
    fn current_writer(&self) -> Option<(Connection, ServerIdentity)> {
        let state = self.state();
        let writer = state.writer.as_ref().filter(|writer| self.is_current_epoch(writer.epoch))?;
        Some((writer.connection.clone(), writer.identity.clone()))
    }

    /// Returns the connection for writes. Fails until the reader has verified that the connected server has
    /// not lost any entries.
    pub(crate) async fn verified_writer(&self) -> Result<Connection, OpenError> {
        let (connection, identity) = self.writer().await?;
        let verified = self.state().verified_identity.clone();
        if verified.as_ref() == Some(&identity) {
            return Ok(connection);
        }
        if verified.is_some() {
            // The reader and the writer are connected to different servers, one of which may be gone or
            // demoted. An idle connection would never fail, so replace both.
            self.reconnect();
        }
        let address = self.address();
        Err(OpenError::Unavailable(RoomError::Verifying { address }.into()))
    }

    /// Drops the writer connection, so that the next command opens a new connection.
    pub(crate) fn drop_writer(&self) {
        self.state().writer = None;
    }

    pub(crate) fn lineage(&self, shard: ShardId) -> u64 {
        self.state().lineages.get(usize::from(shard.0)).copied().unwrap_or_default()
    }

    pub(crate) fn set_lineage(&self, shard: ShardId, lineage: u64) {
        let mut state = self.state();
        let shard = usize::from(shard.0);
        if state.lineages.len() <= shard {
            state.lineages.resize(shard + 1, 0);
        }
        state.lineages[shard] = lineage;
    }

    pub(crate) fn last_read(&self, shard: ShardId) -> Index {
        self.state().last_read.get(usize::from(shard.0)).copied().unwrap_or_default()
    }

    pub(crate) fn set_last_read(&self, indexes: Vec<Index>) {
        self.state().last_read = indexes;
    }

    /// Reconnects and blocks appends until the store has been checked for lost entries again.
    pub(crate) fn require_verification(&self) {
        self.state().verified_identity = None;
        self.reconnect();
    }

    /// Marks all existing connections as outdated, so that they are reopened on their next use.
    fn reconnect(&self) {
        self.endpoint.invalidate_connections();
    }

    pub(crate) fn set_verified(&self, identity: ServerIdentity) {
        self.state().verified_identity = Some(identity);
    }

    /// Returns whether a connection opened in `epoch` may still be used. The epoch is a counter that
    /// increases when the URL or CA file changes or a reconnect is requested.
    pub(crate) fn is_current_epoch(&self, epoch: u64) -> bool {
        self.endpoint.is_current(epoch)
    }

    /// Rereads the URL and CA files. If either has changed, all connections are replaced.
    pub(crate) fn reload(&self) {
        self.endpoint.reload();
    }

    /// Opens a new connection to the primary that stores the room's keys.
    pub(crate) async fn connect(&self, request_timeout: Duration) -> Result<ServerConnection, OpenError> {
        let (endpoint, epoch) = self.endpoint.read()?;
        let endpoint = Arc::new(endpoint);
        let (nodes, was_connected) = {
            let mut state = self.state();
            state.endpoint = Some(Arc::clone(&endpoint));
            (state.cluster_nodes.clone(), state.settings.is_some())
        };
        let search = PrimaryLocator {
            endpoint: Arc::clone(&endpoint),
            keys: Arc::clone(&self.keys),
            connect_timeout: self.options.connect_timeout,
            request_timeout,
        };
        let Primary { mut connection, server, identity, address } =
            search.find(nodes).await.map_err(|error| match error {
                // A chat node that has connected before keeps retrying until the sentinels are fixed.
                OpenError::Unusable(reason) if was_connected && endpoint.sentinels.is_some() => {
                    OpenError::Unavailable(reason)
                }
                error => error,
            })?;
        let nodes = if self.keys.is_in_cluster() {
            cluster_nodes(&mut connection, &address).await
        } else {
            Vec::new()
        };
        {
            let mut state = self.state();
            state.address.clone_from(&address);
            state.cluster_nodes = nodes;
        }
        self.memory.set_usage(server.memory);
        self.record_settings(&address, server.settings);
        Ok(ServerConnection { connection, identity, epoch })
    }

    /// Starts a background check of the server if one is due. The check refreshes the server's settings and
    /// free memory, and confirms that it is still the primary.
    ///
    /// A primary that is partitioned from its sentinels still accepts writes, but loses them when it rejoins
    /// as a replica.
    pub(crate) fn spawn_server_check_if_due(self: &Arc<Self>) {
        {
            let mut state = self.state();
            let is_due = match state.last_check {
                None => true,
                Some(BackgroundCheck::Running) => false,
                Some(BackgroundCheck::FinishedAt(at)) => at.elapsed() >= self.options.check_interval,
            };
            if !is_due {
                return;
            }
            state.last_check = Some(BackgroundCheck::Running);
        }
        let connections = Arc::clone(self);
        tokio::spawn(async move {
            connections.check_server().await;
            connections.state().last_check = Some(BackgroundCheck::FinishedAt(Instant::now()));
        });
    }

    async fn check_server(&self) {
        let writer = self.current_writer();
        let (endpoint, address) = {
            let state = self.state();
            (state.endpoint.clone(), state.address.clone())
        };
        let Some(endpoint) = endpoint else { return };
        if let Some(sentinels) = &endpoint.sentinels
            && let Ok(primary) =
                sentinel::find_primary(&endpoint, sentinels, self.options.connect_timeout).await
            && primary.to_string() != address
        {
            tracing::info!(
                "the sentinels report {primary} as the primary instead of {address}: reconnecting"
            );
            self.reconnect();
            return;
        }
        let Some((mut connection, _)) = writer else { return };
        let key = self.keys.log(ShardId::DIRECTORY);
        match server::inspect(&mut connection, &address, &key, &endpoint).await {
            Ok(server) => {
                self.memory.set_usage(server.memory);
                self.record_settings(&address, server.settings);
            }
            Err(OpenError::Unusable(reason)) => tracing::warn!("{reason}"),
            // The next command reports the outage.
            Err(OpenError::Unavailable(_) | OpenError::Full(_)) => {}
        }
    }

    /// Stores the server's durability settings. Logs a warning if they allow data loss, unless the previous
    /// settings caused the same warning.
    fn record_settings(&self, address: &str, settings: DurabilitySettings) {
        let caveat = settings.caveat();
        let before = self.state().settings.replace(settings);
        if let Some(caveat) = caveat
            && before.and_then(|before| before.caveat()).as_ref() != Some(&caveat)
        {
            tracing::warn!("the store at {address} can lose messages: {caveat}");
        }
    }
}
