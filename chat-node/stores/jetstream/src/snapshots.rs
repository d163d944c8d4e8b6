//! Snapshots in the stream: uploaded in parts, then activated by one message.
//!
//! The previous snapshot stays complete, with the entries behind it, until the next activation. So a
//! stream that lost its end goes back to a snapshot that it still has.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use chat_entry::ids::{Index, ShardId};
use chat_log::{
    shared::store::StoreError,
    snapshot::{
        ChunkRef, NewSnapshot, Snapshot, SnapshotError, chunks_for_start, decode_snapshot, encode_snapshot,
    },
};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    api::Removed,
    connection::Connection,
    connections::{Connections, Verified},
    error::ApiError,
};

/// Size of a part, whatever the server accepts, since its number follows from the length.
const PART_BYTES: usize = 512 << 10;

/// Parts that are sent or read at once.
const PARTS_IN_FLIGHT: usize = 4;

/// Attempts to load or activate a snapshot while other nodes replace it.
const TRIES: usize = 5;

/// Age after which an uploaded snapshot that was not activated is removed.
const UPLOAD_AGE: Duration = Duration::from_secs(3_600);

/// The message that activates a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Active {
    /// The last entry that it covers, and the place of that entry in the stream.
    index: Index,
    sequence: u64,
    /// The place of the last entry that the previous snapshot covers; 0 if there was none. Entries
    /// before it are removed.
    oldest: u64,
    /// Name and length of the snapshot itself.
    object: String,
    bytes: u64,
    chunks: Vec<ChunkRef>,
    /// Objects that only the previous snapshot refers to. The next one removes them.
    obsolete: BTreeSet<String>,
}

impl Active {
    fn decode(payload: &[u8]) -> Option<Self> {
        postcard::from_bytes(payload).ok()
    }

    fn objects(&self) -> BTreeSet<String> {
        self.chunks.iter().map(ChunkRef::name).chain([self.object.clone()]).collect()
    }
}

/// The place of the oldest entry that the log keeps after this activation.
pub(crate) fn oldest_kept(activation: &[u8]) -> Option<u64> {
    Active::decode(activation).map(|active| active.oldest)
}

/// The objects that no snapshot lists.
#[derive(Default)]
pub(crate) struct Uploads {
    /// The chunks that this process has written for its next snapshots.
    own: Mutex<BTreeSet<(ShardId, ChunkRef)>>,
    /// When it last removed the forgotten uploads of each shard.
    swept: Mutex<BTreeMap<ShardId, Instant>>,
}

impl Uploads {
    pub(crate) fn own(&self) -> MutexGuard<'_, BTreeSet<(ShardId, ChunkRef)>> {
        self.own.lock().expect("no thread panics while it holds the set")
    }

    fn is_sweep_due(&self, shard: ShardId) -> bool {
        let mut swept = self.swept.lock().expect("no thread panics while it holds the times");
        swept.retain(|_, at| at.elapsed() < UPLOAD_AGE);
        !swept.contains_key(&shard) && swept.insert(shard, Instant::now()).is_none()
    }
}

/// Access to the snapshots of one shard.
pub(crate) struct Shard<'a> {
    pub(crate) connections: &'a Connections,
    pub(crate) connection: &'a Connection,
    pub(crate) shard: ShardId,
}

pub(crate) async fn save(
    connections: &Connections,
    uploads: &Uploads,
    new: &NewSnapshot,
) -> Result<Snapshot, SnapshotError> {
    let shard = new.meta.shard;
    let place = connections.address();
    let unavailable =
        |error: &StoreError| SnapshotError::Store { place: place.clone(), reason: error.to_string() };
    let Verified { connection, .. } = connections.verified().map_err(|error| unavailable(&error))?;
    let of_shard = Shard { connections, connection: &connection, shard };
    let own = uploads.own().clone();
    match of_shard.save(new, &own).await {
        Ok((snapshot, active)) => {
            uploads.own().retain(|(of, _)| *of != shard);
            if let Err(error) = of_shard.remove_obsolete(&active, uploads.is_sweep_due(shard)).await {
                tracing::warn!(%error, "obsolete parts of the log remain in the stream until the next snapshot");
            }
            Ok(snapshot)
        }
        Err(SaveError::Snapshot(error)) => Err(error),
        Err(SaveError::Api(error)) if error.is_full() => Err(SnapshotError::Full { shard }),
        Err(SaveError::Api(error)) => Err(unavailable(&connections.failed(&connection, error))),
    }
}

enum SaveError {
    Api(ApiError),
    Snapshot(SnapshotError),
}

impl From<ApiError> for SaveError {
    fn from(error: ApiError) -> Self {
        Self::Api(error)
    }
}

/// An activated snapshot.
struct Activated {
    new: Active,
    previous: Option<Active>,
}

impl Shard<'_> {
    async fn active(&self) -> Result<Option<(Active, u64)>, ApiError> {
        let names = &self.connections.names;
        let message = self.connection.last(&names.stream, &names.snapshot(self.shard)).await?;
        Ok(message.and_then(|message| Some((Active::decode(&message.payload)?, message.sequence))))
    }

    async fn save(
        &self,
        new: &NewSnapshot,
        own: &BTreeSet<(ShardId, ChunkRef)>,
    ) -> Result<(Snapshot, Activated), SaveError> {
        let (shard, given) = (self.shard, new.meta.index);
        let mut has_made_space = false;
        for _ in 0..TRIES {
            let present = self.active().await?;
            let (previous, revision) = match present {
                Some((active, _)) if active.index >= given => {
                    return Err(SaveError::Snapshot(SnapshotError::NotNewer {
                        shard,
                        given,
                        present: active.index,
                    }));
                }
                Some((active, revision)) => (Some(active), revision),
                None => (None, 0),
            };
            let slot = self.connections.with_index(shard, |index| (index.get(given), index.last()));
            let sequence = match slot {
                Some((Some(slot), _)) => slot.sequence,
                Some((None, last)) => {
                    return Err(SaveError::Snapshot(SnapshotError::BeyondEnd { shard, given, last }));
                }
                None => {
                    return Err(SaveError::Snapshot(SnapshotError::BeyondEnd {
                        shard,
                        given,
                        last: Index(0),
                    }));
                }
            };
            let (active, snapshot) = match self.upload(new, previous.as_ref(), sequence, own).await {
                Err(SaveError::Api(error)) if error.is_full() && !has_made_space => {
                    has_made_space = true;
                    if let Some(active) = &previous {
                        self.remove_covered(active).await?;
                    }
                    continue;
                }
                uploaded => uploaded?,
            };
            let payload = postcard::to_allocvec(&active).expect("writing to memory does not fail");
            let subject = self.connections.names.snapshot(shard);
            match self.connection.publish(&subject, payload.into(), Some(revision)).await {
                Ok(_) => return Ok((snapshot, Activated { new: active, previous })),
                // Another node has activated a snapshot meanwhile.
                Err(error) if error.has_code(ApiError::WRONG_LAST_SEQUENCE) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(SaveError::Api(ApiError::NoAnswer("the snapshots are replaced all the time".to_owned())))
    }

    /// Uploads what the stream does not have yet.
    async fn upload(
        &self,
        new: &NewSnapshot,
        previous: Option<&Active>,
        sequence: u64,
        own: &BTreeSet<(ShardId, ChunkRef)>,
    ) -> Result<(Active, Snapshot), SaveError> {
        let present = previous.map(Active::objects).unwrap_or_default();
        let mut chunks = new.kept_chunks.clone();
        // Any other object that exists may be obsolete, and about to be removed.
        for chunk in chunks.iter().filter(|chunk| !present.contains(&chunk.name())) {
            let end = chunk.bytes.saturating_sub(1)..chunk.bytes;
            if !own.contains(&(self.shard, *chunk)) || self.load_object(&chunk.name(), end).await?.is_none() {
                return Err(SaveError::Snapshot(SnapshotError::UnknownChunk { file: chunk.name() }));
            }
        }
        let needed = new.state.len() + new.new_chunks.iter().map(|chunk| chunk.bytes.len()).sum::<usize>();
        if !self.connections.space.has_room_for(needed) {
            return Err(SaveError::Snapshot(SnapshotError::Full { shard: self.shard }));
        }
        for chunk in &new.new_chunks {
            let kept = chunk.reference();
            let object = kept.name();
            if !present.contains(&object) {
                self.upload_object(&object, &chunk.bytes).await?;
            }
            chunks.push(kept);
        }
        chunks.sort();
        let bytes = encode_snapshot(&new.meta, &chunks, &new.place, &new.state);
        let object = format!("snapshot-{}-{:08x}", new.meta.index, crc32c::crc32c(&bytes));
        self.upload_object(&object, &bytes).await?;
        let mut active = Active {
            index: new.meta.index,
            sequence,
            oldest: previous.map_or(0, |previous| previous.sequence),
            object,
            bytes: bytes.len() as u64,
            chunks: chunks.clone(),
            obsolete: BTreeSet::new(),
        };
        active.obsolete = &present - &active.objects();
        Ok((active, Snapshot { meta: new.meta, state: Vec::new(), chunks, place: new.place.clone() }))
    }

    /// An interrupted restore may have uploaded it before, and the stream keeps every message of a subject.
    pub(crate) async fn upload_chunk(&self, object: &str, bytes: &[u8]) -> Result<(), ApiError> {
        self.upload_object(object, bytes).await?;
        let names = &self.connections.names;
        for part in parts(&(0..bytes.len() as u64)) {
            self.connection
                .purge(&names.stream, &names.part(self.shard, object, part), Removed::AllButLast(1))
                .await?;
        }
        Ok(())
    }

    async fn upload_object(&self, object: &str, bytes: &[u8]) -> Result<(), ApiError> {
        let parts = parts(&(0..bytes.len() as u64)).map(|part| {
            let start = part * PART_BYTES;
            let payload = Bytes::copy_from_slice(&bytes[start..bytes.len().min(start + PART_BYTES)]);
            let subject = self.connections.names.part(self.shard, object, part);
            async move { self.connection.publish(&subject, payload, None).await.map(|_| ()) }
        });
        stream::iter(parts).buffered(PARTS_IN_FLIGHT).try_collect().await
    }

    /// Removes the entries and objects that no kept snapshot needs.
    async fn remove_obsolete(&self, activated: &Activated, is_sweep_due: bool) -> Result<(), ApiError> {
        let Activated { new, previous } = activated;
        let (connection, names) = (self.connection, &self.connections.names);
        let mut obsolete = previous.as_ref().map(|previous| previous.obsolete.clone()).unwrap_or_default();
        let needed = &new.objects() | &new.obsolete;
        if is_sweep_due {
            obsolete.extend(self.forgotten_uploads(&needed).await?);
        }
        for object in obsolete.difference(&needed) {
            connection.purge(&names.stream, &names.object(self.shard, object), Removed::All).await?;
        }
        if new.oldest > 0 {
            let entries = names.entries(self.shard);
            connection.purge(&names.stream, &entries, Removed::Before(new.oldest)).await?;
        }
        // The message of the previous snapshot stays.
        connection.purge(&names.stream, &names.snapshot(self.shard), Removed::AllButLast(2)).await
    }

    /// Removes the entries that the active snapshot covers.
    async fn remove_covered(&self, active: &Active) -> Result<(), ApiError> {
        let (connection, names) = (self.connection, &self.connections.names);
        let removed = Removed::Before(active.sequence);
        connection.purge(&names.stream, &names.entries(self.shard), removed).await?;
        self.connections.with_index(self.shard, |index| index.trim(active.sequence));
        Ok(())
    }

    /// Objects of snapshots whose upload was interrupted long ago.
    async fn forgotten_uploads(&self, needed: &BTreeSet<String>) -> Result<Vec<String>, ApiError> {
        let (connection, names) = (self.connection, &self.connections.names);
        let subjects = connection.subjects(&names.stream, &names.objects(self.shard)).await?;
        let objects: BTreeMap<_, _> =
            subjects.iter().filter_map(|subject| Some((subject.rsplit('.').nth(1)?, subject))).collect();
        let mut forgotten = Vec::new();
        for (object, subject) in objects.into_iter().filter(|(object, _)| !needed.contains(*object)) {
            let Some(part) = connection.last(&names.stream, subject).await? else { continue };
            let age = SystemTime::now().duration_since(part.time.into()).unwrap_or_default();
            if age > UPLOAD_AGE {
                forgotten.push(object.to_owned());
            }
        }
        Ok(forgotten)
    }
}

/// The numbers of the parts that have these bytes of an object.
fn parts(bytes: &Range<u64>) -> Range<usize> {
    offset(bytes.start) / PART_BYTES..offset(bytes.end).div_ceil(PART_BYTES)
}

fn offset(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

/// A loaded snapshot with the chunks that a start needs, and the place of its last entry in the stream.
pub(crate) struct Loaded {
    pub(crate) snapshot: Snapshot,
    pub(crate) chunks: Vec<Vec<u8>>,
    pub(crate) sequence: u64,
}

/// Makes space in a full stream without new snapshots: removes the entries that the active ones cover,
/// instead of those that the previous ones cover. A node that lags then finds its entries missing, and
/// starts again with the snapshots. That is better than a room that nobody can write to.
pub(crate) async fn remove_covered(
    connections: &Connections,
    connection: &Connection,
) -> Result<(), ApiError> {
    for shard in connections.options.all_shards() {
        let of_shard = Shard { connections, connection, shard };
        let Some((active, _)) = of_shard.active().await? else { continue };
        let oldest = connections.with_index(shard, |index| index.get(index.first())).flatten();
        if oldest.is_some_and(|oldest| oldest.sequence < active.sequence) {
            of_shard.remove_covered(&active).await?;
        }
    }
    Ok(())
}

/// Loads a shard's active snapshot.
pub(crate) async fn load(
    connections: &Connections,
    connection: &Connection,
    shard: ShardId,
) -> Result<Option<Loaded>, StoreError> {
    let of_shard = Shard { connections, connection, shard };
    let failed = |error| connections.failed(connection, error);
    let mut damage = "";
    for _ in 0..TRIES {
        let Some((active, _)) = of_shard.active().await.map_err(failed)? else { return Ok(None) };
        match of_shard.load(&active).await.map_err(failed)? {
            Ok(loaded) => return Ok(Some(loaded)),
            // The snapshot was replaced meanwhile, or is damaged. The next attempt shows which.
            Err(what) => damage = what,
        }
    }
    Err(StoreError::Fatal(format!(
        "the snapshot of shard {shard} in the stream {} at {} is unusable: {damage}. Restore the stream from a backup",
        connections.names.stream, connection.address
    )))
}

impl Shard<'_> {
    async fn load(&self, active: &Active) -> Result<Result<Loaded, &'static str>, ApiError> {
        let Some(bytes) = self.load_object(&active.object, 0..active.bytes).await? else {
            return Ok(Err("a part of it is missing"));
        };
        let snapshot = match decode_snapshot(&bytes) {
            Ok(snapshot) => snapshot,
            Err(what) => return Ok(Err(what)),
        };
        let mut chunks = Vec::new();
        for chunk in chunks_for_start(&snapshot.chunks) {
            match self.load_object(&chunk.name(), 0..chunk.bytes).await? {
                Some(bytes) if crc32c::crc32c(&bytes) == chunk.crc => chunks.push(bytes),
                Some(_) => return Ok(Err("a chunk of its history has a wrong checksum")),
                None => return Ok(Err("a chunk of its history is missing")),
            }
        }
        Ok(Ok(Loaded { snapshot, chunks, sequence: active.sequence }))
    }

    pub(crate) async fn active_chunks(&self) -> Result<Vec<ChunkRef>, ApiError> {
        Ok(self.active().await?.map(|(active, _)| active.chunks).unwrap_or_default())
    }

    pub(crate) async fn load_object(
        &self,
        object: &str,
        bytes: Range<u64>,
    ) -> Result<Option<Vec<u8>>, ApiError> {
        let names = &self.connections.names;
        let parts = parts(&bytes).map(|part| {
            let wanted = json!({"last_by_subj": names.part(self.shard, object, part)});
            async move { self.connection.payload(&names.stream, &wanted).await }
        });
        let parts: Vec<Option<Bytes>> = stream::iter(parts).buffered(PARTS_IN_FLIGHT).try_collect().await?;
        let whole: Option<Vec<u8>> = parts.into_iter().try_fold(Vec::new(), |mut whole, part| {
            whole.extend_from_slice(&part?);
            Some(whole)
        });
        let skipped = offset(bytes.start) % PART_BYTES;
        Ok(whole.map(|mut whole| {
            whole.truncate(skipped + offset(bytes.end - bytes.start));
            whole.split_off(skipped.min(whole.len()))
        }))
    }
}

/// The last entry that a shard's active snapshot covers.
pub(crate) async fn active_index(
    connections: &Connections,
    connection: &Connection,
    shard: ShardId,
) -> Result<Option<Index>, StoreError> {
    let active = Shard { connections, connection, shard }.active().await;
    let active = active.map_err(|error| connections.failed(connection, error))?;
    Ok(active.map(|(active, _)| active.index))
}
