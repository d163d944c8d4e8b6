//! The connections of a node to its database, and what they share.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use chat_entry::ids::ShardId;
use chat_log::{
    log::{Durability, Reason},
    shared::{
        opening::{self, CredentialFiles, OpenError},
        store::StoreError,
    },
};
use tokio::sync::Notify;

use crate::{
    connection::Connection,
    endpoint::{Endpoint, parse},
    error::{Failure, classify},
    notifications::Announcements,
    obsolete::Sweep,
    promise::{Promise, Settings},
    schema::Schema,
};

/// Connections for appends. A connection runs one statement at a time, and an append takes as long as
/// a flush.
const APPENDING: usize = 2;
/// The same with the one for everything else, and the reader's.
pub(crate) const PER_NODE: usize = APPENDING + 2;

#[derive(Clone, Debug)]
pub struct Options {
    /// The URL is `postgresql://user:password@host:5432/database`.
    pub files: CredentialFiles,
    /// Separates the rooms in one database.
    pub room: String,
    pub shards: u16,
    pub connect_within: Duration,
    /// Timeout of a statement. Its outcome is unknown afterwards.
    pub answer_within: Duration,
}

impl Options {
    pub fn new(files: CredentialFiles, room: String, shards: u16) -> Self {
        let (connect_within, answer_within) = (Duration::from_secs(2), Duration::from_secs(3));
        Self { files, room, shards, connect_within, answer_within }
    }
}

/// Wakes the reader when there may be new entries.
pub(crate) struct News {
    pub(crate) wake: Notify,
    /// Identifies the notifications of this node, whose reader is woken earlier.
    pub(crate) node: String,
}

impl News {
    fn new() -> Self {
        Self { wake: Notify::new(), node: format!("{:016x}", RandomState::new().hash_one(0)) }
    }
}

/// The state that all connections of this node share.
pub struct Connections {
    pub(crate) options: Options,
    pub(crate) schema: Schema,
    pub(crate) news: Arc<News>,
    pub(crate) sweep: Sweep,
    endpoint: opening::Endpoint<Endpoint>,
    state: Mutex<State>,
    pub(crate) announcements: Announcements,
}

#[derive(Default)]
struct State {
    /// The connections in use with their epochs; the first is for everything but appends.
    open: [Option<(Arc<Connection>, u64)>; 1 + APPENDING],
    /// The lineage of each shard, the directory's first, as far as this node knows it.
    lineages: Vec<i64>,
    promise: Option<Promise>,
    /// Hosts and ports, for messages.
    address: String,
}

impl Connections {
    pub fn new(options: Options) -> Self {
        let endpoint = opening::Endpoint::new(options.files.clone(), parse);
        let schema = Schema::new(&options.room);
        let (news, state) = (Arc::new(News::new()), Mutex::default());
        let (sweep, announcements) = Default::default();
        Self { options, schema, news, sweep, endpoint, state, announcements }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the connections' state")
    }

    pub(crate) fn promise(&self) -> Promise {
        self.state().promise.clone().unwrap_or((Durability::Memory, None))
    }

    pub(crate) fn set_promise(&self, settings: &Settings) {
        self.state().promise = Some(settings.promise());
    }

    pub(crate) fn address(&self) -> String {
        self.state().address.clone()
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..=self.options.shards).map(ShardId)
    }

    /// Opens a connection of its own, with its epoch.
    pub(crate) async fn connect(&self) -> Result<(Connection, u64), OpenError> {
        let (endpoint, epoch) = self.endpoint.read()?;
        self.state().address.clone_from(&endpoint.address);
        let connection = Connection::open(&endpoint, &self.options, &self.news).await?;
        self.state().promise = Some(connection.promise.clone());
        Ok((connection, epoch))
    }

    /// The connection for everything but appends.
    pub(crate) async fn main(&self) -> Result<Arc<Connection>, OpenError> {
        self.shared(0).await
    }

    /// The connection for the appends of a shard.
    pub(crate) async fn appending(&self, shard: ShardId) -> Result<Arc<Connection>, OpenError> {
        self.shared(1 + usize::from(shard.0) % APPENDING).await
    }

    async fn shared(&self, number: usize) -> Result<Arc<Connection>, OpenError> {
        if let Some((connection, epoch)) = &self.state().open[number]
            && !connection.is_closed()
            && self.is_current(*epoch)
        {
            return Ok(Arc::clone(connection));
        }
        let (connection, epoch) = self.connect().await?;
        let connection = Arc::new(connection);
        self.state().open[number] = Some((Arc::clone(&connection), epoch));
        Ok(connection)
    }

    /// Classifies a failure. After one that is not an answer, or comes from a server that no longer
    /// writes, all connections are replaced: they may lead to a server that is gone.
    pub(crate) fn handle(&self, failure: &Failure) -> StoreError {
        let error = classify(failure, &self.address());
        let is_refused = matches!(error, StoreError::Refused(Reason::StoreReadOnly, _));
        if is_refused || !failure.is_answer() {
            self.drop_all();
        }
        error
    }

    pub(crate) fn drop_all(&self) {
        self.state().open = Default::default();
    }

    /// `None` while the history is being compared.
    pub(crate) fn lineage(&self, shard: ShardId) -> Option<i64> {
        self.state().lineages.get(usize::from(shard.0)).copied()
    }

    pub(crate) fn set_lineages(&self, lineages: Vec<i64>) {
        self.state().lineages = lineages;
        // This node or the database has just started, and the last sweep may be incomplete.
        self.sweep.request();
    }

    /// Requires that the history is compared before the next append, since the database may hold
    /// another one.
    pub(crate) fn require_verification(&self) {
        // Without lineages, that is under way.
        if std::mem::take(&mut self.state().lineages).is_empty() {
            return;
        }
        self.endpoint.begin_epoch();
        self.news.wake.notify_one();
    }

    /// Whether a connection of this epoch still matches the files and the history.
    pub(crate) fn is_current(&self, epoch: u64) -> bool {
        self.endpoint.is_current(epoch)
    }

    /// Reads the files again, and reconnects if they changed.
    pub(crate) fn reload(&self) {
        if self.endpoint.reload() {
            self.drop_all();
        }
    }
}
