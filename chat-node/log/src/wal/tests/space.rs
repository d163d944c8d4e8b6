//! Full disks and small disks.

use super::*;

#[test]
fn a_full_disk_rejects_a_whole_batch_and_recovers() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    append(&mut wal, &[entry(1, 1, b"kept")]).expect("space");
    // A file system that cannot reserve space: half of the batch gets into the file.
    disk.fail_writes_with_disk_full(true);
    let refused = [entry(1, 2, &[7; 500]), entry(2, 1, &[8; 500])];
    assert!(matches!(append(&mut wal, &refused), Err(AppendError::Full)));
    let crashed = disk.copy();
    for loss in [WriteLoss::All, WriteLoss::Nothing].into_iter().chain((0..40).map(WriteLoss::Random)) {
        let disk = crashed.copy();
        disk.crash(loss);
        let (wal, report) = reopen(&disk).expect("nothing is torn");
        assert_eq!(contents(&wal), [entry(1, 1, b"kept")]);
        assert_eq!(report.truncated_bytes, 0, "{loss:?}: a part of the refused batch came back");
    }
    disk.fail_writes_with_disk_full(false);
    wal.probe_space(1000).expect("there is space again");
    append(&mut wal, &[entry(1, 2, b"other")]).expect("space");
    assert_eq!(contents(&wal), [entry(1, 1, b"kept"), entry(1, 2, b"other")]);
}

#[test]
fn essential_batches_use_the_reserve_on_a_full_disk() {
    let disk = MemoryDisk::new();
    disk.set_capacity(Some(3 * 4096));
    let mut wal = Wal::open(
        Arc::new(disk.clone()),
        WalOptions { disk_reserve_bytes: 4096, ..options() },
        OpenMode::Create,
    )
    .expect("a new log")
    .0;
    let mut index = 0;
    let refused = loop {
        index += 1;
        if let Err(error) = append(&mut wal, &[entry(1, index, &[1; 100])]) {
            break error;
        }
        assert!(index < 100, "the disk never filled");
    };
    assert!(matches!(refused, AppendError::Full));
    assert_eq!(wal.bytes(), 2 * 4096, "the reserve of the disk was left");
    wal.append(&mut batch(&[entry(1, index, &[2; 100])]), SpacePolicy::AllowReserved)
        .expect("essential batches have space");
    assert!(matches!(wal.probe_space(100), Err(AppendError::Full)));
    // A snapshot frees the first segment, which makes space for a new one.
    wal.compact(1, index - 1).expect("removal");
    wal.probe_space(100).expect("space again");
    append(&mut wal, &[entry(1, index + 1, &[3; 100])]).expect("space again");
    disk.crash(WriteLoss::All);
    let options = WalOptions { disk_reserve_bytes: 4096, ..options() };
    let (wal, _) = Wal::open(Arc::new(disk.clone()), options, OpenMode::Existing).expect("whole");
    assert_eq!(wal.group(1).map(|group| group.last), Some(index + 1));
}

/// Uses the default sizes, and compacts each segment as soon as it is complete.
#[test]
fn a_small_disk_is_reused_after_compaction() {
    for megabytes in [4_u64, 16, 64, 130] {
        let capacity = megabytes << 20;
        let disk = MemoryDisk::new();
        disk.set_capacity(Some(capacity));
        let (mut wal, _) =
            Wal::open(Arc::new(disk.clone()), WalOptions::new(LOG_ID), OpenMode::Create).expect("a new log");
        let payload = vec![7; usize::try_from(capacity / 100).expect("fits")];
        for index in 1..=200 {
            append(&mut wal, &[entry(1, index, &payload)]).unwrap_or_else(|error| {
                panic!("{megabytes} MiB, after {index} % with {} segments: {error}", wal.segment_count())
            });
            if wal.segment_count() > 1 {
                wal.compact(1, index).expect("removal");
            }
        }
    }
}

#[test]
fn freed_disk_space_is_used_again() {
    let disk = MemoryDisk::new();
    disk.set_capacity(Some(64 << 20));
    let (mut wal, _) =
        Wal::open(Arc::new(disk.clone()), WalOptions::new(LOG_ID), OpenMode::Create).expect("a new log");
    let mut index = 0;
    let mut fill = |wal: &mut Wal| loop {
        if let Err(error) = append(wal, &[entry(1, index + 1, &[7; 1 << 20])]) {
            assert!(matches!(error, AppendError::Full));
            break index;
        }
        index += 1;
    };
    // The volume shrinks to what the log already uses.
    disk.set_capacity(Some(wal.bytes()));
    fill(&mut wal);
    assert!(matches!(wal.probe_space(1 << 20), Err(AppendError::Full)));
    disk.set_capacity(Some(64 << 20));
    wal.probe_space(1 << 20).expect("space again");
    let last = fill(&mut wal);
    assert!((32..48).contains(&last), "a quarter is left for snapshots: {last} MiB were used");
}

#[test]
fn a_disk_that_is_too_small_is_rejected_with_the_required_size() {
    let disk = MemoryDisk::new();
    disk.set_capacity(Some(100 << 10));
    let opened = Wal::open(Arc::new(disk.clone()), WalOptions::new(LOG_ID), OpenMode::Create);
    let needed = match opened {
        Err(WalError::NoSpace { needed }) => needed,
        other => panic!("{:?}", other.map(|(_, report)| report)),
    };
    disk.set_capacity(Some(needed));
    Wal::open(Arc::new(disk.clone()), WalOptions::new(LOG_ID), OpenMode::Create)
        .expect("the size is sufficient");
}
