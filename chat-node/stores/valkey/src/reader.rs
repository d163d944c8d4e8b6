//! Reads the streams of all shards over a dedicated connection.

use std::{sync::Arc, time::Duration};

use chat_entry::{
    entry::{Entry, Proposal},
    ids::{Incarnation, Index, Lineage, ShardId},
};
use chat_log::{
    log::Reason,
    shared::{
        opening::OpenError,
        store::{Batch, Reader, StoreError, StoredEntry},
    },
};
use redis::{Cmd, Value};

use crate::{
    connections::{Connected, Connections},
    hints::HintCursor,
    identity::Identity,
    replication,
    scripts::LINEAGE,
    transport::Connection,
};

/// Time for which the server waits for new entries before it returns an empty answer.
const BLOCK_MS: usize = 1_000;

/// Maximum number of entries per stream in one answer.
const COUNT: usize = 128;

/// Identifies an entry by the checksum of its bytes and its time. The time is needed because two
/// histories may have the same bytes at the same index.
pub(crate) type Fingerprint = (u32, u64);

pub struct ValkeyReader {
    connections: Arc<Connections>,
    /// The last entry of each shard that was read, with its fingerprint once that is known.
    after: Vec<(Index, Option<Fingerprint>)>,
    connection: Option<(Connection, u64)>,
    /// The key of each shard's stream.
    logs: Vec<String>,
    /// The hints that this connection has read. Another server has other ids.
    hints: Option<HintCursor>,
    /// Whether the store may have entries whose hints will not come again.
    is_behind: bool,
}

impl ValkeyReader {
    pub(crate) fn new(connections: Arc<Connections>, after: Vec<(Index, Option<Fingerprint>)>) -> Self {
        Self { connections, after, connection: None, logs: Vec::new(), hints: None, is_behind: true }
    }

    async fn connection(&mut self) -> Result<Connection, StoreError> {
        if let Some((connection, epoch)) = &self.connection
            && self.connections.is_current(*epoch)
        {
            return Ok(connection.clone());
        }
        let timeout = self.connections.options.answer_within + Duration::from_millis(BLOCK_MS as u64);
        let Connected { mut connection, identity, epoch } = self.connections.connect(timeout).await?;
        self.verify_history(&mut connection).await?;
        self.open_lineages(&mut connection, &identity).await?;
        self.connections.verified(identity);
        self.logs =
            (0..).map(|shard| self.connections.keys.log(ShardId(shard))).take(self.after.len()).collect();
        (self.hints, self.is_behind) = (None, true);
        self.connection = Some((connection.clone(), epoch));
        Ok(connection)
    }

    /// Checks that the store still holds the last entry that this node received of each shard,
    /// unchanged.
    async fn verify_history(&mut self, connection: &mut Connection) -> Result<(), StoreError> {
        let mut pipeline = redis::pipe();
        for (shard, (index, _)) in (0..).map(ShardId).zip(&self.after) {
            let id = format!("{index}-0");
            pipeline.cmd("XRANGE").arg(self.connections.keys.log(shard)).arg(&id).arg(&id);
        }
        let found: Vec<Value> =
            pipeline.query_async(connection).await.map_err(|error| self.connections.classify(&error))?;
        for ((shard, (index, known)), found) in (0..).map(ShardId).zip(&mut self.after).zip(found) {
            if *index == Index(0) {
                continue;
            }
            let entry = entries(shard, found)?.into_iter().next();
            let found = entry.as_ref().map(fingerprint);
            match (found, *known) {
                (Some(found), None) => *known = Some(found),
                (Some(found), Some(known)) if found == known => {}
                _ => {
                    return Err(StoreError::Fatal(format!(
                        "the store at {} no longer holds entry {index} of shard {shard} as this node received it: the \
                         store came back with another history (restored, failed over with data loss, or crashed \
                         before a flush). The node restarts with the store's current data",
                        self.connections.address()
                    )));
                }
            }
        }
        Ok(())
    }

    /// Begins a new lineage if the server process or its history is another one, since that may have
    /// lost entries that no node here knows of. So a position in the lost history is never mistaken for
    /// one in the new history.
    async fn open_lineages(
        &self,
        connection: &mut Connection,
        identity: &Identity,
    ) -> Result<(), StoreError> {
        for shard in (0..).map(ShardId).take(self.after.len()) {
            let head: Vec<Option<String>> = redis::cmd("HMGET")
                .arg(self.connections.keys.head(shard))
                .arg("run")
                .arg("lineage")
                .arg("history")
                .query_async(connection)
                .await
                .map_err(|error| self.connections.classify(&error))?;
            let [Some(run), Some(present), history] = &head[..] else { return Err(self.emptied_error()) };
            let present: u32 = present.parse().map_err(|_| unexpected("HMGET"))?;
            let lineage = if **run == *identity.run && history.as_deref() == Some(&*identity.history) {
                u64::from(present)
            } else {
                let next = self.next_lineage(connection, present).await?;
                LINEAGE
                    .key(self.connections.keys.head(shard))
                    .key(self.connections.keys.log(shard))
                    .arg(&*identity.run)
                    .arg(present)
                    .arg(next)
                    .arg(Entry::encode_proposals(&[Proposal::begins_lineage(Lineage(next))]))
                    .arg(&*identity.history)
                    .invoke_async(connection)
                    .await
                    .map_err(|error| self.connections.classify(&error))?
            };
            self.connections.set_lineage(shard, lineage);
        }
        Ok(())
    }

    /// A lineage number that was never used before, even by a lineage that the store has lost: the
    /// server's time in seconds.
    async fn next_lineage(&self, connection: &mut Connection, present: u32) -> Result<u32, StoreError> {
        let time: Vec<u64> = redis::cmd("TIME")
            .query_async(connection)
            .await
            .map_err(|error| self.connections.classify(&error))?;
        let now_ms = time.first().map_or(0, |seconds| seconds.saturating_mul(1000));
        Ok(Lineage(present).next(now_ms).0)
    }

    fn emptied_error(&self) -> StoreError {
        StoreError::Fatal(format!(
            "the store at {} was emptied while this node used it. The node restarts with the store's current data",
            self.connections.address()
        ))
    }

    async fn read(&mut self) -> Result<Vec<StoredEntry>, StoreError> {
        let mut connection = self.connection().await?;
        let answer = self.read_command(Some(BLOCK_MS)).query_async(&mut connection).await;
        let answer = answer.map_err(|error| self.connections.classify(&error))?;
        self.take_entries(&connection, answer).await
    }

    /// Sends the wait and the read together, so that a hint costs no round trip.
    async fn read_after_hint(&mut self, node: Incarnation, timeout: Duration) -> Result<Batch, StoreError> {
        let mut connection = self.connection().await?;
        let read = self.read_command(None);
        let failed = |error| self.connections.classify(&error);
        let (is_by_timer, answer) = if self.is_behind {
            (false, read.query_async(&mut connection).await.map_err(failed)?)
        } else {
            let hints = self.hints.get_or_insert_with(|| HintCursor::new(&self.connections.keys, node));
            let mut pipeline = redis::pipe();
            pipeline.add_command(hints.wait(timeout)).add_command(read);
            let (hint, answer): (Value, Value) =
                pipeline.query_async(&mut connection).await.map_err(failed)?;
            (!hints.advance(&hint)?, answer)
        };
        Ok(Batch { entries: self.take_entries(&connection, answer).await?, is_by_timer })
    }

    fn read_command(&self, block_ms: Option<usize>) -> Cmd {
        let mut command = redis::cmd("XREAD");
        command.arg("COUNT").arg(COUNT).arg(block_ms.map(|ms| ("BLOCK", ms))).arg("STREAMS").arg(&self.logs);
        for (index, _) in &self.after {
            command.arg(format!("{index}-0"));
        }
        command
    }

    async fn take_entries(
        &mut self,
        connection: &Connection,
        answer: Value,
    ) -> Result<Vec<StoredEntry>, StoreError> {
        self.is_behind = false;
        let streams = match answer {
            Value::Nil => {
                // Nothing waits for a confirmation.
                self.connections.confirmations.record(self.after.iter().map(|(index, _)| *index), None);
                return Ok(Vec::new());
            }
            Value::Array(streams) => streams,
            _ => return Err(unexpected("XREAD")),
        };
        let mut all = Vec::new();
        let mut after = self.after.clone();
        for stream in streams {
            let Value::Array(stream) = stream else { return Err(unexpected("XREAD")) };
            let [Value::BulkString(key), found] =
                <[Value; 2]>::try_from(stream).map_err(|_| unexpected("XREAD"))?
            else {
                return Err(unexpected("XREAD"));
            };
            let mut logs = (0..).map(ShardId).zip(&self.logs);
            let (shard, _) =
                logs.find(|(_, log)| log.as_bytes() == key).ok_or_else(|| unexpected("XREAD"))?;
            let found = entries(shard, found)?;
            self.is_behind |= found.len() == COUNT;
            if let Some(last) = found.last() {
                after[usize::from(shard.0)] = (last.index, Some(fingerprint(last)));
            }
            all.extend(found);
        }
        self.wait_for_replicas(connection, &after).await?;
        self.after = after;
        Ok(all)
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.connections.confirmations.interrupt();
    }

    /// Waits until replicas have these entries, if the store's URL asks for it. Otherwise they are not
    /// delivered yet, and are read again.
    async fn wait_for_replicas(
        &self,
        connection: &Connection,
        after: &[(Index, Option<Fingerprint>)],
    ) -> Result<(), StoreError> {
        let connections = &self.connections;
        let copies = connections.copies();
        if !copies.are_wanted() {
            return Ok(());
        }
        let shortage = replication::shortage(connection, &connections.keys, copies)
            .await
            .map_err(|error| connections.classify(&error))?;
        connections.confirmations.record(after.iter().map(|(index, _)| *index), shortage.clone());
        shortage.map_or(Ok(()), |shortage| Err(StoreError::Refused(Reason::StoreReadOnly, shortage)))
    }
}

impl Reader for ValkeyReader {
    async fn next(&mut self) -> Result<Vec<StoredEntry>, StoreError> {
        loop {
            let entries = self.read().await.inspect_err(|_| self.disconnect())?;
            if !entries.is_empty() {
                return Ok(entries);
            }
        }
    }

    async fn next_hinted(&mut self, node: Incarnation, timeout: Duration) -> Result<Batch, StoreError> {
        self.read_after_hint(node, timeout).await.inspect_err(|_| self.disconnect())
    }
}

pub(crate) fn fingerprint(entry: &StoredEntry) -> Fingerprint {
    (crc32c::crc32c(&entry.payload), entry.time_ms)
}

/// Parses entries in the format of XRANGE and XREAD: `[[id, [name, value, …]], …]`.
pub(crate) fn entries(shard: ShardId, found: Value) -> Result<Vec<StoredEntry>, StoreError> {
    let Value::Array(found) = found else { return Err(unexpected("XRANGE")) };
    found.into_iter().map(|one| entry(shard, one).ok_or_else(|| unexpected("XRANGE"))).collect()
}

fn entry(shard: ShardId, value: Value) -> Option<StoredEntry> {
    let Value::Array(pair) = value else { return None };
    let [Value::BulkString(id), Value::Array(fields)] = <[Value; 2]>::try_from(pair).ok()? else {
        return None;
    };
    let id = String::from_utf8(id).ok()?;
    let index = Index(id.strip_suffix("-0")?.parse().ok()?);
    let [_, Value::BulkString(time), _, Value::BulkString(payload)] = <[Value; 4]>::try_from(fields).ok()?
    else {
        return None;
    };
    let time_ms = std::str::from_utf8(&time).ok()?.parse().ok()?;
    Some(StoredEntry { shard, index, time_ms, payload })
}

pub(crate) fn unexpected(command: &str) -> StoreError {
    OpenError::Unusable(format!(
        "the store's answer to {command} is not a log: another program uses the keys of this room"
    ))
    .into()
}
