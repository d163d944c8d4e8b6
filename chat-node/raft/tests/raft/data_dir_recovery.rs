//! Tests of the data directory at startup: unsafe recovery, with a power failure at any point, and
//! new lineages.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use chat_entry::{
    entry::Proposal,
    ids::{Index, Lineage, MemberId, Position, ShardId},
};
use chat_log::{
    cause::Cause,
    clock::SystemClock,
    disk::{
        Disk,
        memory::{MemoryDisk, WriteLoss},
    },
    identity::{ClusterId, Identity},
    shared::store::{Snapshots, StoredEntry},
    snapshot::{NewSnapshot, SnapshotMeta, SnapshotStore},
    wal::WalOptions,
};
use chat_raft::{
    node::threads::SystemThreads,
    storage::{
        data_dir::DataDir,
        journal::{Journal, JournalWriter, WriteRequest},
        record::{Record, log_id},
        state_machine::LastIncluded,
    },
    types::{Batch, Entry, Membership, Payload, PeerNode, StoredMembership},
};
use openraft::EntryPayload;

const FIRST: ClusterId = ClusterId(0xc0ffee);

fn identity() -> Identity {
    let (member, room) = (MemberId(7), "lounge".to_owned());
    Identity { member, room, shards: 1, lineage: Lineage(0), cluster: None, successor: None }
}

fn options() -> WalOptions {
    WalOptions { segment_bytes: 1 << 20, ..WalOptions::new(0) }
}

fn me() -> PeerNode {
    PeerNode { name: "lounge-0".to_owned(), address: "127.0.0.1:7000".to_owned(), ..PeerNode::default() }
}

fn open(disk: &MemoryDisk) -> Result<DataDir, String> {
    DataDir::open(Arc::new(disk.clone()), &identity(), &options()).map_err(|error| error.to_string())
}

/// Returns a cut that drops each shard's entries from the first "torn" entry onward, as if they referred to
/// lost entries.
fn consistent_cut(_: Snapshots, entries: &[StoredEntry]) -> Result<Vec<Index>, Cause> {
    let end = |shard| {
        let of_shard = entries.iter().filter(|entry| entry.shard == ShardId(shard));
        Index(of_shard.take_while(|entry| entry.payload != b"torn").count() as u64)
    };
    Ok(vec![end(0), end(1)])
}

/// Returns the disk of a member that has bootstrapped a cluster and then appended the given entries to each
/// group.
fn bootstrapped_disk(groups: [Vec<Payload>; 2]) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut data_dir = open(&disk).expect("an empty directory");
    data_dir.bootstrap(&me(), FIRST).expect("bootstrapped");
    let (opened, _) = data_dir.into_parts();
    let fatal = Box::new(|reason: Cause| panic!("{reason}"));
    let journal =
        JournalWriter::start(opened, &SystemThreads, Arc::new(SystemClock::new()), fatal).expect("a thread");
    for (group, payloads) in (0..).zip(groups) {
        let entry = |(payload, index)| Record::Entry(Entry { log_id: log_id(3, index), payload });
        let records = payloads.into_iter().zip(1..).map(entry).collect();
        journal.submit(WriteRequest { group, records, on_written: None });
    }
    disk
}

fn text(text: &str) -> Payload {
    EntryPayload::Normal(Batch { time_ms: 5, payload: text.as_bytes().to_vec().into() })
}

/// Returns a disk with a pending unsafe recovery, and the ID of the new cluster.
fn disk_with_pending_recovery() -> (MemoryDisk, ClusterId) {
    let disk = bootstrapped_disk([vec![text("a"), text("b")], vec![text("c"), text("torn"), text("d")]]);
    let successor = FIRST.after_unsafe_recovery(MemberId(7), 1_800_000_000_000);
    let identity = Identity { cluster: Some(FIRST), successor: Some(successor), ..identity() };
    identity.write(&disk).expect("written");
    (disk, successor)
}

/// Returns a short description of each entry in a group's log.
fn describe_log(data_dir: &DataDir, group: usize) -> Vec<String> {
    let new_lineage =
        |lineage| chat_entry::entry::Entry::encode_proposals(&[Proposal::begin_lineage(lineage)]);
    let entries = data_dir.logs[group].entries.iter().zip(0..);
    let describe = |(entry, index): (&Entry, u64)| {
        assert_eq!(entry.log_id.index, index);
        match &entry.payload {
            EntryPayload::Blank => "blank".to_owned(),
            EntryPayload::Normal(batch) if batch.payload == new_lineage(Lineage(1_800_000_000)) => {
                "lineage".to_owned()
            }
            EntryPayload::Normal(batch) => String::from_utf8(batch.payload.to_vec()).expect("text"),
            EntryPayload::Membership(membership) => voters(membership),
        }
    };
    entries.map(describe).collect()
}

fn voters(membership: &Membership) -> String {
    format!("{:?}", membership.voter_ids().collect::<Vec<_>>())
}

fn apply_unsafe_recovery(disk: &MemoryDisk) -> Result<DataDir, String> {
    let mut data_dir = open(disk)?;
    data_dir.apply_unsafe_recovery(&me(), &consistent_cut).map_err(|error| error.to_string())?;
    Ok(data_dir)
}

#[test]
fn unsafe_recovery_survives_power_loss_at_any_point() {
    let (before, successor) = disk_with_pending_recovery();
    let mut cuts = 0;
    for operations in 0.. {
        for loss in
            [WriteLoss::All, WriteLoss::Nothing, WriteLoss::TornAt(200), WriteLoss::Random(operations)]
        {
            let disk = before.copy();
            disk.cut_power_after(operations);
            let done = apply_unsafe_recovery(&disk).is_ok();
            disk.crash(loss);
            let data_dir = apply_unsafe_recovery(&disk).expect("the second attempt succeeds");
            assert_eq!(data_dir.identity.cluster, Some(successor));
            assert_eq!(data_dir.identity.successor, None);
            assert_eq!(
                describe_log(&data_dir, 0),
                ["[7]", "a", "b", "lineage", "[7]"],
                "cut after {operations}"
            );
            assert_eq!(describe_log(&data_dir, 1), ["[7]", "c", "lineage", "[7]"], "cut after {operations}");
            let committed = data_dir.logs.iter().map(|log| (log.committed, log.last()));
            assert!(committed.clone().all(|(committed, last)| committed == last), "{committed:?}");
            if done {
                assert!(cuts > 10, "the power failed {cuts} times");
                return;
            }
            cuts += 1;
        }
    }
}

#[test]
fn unsafe_recovery_without_a_consistent_cut_changes_nothing() {
    let (disk, _) = disk_with_pending_recovery();
    let mut data_dir = open(&disk).expect("it opens");
    data_dir
        .apply_unsafe_recovery(&me(), &|_, _| Err(io::Error::other("no consistent cut").into()))
        .expect("the data directory is intact");
    drop(data_dir);
    let data_dir = open(&disk).expect("it opens");
    assert_eq!((data_dir.identity.cluster, data_dir.identity.successor), (Some(FIRST), None));
    assert_eq!(describe_log(&data_dir, 1), ["[7]", "c", "torn", "d"]);
}

#[test]
fn a_lineage_starts_only_where_the_member_is_the_sole_voter() {
    let nodes = BTreeMap::from([(7, me()), (8, PeerNode::default())]);
    let both = Membership::new(vec![BTreeSet::from([7, 8])], nodes).expect("both are nodes");
    let disk = bootstrapped_disk([vec![text("a")], vec![EntryPayload::Membership(both)]]);
    let mut data_dir = open(&disk).expect("it opens");
    data_dir.start_new_lineages(1_800_000_000_000).expect("there is space");
    drop(data_dir);

    let data_dir = open(&disk).expect("it opens");
    assert_eq!(describe_log(&data_dir, 0), ["[7]", "a", "lineage"]);
    assert_eq!(describe_log(&data_dir, 1), ["[7]", "[7, 8]"], "the other voter may have been elected");
    let [alone, with_others] = [0, 1].map(|group: usize| &data_dir.logs[group]);
    assert_eq!(alone.last(), Some(log_id(4, 2)), "learners may have other entries of the last term");
    assert_eq!(alone.vote.map(|vote| vote.leader_id.term), Some(4));
    assert_eq!(with_others.vote, None);
}

#[test]
fn a_clock_that_is_behind_does_not_repeat_a_lineage() {
    let disk = bootstrapped_disk([vec![text("a")], vec![text("b")]]);
    let start = |now_ms| {
        let mut data_dir = open(&disk).expect("it opens");
        data_dir.start_new_lineages(now_ms).expect("there is space");
        let EntryPayload::Normal(batch) = &data_dir.logs[1].entries.back().expect("an entry").payload else {
            panic!("not a lineage");
        };
        let entry = chat_entry::entry::Entry::decode_proposals(Index(1), 0, &batch.payload).expect("valid");
        chat_entry::entry::find_new_lineage(&entry.proposals)
    };
    assert_eq!(start(1_800_000_000_000), Some(Lineage(1_800_000_000)));
    assert_eq!(start(1_799_999_990_000), Some(Lineage(1_800_000_001)));
}

#[test]
fn a_repeated_unsafe_recovery_starts_another_lineage_after_a_clock_jump() {
    let (member, now_ms) = (MemberId(7), 1_800_000_000_000);
    let tomorrow = FIRST.after_unsafe_recovery(member, now_ms + 86_400_000);
    let lineage_at = |now_ms| tomorrow.after_unsafe_recovery(member, now_ms).lineage();
    assert_ne!(lineage_at(now_ms), lineage_at(now_ms + 8_000));
}

#[test]
fn a_damaged_snapshot_is_kept_if_the_log_cannot_replace_it() {
    let disk = bootstrapped_disk([vec![], vec![]]);
    for index in [5, 9] {
        let meta = SnapshotMeta {
            shard: ShardId(1),
            lineage: Lineage(0),
            index: Index(index),
            position: Position(0),
        };
        SnapshotStore::new(Arc::new(disk.clone())).save(&NewSnapshot::new(meta, Vec::new())).expect("saved");
    }
    open(&disk).expect("the log is purged up to the newest snapshot");
    let newest = "snapshot-00001-00000000000000000009";
    disk.flip_bit(newest, 0);
    assert!(open(&disk).is_err_and(|error| error.contains(newest)));
    disk.read(newest).expect("the only copy of its entries is kept");
}

/// Simulates a power failure after a received snapshot was saved, but before the log was updated.
#[test]
fn a_log_that_differs_from_the_snapshot_is_dropped() {
    for (case, last, kept) in [
        ("the log ends before the snapshot, in a later term", log_id(2, 9), false),
        ("another entry is in its place", log_id(2, 2), false),
        ("the log has its last entry", log_id(3, 2), true),
    ] {
        let disk = bootstrapped_disk([vec![], vec![text("a"), text("b"), text("c")]]);
        let place = LastIncluded::new(last, StoredMembership::default());
        let (index, position) = (Index(last.index), Position(0));
        let meta = SnapshotMeta { shard: ShardId(1), lineage: Lineage(0), index, position };
        let snapshot = NewSnapshot { log_metadata: place.encode(), ..NewSnapshot::new(meta, Vec::new()) };
        SnapshotStore::new(Arc::new(disk.clone())).save(&snapshot).expect("saved");
        // Open twice, to check that the changes made by the first start are readable.
        for _ in 0..2 {
            let log = &open(&disk).expect(case).logs[1];
            let (purged, entries) = if kept { (None, 4) } else { (Some(last), 0) };
            assert_eq!((log.purged, log.entries.len()), (purged, entries), "{case}");
        }
    }
}

#[test]
fn unrelated_files_in_a_data_dir_are_never_deleted() {
    let (disk, _) = disk_with_pending_recovery();
    let files = ["node.yaml", "notes.tmp", "snapshot-monday.tar", "20261225T030000Z.tar.gz"];
    for file in files {
        disk.create(file).expect("created");
    }
    open(&disk).expect("it opens").clear().expect("cleared");
    assert_eq!(describe_log(&open(&disk).expect("it opens"), 1).len(), 0);
    for file in files {
        disk.read(file).expect(file);
    }
}

#[test]
fn clearing_a_data_dir_survives_power_loss_at_any_point() {
    let (before, _) = disk_with_pending_recovery();
    for operations in 0.. {
        for loss in [WriteLoss::All, WriteLoss::Nothing, WriteLoss::Random(operations)] {
            let disk = before.copy();
            disk.cut_power_after(operations);
            let cleared =
                open(&disk).and_then(|data_dir| data_dir.clear().map_err(|error| error.to_string()));
            disk.crash(loss);
            let data_dir = open(&disk).expect("it opens");
            let entries = describe_log(&data_dir, 1).len();
            assert!(matches!(entries, 0 | 4), "{entries} of 4 entries are left, cut after {operations}");
            if cleared.is_ok() {
                assert_eq!(entries, 0);
                return;
            }
        }
    }
}
