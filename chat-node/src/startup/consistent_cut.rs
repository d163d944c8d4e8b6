//! Finds the positions at which the logs of all shards are consistent with each other after data loss.

use chat_history::{RecoveryPoint, RestoredState};
use chat_log::{
    cause::Cause,
    shared::{
        append_pipeline::ReadError,
        store::{Snapshots, StoredEntry},
    },
};
use chat_session::find_consistent_cut;
use chat_state::{
    entry::Entry,
    ids::{Index, Lineage},
};

/// Returns the last log index of each shard at which all shards are consistent with each other.
///
/// Used for recovery when any shard may have lost its latest entries.
pub(crate) fn compute_consistent_cut(
    snapshots: Snapshots,
    shards: u16,
    entries: &[StoredEntry],
) -> Result<Vec<Index>, Cause> {
    let start = RecoveryPoint::from_store(snapshots, shards, Lineage::default());
    let RestoredState { directory, channels } = start.into_state()?;
    let decode = |StoredEntry { shard, index, time_ms, payload }: &StoredEntry| {
        let entry = Entry::decode_proposals(*index, *time_ms, payload);
        entry.map(|entry| (*shard, entry)).map_err(|source| ReadError::Unreadable {
            shard: *shard,
            index: *index,
            source,
        })
    };
    let entries = entries.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
    find_consistent_cut(directory, channels, entries).map_err(Cause::from)
}
