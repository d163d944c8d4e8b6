//! The store client that the real log code calls in the simulation. Each call is queued until the simulation
//! completes it.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use chat_log::{
    log::{Durability, Reason},
    shared::{
        leader_election::{HeartbeatRequest, LeaderElection},
        store::{Batch, Extent, Heartbeat, Reader, Store, StoreError, StoredEntry},
    },
    snapshot::{NewSnapshot, Snapshot, SnapshotError},
};
use chat_state::{
    hint::Hint,
    ids::{Incarnation, Index, ShardId},
};
use tokio::{sync::oneshot, time::Instant};

use super::store::Reply;

pub(super) type Answer<T> = oneshot::Sender<Result<T, StoreError>>;

/// A store command that the log has issued but that has not been sent yet.
///
/// The lineage (the ID of the shard's log history) is added when the command is sent.
pub(super) enum Command {
    Append(ShardId, Arc<[u8]>, Hint),
    Save(Box<NewSnapshot>),
    Heartbeat(Incarnation, HeartbeatRequest),
    Leave(Incarnation),
}

/// The log's calls to the store that the simulation has not processed yet.
#[derive(Default)]
pub(super) struct Calls {
    pub(super) commands: Vec<(Command, Answer<Reply>)>,
    /// Pending range reads for lagging workers. Each asks for the entries of a shard after an index.
    pub(super) ranges: Vec<(ShardId, Index, Answer<Vec<StoredEntry>>)>,
    /// The reply channel of the log reader's pending request for new entries, if there is one.
    pub(super) read: Option<Answer<Batch>>,
    /// The node and the timeout of a read that has just started to wait for a hint (a notification of new
    /// entries).
    pub(super) hinted: Option<(Incarnation, Duration)>,
}

#[derive(Clone)]
pub(super) struct Client {
    calls: Arc<Mutex<Calls>>,
    election: Arc<Mutex<LeaderElection>>,
    started: Instant,
}

impl Client {
    /// Creates a client. Must be called inside the process's Tokio runtime, because the client uses that
    /// runtime's clock.
    pub(super) fn new() -> Self {
        Self { calls: Arc::default(), election: Arc::default(), started: Instant::now() }
    }

    pub(super) fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn election(&self) -> (MutexGuard<'_, LeaderElection>, Duration) {
        (self.election.lock().unwrap_or_else(PoisonError::into_inner), self.started.elapsed())
    }

    async fn call<T>(&self, queue: impl FnOnce(&mut Calls, Answer<T>)) -> Result<T, StoreError> {
        let (reply_to, result) = oneshot::channel();
        queue(&mut self.calls(), reply_to);
        result.await.expect("the simulation answers every call of a process that runs")
    }

    async fn run(&self, command: Command) -> Result<Reply, StoreError> {
        match self.call(|calls, reply_to| calls.commands.push((command, reply_to))).await? {
            Reply::OtherLineage => Err(StoreError::Unavailable("another lineage".to_owned())),
            Reply::Full => Err(full()),
            reply => Ok(reply),
        }
    }
}

pub(super) fn full() -> StoreError {
    StoreError::Refused(Reason::StoreFull, "full".to_owned())
}

impl Store for Client {
    type Reader = Self;

    const HAS_HINTS: bool = true;

    fn durability(&self) -> Durability {
        Durability::LocalFsync
    }

    async fn extents(&self) -> Result<Vec<Extent>, StoreError> {
        unreachable!("a simulated node takes the extents from the model when it starts")
    }

    async fn append_with_hint(
        &self,
        shard: ShardId,
        payload: Arc<[u8]>,
        hint: Hint,
    ) -> Result<Index, StoreError> {
        match self.run(Command::Append(shard, payload, hint)).await? {
            Reply::Appended(index) => Ok(index),
            reply => panic!("unexpected reply to an append: {reply:?}"),
        }
    }

    /// Returns a reader. `_after` is ignored because the simulation tracks the read position itself.
    fn reader(&self, _after: Vec<Index>) -> Self {
        self.clone()
    }

    async fn range(&self, shard: ShardId, after: Index, _: usize) -> Result<Vec<StoredEntry>, StoreError> {
        self.call(|calls, reply_to| calls.ranges.push((shard, after, reply_to))).await
    }

    async fn save(&self, snapshot: NewSnapshot) -> Result<Snapshot, SnapshotError> {
        let reason = match self.run(Command::Save(Box::new(snapshot))).await {
            Ok(Reply::Saved(saved)) => return Ok(saved),
            Ok(Reply::UnknownChunk(_)) => return Err(SnapshotError::UnknownChunk { file: String::new() }),
            Ok(Reply::SnapshotRefused(why)) => format!("it is {why}"),
            Ok(reply) => format!("{reply:?}"),
            Err(error) => error.to_string(),
        };
        Err(SnapshotError::Store { place: "the model".to_owned(), reason })
    }

    async fn heartbeat(&self, me: Incarnation) -> Result<Heartbeat, StoreError> {
        let request = {
            let (mut election, now) = self.election();
            election.heartbeat_request(me, now)
        };
        match self.run(Command::Heartbeat(me, request)).await? {
            Reply::Nodes { leader, counts } => {
                let (mut election, now) = self.election();
                Ok(election.on_heartbeat_reply(me, &leader, &counts, now))
            }
            reply => panic!("unexpected reply to a heartbeat: {reply:?}"),
        }
    }

    async fn leave(&self, me: Incarnation) -> Result<(), StoreError> {
        self.run(Command::Leave(me)).await.map(drop)
    }
}

impl Reader for Client {
    async fn next(&mut self) -> Result<Vec<StoredEntry>, StoreError> {
        Ok(self.call(|calls, reply_to| calls.read = Some(reply_to)).await?.entries)
    }

    async fn next_hinted(&mut self, node: Incarnation, timeout: Duration) -> Result<Batch, StoreError> {
        self.call(|calls, reply_to| {
            calls.read = Some(reply_to);
            calls.hinted = Some((node, timeout));
        })
        .await
    }
}
