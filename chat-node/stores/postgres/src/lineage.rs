//! Starts a new lineage when the database may have lost the end of the log. The lineage distinguishes the new
//! history from the lost one.

use chat_entry::{
    entry::{Entry, Proposal},
    ids::Lineage,
};
use chat_log::shared::store::StoreError;
use tokio_postgres::types::Type;

use crate::{connection::Connection, connections::Connections};

/// Ensures that each shard has a valid lineage (log generation).
///
/// Starts a new lineage if the database has restarted, failed over or been restored since the current lineage
/// started. Such an event may lose entries without the running nodes noticing. The new lineage ensures that
/// the position of a lost entry is never mistaken for the position of a new entry.
pub(crate) async fn load_or_start(
    connections: &Connections,
    connection: &Connection,
) -> Result<(), StoreError> {
    let schema = &connections.schema;
    let handle = |failure| connections.handle_failure(&failure);
    let run = schema.sql(include_str!("sql/begin_run.sql"));
    connection.execute_batch(&run).await.map_err(handle)?;
    let heads = schema.sql(
        "SELECT s.lineage, s.run = r.id, r.id, extract(epoch from now())::int8 FROM ROOM.shards s, ROOM.run r ORDER BY \
         s.shard",
    );
    let rows = connection.query(&heads, &[]).await.map_err(handle)?;
    for (shard, row) in (0i32..).zip(&rows) {
        let (current, is_current, run, now): (i64, bool, i64, i64) =
            (row.get(0), row.get(1), row.get(2), row.get(3));
        if is_current {
            continue;
        }
        let recorded = Lineage(u32::try_from(current).unwrap_or(u32::MAX));
        let next = recorded.next(now.cast_unsigned().saturating_mul(1000));
        let payload = Entry::encode_proposals(&[Proposal::begin_lineage(next)]);
        let begin = schema.sql(include_str!("sql/begin_lineage.sql"));
        let next = i64::from(next.0);
        let values = [
            (&shard as _, Type::INT4),
            (&current as _, Type::INT8),
            (&next as _, Type::INT8),
            (&run as _, Type::INT8),
            (&payload as _, Type::BYTEA),
        ];
        connection.query(&begin, &values).await.map_err(handle)?;
    }
    // Read the lineages back, because another node may have started a new one first.
    let lineages = schema.sql("SELECT lineage FROM ROOM.shards ORDER BY shard");
    let rows = connection.query(&lineages, &[]).await.map_err(handle)?;
    connections.set_lineages(rows.iter().map(|row| row.get(0)).collect());
    Ok(())
}
