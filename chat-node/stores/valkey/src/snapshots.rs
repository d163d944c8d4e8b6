//! Snapshots in the store: uploaded next to the active one, then activated in one step.

use std::borrow::Cow;

use chat_entry::ids::{FeatureLevel, Index, ShardId};
use chat_log::{
    shared::store::StoreError,
    snapshot::{NewSnapshot, Snapshot, SnapshotError, chunks_for_start, decode_snapshot, encode_snapshot},
};
use redis::RedisError;

use crate::{
    connections::Connections,
    keys::Keys,
    scripts::{EXTEND, FORMAT, FORMAT_WITH_PIECES, SAVE, UPLOAD},
    transport::Connection,
};

/// Time after which an uploaded snapshot that was not activated expires.
const UPLOAD_SECONDS: u64 = 3_600;

/// Number of times as long as for other commands that a snapshot may take: it can have tens of megabytes.
const PATIENCE: u32 = 10;

/// Size of a piece of a large snapshot. Hosted services limit requests, some to 10 MB. Part of the format: an upload
/// takes an existing key for the same piece.
///
/// The server adds a header to a value, and its allocator rounds anything above 4 MiB up to 5 MiB.
const PIECE_BYTES: usize = (4 << 20) - 1024;

/// The level at which every node can read a snapshot in pieces.
const PIECES_SINCE: FeatureLevel = FeatureLevel(4);

/// Attempts to load a snapshot while other nodes replace it.
const TRIES: usize = 5;

pub(crate) async fn save(
    connections: &Connections,
    new: &NewSnapshot,
    level: FeatureLevel,
) -> Result<Snapshot, SnapshotError> {
    let shard = new.meta.shard;
    let failed = |error: &RedisError| snapshot_error(connections, new, error);
    let mut connection =
        patient_writer(connections).await.map_err(|error| store_error(connections, &error))?;
    let mut chunks = new.kept_chunks.clone();
    let mut is_full = false;
    for chunk in &new.new_chunks {
        let kept = chunk.reference();
        let key = connections.keys.chunk(shard, &kept);
        is_full |= upload(&mut connection, &connections.keys, shard, &key, &chunk.bytes)
            .await
            .map_err(|e| failed(&e))?;
        chunks.push(kept);
    }
    chunks.sort();
    let bytes = encode_snapshot(&new.meta, &chunks, &new.place, &new.state);
    let key = connections.keys.snapshot(shard, new.meta.index, crc32c::crc32c(&bytes));
    let (format, values) = if level >= PIECES_SINCE && bytes.len() > PIECE_BYTES {
        (FORMAT_WITH_PIECES, in_pieces(&key, &bytes))
    } else {
        (FORMAT, vec![(key, Cow::from(&bytes))])
    };
    for (key, value) in &values {
        is_full |=
            upload(&mut connection, &connections.keys, shard, key, value).await.map_err(|e| failed(&e))?;
    }

    let mut call = SAVE.key(connections.keys.head(shard));
    call.key(connections.keys.log(shard)).key(connections.keys.in_use(shard));
    call.arg(connections.lineage(shard)).arg(new.meta.index.0).arg(format);
    for (key, _) in &values {
        call.arg(key);
    }
    for chunk in &chunks {
        call.arg(connections.keys.chunk(shard, chunk));
    }
    let _: String = call.invoke_async(&mut connection).await.map_err(|e| failed(&e))?;
    if is_full {
        // A node that lags now finds its entries missing, and starts again with the snapshot. That is
        // better than a room that nobody can write to.
        let oldest = format!("{}-0", new.meta.index);
        let _: u64 = redis::cmd("XTRIM")
            .arg(connections.keys.log(shard))
            .arg("MINID")
            .arg(oldest)
            .query_async(&mut connection)
            .await
            .map_err(|e| failed(&e))?;
    }
    Ok(Snapshot { meta: new.meta, state: Vec::new(), chunks, place: new.place.clone() })
}

pub(crate) async fn patient_writer(connections: &Connections) -> Result<Connection, StoreError> {
    let (mut connection, _) = connections.writer().await?;
    connection.set_response_timeout(connections.options.answer_within * PATIENCE);
    Ok(connection)
}

/// The key of the shard's active snapshot.
pub(crate) async fn active_key(
    connections: &Connections,
    connection: &mut Connection,
    shard: ShardId,
) -> Result<Option<String>, StoreError> {
    let mut get = redis::cmd("HGET");
    let key =
        get.arg(connections.keys.head(shard)).arg("snapshotKey").query_async::<Option<String>>(connection);
    Ok(key.await.map_err(|error| connections.writer_failed(&error))?.filter(|key| !key.is_empty()))
}

/// The keys and values of a snapshot in pieces. The first stands for the snapshot.
fn in_pieces<'a>(key: &str, bytes: &'a [u8]) -> Vec<(String, Cow<'a, [u8]>)> {
    let (key, pieces) = (Keys::in_pieces(key), bytes.chunks(PIECE_BYTES));
    let mut values = vec![(key.clone(), pieces.len().to_string().into_bytes().into())];
    values.extend(pieces.enumerate().map(|(number, piece)| (Keys::piece(&key, number), piece.into())));
    values
}

/// Uploads a value. Its key contains its checksum, so an existing key has the same value, and only
/// its expiry is extended. Returns whether the server's memory is full.
pub(crate) async fn upload(
    connection: &mut Connection,
    keys: &Keys,
    shard: ShardId,
    key: &str,
    bytes: &[u8],
) -> Result<bool, RedisError> {
    let mut set = redis::cmd("SET");
    set.arg(key).arg(bytes).arg("EX").arg(UPLOAD_SECONDS).arg("NX");
    let added: Option<String> = match set.query_async(connection).await {
        Err(error) if error.code() == Some("OOM") => {
            let mut call = UPLOAD.key(key.to_owned());
            let _: u64 =
                call.key(keys.head(shard)).arg(bytes).arg(UPLOAD_SECONDS).invoke_async(connection).await?;
            return Ok(true);
        }
        added => added?,
    };
    if added.is_none() {
        let mut call = EXTEND.key(key.to_owned());
        let _: u64 = call.key(keys.in_use(shard)).arg(UPLOAD_SECONDS).invoke_async(connection).await?;
    }
    Ok(false)
}

fn snapshot_error(connections: &Connections, new: &NewSnapshot, error: &RedisError) -> SnapshotError {
    let shard = new.meta.shard;
    let number = || error.detail().and_then(|detail| detail.parse().ok()).map_or(Index(0), Index);
    match error.code() {
        Some("NOTNEWER") => SnapshotError::NotNewer { shard, given: new.meta.index, present: number() },
        Some("NOTYET") => SnapshotError::BeyondEnd { shard, given: new.meta.index, last: number() },
        Some("MISSING") => {
            SnapshotError::UnknownChunk { file: error.detail().unwrap_or_default().to_owned() }
        }
        _ => store_error(connections, &connections.writer_failed(error)),
    }
}

fn store_error(connections: &Connections, error: &StoreError) -> SnapshotError {
    SnapshotError::Store { place: connections.address(), reason: error.to_string() }
}

/// Loads a shard's active snapshot with the chunks that a start needs.
pub(crate) async fn load(
    connections: &Connections,
    shard: ShardId,
) -> Result<Option<(Snapshot, Vec<Vec<u8>>)>, StoreError> {
    let mut connection = patient_writer(connections).await?;
    let mut damage = String::new();
    for _ in 0..TRIES {
        let Some(key) = active_key(connections, &mut connection, shard).await? else { return Ok(None) };
        match load_key(connections, &mut connection, shard, &key).await? {
            Ok(found) => return Ok(Some(found)),
            // The snapshot was replaced meanwhile, or is damaged. The next attempt shows which.
            Err(what) => damage = what,
        }
    }
    Err(StoreError::Fatal(format!(
        "the snapshot of shard {shard} in the store at {} is unusable: {damage}. Restore the store from a backup",
        connections.address()
    )))
}

type Loaded = (Snapshot, Vec<Vec<u8>>);

async fn load_key(
    connections: &Connections,
    connection: &mut Connection,
    shard: ShardId,
    key: &str,
) -> Result<Result<Loaded, String>, StoreError> {
    let Some(mut bytes) = get(connections, connection, key).await? else {
        return Ok(Err("it is missing".to_owned()));
    };
    if Keys::is_in_pieces(key) {
        let Ok(pieces) = String::from_utf8_lossy(&bytes).parse() else {
            return Ok(Err("the number of its pieces cannot be decoded".to_owned()));
        };
        bytes.clear();
        for number in 0..pieces {
            match get(connections, connection, &Keys::piece(key, number)).await? {
                Some(piece) => bytes.extend(piece),
                None => return Ok(Err("a piece of it is missing".to_owned())),
            }
        }
    }
    let snapshot = match decode_snapshot(&bytes) {
        Ok(snapshot) => snapshot,
        Err(what) => return Ok(Err(what.to_owned())),
    };
    let mut chunks = Vec::new();
    for chunk in chunks_for_start(&snapshot.chunks) {
        match get(connections, connection, &connections.keys.chunk(shard, chunk)).await? {
            Some(bytes) if crc32c::crc32c(&bytes) == chunk.crc => chunks.push(bytes),
            Some(_) => return Ok(Err("a chunk of its history has a wrong checksum".to_owned())),
            None => return Ok(Err("a chunk of its history is missing".to_owned())),
        }
    }
    Ok(Ok((snapshot, chunks)))
}

async fn get(
    connections: &Connections,
    connection: &mut Connection,
    key: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    redis::cmd("GET")
        .arg(key)
        .query_async(connection)
        .await
        .map_err(|error| connections.writer_failed(&error))
}
