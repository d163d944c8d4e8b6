//! Ends the lineage when older rows may have been loaded into the existing tables of a running server.

use chat_entry::ids::{Incarnation, ShardId};
use chat_log::shared::{
    cold_start::{Activity, is_cold_start},
    store::StoreError,
};
use tokio_postgres::{Row, types::Type};

use crate::{connection::Connection, connections::Connections, format::Format, lineage};

pub(crate) async fn end_lineage_if_cold_start(connections: &Connections) -> Result<(), StoreError> {
    let connection = connections.main_connection().await?;
    let known = connections.lineage(ShardId::DIRECTORY).unwrap_or(i64::MAX);
    if is_cold_start(|| read_activity(connections, &connection)).await? {
        end_lineage(connections, &connection, known).await?;
        lineage::load_or_start(connections, &connection).await?;
    }
    Ok(())
}

/// Makes the database reject all appends until a node starts a new lineage. Does nothing if the directory
/// shard already has a later lineage than `known`.
pub(crate) async fn end_lineage(
    connections: &Connections,
    connection: &Connection,
    known: i64,
) -> Result<(), StoreError> {
    let update = connections.schema.sql(include_str!("sql/end_lineage.sql"));
    let ended = connection.query(&update, &[(&known, Type::INT8)]).await;
    ended.map(drop).map_err(|failure| connections.handle_failure(&failure))
}

async fn read_activity(connections: &Connections, connection: &Connection) -> Result<Activity, StoreError> {
    let schema = &connections.schema;
    let handle = |failure| connections.handle_failure(&failure);
    let select_counters = schema.sql(match schema.format() {
        Format::V1 => "SELECT incarnation, beats FROM ROOM.nodes",
        Format::V2 => {
            "SELECT incarnation, coalesce((SELECT h.beats FROM ROOM.heartbeats h WHERE h.incarnation = \
             n.incarnation ORDER BY period DESC LIMIT 1), n.beats) FROM ROOM.nodes n"
        }
    });
    let counters = connection.query(&select_counters, &[]).await.map_err(handle)?;
    let select_indexes = schema.sql("SELECT LAST_INDEX FROM ROOM.shards s");
    let last_indexes = connection.query(&select_indexes, &[]).await.map_err(handle)?;
    let number = |row: &Row, column: usize| row.get::<_, i64>(column).cast_unsigned();
    Ok(Activity {
        heartbeats: counters.iter().map(|row| (Incarnation(number(row, 0)), number(row, 1))).collect(),
        entry_count: last_indexes.iter().map(|row| number(row, 0)).sum(),
    })
}
