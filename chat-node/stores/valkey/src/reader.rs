//! Reads the streams of all shards over a dedicated connection.

use std::{sync::Arc, time::Duration};

use chat_entry::{
    entry::{Entry, Proposal},
    ids::{Incarnation, Index, Lineage, ShardId},
};
use chat_log::{
    log::RejectReason,
    shared::store::{Batch, Reader, StoreError, StoredEntry},
};
use redis::{Cmd, Value};

use crate::{
    connections::{Connections, ServerConnection},
    error::RoomError,
    hints::HintCursor,
    identity::ServerIdentity,
    replication,
    scripts::LINEAGE,
    transport::Connection,
};

/// Time in milliseconds for which `XREAD` waits for new entries before it returns an empty reply.
const READ_BLOCK_MS: usize = 1_000;

/// Maximum number of entries that one `XREAD` returns for each stream.
const MAX_ENTRIES_PER_READ: usize = 128;

/// An entry's payload checksum and its timestamp in milliseconds, which together identify the entry.
///
/// The timestamp is needed because the same payload may be appended at the same index again after data loss.
pub(crate) type Fingerprint = (u32, u64);

pub struct ValkeyReader {
    connections: Arc<Connections>,
    /// Index of the last entry read from each shard, with the entry's fingerprint if it is known.
    last_read: Vec<(Index, Option<Fingerprint>)>,
    connection: Option<(Connection, u64)>,
    /// The key of each shard's stream.
    log_keys: Vec<String>,
    /// Read position in the Valkey streams that carry hints (notifications of new log entries) for this chat
    /// node. It is reset on reconnect, because stream IDs differ between servers.
    hint_cursor: Option<HintCursor>,
    /// Whether the store may contain unread entries that must be fetched without waiting for a notification.
    is_behind: bool,
}

impl ValkeyReader {
    pub(crate) fn new(connections: Arc<Connections>, last_read: Vec<(Index, Option<Fingerprint>)>) -> Self {
        Self {
            connections,
            last_read,
            connection: None,
            log_keys: Vec::new(),
            hint_cursor: None,
            is_behind: true,
        }
    }

    async fn connection(&mut self) -> Result<Connection, StoreError> {
        if let Some((connection, epoch)) = &self.connection
            && self.connections.is_current_epoch(*epoch)
        {
            return Ok(connection.clone());
        }
        let timeout = self.connections.options.request_timeout + Duration::from_millis(READ_BLOCK_MS as u64);
        let ServerConnection { mut connection, identity, epoch } = self.connections.connect(timeout).await?;
        self.verify_last_read_entries(&mut connection).await?;
        self.resolve_lineages(&mut connection, &identity).await?;
        self.connections.set_verified(identity);
        self.log_keys =
            (0..).map(|shard| self.connections.keys.log(ShardId(shard))).take(self.last_read.len()).collect();
        self.hint_cursor = None;
        self.is_behind = true;
        self.connection = Some((connection.clone(), epoch));
        Ok(connection)
    }

    /// Checks that the store still contains the last entry that this chat node read from each shard, and that
    /// the entry is unchanged.
    async fn verify_last_read_entries(&mut self, connection: &mut Connection) -> Result<(), StoreError> {
        let mut pipeline = redis::pipe();
        for (shard, (index, _)) in (0..).map(ShardId).zip(&self.last_read) {
            let id = format!("{index}-0");
            pipeline.cmd("XRANGE").arg(self.connections.keys.log(shard)).arg(&id).arg(&id);
        }
        let found: Vec<Value> = pipeline
            .query_async(connection)
            .await
            .map_err(|error| self.connections.classify_error(&error))?;
        for ((shard, (index, known)), found) in (0..).map(ShardId).zip(&mut self.last_read).zip(found) {
            if *index == Index(0) {
                continue;
            }
            let entry = parse_entries(shard, found)?.into_iter().next();
            let found = entry.as_ref().map(fingerprint);
            match (found, *known) {
                (Some(found), None) => *known = Some(found),
                (Some(found), Some(known)) if found == known => {}
                _ => {
                    return Err(StoreError::Fatal(
                        RoomError::EntryLost { address: self.connections.address(), shard, index: *index }
                            .into(),
                    ));
                }
            }
        }
        Ok(())
    }

    /// Loads each shard's lineage (the generation number of its log), and starts a new lineage if the Valkey
    /// server has restarted or failed over.
    ///
    /// Such a server may have lost entries without any running chat node noticing. The new lineage ensures
    /// that the positions of lost entries are never confused with those of new entries.
    async fn resolve_lineages(
        &self,
        connection: &mut Connection,
        identity: &ServerIdentity,
    ) -> Result<(), StoreError> {
        for shard in (0..).map(ShardId).take(self.last_read.len()) {
            let head: Vec<Option<String>> = redis::cmd("HMGET")
                .arg(self.connections.keys.head(shard))
                .arg("run")
                .arg("lineage")
                .arg("history")
                .query_async(connection)
                .await
                .map_err(|error| self.connections.classify_error(&error))?;
            let [Some(run), Some(current), history] = &head[..] else { return Err(self.emptied_error()) };
            let current: u32 = current.parse().map_err(|_| unexpected_reply("HMGET"))?;
            let is_same_server =
                **run == *identity.run_id && history.as_deref() == Some(&*identity.replication_id);
            let lineage = if is_same_server {
                u64::from(current)
            } else {
                let next = self.next_lineage(connection, current).await?;
                LINEAGE
                    .key(self.connections.keys.head(shard))
                    .key(self.connections.keys.log(shard))
                    .arg(&*identity.run_id)
                    .arg(current)
                    .arg(next)
                    .arg(Entry::encode_proposals(&[Proposal::begin_lineage(Lineage(next))]))
                    .arg(&*identity.replication_id)
                    .invoke_async(connection)
                    .await
                    .map_err(|error| self.connections.classify_error(&error))?
            };
            self.connections.set_lineage(shard, lineage);
        }
        Ok(())
    }

    /// Returns an unused lineage number. A lineage is a generation of the log, and a new one starts whenever
    /// entries may have been lost.
    ///
    /// The number is based on the server's time in seconds, so it is unique even if the store has lost its
    /// record of earlier lineages.
    async fn next_lineage(&self, connection: &mut Connection, current: u32) -> Result<u32, StoreError> {
        let time: Vec<u64> = redis::cmd("TIME")
            .query_async(connection)
            .await
            .map_err(|error| self.connections.classify_error(&error))?;
        let now_ms = time.first().map_or(0, |seconds| seconds.saturating_mul(1000));
        Ok(Lineage(current).next(now_ms).0)
    }

    fn emptied_error(&self) -> StoreError {
        StoreError::Fatal(RoomError::Emptied { address: self.connections.address() }.into())
    }

    async fn read(&mut self) -> Result<Vec<StoredEntry>, StoreError> {
        let mut connection = self.connection().await?;
        let reply = self.read_command(Some(READ_BLOCK_MS)).query_async(&mut connection).await;
        let reply = reply.map_err(|error| self.connections.classify_error(&error))?;
        self.process_read_reply(&connection, reply).await
    }

    /// Waits up to `timeout` for a notification of new entries, then reads them. Both commands are pipelined
    /// to save a round trip.
    async fn read_after_notification(
        &mut self,
        node: Incarnation,
        timeout: Duration,
    ) -> Result<Batch, StoreError> {
        let mut connection = self.connection().await?;
        let read = self.read_command(None);
        let failed = |error| self.connections.classify_error(&error);
        let (wait_timed_out, reply) = if self.is_behind {
            (false, read.query_async(&mut connection).await.map_err(failed)?)
        } else {
            self.hint_cursor.take_if(|cursor| !cursor.belongs_to(&self.connections.keys, node));
            let hints = self.hint_cursor.get_or_insert_with(|| HintCursor::new(&self.connections.keys, node));
            let mut pipeline = redis::pipe();
            pipeline.add_command(hints.wait_command(timeout)).add_command(read);
            let (hint, reply): (Value, Value) =
                pipeline.query_async(&mut connection).await.map_err(failed)?;
            (!hints.advance(&hint)?, reply)
        };
        Ok(Batch { entries: self.process_read_reply(&connection, reply).await?, wait_timed_out })
    }

    fn read_command(&self, block_ms: Option<usize>) -> Cmd {
        let mut command = redis::cmd("XREAD");
        command
            .arg("COUNT")
            .arg(MAX_ENTRIES_PER_READ)
            .arg(block_ms.map(|ms| ("BLOCK", ms)))
            .arg("STREAMS")
            .arg(&self.log_keys);
        for (index, _) in &self.last_read {
            command.arg(format!("{index}-0"));
        }
        command
    }

    async fn process_read_reply(
        &mut self,
        connection: &Connection,
        reply: Value,
    ) -> Result<Vec<StoredEntry>, StoreError> {
        self.is_behind = false;
        let streams = match reply {
            Value::Nil => {
                // There are no new entries, so none is waiting for confirmation by replicas.
                self.connections.confirmations.record(self.last_read.iter().map(|(index, _)| *index), None);
                return Ok(Vec::new());
            }
            Value::Array(streams) => streams,
            _ => return Err(unexpected_reply("XREAD")),
        };
        let mut all = Vec::new();
        let mut after = self.last_read.clone();
        for stream in streams {
            let Value::Array(stream) = stream else { return Err(unexpected_reply("XREAD")) };
            let [Value::BulkString(key), found] =
                <[Value; 2]>::try_from(stream).map_err(|_| unexpected_reply("XREAD"))?
            else {
                return Err(unexpected_reply("XREAD"));
            };
            let mut logs = (0..).map(ShardId).zip(&self.log_keys);
            let (shard, _) =
                logs.find(|(_, log)| log.as_bytes() == key).ok_or_else(|| unexpected_reply("XREAD"))?;
            let found = parse_entries(shard, found)?;
            self.is_behind |= found.len() == MAX_ENTRIES_PER_READ;
            if let Some(last) = found.last() {
                after[usize::from(shard.0)] = (last.index, Some(fingerprint(last)));
            }
            all.extend(found);
        }
        self.wait_for_replicas(connection, &after).await?;
        self.connections.set_last_read(after.iter().map(|(index, _)| *index).collect());
        self.last_read = after;
        self.connections.memory.record_write(all.iter().map(|entry| entry.payload.len()).sum());
        Ok(all)
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.connections.confirmations.record_disconnect();
    }

    /// Waits until enough Valkey replicas have acknowledged all entries read so far. The store URL sets the
    /// required number of replicas. Returns immediately if it requires none.
    ///
    /// On failure, the entries are not delivered and will be read again.
    async fn wait_for_replicas(
        &self,
        connection: &Connection,
        last_read: &[(Index, Option<Fingerprint>)],
    ) -> Result<(), StoreError> {
        let connections = &self.connections;
        let copies = connections.required_replicas();
        if !copies.is_enabled() {
            return Ok(());
        }
        let shortage = replication::wait_for_replication(connection, &connections.keys, copies)
            .await
            .map_err(|error| connections.classify_error(&error))?;
        connections.confirmations.record(last_read.iter().map(|(index, _)| *index), shortage);
        shortage
            .map_or(Ok(()), |shortage| Err(StoreError::Refused(RejectReason::StoreReadOnly, shortage.into())))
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
        self.read_after_notification(node, timeout).await.inspect_err(|_| self.disconnect())
    }
}

pub(crate) fn fingerprint(entry: &StoredEntry) -> Fingerprint {
    (crc32c::crc32c(&entry.payload), entry.time_ms)
}

/// Parses log entries from an `XRANGE` or `XREAD` reply of the form `[[id, [name, value, …]], …]`.
pub(crate) fn parse_entries(shard: ShardId, reply: Value) -> Result<Vec<StoredEntry>, StoreError> {
    let Value::Array(reply) = reply else { return Err(unexpected_reply("XRANGE")) };
    reply
        .into_iter()
        .map(|value| parse_entry(shard, value).ok_or_else(|| unexpected_reply("XRANGE")))
        .collect()
}

fn parse_entry(shard: ShardId, value: Value) -> Option<StoredEntry> {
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

pub(crate) fn unexpected_reply(command: &'static str) -> StoreError {
    StoreError::Fatal(RoomError::UnexpectedReply { command }.into())
}
