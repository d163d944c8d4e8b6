//! Logs that have lost their newest segment.

use super::*;

type Damage = fn(&MemoryDisk, &str);

const DAMAGES: [Damage; 5] = [
    |disk, file| disk.remove(file).unwrap(),
    |disk, file| disk.replace(file, Vec::new()),
    |disk, file| disk.replace(file, vec![0; 4096]),
    |disk, file| disk.replace(file, disk.read_range(file, 0, 30).unwrap()),
    |disk, file| disk.replace(file, disk.read_range(file, 0, 200).unwrap()),
];

/// Returns a disk whose log has three segments with one entry each, and is compacted up to `compacted`.
fn three_segments(compacted: u64) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut wal = create(&disk);
    for index in 1..=3 {
        append(&mut wal, &[entry(1, index, &[1; 3000])]).unwrap();
    }
    wal.compact(1, compacted).unwrap();
    disk.crash(WriteLoss::All);
    disk
}

fn accept_loss(disk: &MemoryDisk) -> Result<Wal, WalError> {
    let (mut wal, report) = Wal::open(Arc::new(disk.clone()), options(), OpenMode::Salvage)?;
    if let Some(lost) = report.lost_end {
        wal.accept_loss(lost)?;
    }
    Ok(wal)
}

#[test]
fn the_loss_is_reported_until_it_is_accepted() {
    for (compacted, remaining) in [(0, 2), (2, 0)] {
        for damage in DAMAGES {
            let disk = three_segments(compacted);
            damage(&disk, &segment_name(3));
            disk.sync_dir().unwrap();
            let operations = disk.operation_count();
            let error = reopen(&disk).err().expect("the loss is noticed").to_string();
            assert!(error.contains(&format!("ACCEPT_LOSS_OF={}", segment_name(3))), "{error}");
            assert_eq!(disk.operation_count(), operations, "nothing was changed");

            for cut in 0..15 {
                let disk = disk.copy();
                disk.cut_power_after(cut);
                let _interrupted = accept_loss(&disk);
                disk.crash(WriteLoss::Random(cut));
                append(&mut accept_loss(&disk).unwrap(), &[entry(1, 3, b"new")]).unwrap();
                disk.crash(WriteLoss::All);
                assert_eq!(contents(&reopen(&disk).unwrap().0).len(), remaining + 1);
            }
        }
    }
}

#[test]
fn the_complete_records_of_a_truncated_segment_survive() {
    let disk = three_segments(0);
    disk.replace(&segment_name(3), disk.read_range(&segment_name(3), 0, 3500).unwrap());
    assert_eq!(contents(&accept_loss(&disk).unwrap()).len(), 3);
}

/// Versions before 0.7.0 neither create nor update the marker, and leave it behind when they clear a directory.
#[test]
fn a_missing_outdated_or_foreign_marker_is_harmless() {
    for (log_id, sequence) in [(LOG_ID, 1), (LOG_ID, 2), (7, 9)] {
        let disk = three_segments(0);
        marker::remove_others(&disk, LOG_ID, 0).unwrap();
        marker::write(&disk, log_id, sequence).unwrap();
        assert_eq!(contents(&reopen(&disk).unwrap().0).len(), 3);
        disk.remove(&segment_name(3)).unwrap();
        assert!(matches!(reopen(&disk), Err(WalError::LostEnd(_))));
    }
}

#[test]
fn a_new_log_does_not_replace_a_log_with_a_damaged_header() {
    let disk = MemoryDisk::new();
    append(&mut create(&disk), &[entry(1, 1, b"the only copy")]).unwrap();
    disk.flip_bit(&segment_name(1), 0);
    let error = Wal::open(Arc::new(disk), options(), OpenMode::Create).err();
    assert!(matches!(error, Some(WalError::Unexpected { .. })), "{error:?}");
}
