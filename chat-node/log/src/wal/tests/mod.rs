//! The write-ahead log on the simulated disk: crashes, damage, full disks.

use std::sync::Arc;

mod lost_end;
mod space;

use super::{
    format::{SEGMENT_HEADER_BYTES, SegmentHeader},
    *,
};
use crate::{
    disk::memory::{MemoryDisk, WriteLoss},
    random::SplitMix64,
};

const LOG_ID: u64 = 0x1234_5678_9abc_def0;

fn options() -> WalOptions {
    WalOptions { log_id: LOG_ID, segment_bytes: 4096, disk_reserve_bytes: 0, essential_reserve_bytes: 256 }
}

fn create(disk: &MemoryDisk) -> Wal {
    Wal::open(Arc::new(disk.clone()), options(), OpenMode::Create).expect("a new log").0
}

fn reopen(disk: &MemoryDisk) -> Result<(Wal, RecoveryReport), WalError> {
    Wal::open(Arc::new(disk.clone()), options(), OpenMode::Existing)
}

fn entry(group: u16, index: u64, payload: &[u8]) -> OwnedRecord {
    OwnedRecord { group, kind: RecordKind::Entry, term: 3, index, payload: payload.to_vec() }
}

fn batch(records: &[OwnedRecord]) -> Batch {
    let mut batch = Batch::default();
    for record in records {
        let payload = |out: &mut Vec<u8>| out.extend_from_slice(&record.payload);
        batch.push(record.group, record.kind, record.term, record.index, payload);
    }
    batch
}

fn append(wal: &mut Wal, records: &[OwnedRecord]) -> Result<(), AppendError> {
    wal.append(&mut batch(records), SpacePolicy::Ordinary)
}

/// Returns all records in the log except mark records.
fn contents(wal: &Wal) -> Vec<OwnedRecord> {
    let records = wal.reader(wal.start()).map(|record| record.expect("what was recovered can be read"));
    records.filter(|record| record.kind != RecordKind::Mark).collect()
}

/// Returns test batches with one entry for each of three groups. Payload sizes range from zero to several
/// sectors.
fn sample_batches(batches: u64) -> Vec<Vec<OwnedRecord>> {
    (1..=batches)
        .map(|n| {
            (0..3)
                .map(|group| entry(group, n, &vec![n as u8; (n as usize * 131 * usize::from(group)) % 1500]))
                .collect()
        })
        .collect()
}

#[test]
fn records_are_read_back_in_order_across_segments() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    for records in sample_batches(30) {
        append(&mut wal, &records).expect("space");
    }
    assert!(wal.segment_count() > 5, "the script fills several segments, not {}", wal.segment_count());
    let expected = sample_batches(30).concat();
    assert_eq!(contents(&wal), expected);
    disk.crash(WriteLoss::All);
    let (wal, report) = reopen(&disk).expect("a crash after the last sync loses nothing");
    assert_eq!(report.truncated_bytes, 0);
    assert_eq!(contents(&wal), expected);
}

#[test]
fn a_torn_batch_is_truncated_and_earlier_ones_survive() {
    let before = MemoryDisk::new();
    let mut wal = create(&before);
    for records in &sample_batches(3)[..2] {
        append(&mut wal, records).expect("space");
    }
    before.cut_power_after(1);
    let last = &sample_batches(3)[2];
    assert!(matches!(append(&mut wal, last), Err(AppendError::Fatal(_))), "written, but not synced");
    let mut kept_counts = Vec::new();
    for torn_at in 0..=batch(last).len() {
        let disk = before.copy();
        // The copy includes the unsynced write.
        disk.crash(WriteLoss::TornAt(torn_at));
        let (mut wal, _) = reopen(&disk).expect("a torn write is not damage");
        let found = contents(&wal);
        let whole = sample_batches(3).concat();
        assert_eq!(found, whole[..found.len()], "torn at {torn_at}");
        assert!(found.len() >= 6, "torn at {torn_at}: only {} records", found.len());
        kept_counts.push(found.len());
        // The log continues after the last valid record.
        append(&mut wal, &[entry(9, 1, b"next")]).expect("space");
        disk.crash(WriteLoss::All);
        let (wal, report) = reopen(&disk).expect("the tail was cleaned up");
        assert_eq!(report.truncated_bytes, 0);
        assert_eq!(contents(&wal).len(), found.len() + 1);
    }
    kept_counts.dedup();
    assert_eq!(kept_counts, [6, 7, 8, 9], "record by record");
}

#[test]
fn sectors_of_the_last_batch_may_arrive_in_any_order() {
    let before = MemoryDisk::new();
    let mut wal = create(&before);
    append(&mut wal, &[entry(1, 1, &[1; 700])]).expect("space");
    before.cut_power_after(1);
    let last = [entry(1, 2, &[2; 300]), entry(2, 1, &[2; 600]), entry(3, 1, &[3; 300])];
    append(&mut wal, &last).expect_err("the power was cut");
    let mut cut = 0;
    for seed in 0..300 {
        let disk = before.copy();
        disk.crash(WriteLoss::Random(seed));
        let (wal, report) = reopen(&disk).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_eq!(contents(&wal)[0], entry(1, 1, &[1; 700]), "seed {seed}");
        cut += u64::from(report.truncated_bytes > 0);
    }
    assert!(cut > 100, "only {cut} recoveries truncated anything");
}

#[test]
fn every_bit_flip_is_detected_or_harmless() {
    let before = MemoryDisk::new();
    let mut wal = create(&before);
    for records in sample_batches(12) {
        append(&mut wal, &records).expect("space");
    }
    wal.write_mark().expect("space");
    let expected = sample_batches(12).concat();
    let mut files = Disk::list(&before).expect("files");
    files.retain(|file| file.length > 0);
    let mut random = SplitMix64::new(7);
    let mut refused = 0;
    for _ in 0..1000 {
        let disk = before.copy();
        let file = &files[random.index(files.len())];
        let bit = random.below(file.length * 8);
        disk.flip_bit(&file.name, bit);
        match reopen(&disk) {
            Ok((wal, _)) => assert_eq!(contents(&wal), expected, "{} bit {bit}", file.name),
            Err(WalError::Damaged { .. } | WalError::Foreign { .. } | WalError::Version { .. }) => {
                refused += 1;
            }
            Err(other) => panic!("{} bit {bit}: {other}", file.name),
        }
    }
    assert!(refused > 500, "most bytes matter, but only {refused} of 1000 flips were refused");
}

#[test]
fn corruption_before_valid_records_names_file_and_offset() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    append(&mut wal, &[entry(1, 1, b"first")]).expect("space");
    let cursor = wal.end();
    append(&mut wal, &[entry(1, 2, b"second")]).expect("space");
    append(&mut wal, &[entry(1, 3, b"third")]).expect("space");
    disk.flip_bit(&segment_name(1), (cursor.offset + 33) * 8);
    match reopen(&disk) {
        Err(WalError::Damaged { file, offset, .. }) => {
            assert_eq!((file, offset), (segment_name(1), cursor.offset));
        }
        other => panic!("taken for a torn tail: {:?}", other.map(|(_, report)| report)),
    }
}

#[test]
fn corruption_before_a_mark_is_not_taken_for_a_torn_write() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    append(&mut wal, &[entry(1, 1, b"first")]).expect("space");
    let cursor = wal.end();
    append(&mut wal, &[entry(1, 2, b"second")]).expect("space");
    let without = disk.copy();
    wal.write_mark().expect("space");
    for disk in [&disk, &without] {
        disk.flip_bit(&segment_name(1), (cursor.offset + 33) * 8);
    }
    assert!(matches!(reopen(&disk), Err(WalError::Damaged { offset, .. }) if offset == cursor.offset));
    let (wal, report) = reopen(&without).expect("looks like a torn write");
    assert!(report.truncated_bytes > 0);
    assert_eq!(contents(&wal).len(), 1);
}

#[test]
fn truncated_missing_and_foreign_segments_are_rejected() {
    let before = MemoryDisk::new();
    let mut wal = create(&before);
    for records in sample_batches(12) {
        append(&mut wal, &records).expect("space");
    }
    let names: Vec<_> = (1..wal.end().sequence).map(segment_name).collect();

    for name in &names {
        for keep in [64, 100, 2000, 4095] {
            let disk = before.copy();
            let mut bytes = disk.read(name).expect("a segment");
            bytes.truncate(keep);
            disk.replace(name, bytes);
            assert!(matches!(reopen(&disk), Err(WalError::Truncated { .. })), "{name} cut to {keep}");
        }
    }
    let disk = before.copy();
    disk.remove(&names[1]).expect("there");
    assert!(matches!(reopen(&disk), Err(WalError::Missing { file }) if file == names[1]));

    let other = WalOptions { log_id: 1, ..options() };
    let error = Wal::open(Arc::new(before.copy()), other, OpenMode::Existing).err();
    assert!(matches!(error, Some(WalError::Foreign { .. })), "{error:?}");
    let error = Wal::open(Arc::new(before.copy()), options(), OpenMode::Create).err();
    assert!(matches!(error, Some(WalError::Unexpected { .. })), "{error:?}");
}

#[test]
fn a_corrupt_header_is_not_taken_for_an_unfinished_segment() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    let mut index = 0;
    while wal.segment_count() < 3 {
        index += 1;
        append(&mut wal, &[entry(1, index, &[1; 300])]).expect("space");
    }
    // The last segment holds one acknowledged batch, and no mark after it.
    let name = segment_name(wal.end().sequence);
    for bit in (0..64 * 8).step_by(5) {
        let disk = disk.copy();
        disk.flip_bit(&name, bit);
        match reopen(&disk) {
            Ok((wal, _)) => assert_eq!(wal.group(1).expect("known").last, index, "bit {bit}"),
            Err(error) => assert!(matches!(error, WalError::Damaged { .. }), "bit {bit}: {error}"),
        }
    }
}

#[test]
fn records_beyond_the_recorded_segment_end_are_rejected() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    append(&mut wal, &[entry(1, 1, &[1; 300])]).expect("space");
    let early = wal.end();
    for index in 2..20 {
        append(&mut wal, &[entry(1, index, &[1; 300])]).expect("space");
    }
    let name = segment_name(2);
    let mut bytes = disk.read(&name).expect("a second segment");
    let header = SegmentHeader::decode(&bytes).expect("whole");
    let lying = SegmentHeader { previous_end: early.offset, ..header };
    bytes[..SEGMENT_HEADER_BYTES].copy_from_slice(&lying.encode());
    disk.replace(&name, bytes);
    let error = reopen(&disk).err();
    assert!(matches!(&error, Some(WalError::Damaged { file, .. }) if *file == segment_name(1)), "{error:?}");
}

#[test]
fn a_reader_continues_after_a_removed_segment() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    append(&mut wal, &[entry(1, 1, &[1; 3000])]).expect("space");
    let cursor = wal.end();
    append(&mut wal, &[entry(1, 2, &[2; 3000])]).expect("space");
    wal.compact(1, 1).expect("removal");
    assert!(wal.start().sequence > cursor.sequence);
    let indexes: Vec<_> = wal.reader(cursor).map(|record| record.expect("readable").index).collect();
    assert_eq!(indexes.last(), Some(&2));
}

/// Appends and compacts `batches` until the simulated power fails. Returns the number of acknowledged
/// batches.
fn append_until_power_failure(disk: &MemoryDisk, wal: &mut Wal, batches: &[Vec<OwnedRecord>]) -> usize {
    for (n, records) in batches.iter().enumerate() {
        if append(wal, records).is_err() {
            return n;
        }
        // Two groups are compacted often and the third late, so that segments are created and
        // removed.
        let index = n as u64 + 1;
        for (group, lag) in [(0, 1), (1, 2), (2, 6)] {
            if wal.compact(group, index.saturating_sub(lag)).is_err() {
                return n + 1;
            }
        }
    }
    assert!(disk.operation_count() > 0);
    batches.len()
}

#[test]
fn acknowledged_batches_survive_a_power_cut_at_any_point() {
    let batches = sample_batches(24);
    let clean = MemoryDisk::new();
    let mut wal = create(&clean);
    let before = clean.operation_count();
    append_until_power_failure(&clean, &mut wal, &batches);
    let operations = clean.operation_count() - before;
    assert!(operations > 60, "{operations}");
    let losses = [
        WriteLoss::All,
        WriteLoss::Nothing,
        WriteLoss::TornAt(40),
        WriteLoss::Random(1),
        WriteLoss::Random(2),
        WriteLoss::Random(3),
    ];
    for cut in 0..operations {
        for loss in losses {
            let disk = MemoryDisk::new();
            let mut wal = create(&disk);
            disk.cut_power_after(cut);
            let acknowledged = append_until_power_failure(&disk, &mut wal, &batches);
            disk.crash(loss);
            let (mut wal, _) = reopen(&disk).unwrap_or_else(|error| panic!("cut {cut}, {loss:?}: {error}"));
            let found = contents(&wal);
            for group in 0..3 {
                let of_group = |record: &&OwnedRecord| record.group == group;
                let indexes: Vec<_> = found.iter().filter(of_group).map(|record| record.index).collect();
                assert!(
                    indexes.windows(2).all(|pair| pair[1] == pair[0] + 1),
                    "cut {cut}, {loss:?}: {indexes:?}"
                );
                // No snapshot ever covered the newest entry, so it must exist, whichever segments
                // were removed.
                if let Some(newest) = acknowledged.checked_sub(1) {
                    let newest = &batches[newest][usize::from(group)];
                    assert!(found.contains(newest), "cut {cut}, {loss:?}: {} is missing", newest.index);
                }
            }
            append(&mut wal, &[entry(9, 1, b"next")]).expect("the log continues");
        }
    }
}

#[test]
fn recovery_syncs_the_page_cache_of_a_killed_process() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    disk.cut_power_after(1);
    append(&mut wal, &[entry(1, 1, b"written, not synced")]).expect_err("ended before the sync");
    disk.kill_process();
    let (wal, _) = reopen(&disk).expect("whole");
    assert_eq!(contents(&wal).len(), 1, "the next process reads it and acts on it");
    disk.crash(WriteLoss::All);
    assert_eq!(contents(&reopen(&disk).expect("whole").0).len(), 1, "recovery made it durable");
}

#[test]
fn a_failed_sync_is_fatal() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    append(&mut wal, &[entry(1, 1, b"kept")]).expect("space");
    disk.fail_syncs();
    assert!(matches!(append(&mut wal, &[entry(1, 2, b"unknown")]), Err(AppendError::Fatal(_))));
    let syncs = disk.sync_count();
    let again = append(&mut wal, &[entry(1, 2, b"unknown")]);
    assert!(matches!(again, Err(AppendError::Fatal(WalError::Broken))));
    assert!(matches!(wal.probe_space(1), Err(AppendError::Fatal(_))));
    assert_eq!(disk.sync_count(), syncs, "a failed sync is not retried");
    disk.crash(WriteLoss::All);
    assert_eq!(contents(&reopen(&disk).expect("whole").0), [entry(1, 1, b"kept")]);
}

/// After a failed fsync, the batch is still readable from the page cache, but no later fsync would write it.
/// Recovery must therefore rewrite it.
#[test]
fn recovery_writes_a_batch_again_whose_sync_had_failed() {
    for before in [0, 1, 12] {
        let disk = MemoryDisk::new();
        let mut wal = create(&disk);
        for records in sample_batches(before) {
            append(&mut wal, &records).expect("there is space");
        }
        disk.fail_syncs();
        append(&mut wal, &[entry(0, before + 1, b"not on the disk")]).expect_err("the sync fails");
        disk.kill_process();
        let recovered = contents(&reopen(&disk).expect("a log").0);
        assert_eq!(recovered.last().map(|record| &*record.payload), Some(&b"not on the disk"[..]));
        disk.crash(WriteLoss::All);
        assert_eq!(contents(&reopen(&disk).expect("a log").0), recovered, "after {before} batches");
    }
}

#[test]
fn the_first_group_of_the_oldest_segment_blocks_compaction() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    append(&mut wal, &[entry(5, 1, b"oldest")]).expect("space");
    assert_eq!(wal.compaction_blocking_group(), None, "the segment in use is never compacted");
    for records in sample_batches(8) {
        append(&mut wal, &records).expect("space");
    }
    let segments = wal.segment_count();
    assert_eq!(wal.compaction_blocking_group(), Some(5));
    wal.compact(5, 1).expect("removal");
    assert_eq!((wal.compaction_blocking_group(), wal.segment_count()), (Some(0), segments));
    for group in 0..3 {
        wal.compact(group, 8).expect("removal");
    }
    assert_eq!((wal.compaction_blocking_group(), wal.segment_count()), (None, 1));
    assert_eq!(wal.group(0).expect("known").last, 8);
}

#[test]
fn votes_survive_the_removal_of_their_segment() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    let vote = |term, payload: &[u8]| OwnedRecord {
        group: 1,
        kind: RecordKind::Vote,
        term,
        index: 0,
        payload: payload.to_vec(),
    };
    append(&mut wal, &[vote(4, b"old"), vote(5, b"for seven")]).expect("space");
    let committed =
        OwnedRecord { group: 1, kind: RecordKind::Committed, term: 5, index: 2, payload: b"c".to_vec() };
    append(&mut wal, &[entry(1, 1, b""), entry(1, 2, b""), committed]).expect("space");
    let purge = OwnedRecord { group: 1, kind: RecordKind::Purge, term: 5, index: 2, payload: b"p".to_vec() };
    append(&mut wal, std::slice::from_ref(&purge)).expect("space");
    for index in 3..80 {
        append(&mut wal, &[entry(1, index, &[0; 200])]).expect("space");
        wal.compact(1, index).expect("removal");
    }
    assert!(wal.start().sequence > 1);
    disk.crash(WriteLoss::All);
    let (wal, _) = reopen(&disk).expect("whole");
    let group = wal.group(1).expect("known");
    assert_eq!(group.vote, Some(LatestRecord { term: 5, index: 0, payload: b"for seven".to_vec() }));
    assert_eq!(group.committed.as_ref().map(|kept| kept.index), Some(2));
    assert_eq!(group.purged.as_ref().map(|kept| kept.payload.as_slice()), Some(b"p".as_slice()));
    assert_eq!(group.last, 79);
}

#[test]
fn truncated_indexes_are_reused() {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    let truncate =
        OwnedRecord { group: 1, kind: RecordKind::Truncate, term: 0, index: 1, payload: Vec::new() };
    append(&mut wal, &[entry(1, 1, b"a"), entry(1, 2, b"b"), entry(1, 3, b"c")]).expect("space");
    append(&mut wal, &[truncate, entry(1, 2, b"B")]).expect("space");
    disk.crash(WriteLoss::All);
    let (wal, _) = reopen(&disk).expect("whole");
    assert_eq!(wal.group(1).expect("known").last, 2);
    assert_eq!(contents(&wal).last(), Some(&entry(1, 2, b"B")));
}

#[test]
fn an_unfinished_log_is_created_again() {
    let clean = MemoryDisk::new();
    create(&clean);
    for cut in 0..clean.operation_count() {
        for loss in [WriteLoss::All, WriteLoss::Nothing, WriteLoss::Random(cut), WriteLoss::Random(cut + 99)]
        {
            let disk = MemoryDisk::new();
            disk.cut_power_after(cut);
            assert!(Wal::open(Arc::new(disk.clone()), options(), OpenMode::Create).is_err());
            disk.crash(loss);
            let other = WalOptions { log_id: 77, ..options() };
            let opened = Wal::open(Arc::new(disk.clone()), other, OpenMode::Create);
            let (mut wal, _) = opened.unwrap_or_else(|error| panic!("cut {cut}, {loss:?}: {error}"));
            append(&mut wal, &[entry(1, 1, b"first")]).expect("space");
        }
    }
}

#[test]
fn compacted_text_is_removed_from_a_quiet_log_after_two_directory_snapshots() {
    assert_eq!(text_after_each_snapshot(false), [true, true, false]);
    assert_eq!(text_after_each_snapshot(true), [true, true, false], "with the records of Raft");
}

fn text_after_each_snapshot(has_purges: bool) -> Vec<bool> {
    let disk = MemoryDisk::new();
    let options = WalOptions { segment_bytes: 64 << 10, disk_reserve_bytes: 0, ..WalOptions::new(1) };
    let (mut wal, _) = Wal::open(Arc::new(disk.clone()), options, OpenMode::Create).expect("opened");
    let mut has_text = Vec::new();
    for index in 1..=3 {
        let mut batch = Batch::default();
        batch.push(0, RecordKind::Entry, 0, index, |_| {});
        batch.push(1, RecordKind::Entry, 0, index, |out| {
            out.extend(if index == 1 { b"secret" } else { b"public" });
        });
        for group in (0..2).filter(|_| has_purges) {
            batch.push(group, RecordKind::Purge, 0, index, |_| {});
        }
        wal.append(&mut batch, SpacePolicy::Ordinary).expect("appended");
        [0, 1].into_iter().for_each(|group| wal.compact(group, index).expect("compacted"));
        let mut files =
            disk.list().expect("listed").into_iter().map(|file| disk.read(&file.name).expect("read"));
        has_text.push(files.any(|bytes| bytes.windows(6).any(|found| found == b"secret")));
    }
    has_text
}
