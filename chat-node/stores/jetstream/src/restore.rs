//! Measures the space for a restore, and purges the messages of a restore that does not fit.

use bytes::Bytes;
use chat_log::{log::StorageUsage, restore::RestoreTarget, shared::store::StoreError, snapshot::NewSnapshot};

use crate::{
    api::PurgeScope,
    connections::{Connections, IfStreamMissing, VerifiedConnection},
    store::JetStreamStore,
};

impl RestoreTarget for JetStreamStore {
    const SPACE_REMEDY: &str =
        "Raise the stream's max_bytes, the account's storage limit or the servers' max_file_store";

    async fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        let Connections { names, space, .. } = &*self.connections;
        let VerifiedConnection { connection, .. } = self.connections.verified_connection()?;
        let failed = |error| self.connections.handle_request_error(&connection, error);
        let info = connection.stream_info(&names.stream).await.map_err(failed)?;
        space.refresh_and_check_full(names, &connection, &info).await.map_err(failed)?;
        Ok(space.usage().and_then(StorageUsage::free_bytes))
    }

    /// Purges the messages but retains the stream, which an administrator may have created or configured.
    async fn delete_shards(&self, snapshots: &[&NewSnapshot]) -> Result<(), StoreError> {
        let Connections { names, options, .. } = &*self.connections;
        let (connection, ..) = self.connections.connect(IfStreamMissing::Fail).await?;
        let failed = |error| self.connections.handle_request_error(&connection, error);
        // Parts of the rejected upload may still be in flight, and would be stored once the purge has freed space.
        // The stream handles messages in order, so the response to this probe comes after all of those parts.
        match connection.publish(&names.probe_subject(), Bytes::new(), None).await {
            Err(error) if !error.is_full() => return Err(failed(error)),
            _ => {}
        }
        let mut filters = vec![names.probe_subject()];
        for shard in snapshots.iter().map(|snapshot| snapshot.meta.shard) {
            // Purge the manifest first, so that an interruption never leaves a snapshot without its parts.
            filters.extend([
                names.snapshot_subject(shard),
                names.all_objects_filter(shard),
                names.entries_filter(shard),
            ]);
        }
        if snapshots.len() == options.all_shards().count() {
            filters = vec![names.all_stored_filter()];
        }
        for filter in filters {
            connection.purge(&names.stream, &filter, PurgeScope::All).await.map_err(failed)?;
        }
        Ok(())
    }
}
