//! Starts a new lineage of the log when the stream may have lost its latest messages.
//!
//! A message in the stream records the current lineage, and the term of the stream leader under which it
//! started. The first chat node that sees a different term starts the next lineage. The other chat nodes
//! adopt that lineage.

use async_nats::jetstream::message::StreamMessage;
use chat_entry::{
    entry::{Entry, Proposal},
    ids::{Lineage, ShardId},
};
use chat_log::{
    clock::{Clock, SystemClock},
    shared::{open::OpenError, store::StoreError},
};
use serde::{Deserialize, Serialize};

use crate::{
    connection::Connection,
    connections::Connections,
    error::{ApiError, StreamError},
    names::LogSubject,
};

/// Version of the subject and message format. A stream with any other version is rejected.
const FORMAT_VERSION: u32 = 1;

/// Maximum number of attempts to write the room's metadata when other chat nodes write it concurrently.
const MAX_WRITE_ATTEMPTS: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct RoomMetadata {
    format: u32,
    shards: u16,
    lineage: Lineage,
    /// Identifies the NATS server process that was the stream's leader when the current lineage (log
    /// generation) started.
    term: String,
}

/// Evidence that the stream may have lost entries. It determines whether a new lineage (generation of the
/// log) must be started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataLossEvidence {
    /// There is no sign of data loss. A new lineage (log generation) is started only if the stream's leader
    /// has changed.
    NoneObserved,
    /// Entries that this chat node has read are missing from the stream.
    EntriesMissing,
    /// The NATS server may have restarted or restored the stream, even though the stream's leader appears
    /// unchanged.
    ///
    /// `known` is the last lineage (log generation) that this node knew. A new lineage is started, unless
    /// another chat node has already started a later one.
    PossibleRestart { known: Option<Lineage> },
}

/// Checks the format version and shard count in the room's metadata against this node's values. Writes the
/// metadata if the stream has none yet.
pub(crate) async fn check_room_metadata(
    connections: &Connections,
    connection: &Connection,
    term: &str,
) -> Result<(), OpenError> {
    read_or_create_metadata(connections, connection, term).await.map(|_| ())
}

/// Returns the log's current lineage (generation number). Starts a new lineage first if the stream may have
/// lost entries.
pub(crate) async fn resolve_lineage(
    connections: &Connections,
    connection: &Connection,
    term: &str,
    evidence: DataLossEvidence,
) -> Result<Lineage, StoreError> {
    let mut evidence = evidence;
    for _ in 0..MAX_WRITE_ATTEMPTS {
        let (room, revision) = read_or_create_metadata(connections, connection, term).await?;
        let may_continue = match evidence {
            DataLossEvidence::NoneObserved => true,
            DataLossEvidence::EntriesMissing => false,
            DataLossEvidence::PossibleRestart { known } => known.is_some_and(|known| known < room.lineage),
        };
        let lineage = if room.term == term && may_continue {
            room.lineage
        } else {
            let lineage = room.lineage.next(SystemClock::new().now_ms());
            let next = RoomMetadata { lineage, term: term.to_owned(), ..room };
            match write_metadata(connections, connection, &next, revision).await {
                Ok(_) => next.lineage,
                Err(error) if error.has_code(ApiError::WRONG_LAST_SEQUENCE) => {
                    // Another chat node has started a new lineage first.
                    evidence = DataLossEvidence::NoneObserved;
                    continue;
                }
                Err(error) => return Err(connections.handle_request_error(connection, error)),
            }
        };
        if lineage > Lineage(0) {
            let begins = connections
                .options
                .all_shards()
                .map(|shard| append_lineage_marker(connections, connection, shard, lineage));
            futures::future::try_join_all(begins)
                .await
                .map_err(|error| connections.handle_request_error(connection, error))?;
        }
        return Ok(lineage);
    }
    Err(StoreError::Unavailable(StreamError::LineageContended { address: connection.address.clone() }.into()))
}

/// Appends the entry that starts the log generation `lineage` to a shard's log. Does nothing if the shard has
/// already reached that generation.
async fn append_lineage_marker(
    connections: &Connections,
    connection: &Connection,
    shard: ShardId,
    lineage: Lineage,
) -> Result<(), ApiError> {
    let names = &connections.names;
    let last = connection.last_message(&names.stream, &names.entries_filter(shard)).await?;
    let current = last.and_then(|message| match names.parse_log_subject(&message.subject) {
        Some(LogSubject::Entry(_, lineage)) => Some(lineage),
        _ => None,
    });
    if current >= Some(lineage) {
        return Ok(());
    }
    let payload = Entry::encode_proposals(&[Proposal::begin_lineage(lineage)]);
    match connection.publish(&names.entry_subject(shard, lineage), payload.into(), Some(0)).await {
        Err(error) if error.has_code(ApiError::WRONG_LAST_SEQUENCE) => Ok(()),
        result => result.map(|_| ()),
    }
}

async fn read_or_create_metadata(
    connections: &Connections,
    connection: &Connection,
    term: &str,
) -> Result<(RoomMetadata, u64), OpenError> {
    let (names, shards) = (&connections.names, connections.options.shards);
    for _ in 0..MAX_WRITE_ATTEMPTS {
        let found = connection.last_message(&names.stream, &names.metadata_subject()).await;
        let found = found.map_err(|error| crate::stream::explain_setup_error(error, connection))?;
        if let Some(message) = found {
            return Ok((parse_and_check_metadata(connections, connection, &message)?, message.sequence));
        }
        let room =
            RoomMetadata { format: FORMAT_VERSION, shards, lineage: Lineage(0), term: term.to_owned() };
        match write_metadata(connections, connection, &room, 0).await {
            Ok(revision) => return Ok((room, revision)),
            Err(error) if error.has_code(ApiError::WRONG_LAST_SEQUENCE) => {}
            Err(error) => return Err(crate::stream::explain_setup_error(error, connection)),
        }
    }
    Err(OpenError::Unavailable(StreamError::BeingCreated { address: connection.address.clone() }.into()))
}

/// The reason why the room's metadata in the stream does not match this node.
#[derive(Debug, thiserror::Error)]
enum MetadataError {
    #[error(
        "the message {subject} in the stream {stream} at {address} does not describe a room: another \
         program writes to this stream"
    )]
    Foreign { subject: String, stream: String, address: String },
    #[error(
        "the stream {stream} at {address} holds this room in format {format}, but this binary uses format \
         {FORMAT_VERSION}. Start the version of the binary that wrote it"
    )]
    OtherFormat { stream: String, address: String, format: u32 },
    #[error(
        "the room {room:?} in the stream at {address} has {found} shards, but {shards} are configured. The \
         number of shards is fixed: configure {found}, or use another room name"
    )]
    OtherShardCount { room: String, address: String, found: u16, shards: u16 },
}

fn parse_and_check_metadata(
    connections: &Connections,
    connection: &Connection,
    message: &StreamMessage,
) -> Result<RoomMetadata, OpenError> {
    let (address, shards) = (&connection.address, connections.options.shards);
    let room: RoomMetadata = serde_json::from_slice(&message.payload).map_err(|_| {
        OpenError::Unusable(
            MetadataError::Foreign {
                subject: message.subject.to_string(),
                stream: connections.names.stream.clone(),
                address: address.clone(),
            }
            .into(),
        )
    })?;
    if room.format != FORMAT_VERSION {
        return Err(OpenError::Unusable(
            MetadataError::OtherFormat {
                stream: connections.names.stream.clone(),
                address: address.clone(),
                format: room.format,
            }
            .into(),
        ));
    }
    if room.shards != shards {
        return Err(OpenError::Unusable(
            MetadataError::OtherShardCount {
                room: connections.options.room.clone(),
                address: address.clone(),
                found: room.shards,
                shards,
            }
            .into(),
        ));
    }
    Ok(room)
}

async fn write_metadata(
    connections: &Connections,
    connection: &Connection,
    room: &RoomMetadata,
    revision: u64,
) -> Result<u64, ApiError> {
    let payload = serde_json::to_vec(room).expect("a room can be written as JSON");
    connection.publish(&connections.names.metadata_subject(), payload.into(), Some(revision)).await
}
