//! Snapshots of shards, and the parts of the history that they refer to.

use chat_entry::ids::{Index, ShardId};
use chat_log::{
    shared::store::StoreError,
    snapshot::{
        ChunkRef, NewSnapshot, Snapshot, SnapshotError, chunks_for_start, decode_snapshot, encode_snapshot,
    },
};
use tokio_postgres::types::Type;

use crate::{connection::Connection, connections::Connections, error::Failure};

/// Size of a piece of a file: the server holds a few copies of one in memory.
pub(crate) const PIECE_BYTES: usize = 4 << 20;

/// Attempts to load a snapshot while other nodes replace it.
const TRIES: usize = 5;

pub(crate) async fn save(connections: &Connections, new: &NewSnapshot) -> Result<Snapshot, SnapshotError> {
    let shard = new.meta.shard;
    let failed =
        |error: &StoreError| SnapshotError::Store { place: connections.address(), reason: error.to_string() };
    let connection = connections.main().await.map_err(|error| failed(&error.into()))?;
    let mut chunks = new.kept_chunks.clone();
    for chunk in &new.new_chunks {
        let kept = chunk.reference();
        let uploaded = upload(connections, &connection, shard, &kept.name(), &chunk.bytes).await;
        uploaded.map_err(|failure| failed(&connections.handle(&failure)))?;
        chunks.push(kept);
    }
    chunks.sort();
    let bytes = encode_snapshot(&new.meta, &chunks, &new.place, &new.state);
    let name = format!("snapshot-{}-{:08x}", new.meta.index, crc32c::crc32c(&bytes));
    let uploaded = upload(connections, &connection, shard, &name, &bytes).await;
    uploaded.map_err(|failure| failed(&connections.handle(&failure)))?;
    let names: Vec<String> = chunks.iter().map(ChunkRef::name).chain([name]).collect();
    activate(connections, &connection, new, &names).await.map_err(|error| match error {
        NotActivated::Failed(failure) => failed(&connections.handle(&failure)),
        NotActivated::Refused(error) => error,
    })?;
    Ok(Snapshot { meta: new.meta, state: Vec::new(), chunks, place: new.place.clone() })
}

/// Uploads a file. Its name contains its checksum, so an existing one has the same content.
pub(crate) async fn upload(
    connections: &Connections,
    connection: &Connection,
    shard: ShardId,
    name: &str,
    bytes: &[u8],
) -> Result<(), Failure> {
    let insert = connections.schema.sql(
        "INSERT INTO ROOM.files (shard, name, piece, content) VALUES ($1, $2, $3, $4) ON CONFLICT (shard, name, \
         piece) DO UPDATE SET uploaded = now()",
    );
    let shard = i32::from(shard.0);
    for (piece, content) in (0i32..).zip(bytes.chunks(PIECE_BYTES)) {
        let values = [
            (&shard as _, Type::INT4),
            (&name as _, Type::TEXT),
            (&piece as _, Type::INT4),
            (&content as _, Type::BYTEA),
        ];
        connection.query(&insert, &values).await?;
    }
    Ok(())
}

enum NotActivated {
    Failed(Failure),
    Refused(SnapshotError),
}

impl From<Failure> for NotActivated {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// Puts an uploaded snapshot into use and removes the entries that it makes obsolete; or changes nothing. The last
/// of `names` is that of the snapshot itself.
async fn activate(
    connections: &Connections,
    connection: &Connection,
    new: &NewSnapshot,
    names: &[String],
) -> Result<(), NotActivated> {
    let (shard, index) = (i32::from(new.meta.shard.0), new.meta.index.0.cast_signed());
    let lineage = connections.lineage(new.meta.shard).unwrap_or(-1);
    let snapshot = names.last().expect("at least the snapshot");
    let activate = connections.schema.sql(include_str!("sql/activate.sql"));
    let values = [
        (&shard as _, Type::INT4),
        (&lineage as _, Type::INT8),
        (&index as _, Type::INT8),
        (&names as _, Type::TEXT_ARRAY),
        (&snapshot as _, Type::TEXT),
    ];
    // Without an answer, the server may still complete the statement.
    let rows =
        connection.query(&activate, &values).await.inspect_err(|_| connections.sweep.request_later())?;
    let Some(previous) = rows.first().map(|row| row.get::<_, i64>(0)) else {
        return Err(why_not(connections, connection, new).await?);
    };
    connections.sweep.request();
    // Not in the same step, which holds up appends. The previous snapshot stays readable for nodes that
    // lag by less than one, and the newest entry always exists for the comparison of histories.
    let trim = connections.schema.sql(
        "DELETE FROM ROOM.entries WHERE shard = $1 AND index < $2 AND index >= (SELECT (FIRST_INDEX) FROM \
         ROOM.shards s WHERE s.shard = $1)",
    );
    connection.query(&trim, &[(&shard, Type::INT4), (&previous, Type::INT8)]).await?;
    Ok(())
}

/// Finds out why a snapshot was not put into use.
async fn why_not(
    connections: &Connections,
    connection: &Connection,
    new: &NewSnapshot,
) -> Result<NotActivated, Failure> {
    let (shard, given) = (new.meta.shard, new.meta.index);
    let select = connections.schema.sql("SELECT snapshot, LAST_INDEX FROM ROOM.shards s WHERE shard = $1");
    let rows = connection.query(&select, &[(&i32::from(shard.0), Type::INT4)]).await?;
    let (present, last) = rows.first().map_or((0, 0), |row| (row.get::<_, i64>(0), row.get::<_, i64>(1)));
    let (present, last) = (Index(present.cast_unsigned()), Index(last.cast_unsigned()));
    Ok(NotActivated::Refused(if present >= given {
        SnapshotError::NotNewer { shard, given, present }
    } else if last < given {
        SnapshotError::BeyondEnd { shard, given, last }
    } else {
        SnapshotError::Store {
            place: connections.address(),
            reason: "parts of it are missing, or the database's history changed meanwhile".to_owned(),
        }
    }))
}

/// Loads a shard's active snapshot with the chunks that a start needs.
pub(crate) async fn load(
    connections: &Connections,
    shard: ShardId,
) -> Result<Option<(Snapshot, Vec<Vec<u8>>)>, StoreError> {
    let connection = connections.main().await?;
    let handle = |failure| connections.handle(&failure);
    let select = connections.schema.sql("SELECT snapshot_name FROM ROOM.shards WHERE shard = $1");
    let mut damage = String::new();
    for _ in 0..TRIES {
        let rows = connection.query(&select, &[(&i32::from(shard.0), Type::INT4)]).await.map_err(handle)?;
        let name: &str = rows.first().map_or("", |row| row.get(0));
        if name.is_empty() {
            return Ok(None);
        }
        match load_named(connections, &connection, shard, name).await.map_err(handle)? {
            Ok(found) => return Ok(Some(found)),
            // The snapshot was replaced meanwhile, or is damaged. The next attempt shows which.
            Err(what) => damage = what,
        }
    }
    Err(StoreError::Fatal(format!(
        "the snapshot of shard {shard} in the database at {} is unusable: {damage}. Restore the database from a backup",
        connections.address()
    )))
}

type Loaded = (Snapshot, Vec<Vec<u8>>);

async fn load_named(
    connections: &Connections,
    connection: &Connection,
    shard: ShardId,
    name: &str,
) -> Result<Result<Loaded, String>, Failure> {
    let snapshot = match decode_snapshot(&download(connections, connection, shard, name).await?) {
        Ok(snapshot) => snapshot,
        Err(what) => return Ok(Err(what.to_owned())),
    };
    let mut chunks = Vec::new();
    for chunk in chunks_for_start(&snapshot.chunks) {
        let bytes = download(connections, connection, shard, &chunk.name()).await?;
        if crc32c::crc32c(&bytes) != chunk.crc {
            return Ok(Err("a part of its history is missing, or has a wrong checksum".to_owned()));
        }
        chunks.push(bytes);
    }
    Ok(Ok((snapshot, chunks)))
}

/// Returns nothing if there is no such file; its checksum tells.
async fn download(
    connections: &Connections,
    connection: &Connection,
    shard: ShardId,
    name: &str,
) -> Result<Vec<u8>, Failure> {
    let select = connections
        .schema
        .sql("SELECT content FROM ROOM.files WHERE shard = $1 AND name = $2 AND piece = $3");
    let shard = i32::from(shard.0);
    let mut bytes = Vec::new();
    for piece in 0i32.. {
        let values = [(&shard as _, Type::INT4), (&name as _, Type::TEXT), (&piece as _, Type::INT4)];
        let rows = connection.query(&select, &values).await?;
        let Some(row) = rows.first() else { break };
        bytes.extend_from_slice(row.get(0));
    }
    Ok(bytes)
}
