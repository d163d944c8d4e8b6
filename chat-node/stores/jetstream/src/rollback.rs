//! Starts a new lineage when the stream may have been restored from a backup while no chat node was reading it.
//!
//! In a cluster, a restored stream has a new leader term. A single server keeps the term, because it also
//! restores the stream's creation time. However, the chat nodes' consumers exist only in memory and are not part
//! of a backup. A stream without consumers therefore indicates a [cold start](chat_log::shared::cold_start).

use chat_entry::ids::ShardId;
use chat_log::shared::store::StoreError;

use crate::{
    connection::Connection,
    connections::Connections,
    lineage::{self, DataLossEvidence},
    stream::Stream,
};

/// Starts a new lineage after a cold start on a single server.
///
/// This must complete before the process creates a consumer, which would hide the cold start from other nodes.
pub(crate) async fn start_lineage_if_cold_start(
    connections: &Connections,
    connection: &Connection,
    stream: &Stream,
) -> Result<(), StoreError> {
    if connection.server_info().cluster.is_some() || stream.info.state.consumer_count > 0 {
        return Ok(());
    }
    let failed = |error| connections.handle_request_error(connection, error);
    let names = &connections.names;
    let last_entry = connection.last_message(&names.stream, &names.entries_filter(ShardId::DIRECTORY)).await;
    if last_entry.map_err(failed)?.is_none() {
        return Ok(());
    }
    let evidence = DataLossEvidence::PossibleRestart { known: None };
    lineage::resolve_lineage(connections, connection, &stream.leader_term, evidence).await.map(drop)
}
