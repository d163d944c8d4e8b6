//! Tests restores into a data directory that is short of space.

use chat_entry::ids::{MemberId, Position};

use super::*;
use crate::{disk::memory::MemoryDisk, snapshot::SnapshotMeta};

const MIB: u64 = 1 << 20;

/// Restores a backup with one channel shard and `history_mib` MiB of history.
fn restore(disk: &MemoryDisk, history_mib: u64) -> Result<(), String> {
    let snapshot = |shard| {
        let meta = SnapshotMeta { shard, lineage: Lineage(1), index: RESTORED_INDEX, position: Position(0) };
        NewSnapshot::new(meta, b"state".to_vec())
    };
    let mut snapshots = [snapshot(ShardId::DIRECTORY), snapshot(ShardId(1))];
    let (sender, chunks) = mpsc::channel(history_mib as usize);
    for position in (1..=history_mib).map(Position) {
        let chunk = NewChunk { first: position, last: position, bytes: vec![7; MIB as usize] };
        snapshots[1].kept_chunks.push(chunk.to_ref());
        sender.try_send((ShardId(1), chunk)).unwrap();
    }
    drop(sender);
    let identity = Identity {
        member: MemberId(1),
        room: "lounge".to_owned(),
        shards: 1,
        lineage: Lineage(0),
        cluster: None,
        successor: None,
    };
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    restore_to_disk(&disk, &identity, RestoreData { snapshots: &snapshots, chunks })
        .map_err(|error| error.to_string())
}

fn disk_with_capacity(bytes: u64) -> MemoryDisk {
    let disk = MemoryDisk::new();
    disk.set_capacity(Some(bytes));
    disk
}

#[test]
fn a_disk_that_is_too_small_stays_empty_and_the_reported_size_is_enough() {
    // The second disk has space for the history, but not for the write-ahead log.
    for capacity_mib in [2, 5] {
        let disk = disk_with_capacity(capacity_mib * MIB);
        let error = restore(&disk, 4).unwrap_err();
        assert_eq!(disk.list().unwrap(), []);
        for part in ["at least 5.6 MiB", &format!("only {capacity_mib}.0 MiB"), "larger volume"] {
            assert!(error.contains(part), "{error}");
        }
        disk.set_capacity(Some(56 * MIB / 10));
        restore(&disk, 4).unwrap();
    }
}

#[test]
fn a_disk_that_rejects_writes_despite_free_space_stays_empty() {
    let disk = disk_with_capacity(8 * MIB);
    disk.fail_writes_with_disk_full(true);
    let error = restore(&disk, 4).unwrap_err();
    assert_eq!(disk.list().unwrap(), []);
    assert!(error.contains("at least 5.6 MiB") && error.contains("only 0 B"), "{error}");
    disk.fail_writes_with_disk_full(false);
    restore(&disk, 4).unwrap();
}

#[test]
fn an_unused_restore_is_replaced_only_by_a_backup_that_fits() {
    let disk = disk_with_capacity(8 * MIB);
    restore(&disk, 4).unwrap();
    let files = disk.list().unwrap();
    restore(&disk, 9).unwrap_err();
    assert_eq!(disk.list().unwrap(), files);
    restore(&disk, 5).unwrap();
}
