//! Applies the log of a release to the current state machines. Nodes of both versions may serve one
//! room, so both must compute the same state, byte for byte.

use std::{collections::BTreeMap, fs, path::Path, sync::Arc};

use chat_log::{
    disk::FileDisk,
    identity::Identity,
    local::{LocalLog, LocalOptions},
    snapshot::{ChunkRef, Snapshot, decode_snapshot},
};
use chat_state::{
    channels::ChannelShard,
    directory::Directory,
    ids::{Index, Position, ShardId},
};

/// Replays the log in the data directory `data` from its first entry, and compares the state with each
/// snapshot in that directory. Returns the number of snapshots.
pub(super) fn compare_with_snapshots(data: &Path) -> usize {
    let mut snapshots: BTreeMap<_, _> = fs::read_dir(data)
        .expect("a data directory")
        .map(|file| file.expect("a file"))
        .filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-"))
        .map(|file| decode_snapshot(fs::read(file.path()).expect("read")).expect("a snapshot"))
        .map(|snapshot| ((snapshot.meta.shard, snapshot.meta.index), snapshot))
        .collect();
    let count = snapshots.len();

    let disk = Arc::new(FileDisk::open(data).expect("a data directory"));
    let identity = Identity::read(&*disk).expect("read").expect("an identity");
    let mut directory = Directory::new(identity.lineage);
    let shards = identity.shards;
    let new_shard = |shard| ChannelShard::new(ShardId(shard), shards, identity.lineage);
    let mut channels: Vec<_> = (1..=shards).map(new_shard).collect();
    let (log, _) = LocalLog::open(disk, &LocalOptions::new(identity)).expect("a log");
    let first = (0..=shards).map(|shard| (ShardId(shard), Index(1))).collect();
    let (cursor, after) = log.cursor_for(&first).expect("the log has all entries");
    for entry in log.entries(cursor, after) {
        let (shard, entry) = entry.expect("an entry");
        let snapshot = snapshots.remove(&(shard, entry.index));
        if shard.is_directory() {
            directory.apply(&entry, |_, _| {});
            if let Some(snapshot) = snapshot {
                assert_same("the state of the directory", &snapshot.state, &directory.encode_state());
            }
        } else {
            let machine = &mut channels[usize::from(shard.0) - 1];
            machine.apply(&entry, |_, _| {});
            if let Some(snapshot) = snapshot {
                assert_same(&format!("the state of shard {shard}"), &snapshot.state, &machine.encode_state());
                compare_history(&log, &snapshot, machine);
            }
        }
    }
    assert!(snapshots.is_empty(), "the log ends before the last entry of a snapshot");
    count
}

/// Compares the latest history chunk of a snapshot with the replayed shard. That chunk holds the messages
/// since the previous snapshot.
///
/// Segments are not compared, because each node writes its own and their bytes may differ.
fn compare_history(log: &LocalLog, snapshot: &Snapshot, machine: &ChannelShard) {
    if snapshot.chunks.first().is_some_and(ChunkRef::is_catalog) {
        return;
    }
    let shard = snapshot.meta.shard;
    for chunk in snapshot.chunks.iter().filter(|chunk| chunk.last == snapshot.meta.position) {
        let released = log.snapshots().read_chunk(shard, chunk).expect("a chunk");
        let current = machine.snapshot().encode_legacy_history(Position(chunk.first.0 - 1), usize::MAX);
        // Earlier releases also wrote chunks without messages.
        let Some((_, current)) = current.into_iter().next() else { continue };
        assert_same(&format!("the history of shard {shard}"), &released, &current);
    }
}

fn assert_same(what: &str, released: &[u8], current: &[u8]) {
    let differs = released.iter().zip(current).position(|(released, current)| released != current);
    let lengths = (released.len(), current.len());
    assert!(
        differs.is_none() && lengths.0 == lengths.1,
        "{what} differs from that of the release: first different byte {differs:?}, lengths {lengths:?}"
    );
}
