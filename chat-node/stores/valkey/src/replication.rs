//! Waits until replicas have what the primary wrote, if the store's URL asks for it: a failover then
//! keeps everything that was acknowledged.
//!
//! Nodes acknowledge an entry when they read it back, so the reader delivers it only once replicas
//! have confirmed it. An append is complete at the same moment: until then its outcome is unknown,
//! and after a failover that lost it, the node sends it again.

use std::time::Duration;

use chat_entry::ids::{Index, ShardId};
use chat_log::shared::store::StoreError;
use redis::{RedisError, Value};
use tokio::sync::watch;

use crate::{keys::Keys, scripts::UPLOAD, transport::Connection};

/// Time in which replicas confirm an entry, also those that flush once a second.
const CONFIRM_WITHIN_MS: u64 = 2_000;

/// Timeout of an answer for which the server may wait twice.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// Expiry of the marker that is written before each wait: ten years.
const MARKER_SECONDS: u64 = 315_360_000;

/// The settings with which a server tells that it has flushed. With others it does not, whatever the kernel
/// writes, or not while it rewrites its file.
const FLUSHING: &str = "appendonly yes, appendfsync always (or everysec) and no-appendfsync-on-rewrite no";

/// How many replicas must have an entry before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Copies {
    /// In memory.
    pub(crate) replicas: u16,
    /// On disk; the primary flushes it as well.
    pub(crate) flushed: u16,
}

impl Copies {
    pub(crate) fn are_wanted(self) -> bool {
        self != Self::default()
    }
}

/// The confirmations of replicas to this node's reader.
pub(crate) struct Confirmations(watch::Sender<Confirmed>);

#[derive(Default)]
struct Confirmed {
    /// The last confirmed entry of each shard, the directory's first.
    to: Vec<Index>,
    /// Why the latest entries are not confirmed.
    shortage: Option<String>,
    /// How often the reader lost its connection.
    interruptions: u64,
}

impl Confirmations {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(Confirmed::default()))
    }

    /// Records the result for all entries up to these.
    pub(crate) fn record(&self, to: impl Iterator<Item = Index>, shortage: Option<String>) {
        self.0.send_modify(|confirmed| {
            if shortage.is_none() {
                confirmed.to = to.collect();
            }
            confirmed.shortage = shortage;
        });
    }

    /// The reader lost its connection, perhaps to a server that is being replaced: nobody knows whether
    /// the entries that are not confirmed yet are kept.
    pub(crate) fn interrupt(&self) {
        self.0.send_modify(|confirmed| confirmed.interruptions += 1);
    }

    pub(crate) fn shortage(&self) -> Option<String> {
        self.0.borrow().shortage.clone()
    }

    /// Waits until an entry is confirmed. Fails if that remains unknown.
    pub(crate) async fn wait_for(&self, shard: ShardId, index: Index) -> Result<(), StoreError> {
        let is_confirmed =
            |confirmed: &Confirmed| confirmed.to.get(usize::from(shard.0)).is_some_and(|to| *to >= index);
        let mut receiver = self.0.subscribe();
        let interruptions = receiver.borrow().interruptions;
        let is_interrupted = |confirmed: &Confirmed| confirmed.interruptions != interruptions;
        let confirmed = receiver
            .wait_for(|confirmed| {
                is_confirmed(confirmed) || confirmed.shortage.is_some() || is_interrupted(confirmed)
            })
            .await
            .expect("the sender is borrowed");
        if is_confirmed(&confirmed) {
            return Ok(());
        }
        let reason = confirmed.shortage.clone();
        Err(StoreError::Unavailable(
            reason.unwrap_or_else(|| "the connection to the store was lost".to_owned()),
        ))
    }
}

/// Waits until the replicas have everything that the server has written by now. Returns why, if
/// they do not.
pub(crate) async fn shortage(
    connection: &Connection,
    keys: &Keys,
    copies: Copies,
) -> Result<Option<String>, RedisError> {
    if !copies.are_wanted() {
        return Ok(None);
    }
    let mut connection = connection.clone();
    connection.set_response_timeout(ANSWER_WITHIN);
    let marker = keys.marker();
    loop {
        // The server waits for what this connection has written, so that must be something, and come
        // after the entries. Changing an expiry is allowed even if the server's memory is full.
        let mut pipeline = redis::pipe();
        pipeline.cmd("EXPIRE").arg(&marker).arg(MARKER_SECONDS);
        // Also before waiting for flushes: replicas answer the second question right after they have
        // flushed. Asked only once, they answer before, and then within a second.
        pipeline.cmd("WAIT").arg(copies.replicas.max(copies.flushed)).arg(CONFIRM_WITHIN_MS);
        if copies.flushed > 0 {
            pipeline.cmd("WAITAOF").arg(1).arg(copies.flushed).arg(CONFIRM_WITHIN_MS);
        }
        let answers: Vec<Value> = pipeline.query_async(&mut connection).await?;
        let count = |answer: Option<&Value>| match answer {
            Some(Value::Int(count)) => u16::try_from(*count).unwrap_or_default(),
            _ => 0,
        };
        if count(answers.first()) == 0 {
            let mut call = UPLOAD.key(marker.clone());
            call.key(keys.head(ShardId::DIRECTORY)).arg("").arg(MARKER_SECONDS);
            let _: u64 = call.invoke_async(&mut connection).await?;
            continue;
        }
        let have = count(answers.get(1));
        let (flushed_here, flushed) = match answers.get(2) {
            Some(Value::Array(counts)) => (count(counts.first()), count(counts.get(1))),
            _ => (1, 0),
        };
        return Ok(if have < copies.replicas {
            Some(format!("only {have} of {} replicas of the store confirm new messages", copies.replicas))
        } else if flushed_here == 0 {
            Some(format!(
                "the primary of the store does not flush new messages to disk: set {FLUSHING} there"
            ))
        } else if flushed < copies.flushed {
            Some(format!(
                "only {flushed} of {} replicas of the store flush new messages to disk: set {FLUSHING} in each of them",
                copies.flushed
            ))
        } else {
            None
        });
    }
}
