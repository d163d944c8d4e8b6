//! Connections to the store: which server they lead to, and when they are replaced.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};

use chat_entry::ids::ShardId;
use chat_log::{
    log::Durability,
    shared::{
        opening::{self, CredentialFiles, OpenError},
        store::StoreError,
    },
};
use redis::RedisError;

use crate::{
    credentials::{Endpoint, parse},
    durability::Settings,
    error::classify,
    identity::Identity,
    keys::Keys,
    primary::{Primary, Search, cluster_nodes},
    replication::{Confirmations, Copies},
    sentinel, server,
    transport::Connection,
    url::Address,
};

#[derive(Clone, Debug)]
pub struct Options {
    /// The URL is `redis://user:password@host:6379/0`, or `rediss://` for TLS; `docs/valkey.md` has
    /// the other forms.
    pub files: CredentialFiles,
    /// Separates the rooms in one store.
    pub room: String,
    pub shards: u16,
    pub connect_within: Duration,
    /// Timeout of a command. Its outcome is unknown afterwards.
    pub answer_within: Duration,
    /// Time between two checks of the server's settings, and of the primary that the sentinels name.
    pub check_interval: Duration,
}

impl Options {
    pub fn new(files: CredentialFiles, room: String, shards: u16) -> Self {
        Self {
            files,
            room,
            shards,
            connect_within: Duration::from_secs(2),
            answer_within: Duration::from_secs(3),
            check_interval: Duration::from_secs(5),
        }
    }
}

/// The state that all connections of this node to the store share.
pub struct Connections {
    pub(crate) options: Options,
    pub(crate) keys: Arc<Keys>,
    /// The confirmations of replicas, if the URL asks for it.
    pub(crate) confirmations: Confirmations,
    endpoint: opening::Endpoint<Endpoint>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The connection for everything except the reader.
    writer: Option<Connected>,
    /// The server whose history was verified.
    verified: Option<Identity>,
    /// The lineage of each shard, the directory's first, as far as this node knows it.
    lineages: Vec<u64>,
    /// The server's settings when they were last read.
    settings: Option<Settings>,
    /// How the last connection was made.
    endpoint: Option<Arc<Endpoint>>,
    /// The nodes of the cluster that the server belongs to, if it does.
    cluster_nodes: Vec<Address>,
    /// Host and port of the server, for messages.
    address: String,
    /// When the last background check began, and whether it is still running.
    checked: Option<(Instant, bool)>,
}

/// A connection, and the server that it leads to.
pub(crate) struct Connected {
    pub(crate) connection: Connection,
    pub(crate) identity: Identity,
    pub(crate) epoch: u64,
}

impl Connections {
    pub fn new(options: Options) -> Self {
        let keys = Arc::new(Keys::new(&options.room));
        let endpoint = opening::Endpoint::new(options.files.clone(), parse);
        Self { options, keys, confirmations: Confirmations::new(), endpoint, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the connections' state")
    }

    pub fn durability(&self) -> Durability {
        self.state().settings.as_ref().map_or(Durability::Memory, Settings::durability)
    }

    pub fn durability_caveat(&self) -> Option<String> {
        self.state().settings.as_ref()?.caveat()
    }

    pub(crate) fn address(&self) -> String {
        self.state().address.clone()
    }

    /// Classifies the error of a command.
    pub(crate) fn classify(&self, error: &RedisError) -> StoreError {
        classify(error, &self.address())
    }

    /// Classifies the error of a command on the writer, and replaces connections that are of no use
    /// any more.
    pub(crate) fn writer_failed(&self, error: &RedisError) -> StoreError {
        let classified = self.classify(error);
        match error.code() {
            Some("LINEAGE") => self.require_verification(),
            // The server was demoted. Its address, or the sentinels, lead to the new primary.
            Some("READONLY") => {
                self.reconnect();
                if self.has_sentinels() {
                    return StoreError::Unavailable(format!(
                        "the store at {} is no longer the primary",
                        self.address()
                    ));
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

    /// How many replicas must confirm an entry before it is acknowledged.
    pub(crate) fn copies(&self) -> Copies {
        self.state().endpoint.as_ref().map_or_else(Copies::default, |endpoint| endpoint.copies)
    }

    /// The connection for single commands. Connects if there is none.
    pub(crate) async fn writer(&self) -> Result<(Connection, Identity), OpenError> {
        if let Some(writer) = self.current_writer() {
            return Ok(writer);
        }
        let connected = self.connect(self.options.answer_within).await?;
        let writer = (connected.connection.clone(), connected.identity.clone());
        self.state().writer = Some(connected);
        Ok(writer)
    }

    /// The writer, unless the files have changed since it began to connect, or all connections are being
    /// replaced.
    fn current_writer(&self) -> Option<(Connection, Identity)> {
        let state = self.state();
        let writer = state.writer.as_ref().filter(|writer| self.is_current(writer.epoch))?;
        Some((writer.connection.clone(), writer.identity.clone()))
    }

    /// The writer, if it leads to the server whose history was verified.
    pub(crate) async fn verified_writer(&self) -> Result<Connection, OpenError> {
        let (connection, identity) = self.writer().await?;
        let verified = self.state().verified.clone();
        if verified.as_ref() == Some(&identity) {
            return Ok(connection);
        }
        if verified.is_some() {
            // Either connection may lead to a process that is gone, or was demoted meanwhile. Without
            // use it would never fail, so replace both.
            self.reconnect();
        }
        let address = self.address();
        Err(OpenError::Unavailable(format!(
            "the history of the store at {address} is being compared with this node's"
        )))
    }

    /// Drops the writer after a failed command. The next command gets a new connection.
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

    /// Requires that the history is verified before the next append, since the store may hold
    /// another one.
    fn require_verification(&self) {
        self.state().verified = None;
        self.reconnect();
    }

    /// Replaces all connections.
    fn reconnect(&self) {
        self.endpoint.begin_epoch();
    }

    pub(crate) fn verified(&self, identity: Identity) {
        self.state().verified = Some(identity);
    }

    /// Whether a connection of this epoch still matches the files.
    pub(crate) fn is_current(&self, epoch: u64) -> bool {
        self.endpoint.is_current(epoch)
    }

    /// Reads the files again. If they changed, all connections are replaced.
    pub(crate) fn reload(&self) {
        self.endpoint.reload();
    }

    /// Opens a new connection to the server that has the room.
    pub(crate) async fn connect(&self, answer_within: Duration) -> Result<Connected, OpenError> {
        let (endpoint, epoch) = self.endpoint.read()?;
        let endpoint = Arc::new(endpoint);
        let (nodes, was_connected) = {
            let mut state = self.state();
            state.endpoint = Some(Arc::clone(&endpoint));
            (state.cluster_nodes.clone(), state.settings.is_some())
        };
        let search = Search {
            endpoint: Arc::clone(&endpoint),
            keys: Arc::clone(&self.keys),
            connect_within: self.options.connect_within,
            answer_within,
        };
        let Primary { mut connection, server, identity, address } =
            search.find(nodes).await.map_err(|error| match error {
                // A node that was connected waits until the sentinels are repaired.
                OpenError::Unusable(reason) if was_connected && endpoint.sentinels.is_some() => {
                    OpenError::Unavailable(reason)
                }
                error => error,
            })?;
        let nodes = if self.keys.are_in_cluster() {
            cluster_nodes(&mut connection, &address).await
        } else {
            Vec::new()
        };
        {
            let mut state = self.state();
            state.address.clone_from(&address);
            state.cluster_nodes = nodes;
        }
        self.record_settings(&address, server.settings);
        Ok(Connected { connection, identity, epoch })
    }

    /// Checks in the background whether the server is still the primary, and which settings it has
    /// now. A primary that is cut off from its sentinels still answers, but what it stores is lost
    /// once it returns as a replica.
    pub(crate) fn check_in_background(self: &Arc<Self>) {
        {
            let mut state = self.state();
            if state.checked.is_some_and(|(at, runs)| runs || at.elapsed() < self.options.check_interval) {
                return;
            }
            state.checked = Some((Instant::now(), true));
        }
        let connections = Arc::clone(self);
        tokio::spawn(async move {
            connections.check().await;
            connections.state().checked = Some((Instant::now(), false));
        });
    }

    async fn check(&self) {
        let writer = self.current_writer();
        let (endpoint, address) = {
            let state = self.state();
            (state.endpoint.clone(), state.address.clone())
        };
        let Some(endpoint) = endpoint else { return };
        if let Some(sentinels) = &endpoint.sentinels
            && let Ok(primary) =
                sentinel::find_primary(&endpoint, sentinels, self.options.connect_within).await
            && primary.to_string() != address
        {
            tracing::info!("the sentinels name {primary} as the primary instead of {address}: reconnecting");
            self.reconnect();
            return;
        }
        let Some((mut connection, _)) = writer else { return };
        let key = self.keys.log(ShardId::DIRECTORY);
        match server::inspect(&mut connection, &address, &key, &endpoint).await {
            Ok(server) => self.record_settings(&address, server.settings),
            Err(OpenError::Unusable(reason)) => tracing::warn!("{reason}"),
            // The next command reports it.
            Err(OpenError::Unavailable(_)) => {}
        }
    }

    /// Records what the server can lose, and logs it when it changes.
    fn record_settings(&self, address: &str, settings: Settings) {
        let caveat = settings.caveat();
        let before = self.state().settings.replace(settings);
        if let Some(caveat) = caveat
            && before.and_then(|before| before.caveat()).as_ref() != Some(&caveat)
        {
            tracing::warn!("the store at {address} can lose messages: {caveat}");
        }
    }
}
