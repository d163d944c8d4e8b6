//! Backups that were named by a wrong clock.

use super::room::{Destination, Release, Room, at, latest};

const MINUTES_PER_DAY: i64 = 24 * 60;

#[test]
fn a_wrong_date_does_not_make_two_backups_compete() {
    for (first_minute, second_minute) in [(11 + MINUTES_PER_DAY, 21), (11, 21 - MINUTES_PER_DAY)] {
        let destination = Destination::new();
        let mut room = Room::new(&destination, "a", Release::Current, 0);
        room.change(10);
        room.back_up(first_minute);
        room.change(20);
        room.back_up(second_minute);
        let restored = destination.restore(&latest()).unwrap();
        assert_eq!((restored.changes(), restored.left_behind), (vec![10, 20], vec![]));
    }
}

#[test]
fn a_backup_dated_tomorrow_does_not_expire_the_log_that_follows_it() {
    let destination = Destination::new();
    let mut room = Room::archiving(&destination, "a", Release::Current);
    room.archive_change(10);
    let postdated = room.back_up(11 + MINUTES_PER_DAY);
    room.archive_change(20);
    room.archive_change(30);
    destination.apply_retention(1, &postdated);
    let restored = destination.restore(&latest()).unwrap();
    assert_eq!((restored.changes(), restored.planned.plan.reaches), (vec![10, 20, 30], Some(at(30))));
}
