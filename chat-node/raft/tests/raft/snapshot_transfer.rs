//! Tests snapshot transfers that are interrupted, or that race with a snapshot taken by the receiver.

use std::{
    sync::{Arc, Mutex, OnceLock, mpsc},
    thread,
    time::Duration,
};

use chat_entry::ids::{Index, Lineage, MemberId, Position, ShardId};
use chat_log::{
    disk::memory::MemoryDisk,
    snapshot::{NewChunk, NewSnapshot, SnapshotMeta, SnapshotStore, SpooledState},
};
use chat_raft::{
    network::{
        error::RpcError,
        messages::{Request, Response},
        peers::CallError,
        snapshot_transfer::{self, SnapshotReceiver},
    },
    node::threads::SystemThreads,
    storage::{record::log_id, state_machine::LastIncluded},
    types::{StoredMembership, Vote},
};

use crate::stalling_disk;

const SHARD: ShardId = ShardId(1);
const LEADER: MemberId = MemberId(1);

fn store() -> SnapshotStore {
    SnapshotStore::new(Arc::new(MemoryDisk::new()))
}

/// Saves a snapshot that covers the entries up to `index`.
fn save(store: &SnapshotStore, index: u64) {
    let place = LastIncluded::new(log_id(3, index + 1), StoredMembership::default());
    let chunk = NewChunk { first: Position(index), last: Position(index), bytes: vec![7; 600_000] };
    let new = NewSnapshot {
        meta: SnapshotMeta {
            shard: SHARD,
            lineage: Lineage::default(),
            index: Index(index),
            position: Position(index),
        },
        state: format!("up to {index}").into_bytes(),
        kept_chunks: Vec::new(),
        new_chunks: vec![chunk],
        log_metadata: place.encode(),
    };
    store.save(&new).expect("saved");
}

/// Sends a snapshot and returns the index of the installed snapshot. If `lose_response` is set, the response
/// to the install request is lost.
async fn send(
    from: &SnapshotStore,
    receiver: &Mutex<SnapshotReceiver>,
    index: u64,
    lose_response: bool,
) -> Result<u64, String> {
    let installed = Mutex::new(0);
    let call = |request: &Request, _| {
        let mut receiver = receiver.lock().expect("whole");
        let answer = match request {
            Request::SnapshotOffer(_, offer) => {
                receiver.receive_offer(LEADER, offer.clone(), Default::default()).map(Response::MissingChunks)
            }
            Request::SnapshotPiece(_, piece) => {
                receiver.receive_piece(LEADER, piece.clone()).map(|()| Response::Done)
            }
            Request::InstallSnapshot(_, vote) => receiver.finish_transfer(LEADER).map(|(index, _)| {
                *installed.lock().expect("whole") = index.0;
                Response::SnapshotInstalled(*vote)
            }),
            other => panic!("unexpected request: {other:?}"),
        };
        let answer = match answer {
            Ok(Response::SnapshotInstalled(_)) if lose_response => Err(CallError::TimedOut.into()),
            answer => answer.map_err(|error| RpcError::Failed(error.to_string())),
        };
        async move { answer }
    };
    let sent =
        snapshot_transfer::send(&SystemThreads, from, SHARD, Index(index), Vote::new(3, 1), call).await;
    sent.map_err(|error| error.to_string())?;
    Ok(*installed.lock().expect("whole"))
}

#[tokio::test]
async fn an_interrupted_snapshot_transfer_is_retried() {
    let (leader, follower) = (store(), store());
    let receiver = Mutex::new(SnapshotReceiver::new(follower.clone(), SHARD));
    save(&leader, 10);
    assert!(send(&leader, &receiver, 10, true).await.is_err());
    assert_eq!(send(&leader, &receiver, 10, false).await, Ok(10));
}

#[tokio::test]
async fn an_older_snapshot_does_not_replace_a_newer_one() {
    let (leader, next, follower) = (store(), store(), store());
    let receiver = Mutex::new(SnapshotReceiver::new(follower.clone(), SHARD));
    save(&leader, 10);
    save(&next, 8);
    assert!(send(&leader, &receiver, 10, true).await.is_err());
    assert_eq!(send(&next, &receiver, 8, false).await, Ok(10));
    save(&next, 12);
    assert_eq!(send(&next, &receiver, 12, false).await, Ok(12));
}

/// Sends a 100 MB snapshot to a receiver whose disk writes 5 MB per second.
#[tokio::test]
async fn a_slow_disk_receives_a_large_state() {
    let leader = store();
    let place = LastIncluded::new(log_id(3, 11), StoredMembership::default());
    let meta =
        SnapshotMeta { shard: SHARD, lineage: Lineage::default(), index: Index(10), position: Position(10) };
    let new = NewSnapshot { log_metadata: place.encode(), ..NewSnapshot::new(meta, vec![0; 100_000_000]) };
    leader.save(&new).expect("saved");
    let call = |request: &Request, timeout: Duration| {
        let (answer, bytes) = match request {
            Request::SnapshotOffer(..) => (Response::MissingChunks(Vec::new()), 0),
            Request::InstallSnapshot(_, vote) => (Response::SnapshotInstalled(*vote), 100_000_000),
            _ => (Response::Done, 0),
        };
        let in_time = Duration::from_secs(bytes / 5_000_000) < timeout;
        async move { in_time.then_some(answer).ok_or(RpcError::Call(CallError::TimedOut)) }
    };
    let sent = snapshot_transfer::send(&SystemThreads, &leader, SHARD, Index(10), Vote::new(3, 1), call);
    sent.await.expect("there was time");
}

#[test]
fn chunks_stay_until_their_snapshot_has_arrived() {
    let (leader, follower) = (store(), store());
    save(&leader, 20);
    let sent = leader.load(SHARD).expect("readable").expect("saved").snapshot;
    follower.register_incoming(SHARD, sent.meta.index, sent.chunks.iter().copied());
    let bytes = leader.read_chunk(SHARD, &sent.chunks[0]).expect("readable");
    follower.receive_chunk(SHARD, &sent.chunks[0], bytes).expect("written");
    save(&follower, 5);
    let mut state = SpooledState::default();
    follower.spool_state(SHARD, &mut state, &sent.state).expect("written");
    follower.receive_snapshot(sent, &state).expect("its chunk is still there");
}

/// Runs `save` on another thread and waits briefly for it. The wait is expected to time out if `save` blocks
/// on a transfer in progress.
fn save_concurrently(save: impl FnOnce() + Send + 'static) {
    let (saved, wait) = mpsc::channel();
    thread::spawn(move || {
        save();
        let _ = saved.send(());
    });
    let _ = wait.recv_timeout(Duration::from_millis(300));
}

/// A worker saves an older snapshot just before the receiver renames the received snapshot, whose chunks it
/// has already checked.
#[tokio::test]
async fn a_received_snapshot_stays_intact_while_the_node_saves_its_own() {
    static FOLLOWER: OnceLock<SnapshotStore> = OnceLock::new();
    let save_own = |name: &str| {
        if !name.starts_with("snapshot") || name.ends_with("15") {
            return;
        }
        save_concurrently(move || {
            let place = LastIncluded::new(log_id(3, 16), StoredMembership::default());
            let (index, position) = (Index(15), Position(15));
            let meta = SnapshotMeta { shard: SHARD, lineage: Lineage::default(), index, position };
            let new = NewSnapshot { log_metadata: place.encode(), ..NewSnapshot::new(meta, Vec::new()) };
            // The save may fail because the received snapshot is newer, which is fine.
            let _ = FOLLOWER.get().expect("it receives").save(&new);
        });
    };
    let disk = stalling_disk::StallingDisk {
        disk: Arc::new(MemoryDisk::new()),
        stalled: Arc::default(),
        before_rename: save_own,
    };
    let follower = FOLLOWER.get_or_init(|| SnapshotStore::new(Arc::new(disk)));
    let (leader, receiver) = (store(), Mutex::new(SnapshotReceiver::new(follower.clone(), SHARD)));
    save(&leader, 20);
    assert_eq!(send(&leader, &receiver, 20, false).await, Ok(20));
    let loaded = follower.load(SHARD).expect("readable").expect("received");
    assert_eq!(loaded.snapshot.meta.index, Index(20), "skipped: {:?}", loaded.skipped_snapshots);
}

/// Nodes that take a snapshot at the same index produce identical chunks, which share a temporary file name.
#[test]
fn a_chunk_is_received_while_the_node_saves_the_same_one() {
    static TO_SAVE: Mutex<Option<SnapshotStore>> = Mutex::new(None);
    let save_own = |_: &str| {
        let Some(follower) = TO_SAVE.lock().expect("whole").take() else { return };
        save_concurrently(move || {
            save(&follower, 20);
        });
    };
    let disk = stalling_disk::StallingDisk {
        disk: Arc::new(MemoryDisk::new()),
        stalled: Arc::default(),
        before_rename: save_own,
    };
    let (leader, follower) = (store(), SnapshotStore::new(Arc::new(disk)));
    *TO_SAVE.lock().expect("whole") = Some(follower.clone());
    save(&leader, 20);
    let chunk = leader.load(SHARD).expect("readable").expect("saved").snapshot.chunks[0];
    let bytes = leader.read_chunk(SHARD, &chunk).expect("readable");
    follower.receive_chunk(SHARD, &chunk, bytes).expect("nobody took its temporary file");
}
