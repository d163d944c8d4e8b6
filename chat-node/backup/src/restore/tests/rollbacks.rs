//! Retention and restores after a room has lost saved changes, through a rollback or a mistaken rewind.

use std::{fs, os::unix::fs::symlink};

use contract::log_archive::RestoreTime;

use super::{
    histories::{choices, restore_room},
    remedies,
    room::{Destination, Release, Room, latest, named},
};
use crate::histories::Histories;

/// More restarts than a version vector has lineages.
const RESTART_COUNT: i64 = 70;

/// Returns a room that has lost the change 20 at minute 30, and the only backup with that change.
fn rolled_back_room(destination: &Destination) -> (Room<'_>, String) {
    let mut room = Room::new(destination, "a", Release::Current, 0);
    room.change(10);
    let snapshot = room.snapshot_disks();
    room.change(20);
    let last_copy = room.back_up(21);
    room.roll_back(snapshot);
    room.restart(30);
    (room, last_copy)
}

#[test]
fn lost_changes_are_kept_and_reported_even_if_no_user_writes() {
    let destination = Destination::new();
    let (room, last_copy) = rolled_back_room(&destination);
    for minute in 40..44 {
        let newest = room.back_up(minute);
        destination.apply_retention(2, &newest);
        let [lost] =
            Histories::new(&destination.inventory()).competing_with_backup(&newest).try_into().unwrap();
        assert_eq!((&lost.backup, lost.changes), (&last_copy, Some(1)));
    }
    assert_eq!(destination.changes(&latest()).unwrap(), [10, 20]);
}

#[test]
fn any_number_of_restarts_expires_all_backups_except_the_last_copy() {
    for restarts_per_backup in [10, RESTART_COUNT] {
        let destination = Destination::new();
        let (mut room, last_copy) = rolled_back_room(&destination);
        room.change(31);
        room.back_up(31);
        for restart in 1..=2 * RESTART_COUNT {
            let minute = 40 + restart;
            room.restart(minute);
            room.change(minute);
            if restart % restarts_per_backup == 0 {
                let message = destination.apply_retention(1, &room.back_up(minute)).unwrap();
                assert_eq!(destination.changes(&remedies(&message)[0]).unwrap(), [10, 20]);
            }
        }
        assert_eq!(destination.changes(&named(&last_copy, None)).unwrap(), [10, 20]);
        assert_eq!(destination.inventory().listed_backups().len(), 2);
    }
}

#[test]
fn an_unreadable_backup_is_kept_only_if_a_rollback_may_have_followed_it() {
    let destination = Destination::new();
    let (room, last_copy) = rolled_back_room(&destination);
    for file in [&last_copy, &room.back_up(40)] {
        // Unlike missing permissions, a loop of links also stops root from reading a file.
        fs::remove_file(destination.path(file)).unwrap();
        symlink(file, destination.path(file)).unwrap();
    }
    let newest = room.back_up(50);
    let message = destination.apply_retention(1, &newest).unwrap();
    assert!(message.starts_with(&last_copy) && message.contains("s3:GetObject"), "{message}");
    let remaining = destination.inventory().listed_backups().into_iter().map(|backup| backup.name);
    assert_eq!(Vec::from_iter(remaining), [last_copy, newest]);
}

#[test]
fn lost_changes_that_only_the_archive_has_are_kept() {
    for release in [Release::Current, Release::WithoutHeaders] {
        let destination = Destination::new();
        let mut room = Room::archiving(&destination, "a", release);
        let base = room.timeline.clone().unwrap().base.unwrap().name;
        let snapshot = room.snapshot_disks();
        let log_file = room.archive_change(10);
        room.roll_back(snapshot);
        room.restart(20);
        room.start_archiving(20);
        room.archive_change(30);
        destination.apply_retention(1, &room.back_up(40));
        assert!(log_file.exists() && destination.path(&base).exists(), "{release:?}");

        // An administrator may put the backup back.
        fs::remove_file(destination.path(&base)).unwrap();
        destination.apply_retention(1, &room.back_up(50));
        assert!(log_file.exists(), "{release:?}");
    }
}

#[test]
fn every_attempt_after_a_mistaken_rewind_reports_the_discarded_changes() {
    let destination = Destination::new();
    let mut room = Room::archiving(&destination, "a", Release::Current);
    let old = room.back_up(5);
    room.archive_change(10);
    room.archive_change(11);
    let mut request = named(&old, None);
    for minute in [20, 30, 40] {
        let attempt = restore_room(&destination, &request, "a", Release::Current, minute);
        destination.apply_retention(1, &attempt.back_up(minute + 5));
        request = latest();
        let [discarded] = destination.restore(&request).unwrap().left_behind.try_into().unwrap();
        assert_eq!(discarded.changes, Some(2));
        assert_eq!(
            destination.changes(&named(&discarded.backup, Some(RestoreTime::Latest))).unwrap(),
            [10, 11]
        );
    }
}

/// Chat nodes before release 0.7.0 leave such backups, and so does a rollback that includes the nodes' memory.
#[test]
fn backups_that_contradict_each_other_within_a_lineage_compete() {
    for other_event_count in [0, 5] {
        let destination = Destination::new();
        let mut room = Room::new(&destination, "a", Release::Current, 0);
        let snapshot = room.snapshot_disks();
        room.change(10);
        room.change(11);
        room.back_up(12);
        room.roll_back(snapshot);
        (20..20 + other_event_count).for_each(|minute| room.register_node(minute));
        room.change(30);
        destination.apply_retention(1, &room.back_up(31));
        let choices = choices(&destination, &latest(), &["2 histories compete"]);
        assert_eq!(Vec::from_iter(choices.iter().map(|choice| &choice.0[..])), [&[10, 11][..], &[30]]);
        for (_, request) in choices {
            let [other] = destination.restore(&request).unwrap().left_behind.try_into().unwrap();
            assert_eq!(other.changes, None, "the counts of one lineage cannot be compared");
        }
    }
}
