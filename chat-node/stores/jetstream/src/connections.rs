//! The connection of this node, and what it knows about the stream behind it.

use std::{
    io::ErrorKind,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use chat_entry::ids::{Index, Lineage, ShardId};
use chat_log::{
    log::Durability,
    shared::{
        opening::{self, CredentialFiles, OpenError},
        store::StoreError,
    },
};
use tokio::sync::watch;

use crate::{
    connection::Connection,
    credentials::{Endpoint, parse},
    error::ApiError,
    index::ShardIndex,
    names::Names,
    space::Space,
    stream::{self, Stream},
};

#[derive(Clone, Debug)]
pub struct Options {
    /// The URL is `nats://user:password@host:4222`, or `tls://` for TLS; several servers are separated
    /// by commas.
    pub files: CredentialFiles,
    /// File with the JWT and the nkey seed of the user, if the URL does not name one.
    pub credentials_file: Option<PathBuf>,
    /// Separates the rooms in one account.
    pub room: String,
    pub shards: u16,
    /// Number of servers that store the stream; `None` for three, or one where there is no cluster.
    pub replicas: Option<u16>,
    pub connect_within: Duration,
    /// Timeout of a request. Its outcome is unknown afterwards.
    pub answer_within: Duration,
}

impl Options {
    pub fn new(
        files: CredentialFiles,
        credentials_file: Option<PathBuf>,
        room: String,
        shards: u16,
        replicas: Option<u16>,
    ) -> Self {
        let (connect_within, answer_within) = (Duration::from_secs(2), Duration::from_secs(3));
        Self { files, credentials_file, room, shards, replicas, connect_within, answer_within }
    }

    pub(crate) fn all_shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=self.shards).map(ShardId)
    }
}

/// The state that the store and its reader share.
pub(crate) struct Connections {
    pub(crate) options: Options,
    pub(crate) names: Names,
    pub(crate) space: Space,
    endpoint: opening::Endpoint<Endpoint>,
    state: Mutex<State>,
    /// The last message of the log that the reader has counted.
    counted: watch::Sender<u64>,
    /// A message that the reader's consumer should have delivered long ago; 0 if there is none.
    overdue: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    connection: Option<Arc<Connection>>,
    /// The content of the credentials file when the last connection was made.
    credentials: Option<Vec<u8>>,
    /// The connection whose history was verified, with what it found.
    verified: Option<Verified>,
    /// The kept entries of each shard, the directory's first.
    indexes: Vec<ShardIndex>,
    durability: Option<(Durability, Option<String>)>,
    /// Hosts and ports, for messages.
    address: String,
}

/// A connection to a stream that continues the history which this node has read.
#[derive(Clone)]
pub(crate) struct Verified {
    pub(crate) connection: Arc<Connection>,
    /// The term of the stream's leader.
    pub(crate) term: String,
    pub(crate) lineage: Lineage,
    /// The doubts about the history that this removed.
    pub(crate) doubts: u64,
}

impl Verified {
    pub(crate) fn is_valid(&self) -> bool {
        !self.connection.is_closed() && self.connection.doubts() == self.doubts
    }
}

impl Connections {
    pub(crate) fn new(options: Options) -> Self {
        let names = Names::new(&options.room);
        let endpoint = opening::Endpoint::new(options.files.clone(), parse);
        Self {
            options,
            names,
            space: Space::default(),
            endpoint,
            state: Mutex::default(),
            counted: watch::Sender::default(),
            overdue: watch::Sender::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the connections' state")
    }

    pub(crate) fn address(&self) -> String {
        self.state().address.clone()
    }

    pub(crate) fn durability(&self) -> (Durability, Option<String>) {
        self.state().durability.clone().unwrap_or((Durability::Memory, None))
    }

    /// Connects, unless there is a connection, and checks the server and the stream. Also returns the
    /// doubts before that.
    pub(crate) async fn connect(
        &self,
        creation: Creation,
    ) -> Result<(Arc<Connection>, u64, Stream), OpenError> {
        let existing = self.state().connection.clone().filter(|connection| !connection.is_closed());
        let connection = match existing {
            // The URL may have changed while it was connecting.
            Some(connection) if self.endpoint.is_current(connection.epoch) => connection,
            _ => {
                self.disconnect();
                self.new_connection().await?
            }
        };
        let doubts = connection.doubts();
        let checked = match stream::open(&connection, &self.names, &self.options, creation).await {
            Ok(checked) => checked,
            Err(error) => {
                // A new connection may have the permission that this one lacks.
                if matches!(error, OpenError::Unusable(_)) || connection.was_denied() {
                    connection.close();
                }
                return Err(error);
            }
        };
        self.state().durability = Some(checked.durability(connection.flushes_always));
        Ok((connection, doubts, checked))
    }

    async fn new_connection(&self) -> Result<Arc<Connection>, OpenError> {
        let (endpoint, epoch) = self.endpoint.read()?;
        let credentials = self.read_credentials()?;
        self.state().address = endpoint.address();
        let text = credentials.as_deref().map(String::from_utf8_lossy);
        let Options { connect_within, answer_within, .. } = self.options;
        let connection =
            Connection::open((endpoint, epoch), text.as_deref(), connect_within, answer_within).await?;
        // A reload meanwhile has found no connection to close. The reader would keep this one, and appends refuse it.
        if !self.endpoint.is_current(epoch) {
            let reason =
                format!("the URL or CA of the NATS servers at {} has just changed", connection.address);
            return Err(OpenError::Unavailable(reason));
        }
        let connection = Arc::new(connection);
        let mut state = self.state();
        state.credentials = credentials;
        state.connection = Some(Arc::clone(&connection));
        Ok(connection)
    }

    fn read_credentials(&self) -> Result<Option<Vec<u8>>, OpenError> {
        let Some(path) = &self.options.credentials_file else { return Ok(None) };
        match std::fs::read(path) {
            Ok(credentials) => Ok(Some(credentials)),
            Err(error) => {
                let reason = format!("cannot read the credentials file {}: {error}", path.display());
                Err(match error.kind() {
                    ErrorKind::NotFound if self.state().credentials.is_none() => OpenError::Unusable(reason),
                    _ => OpenError::Unavailable(reason),
                })
            }
        }
    }

    /// Reads the files again, and reconnects if they changed.
    pub(crate) fn reload(&self) {
        let url_changed = self.endpoint.reload();
        let credentials = self.read_credentials();
        // An unreadable file is reported once it is needed for a new connection.
        let credentials_changed =
            credentials.is_ok_and(|credentials| credentials != self.state().credentials);
        if url_changed || credentials_changed {
            self.disconnect();
        }
    }

    /// Closes the connection, so that the next request connects to any of the servers.
    pub(crate) fn disconnect(&self) {
        if let Some(connection) = self.state().connection.take() {
            connection.close();
        }
    }

    /// The connection, if its history was verified.
    pub(crate) fn verified(&self) -> Result<Verified, StoreError> {
        let state = self.state();
        match &state.verified {
            Some(verified)
                if !verified.connection.is_closed()
                    && self.endpoint.is_current(verified.connection.epoch) =>
            {
                Ok(verified.clone())
            }
            _ => Err(StoreError::Unavailable(format!(
                "the history of the stream at {} is being compared with this node's",
                state.address
            ))),
        }
    }

    pub(crate) fn set_verified(&self, verified: Verified) {
        self.state().verified = Some(verified);
    }

    /// Turns an error into one of the log. If the outcome is unknown, the history is verified before the
    /// next append.
    pub(crate) fn failed(&self, connection: &Connection, error: ApiError) -> StoreError {
        match error {
            ApiError::JetStream { .. } | ApiError::TooLarge(_) => {}
            // The server checks new permissions when a node connects.
            ApiError::Denied(_) => connection.close(),
            ApiError::NoResponders(_) | ApiError::NoAnswer(_) => connection.doubt(),
        }
        error.at(&connection.address)
    }

    pub(crate) fn set_indexes(&self, indexes: Vec<ShardIndex>, counted: u64) {
        self.state().indexes = indexes;
        self.counted.send_replace(counted);
    }

    /// Calls a function with the index of a shard.
    pub(crate) fn with_index<T>(&self, shard: ShardId, call: impl FnOnce(&mut ShardIndex) -> T) -> Option<T> {
        self.state().indexes.get_mut(usize::from(shard.0)).map(call)
    }

    /// The last message of the log that was counted.
    pub(crate) fn counted(&self) -> u64 {
        *self.counted.borrow()
    }

    pub(crate) fn set_counted(&self, sequence: u64) {
        self.counted.send_replace(sequence);
    }

    /// Waits until the reader's consumer counts as stuck, because it has not delivered this message, which
    /// is the next, or a later one.
    pub(crate) async fn consumer_is_stuck(&self, next: u64) {
        // The sender is a field of this object.
        let _ = self.overdue.subscribe().wait_for(|overdue| *overdue >= next).await;
    }

    /// Makes the reader replace its consumer, unless that has delivered this message.
    pub(crate) fn set_overdue(&self, sequence: u64) {
        self.overdue.send_replace(sequence);
    }

    /// Gives a new consumer its time.
    pub(crate) fn consumer_was_replaced(&self) {
        self.overdue.send_replace(0);
    }

    /// Waits until the reader has counted an entry that this node appended, and returns its index. A
    /// consumer may be on a server that is behind or stuck, while the stream's leader answers: if it does
    /// not deliver anything meanwhile, the reader gets another one.
    pub(crate) async fn index_of(
        &self,
        connection: &Connection,
        shard: ShardId,
        sequence: u64,
        crc: u32,
    ) -> Result<Index, StoreError> {
        let (before, limit) = (self.counted(), self.options.answer_within);
        let mut counted = self.counted.subscribe();
        let waiting = async {
            // The sender is a field of this object.
            let _ = counted.wait_for(|counted| *counted >= sequence).await;
        };
        let waiting = tokio::time::timeout(limit, waiting);
        let waited = connection.or_failed("", waiting).await;
        if waited.map_err(|error| error.at(&connection.address))?.is_err() {
            if self.counted() == before {
                self.set_overdue(sequence);
            }
            return Err(StoreError::Unavailable(format!(
                "the NATS servers at {} have stored an entry, but not delivered it within {limit:?}: one of them is \
                 behind the others",
                connection.address
            )));
        }
        match self.with_index(shard, |index| index.find(sequence)).flatten() {
            Some((index, slot)) if slot.crc == Some(crc) => Ok(index),
            // The lineage had ended, or the stream's new leader lost the entry.
            _ => {
                connection.doubt();
                Err(StoreError::Unavailable(format!(
                    "the stream at {} has begun another lineage",
                    connection.address
                )))
            }
        }
    }
}

/// Whether a stream that does not exist is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Creation {
    Create,
    /// The node has read entries of it.
    Refuse,
}
