//! Samples of Raft's records in the write-ahead log, and of its data in snapshots.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chat_raft::{
    storage::{
        landmarks::Landmark,
        record::{decode, encode, log_id},
        state_machine::LastIncluded,
    },
    types::{Batch, Membership, Payload, PeerNode, StoredMembership, Vote},
};

use crate::list::SampleList;

pub(crate) const LANDMARK: Landmark = Landmark { term: 1, index: 2, time_ms: Some(3) };

pub(crate) fn peer_node() -> PeerNode {
    PeerNode {
        name: "lounge-1".into(),
        address: "lounge-1.peers:7000".into(),
        host: "host-1".into(),
        zone: "zone-1".into(),
        leaving: true,
    }
}

pub(crate) fn membership() -> Membership {
    let nodes = BTreeMap::from([(1, peer_node()), (2, PeerNode::default())]);
    Membership::new(vec![BTreeSet::from([1])], nodes).expect("every voter is a member")
}

pub(crate) fn payloads() -> [(&'static str, Payload); 3] {
    [
        ("blank", Payload::Blank),
        ("proposals", Payload::Normal(Batch { time_ms: 1, payload: Bytes::from_static(b"proposals") })),
        ("membership", Payload::Membership(membership())),
    ]
}

pub(crate) fn add_samples(list: &mut SampleList) {
    for (name, payload) in payloads() {
        let mut bytes = Vec::new();
        encode(&payload, &mut bytes);
        assert_eq!(decode(&bytes).expect("decoded"), payload);
        list.add_bytes(&format!("record-{name}"), &bytes, &payload);
    }
    list.add_value("vote", &Vote::new_committed(1, 2));
    let last_included = LastIncluded {
        last: log_id(1, 2),
        membership: StoredMembership::new(Some(log_id(3, 4)), membership()),
        landmarks: Vec::new(),
    };
    list.add_value("snapshot-place", &last_included);
    let last_included = LastIncluded { landmarks: vec![LANDMARK], ..last_included };
    list.add_bytes("snapshot-place-with-landmarks", &last_included.encode(), &last_included);
}
