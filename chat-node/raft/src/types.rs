//! The type configuration of openraft: the types of its logs, votes and members.

use std::fmt;

use bytes::Bytes;
use chat_entry::ids::Index;
use openraft::{
    RaftTypeConfig,
    impls::{BoxedErrorSource, InlineBatch, ProgressResponder, leader_id_std},
};
use serde::{Deserialize, Serialize};

use crate::runtime::Runtime;

/// The types of a Raft group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

/// At most one leader per term, so a log id is a term and an index, as in the write-ahead log.
pub type LeaderId = leader_id_std::LeaderId<u64, u64>;
pub type Vote = openraft::impls::Vote<LeaderId>;
pub type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
pub type LogId = openraft::LogId<CommittedLeaderId>;
pub type Payload = openraft::EntryPayload<Batch, Membership>;
pub type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub type Membership = openraft::Membership<u64, PeerNode>;
pub type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub type SnapshotMeta = openraft::storage::SnapshotMeta<CommittedLeaderId, Membership>;

impl RaftTypeConfig for TypeConfig {
    type D = Batch;
    type R = Appended;
    type NodeId = u64;
    type Node = PeerNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, PeerNode>;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = Runtime;
    type Responder<T>
        = ProgressResponder<Self, T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// Proposals that a node appends together. Raft does not interpret them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// Time by the clock of the leader that ordered the batch.
    pub time_ms: u64,
    /// Encoded by [`chat_entry::entry::Entry::encode_proposals`].
    pub payload: Bytes,
}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Batch({} bytes)", self.payload.len())
    }
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.payload.len())
    }
}

/// The shard's index of an applied batch; `None` if the Raft entry is not an entry of the shard.
/// Raft's own entries (blank ones and memberships) are not counted, so that a shard's entries are
/// numbered 1..n without holes, as in every other kind of log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Appended(pub Option<Index>);

impl fmt::Display for Appended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(index) => write!(f, "entry {index}"),
            None => f.write_str("no entry"),
        }
    }
}

/// A member as the membership of a Raft group describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerNode {
    /// Unique among the members.
    pub name: String,
    /// `HOST:PORT` where other nodes reach it.
    pub address: String,
    /// The host that the node runs on, and the zone of that host. Empty if unknown.
    pub host: String,
    pub zone: String,
    /// The member is being removed: it gives its votes to others and then leaves.
    pub leaving: bool,
}

impl fmt::Display for PeerNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.name, self.address)
    }
}
