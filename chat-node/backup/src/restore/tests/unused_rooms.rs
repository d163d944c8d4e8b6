//! Restores from directories with the files of an installation that was never used.

use super::{
    assert_fails_with,
    room::{Destination, Release, Room, latest},
};
use crate::restore::PlannedRestore;

fn starts_empty(source: &Destination, own: &Destination) -> Result<bool, String> {
    let planned = PlannedRestore::new(&source.location(), None, &[], Some(&own.location()));
    planned.map(|planned| planned.is_none()).map_err(|error| error.to_string())
}

#[test]
fn an_unused_first_installation_does_not_compete_with_the_next() {
    let destination = Destination::new();
    let mut first = Room::archiving(&destination, "a", Release::Current);
    first.register_node(5);
    first.archive();
    let mut second = Room::new(&destination, "b", Release::Current, 10);
    second.start_archiving(10);
    second.archive_change(20);
    let restored = destination.restore(&latest()).unwrap();
    assert_eq!((restored.changes(), restored.left_behind), (vec![20], vec![]));

    first.archive_change(6);
    assert_fails_with(destination.restore(&latest()), &["2 histories compete"]);
}

#[test]
fn an_unused_installation_does_not_prevent_an_empty_start() {
    let (source, own) = (Destination::new(), Destination::new());
    let mut room = Room::new(&own, "a", Release::Current, 0);
    room.start_timeline(0);
    assert_eq!(starts_empty(&own, &own), Ok(true), "the archiver has stored only a manifest");
    room.take_base_backup(1);
    assert_eq!(starts_empty(&source, &own), Ok(true));
    room.archive_change(10);
    assert_fails_with(starts_empty(&source, &own), &["would discard newer data"]);
}
