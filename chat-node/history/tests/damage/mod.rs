//! Tests exports of damaged history, and giving up damaged blocks.

use std::{io, sync::Arc};

use chat_catalog::segment::{Block, Chunk};
use chat_history::{Gap, LocalHistoryPolicy, MemoryLimits, PendingSnapshot, SegmentStore, Verifier};
use chat_log::{
    chunks::Chunks,
    disk::{Disk, memory::MemoryDisk},
    snapshot::NewChunk,
};

use super::{FlakyStore, Node, OPTIONS, SHARD, TestRoom, split::split_room};

fn first_chunk(node: &Node) -> Chunk {
    node.store.catalog(SHARD).segments[0].chunks[0].clone()
}

fn file_name(node: &Node, chunk: &Chunk) -> String {
    let crc = format!("{:08x}", chunk.file.crc);
    node.chunk_files().into_iter().find(|name| name.ends_with(&crc)).expect("it exists")
}

/// Flips a bit in the node's first chunk, and lets the node detect the damage.
fn damage_byte(node: &Node, offset: u64) {
    node.disk.flip_bit(&file_name(node, &first_chunk(node)), 8 * offset);
    verify(node);
}

fn verify(node: &Node) {
    let mut verifier = Verifier::default();
    while verifier.step(&node.store).is_some() {}
}

/// Damages block `number` of the node's first chunk, and returns the texts that the block contains.
fn damage_block(team: &TestRoom, node: &Node, number: usize) -> Vec<String> {
    let chunk = first_chunk(node);
    let index = node.snapshots.read(SHARD, &chunk.file, chunk.index.range()).unwrap();
    let Block { slice, extent } = chunk.index.decode_index::<Vec<Block>>(&index).unwrap().remove(number);
    assert_eq!(extent.first.key, extent.last.key);
    damage_byte(node, slice.range().start + 20);
    let channel = team.sent.iter().find(|said| said.1 == extent.first.at).unwrap().0;
    let positions = extent.first.at..=extent.last.at;
    let in_block = team.sent.iter().filter(|said| said.0 == channel && positions.contains(&said.1));
    in_block.map(|said| said.3.clone()).collect()
}

fn expected_without(team: &TestRoom, lost: &[String]) -> Vec<String> {
    team.expected().into_iter().filter(|text| !lost.contains(text)).collect()
}

/// Exports the node's history, and returns the messages that a restore yields, and the gaps.
fn export_and_restore(team: &TestRoom, node: &Node) -> (Vec<String>, Vec<Gap>) {
    let (copy, snapshot, mut gaps) = (Node::new(), team.room.one().snapshot(), Vec::new());
    let out =
        |chunk: &NewChunk| copy.snapshots.write(SHARD, chunk.clone()).map(drop).map_err(io::Error::other);
    let state = (&snapshot, &snapshot.retention().unwrap());
    let catalog =
        chat_history::export_with_gaps((&node.store, OPTIONS), SHARD, state, &mut gaps, out).unwrap();
    let restored = PendingSnapshot::from_channels(team.room.one()).to_restored_snapshot(Some(catalog));
    copy.snapshots.save(&restored).unwrap();
    copy.store.reload(SHARD).unwrap();
    let strict = chat_history::export((&node.store, OPTIONS), SHARD, state, |_| Ok(()));
    let expected_error = (!gaps.is_empty()).then_some(io::ErrorKind::InvalidData);
    assert_eq!(strict.err().map(|error| error.kind()), expected_error);
    (team.read_all(&copy).unwrap(), gaps)
}

fn give_up_damage(node: &Node) {
    node.store.confirm_losses(node.store.list_damage().into_iter().map(|chunk| chunk.id));
}

fn settle(team: &mut TestRoom, node: &mut Node) {
    for _ in 0..4 {
        team.snapshot_and_compact(node, 1_000);
    }
}

/// Returns a room and `N` nodes that have each stored its history in one segment of several chunks.
fn stored_room<const N: usize>() -> (TestRoom, [Node; N]) {
    let (mut team, mut nodes) = (TestRoom::new(), [(); N].map(|()| Node::new()));
    team.send_messages(400);
    for node in &mut nodes {
        assert!(node.save(&team.room));
    }
    team.room.shards[0].drop_stored_messages(nodes[0].store.catalog(SHARD).through);
    (team, nodes)
}

#[test]
fn only_the_damaged_block_is_lost_and_only_after_a_confirmation() {
    let (mut team, [mut node]) = stored_room();
    let lost = damage_block(&team, &node, 0);
    let (restored, gaps) = export_and_restore(&team, &node);
    assert_eq!(restored, expected_without(&team, &lost));
    let times: Vec<_> = team.sent.iter().filter(|said| lost.contains(&said.3)).map(|said| said.2).collect();
    assert_eq!(gaps, [Gap { oldest_ms: times[0], newest_ms: times[times.len() - 1], blocks: Some(1) }]);

    settle(&mut team, &mut node);
    assert!(team.read_all(&node).is_err() && node.writer.shards_needing_snapshot().is_empty());
    give_up_damage(&node);
    assert_eq!(node.writer.shards_needing_snapshot(), [SHARD]);
    settle(&mut team, &mut node);
    assert_eq!(team.read_all(&node), Ok(restored.clone()));
    assert_eq!(export_and_restore(&team, &node), (restored, Vec::new()));

    // The confirmation does not cover later damage.
    damage_byte(&node, 20);
    node.store.refresh_damage_marks();
    settle(&mut team, &mut node);
    assert_eq!(node.store.list_damage().len(), 1);
}

#[test]
fn erased_text_leaves_a_segment_once_its_damage_is_given_up() {
    let (mut team, [mut node]) = stored_room();
    damage_block(&team, &node, 0);
    let erase = super::ChannelCommand::Erase { users: [team.users[1].user].into() };
    team.room.propose_as_node(team.node, SHARD, super::Command::Channel(erase));
    team.room.now_ms += 13 * super::HOUR_MS;
    settle(&mut team, &mut node);
    assert!(node.has_text("bob says"));
    give_up_damage(&node);
    settle(&mut team, &mut node);
    assert!(!node.has_text("bob says") && node.has_text("ann says"));
}

#[test]
fn a_missing_chunk_is_one_gap() {
    let (mut team, [mut node]) = stored_room();
    node.disk.remove(&file_name(&node, &first_chunk(&node))).unwrap();
    let (restored, gaps) = export_and_restore(&team, &node);
    assert!(matches!(gaps[..], [Gap { blocks: None, .. }]) && (300..400).contains(&restored.len()));
    give_up_damage(&node);
    settle(&mut team, &mut node);
    assert_eq!((team.read_all(&node), node.store.list_damage()), (Ok(restored), Vec::new()));
}

#[test]
fn damage_outside_the_blocks_loses_nothing() {
    let (mut team, [mut node]) = stored_room();
    let chunk = first_chunk(&node);
    damage_byte(&node, chunk.word_index.expect("the chunk has a word index").range().start);
    assert_eq!(export_and_restore(&team, &node), (team.expected(), Vec::new()));
    give_up_damage(&node);
    settle(&mut team, &mut node);
    verify(&node);
    assert_eq!((team.read_all(&node), node.store.list_damage()), (Ok(team.expected()), Vec::new()));
}

#[test]
fn a_store_outage_is_not_a_gap() {
    let (team, [node]) = stored_room();
    let files = node.store.catalog(SHARD).files();
    let flaky = FlakyStore(node.snapshots.clone(), Box::new(move |chunk| files.contains(chunk)));
    let store = SegmentStore::new(Arc::new(flaky), 1, MemoryLimits { cache_bytes: 0, recent_bytes: 0 });
    store.reload(SHARD).unwrap();
    let snapshot = team.room.one().snapshot();
    let state = (&snapshot, &snapshot.retention().unwrap());
    assert!(
        chat_history::export_with_gaps((&store, OPTIONS), SHARD, state, &mut Vec::new(), |_| Ok(())).is_err()
    );
}

#[test]
fn what_a_damaged_peer_still_has_is_neither_omitted_nor_given_up() {
    let (mut team, [mut node, mut peer]) = stored_room();
    node.replicas.set([&peer], LocalHistoryPolicy::Hold);
    peer.replicas.set([&node], LocalHistoryPolicy::Hold);
    damage_block(&team, &node, 0);
    damage_block(&team, &peer, 1);
    assert_eq!(export_and_restore(&team, &node), (team.expected(), Vec::new()));
    give_up_damage(&node);
    for member in [&mut node, &mut peer] {
        settle(&mut team, member);
        assert_eq!((team.read_all(member), member.store.list_damage()), (Ok(team.expected()), Vec::new()));
    }
}

#[test]
fn nothing_is_given_up_until_every_peer_has_been_searched() {
    let (mut team, [mut node, peer]) = stored_room();
    let lagging = Node::on_disk(&MemoryDisk::new(), None);
    node.replicas.set([&peer, &lagging], LocalHistoryPolicy::Hold);
    let lost = damage_block(&team, &node, 0);
    damage_block(&team, &peer, 0);
    give_up_damage(&node);
    settle(&mut team, &mut node);
    assert_eq!(node.store.list_damage().len(), 1);

    node.replicas.set([&peer], LocalHistoryPolicy::Hold);
    settle(&mut team, &mut node);
    assert_eq!(team.read_all(&node), Ok(expected_without(&team, &lost)));
}

#[test]
fn a_learner_exports_what_its_damaged_voters_still_have() {
    let (team, voters, learner) = split_room();
    for voter in &voters {
        damage_byte(voter, 20);
    }
    let (restored, gaps) = export_and_restore(&team, &learner);
    let lost = team.sent.len() - restored.len();
    assert!(gaps.len() == 1 && (1..10).contains(&lost), "{lost} messages in {gaps:?}");
}
