//! Lineages: what tells a history that lost its end from the one before.

use chat_entry::{
    entry::{Entry, Proposal},
    ids::Lineage,
};
use chat_log::shared::store::StoreError;
use tokio_postgres::types::Type;

use crate::{connection::Connection, connections::Connections};

/// Begins a new lineage if the end of the log may have been lost since the present one began, with
/// entries that no node here knows of. So a position in the lost history is never mistaken for one in
/// the new history.
pub(crate) async fn open(connections: &Connections, connection: &Connection) -> Result<(), StoreError> {
    let schema = &connections.schema;
    let handle = |failure| connections.handle(&failure);
    let run = schema.sql(include_str!("sql/begin_run.sql"));
    connection.run(&run).await.map_err(handle)?;
    let heads = schema.sql(
        "SELECT s.lineage, s.run = r.id, r.id, extract(epoch from now())::int8 FROM ROOM.shards s, ROOM.run r ORDER BY \
         s.shard",
    );
    let rows = connection.query(&heads, &[]).await.map_err(handle)?;
    for (shard, row) in (0i32..).zip(&rows) {
        let (present, is_current, run, now): (i64, bool, i64, i64) =
            (row.get(0), row.get(1), row.get(2), row.get(3));
        if is_current {
            continue;
        }
        let next = Lineage(u32::try_from(present).unwrap_or(u32::MAX))
            .next(now.cast_unsigned().saturating_mul(1000));
        let payload = Entry::encode_proposals(&[Proposal::begins_lineage(next)]);
        let begin = schema.sql(include_str!("sql/begin_lineage.sql"));
        let next = i64::from(next.0);
        let values = [
            (&shard as _, Type::INT4),
            (&present as _, Type::INT8),
            (&next as _, Type::INT8),
            (&run as _, Type::INT8),
            (&payload as _, Type::BYTEA),
        ];
        connection.query(&begin, &values).await.map_err(handle)?;
    }
    // Another node may have been faster.
    let lineages = schema.sql("SELECT lineage FROM ROOM.shards ORDER BY shard");
    let rows = connection.query(&lineages, &[]).await.map_err(handle)?;
    connections.set_lineages(rows.iter().map(|row| row.get(0)).collect());
    Ok(())
}
