//! Tests of stored archives that span hours. Times are given in minutes after midnight.

use std::{collections::BTreeMap, fs, path::PathBuf};

use chat_state::{
    command::{Command, CommonCommand, DirectoryCommand},
    directory::Directory,
    entry::{Entry, ProducerStamp, Proposal},
    ids::{FeatureLevel, Incarnation, Index, Lineage, MemberId, Position, ShardId},
};
use contract::log_archive::ArchiveGap;
use tempfile::TempDir;

use super::*;
use crate::{
    name::BackupName,
    storage::{self, BackupStorage},
};

fn at(minute: i64) -> Timestamp {
    "2026-12-25T00:00:00Z".parse::<Timestamp>().unwrap() + SignedDuration::from_mins(minute)
}

/// A room that consists of the directory shard, and its backup directory.
struct Room {
    state: Directory,
    buffer: EntryBuffer,
    directory: TempDir,
    timeline: Option<Timeline>,
    /// The state in each backup. The backup files themselves are empty.
    backups: BTreeMap<String, Vec<u8>>,
}

impl Room {
    /// Creates a room whose first timeline starts at minute 0 and has a base backup. Rooms with different
    /// `nonce` values have different data IDs.
    fn new(nonce: u64) -> Self {
        let state = Directory::new(Lineage(1));
        let buffer = EntryBuffer::new(Cut::of_replica(&state, &[]));
        let directory = tempfile::tempdir().unwrap();
        let mut room = Self { state, buffer, directory, timeline: None, backups: BTreeMap::new() };
        room.register_node(0, nonce);
        let producer = ProducerStamp { incarnation: Incarnation(1), sequence: 1 };
        room.apply(0, producer, Command::Common(CommonCommand::RaiseLevel(FeatureLevel::SUPPORTED)));
        room.start_timeline(0);
        room.take_base_backup(1);
        room
    }

    fn location(&self) -> &str {
        self.directory.path().to_str().unwrap()
    }

    fn storage(&self) -> Box<dyn BackupStorage> {
        storage::open(self.location()).unwrap()
    }

    fn apply(&mut self, minute: i64, producer: ProducerStamp, command: Command) {
        let proposals = vec![Proposal { producer, origin: None, directory_position: Position(0), command }];
        let entry =
            Entry { index: Index(self.state.index().0 + 1), time_ms: time_to_ms(at(minute)), proposals };
        self.state.apply(&entry, |_, _| {});
        self.buffer.push(ShardId::DIRECTORY, &entry, (&self.state).into());
    }

    fn register_node(&mut self, minute: i64, nonce: u64) {
        let command =
            DirectoryCommand::RegisterNode { member: MemberId(1), nonce, level: FeatureLevel::SUPPORTED };
        self.apply(
            minute,
            ProducerStamp { incarnation: Incarnation(0), sequence: 0 },
            Command::Directory(command),
        );
    }

    fn start_timeline(&mut self, minute: i64) {
        let data_id = self.state.data_id().expect("the feature level was raised");
        let gap = self
            .timeline
            .take()
            .map(|old| ArchiveGap { after: format_time(old.until), reason: "of a test".into() });
        let name = TimelineName::new(at(minute), None, data_id);
        let timeline = Timeline::new(name, data_id, self.buffer.end().clone(), gap);
        timeline.save(&*self.storage()).unwrap();
        self.timeline = Some(timeline);
    }

    fn back_up(&mut self, minute: i64) -> String {
        let name =
            BackupName::new(at(minute), self.timeline.as_ref().unwrap().name.label().cloned()).to_string();
        self.storage().put(&name, b"").unwrap();
        self.backups.insert(name.clone(), self.state.snapshot().encode_state());
        name
    }

    fn take_base_backup(&mut self, minute: i64) -> String {
        let name = self.back_up(minute);
        let storage = self.storage();
        let timeline = self.timeline.as_mut().unwrap();
        timeline.base = Some(BaseBackup { name: name.clone(), time: time_from_ms(self.state.time_ms()) });
        timeline.save(&*storage).unwrap();
        name
    }

    /// Commits an entry at `minute`, archives it, and returns the path of the log file.
    fn archive_entry(&mut self, minute: i64) -> PathBuf {
        self.register_node(minute, minute.unsigned_abs());
        let timeline = self.timeline.take().unwrap();
        let batch = self.buffer.read(timeline.data_id, &timeline.end, usize::MAX).unwrap();
        let name = LogFileName {
            number: timeline.file_count + 1,
            after: timeline.until,
            until: at(minute),
            is_encrypted: false,
        };
        let file = LogFile::encode(name, &batch, None).unwrap();
        self.timeline = Some(timeline.append(&*self.storage(), &file, &batch.through).unwrap());
        self.directory.path().join(timeline.name.file_path(name))
    }

    /// Restores the room, and returns the minute of the newest restored entry and the point that was reported.
    fn restore_with_report(&self, minute: Option<i64>) -> Result<(i64, RestoredPoint), String> {
        let target = minute.map(at);
        let plan = RestorePlan::new(self.location(), target).map_err(|error| error.to_string())?.unwrap();
        let state = Directory::restore(&self.backups[plan.source.file()]).unwrap();
        let mut replay = Replay::new(state, Vec::new(), target.map(time_to_ms));
        let reached = plan.replay(&mut replay, None, |_| Ok(())).map_err(|error| error.to_string())?;
        Ok((time_from_ms(replay.newest_entry_ms()).duration_since(at(0)).as_mins(), reached))
    }

    fn restore(&self, minute: Option<i64>) -> Result<i64, String> {
        self.restore_with_report(minute).map(|(newest, _)| newest)
    }

    /// Returns the restorable ranges as `HH:MM-HH:MM`.
    fn ranges(&self) -> Vec<String> {
        let ranges = restorable_ranges(self.location()).unwrap();
        ranges.iter().map(|range| format!("{}-{}", &range.from[11..16], &range.until[11..16])).collect()
    }

    fn expire_oldest_backup(&mut self) {
        let storage = self.storage();
        storage.delete(&self.backups.pop_first().unwrap().0).unwrap();
        let label = self.timeline.as_ref().unwrap().name.label();
        Inventory::load(&*storage).unwrap().delete_unneeded_log(&*storage, label).unwrap();
    }
}

#[track_caller]
fn assert_fails_with(result: Result<i64, String>, parts: &[&str]) {
    let error = result.expect_err("the restore fails");
    assert!(parts.iter().all(|part| error.contains(part)), "{parts:?} are not all in: {error}");
}

#[test]
fn a_time_outside_the_ranges_fails_with_the_nearest_times() {
    let mut room = Room::new(1);
    room.archive_entry(10);
    room.archive_entry(20);
    room.register_node(30, 30);
    room.start_timeline(30);
    room.take_base_backup(31);
    room.archive_entry(40);

    assert_eq!(room.ranges(), ["00:00-00:20", "00:30-00:40"]);
    for (minute, newest) in [(0, 0), (9, 0), (10, 10), (19, 10), (20, 20), (30, 30), (39, 30), (40, 40)] {
        assert_eq!(room.restore(Some(minute)), Ok(newest), "minute {minute}");
    }
    assert_eq!(room.restore_with_report(None), Ok((40, RestoredPoint { time: Some(at(40)), gap: None })));
    assert_fails_with(
        room.restore(Some(-1)),
        &["earliest time that can be restored is 2026-12-25T00:00:00.000Z"],
    );
    assert_fails_with(
        room.restore(Some(25)),
        &["because of a test", "00:20:00.000Z and 2026-12-25T00:30:00.000Z"],
    );
    assert_fails_with(
        room.restore(Some(41)),
        &["latest time that can be restored is 2026-12-25T00:40:00.000Z"],
    );
}

#[test]
fn an_unusable_file_fails_the_restore_with_its_name_and_the_last_restorable_time() {
    let minutes = [10, 20, 30];
    let mut room = Room::new(1);
    let mut other_room = Room::new(2);
    let files = minutes.map(|minute| room.archive_entry(minute));
    let foreign_files = minutes.map(|minute| other_room.archive_entry(minute));
    for (n, last_restorable) in [1, 10, 20].into_iter().enumerate() {
        let original = fs::read(&files[n]).unwrap();
        let mut flipped = original.clone();
        flipped[original.len() / 2] ^= 1;
        for (content, problem) in [
            (None, "is missing"),
            (Some(Vec::new()), "is damaged"),
            (Some(flipped), "is damaged"),
            (Some(original[..original.len() - 1].to_vec()), "is damaged"),
            (fs::read(&files[(n + 1) % 3]).ok(), "has the content of another file"),
            (fs::read(&foreign_files[n]).ok(), "belongs to another room"),
        ] {
            content.map_or_else(|| fs::remove_file(&files[n]), |bytes| fs::write(&files[n], bytes)).unwrap();
            let cause = format!("{} {problem}", files[n].display());
            let remedy = format!("last time that can be restored is {}", format_time(at(last_restorable)));
            assert_fails_with(room.restore(None), &[&cause, &remedy]);
            assert_fails_with(room.restore(Some(minutes[n] - 1)), &[&cause, &remedy]);
            assert_eq!(room.restore(Some(minutes[n] - 10)), Ok(minutes[n] - 10));
        }
        fs::write(&files[n], original).unwrap();
    }
}

#[test]
fn a_later_backup_bridges_missing_files() {
    let mut room = Room::new(1);
    let files = [10, 20, 30].map(|minute| room.archive_entry(minute));
    room.back_up(30);
    room.archive_entry(40);
    files[1..].iter().for_each(|file| fs::remove_file(file).unwrap());
    assert_eq!(room.ranges(), ["00:00-00:10", "00:30-00:40"]);
    assert_eq!(room.restore(None), Ok(40));
    assert_fails_with(room.restore(Some(25)), &["0000000002-* to 0000000003-*", "00:10:00.000Z"]);
}

#[test]
fn an_unusable_manifest_is_not_mistaken_for_an_empty_archive() {
    let mut room = Room::new(1);
    let manifest = room.archive_entry(10).parent().unwrap().with_extension("json");
    let foreign = serde_json::to_string(&Room::new(2).timeline).unwrap();
    for (content, problem) in [
        (None, "is missing"),
        (Some("{"), "is damaged"),
        (Some(r#"{"format": 2}"#), "has format 2"),
        (Some(&foreign), "belongs to another room"),
    ] {
        content.map_or_else(|| fs::remove_file(&manifest), |text| fs::write(&manifest, text)).unwrap();
        for target in [None, Some(5)] {
            assert_fails_with(room.restore(target), &[&format!("{} {problem}", manifest.display())]);
        }
    }
}

#[test]
fn entries_after_a_gap_are_not_dropped_silently() {
    let mut room = Room::new(1);
    room.archive_entry(10);
    room.register_node(20, 20);
    room.start_timeline(20);
    room.archive_entry(30);
    let gap = Some(ArchiveGap { after: format_time(at(10)), reason: "of a test".into() });
    assert_eq!(room.restore_with_report(None), Ok((10, RestoredPoint { time: Some(at(10)), gap })));

    let base = room.take_base_backup(31);
    room.storage().delete(&base).unwrap();
    for target in [None, Some(30)] {
        assert_fails_with(room.restore(target), &[&format!("{base} is missing"), "00:10:00.000Z"]);
    }
}

#[test]
fn a_crash_between_a_file_and_its_manifest_duplicates_nothing() {
    let mut room = Room::new(1);
    let before_the_crash = room.timeline.clone();
    room.archive_entry(10);
    room.timeline = before_the_crash;
    room.archive_entry(20);
    room.archive_entry(30);
    assert_eq!(room.ranges(), ["00:00-00:30"]);
    assert_eq!([Some(15), None].map(|target| room.restore(target)), [Ok(10), Ok(30)]);
}

#[test]
fn log_files_are_deleted_with_the_last_backup_that_needs_them() {
    let mut room = Room::new(1);
    let first = room.archive_entry(10);
    room.back_up(15);
    let second = room.archive_entry(20);
    room.register_node(30, 30);
    room.start_timeline(30);
    let third = room.archive_entry(35);
    let existing = || [&first, &second, &third].map(|file| file.exists());

    room.expire_oldest_backup();
    assert_eq!(existing(), [false, true, true]);
    assert_eq!(room.ranges(), ["00:15-00:20"]);
    assert_eq!(room.restore(Some(20)), Ok(20));

    room.take_base_backup(35);
    room.archive_entry(40);
    room.expire_oldest_backup();
    assert_eq!(existing(), [false, false, true]);
    assert_eq!(room.storage().entries_in("log").unwrap().len(), 2, "one manifest and one directory remain");
    assert_eq!(room.restore(None), Ok(40));
}

#[test]
fn a_buffer_reports_entries_that_it_cannot_provide() {
    let mut room = Room::new(1);
    let Timeline { data_id, start, .. } = room.timeline.clone().unwrap();
    room.register_node(1, 10);
    room.register_node(2, 20);
    room.buffer.evict_archived(&start);
    let first = room.buffer.read(data_id, &start, 1).unwrap();
    assert!(room.buffer.exceeds_batch(&start, 1));
    assert!(!room.buffer.exceeds_batch(&first.through, 1), "the last entry fills a batch");
    assert_eq!(first.entries.len(), 1);

    room.buffer.shrink_to(room.buffer.memory_bytes() - 1);
    assert_eq!(room.buffer.read(data_id, &start, 1), Err(Discontinuity::Evicted));
    assert_eq!(room.buffer.read(data_id, &first.through, 1).unwrap().through, *room.buffer.end());

    let Proposal { producer, command, .. } = Proposal::begin_lineage(Lineage(2));
    room.apply(3, producer, command);
    assert_eq!(room.buffer.read(data_id, &first.through, 1), Err(Discontinuity::NewLineage));
}

#[test]
fn a_room_is_not_confused_with_a_copy_that_archives_into_the_same_directory() {
    let mut room = Room::new(1);
    room.archive_entry(10);
    let copy = room.state.snapshot().encode_state();
    room.archive_entry(40);
    room.state = Directory::restore(&copy).unwrap();
    room.state.move_to_new_log(Index(1), Lineage(2));
    room.register_node(20, 20);
    room.buffer = EntryBuffer::new(Cut::of_replica(&room.state, &[]));
    room.start_timeline(20);
    room.take_base_backup(21);
    room.archive_entry(30);
    for target in [None, Some(25)] {
        assert_fails_with(room.restore(target), &["overlap"]);
    }
    assert_eq!(room.restore(Some(15)), Ok(10));
}

#[test]
fn a_backup_of_an_idle_room_is_offered_as_the_nearest_point() {
    let mut room = Room::new(1);
    room.archive_entry(10);
    let backup = room.back_up(20);
    room.expire_oldest_backup();
    assert_fails_with(room.restore(Some(25)), &["nearest backup is from 2026-12-25T00:20:00.000Z", &backup]);
    assert_eq!(room.restore_with_report(None), Ok((10, RestoredPoint { time: Some(at(20)), gap: None })));
}
