//! Waits for replicas to confirm the primary's writes, if the store's URL requires it. A failover then
//! preserves all acknowledged entries.
//!
//! A chat node acknowledges an entry when it reads the entry back, so the reader delivers entries only after
//! the replicas have confirmed them. An append completes at the same moment. Until then its outcome is
//! unknown, and the chat node resends the entry if a failover loses it.

use std::time::Duration;

use chat_entry::ids::{Index, ShardId};
use chat_log::shared::store::StoreError;
use redis::{RedisError, Value};
use tokio::sync::watch;

use crate::{keys::Keys, scripts::UPLOAD, transport::Connection};

/// Timeout in milliseconds for replicas to confirm an entry. It is long enough for replicas that fsync once
/// per second.
const CONFIRM_WITHIN_MS: u64 = 2_000;

/// Response timeout for the pipeline that runs `WAIT` and `WAITAOF`, both of which may block.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// Time to live, in seconds, of the marker key that is touched before each `WAIT` (ten years).
const MARKER_SECONDS: u64 = 315_360_000;

/// The server settings that `WAITAOF` requires, as text for error messages.
///
/// With other settings, the server never confirms an fsync, or does not confirm it while rewriting its
/// append-only file.
const FLUSHING: &str = "appendonly yes, appendfsync always (or everysec) and no-appendfsync-on-rewrite no";

/// The number of replicas that must confirm an entry before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Copies {
    /// Number of replicas that must have received the entry in memory.
    pub(crate) replicas: u16,
    /// Number of replicas that must have fsynced the entry. If this is not 0, the primary must fsync the
    /// entry too.
    pub(crate) flushed: u16,
}

impl Copies {
    pub(crate) fn are_wanted(self) -> bool {
        self != Self::default()
    }
}

/// Tracks which log entries the store's replicas have confirmed. The reader updates it, and appends wait on
/// it.
pub(crate) struct Confirmations(watch::Sender<Confirmed>);

#[derive(Default)]
struct Confirmed {
    /// Index of the last confirmed entry of each shard, ordered by shard ID.
    to: Vec<Index>,
    /// The reason why the replicas have not confirmed the latest entries, or `None` if they have.
    shortage: Option<String>,
    /// Number of times that the reader has lost its connection.
    interruptions: u64,
}

impl Confirmations {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(Confirmed::default()))
    }

    /// Records the result of waiting for replicas to confirm each shard's entries up to `last_indexes`.
    /// `failure` is `None` on success.
    pub(crate) fn record(&self, last_indexes: impl Iterator<Item = Index>, failure: Option<String>) {
        self.0.send_modify(|confirmed| {
            if failure.is_none() {
                confirmed.to = last_indexes.collect();
            }
            confirmed.shortage = failure;
        });
    }

    /// Records that the reader lost its connection, which fails all appends that are waiting for
    /// confirmation.
    ///
    /// A failover may be in progress, so it is unknown whether the unconfirmed entries will survive.
    pub(crate) fn interrupt(&self) {
        self.0.send_modify(|confirmed| confirmed.interruptions += 1);
    }

    pub(crate) fn shortage(&self) -> Option<String> {
        self.0.borrow().shortage.clone()
    }

    /// Waits until the replicas have confirmed the entry at `index`. Fails if too few replicas confirm it or
    /// the reader loses its connection.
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

/// Waits until the required replicas have confirmed everything that the primary has written so far.
///
/// Returns `None` on success, or a description of the missing confirmations.
pub(crate) async fn shortage(
    connection: &Connection,
    keys: &Keys,
    required: Copies,
) -> Result<Option<String>, RedisError> {
    if !required.are_wanted() {
        return Ok(None);
    }
    let mut connection = connection.clone();
    connection.set_response_timeout(ANSWER_WITHIN);
    let marker = keys.marker();
    loop {
        // `WAIT` only covers this connection's own writes, so the connection must write something after the
        // entries. Changing an expiry is allowed even when the server is out of memory.
        let mut pipeline = redis::pipe();
        pipeline.cmd("EXPIRE").arg(&marker).arg(MARKER_SECONDS);
        // Send `WAIT` before `WAITAOF` too. Replicas respond to the second request right after their fsync.
        // With a single request they respond before the fsync, and report it up to a second later.
        pipeline.cmd("WAIT").arg(required.replicas.max(required.flushed)).arg(CONFIRM_WITHIN_MS);
        if required.flushed > 0 {
            pipeline.cmd("WAITAOF").arg(1).arg(required.flushed).arg(CONFIRM_WITHIN_MS);
        }
        let replies: Vec<Value> = pipeline.query_async(&mut connection).await?;
        let count = |reply: Option<&Value>| match reply {
            Some(Value::Int(count)) => u16::try_from(*count).unwrap_or_default(),
            _ => 0,
        };
        if count(replies.first()) == 0 {
            let mut call = UPLOAD.key(marker.clone());
            call.key(keys.head(ShardId::DIRECTORY)).arg("").arg(MARKER_SECONDS);
            let _: u64 = call.invoke_async(&mut connection).await?;
            continue;
        }
        let confirmed = count(replies.get(1));
        let (flushed_on_primary, flushed) = match replies.get(2) {
            Some(Value::Array(counts)) => (count(counts.first()), count(counts.get(1))),
            _ => (1, 0),
        };
        return Ok(if confirmed < required.replicas {
            Some(format!(
                "only {confirmed} of {} replicas of the store confirm new messages",
                required.replicas
            ))
        } else if flushed_on_primary == 0 {
            Some(format!(
                "the primary of the store does not flush new messages to disk: set {FLUSHING} there"
            ))
        } else if flushed < required.flushed {
            Some(format!(
                "only {flushed} of {} replicas of the store flush new messages to disk: set {FLUSHING} in each of them",
                required.flushed
            ))
        } else {
            None
        });
    }
}
