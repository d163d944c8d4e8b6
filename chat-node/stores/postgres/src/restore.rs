//! Deletes the data of a restore that does not fit into the database.

use chat_log::{restore::RestoreTarget, shared::store::StoreError, snapshot::NewSnapshot};
use tokio_postgres::types::Type;

use crate::store::PostgresStore;

/// Drops the tables of a room that no node has used. The schema remains, because an administrator may have
/// created it for a user who cannot create schemas.
const DROP_TABLES: &str =
    "DROP TABLE IF EXISTS ROOM.room, ROOM.shards, ROOM.entries, ROOM.files, ROOM.run, ROOM.nodes";

impl RestoreTarget for PostgresStore {
    const SPACE_REMEDY: &str = "Free some space on the database's disk or enlarge the disk";

    /// Returns `None`, because PostgreSQL does not report the free space of its disk.
    async fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        Ok(None)
    }

    async fn delete_shards(&self, snapshots: &[&NewSnapshot]) -> Result<(), StoreError> {
        let (connections, schema) = (&self.connections, &self.connections.schema);
        let connection = connections.main_connection().await?;
        let handle = |failure| connections.handle_failure(&failure);
        if snapshots.len() == connections.shards().count() {
            // Unlike deleting rows, dropping the tables frees their space at once and writes almost no WAL.
            match connection.execute_batch(&schema.sql(DROP_TABLES)).await {
                // A user who does not own the tables can still delete the rows.
                Err(failure) if failure.is_db_error() => {}
                dropped => return dropped.map(drop).map_err(handle),
            }
        }
        let shards: Vec<i32> = snapshots.iter().map(|snapshot| snapshot.meta.shard.0.into()).collect();
        let delete = schema.sql(include_str!("sql/delete_shards.sql"));
        connection.query(&delete, &[(&shards, Type::INT4_ARRAY)]).await.map_err(handle)?;
        // Free the space of the deleted rows. If this fails, autovacuum frees the space later.
        let _ = connection.execute_batch(&schema.sql("VACUUM ROOM.files")).await;
        Ok(())
    }
}
