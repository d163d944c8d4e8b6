//! Finds the positions at which the logs of all shards are consistent with each other after data loss.

use chat_history::{RecoveryPoint, RestoredState};
use chat_log::shared::store::{Snapshots, StoredEntry};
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
) -> Result<Vec<Index>, String> {
    let start = RecoveryPoint::from_store(snapshots, shards, Lineage::default());
    let RestoredState { directory, channels } = start.restore().map_err(|error| error.to_string())?;
    let decode = |StoredEntry { shard, index, time_ms, payload }: &StoredEntry| {
        let entry = Entry::decode_proposals(*index, *time_ms, payload);
        entry.map(|entry| (*shard, entry)).map_err(|error| format!("shard {shard}, entry {index}: {error}"))
    };
    let entries = entries.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
    find_consistent_cut(directory, channels, entries).map_err(|inconsistent| inconsistent.to_string())
}
