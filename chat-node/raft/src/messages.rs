//! Requests and answers between nodes, encoded with postcard, which writes no field names. Their
//! version is part of a connection's hello.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chat_catalog::Cutoff;
use chat_entry::ids::{Incarnation, Index};
use chat_log::{
    identity::ClusterId,
    snapshot::{ChunkRef, SnapshotMeta as ShardMeta},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    types::PeerNode,
    wire::{Append, AppendAnswer, Transfer, Vote, VoteAnswer, VoteRequest},
};

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Append(u16, Append),
    Vote(u16, VoteRequest),
    PreVote(u16, VoteRequest),
    TransferLeader(u16, Transfer),
    /// To the group's leader: order this batch.
    Propose(u16, Bytes),
    /// To the directory's leader, about once a second.
    Heartbeat(Heartbeat),
    /// To the directory's leader: this incarnation shuts down cleanly.
    Leave(Incarnation),
    /// To the directory's leader: before anything else, and periodically afterwards.
    Announce(Announcement),
    /// To the directory's leader: remove this member from the room.
    RemoveMember(u64),
    /// To a group's leader: the index up to which it has committed.
    Committed(u16),
    /// The steps of a snapshot transfer: the description of the snapshot, then the missing chunks
    /// and the state in pieces, then the request to install it.
    SnapshotOffer(u16, SnapshotOffer),
    SnapshotPiece(u16, SnapshotPiece),
    InstallSnapshot(u16, Vote),
    /// Whether this node would accept the leadership of a group. Asked before a transfer: a leader
    /// that has started one accepts no more proposals, even if the other node declines.
    CanLead(u16),
    /// The end of each of this node's logs.
    LogEnds,
    /// To a group's leader: make the sender the group's only voter.
    MakeSoleVoter(u16),
    /// The time of this node's clock.
    Clock,
    /// The end of each log that the sender has acknowledged to this node.
    Acknowledged,
    /// The catalog of this node's newest snapshot of a shard.
    Catalog(u16),
    /// Bytes of a chunk, from the first offset up to the second.
    ReadChunk(u16, ChunkRef, u64, u64),
    /// The history that this node stores, after it has taken the directives for the shards that the sender leads.
    Holdings {
        is_split: bool,
        directives: Vec<Directive>,
    },
    /// Like [`Self::Propose`], but only these members have a client that waits for the batch.
    ProposeWithHint(u16, Bytes, Vec<u64>),
    /// Like [`Self::Append`], but its flush and its answer may wait for those of a later one.
    LazyAppend(u16, Append),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Answer {
    Append(AppendAnswer),
    Vote(VoteAnswer),
    TransferLeader(Result<(), String>),
    /// The index of the appended entry.
    Appended(Index),
    Heartbeat(LiveMembers),
    Done,
    Welcome(Welcome),
    /// Raft's index of the last entry known to be committed, plus one; 0 if there is none.
    Committed(u64),
    /// The chunks that the receiver does not have.
    MissingChunks(Vec<ChunkRef>),
    SnapshotInstalled(Vote),
    /// The group's leader, if one is known. It is not this node.
    NotLeader(Option<u64>),
    /// The address of the leader.
    Redirect(String),
    /// The request was not carried out, and will not be.
    Refused(Refusal),
    /// The outcome is unknown, or this node cannot carry out the request at the moment.
    Failed(String),
    /// One per shard, the directory's first.
    LogEnds(Vec<LogEnd>),
    /// The request had been carried out before.
    AlreadyDone,
    /// Like [`Self::Heartbeat`], from a leader that accepts no proposals: its disk has been full
    /// for a while, and no member with a healthy disk has taken over.
    HeartbeatDiskFull(LiveMembers),
    /// In Unix milliseconds.
    Clock(u64),
    /// For each shard: what the asking member has acknowledged to this node, what this node knows to be committed, and
    /// its term.
    Acknowledged {
        by_member: Vec<LogEnd>,
        committed: Vec<LogEnd>,
        terms: Vec<u64>,
    },
    Catalog(Option<ChunkRef>),
    ChunkBytes(Bytes),
    Holdings(Holdings),
}

/// The decision of a shard's leader about the history on one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directive {
    pub shard: u16,
    /// The leader's term, and a number that rises whenever other members are to keep the history.
    pub version: (u64, u64),
    pub role: Role,
    /// The voters have the history up to here in segments.
    pub mark: Cutoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The member is to be a voter.
    Keep,
    /// The room may still need what the member has.
    Hold,
    Release,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    pub free_bytes: u64,
    /// One per shard, the directory's first.
    pub shards: Vec<Holding>,
}

/// The durable segments of one shard on one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    pub cutoff: Cutoff,
    /// Their end, which is the highest cutoff that they allow on other members.
    pub end: Cutoff,
    pub bytes: u64,
    /// Version of the directive that the member follows.
    pub follows: (u64, u64),
    /// Older segments are on its disk, and its next snapshot will list them.
    pub has_import: bool,
}

/// The end of a log. Of two logs of a shard, the one with the greater end may hold acknowledged
/// entries that the other lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    pub term: u64,
    /// Number of Raft entries.
    pub length: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    DiskFull,
    /// The member was removed from the room. It cannot come back as the same member.
    Removed,
    /// No member has this id.
    NoSuchMember,
    /// The reason, for the operator of the node.
    Other(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    pub incarnation: Incarnation,
}

/// The members that are alive, as the directory's leader sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveMembers {
    /// The serving incarnation of each member.
    pub incarnations: BTreeMap<u64, Incarnation>,
    /// Members that were heard from recently, whether they serve clients or not.
    pub members: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    pub node: PeerNode,
    pub shards: u16,
    /// The cluster that the node belongs to, if a room has admitted it before.
    pub cluster: Option<u64>,
    /// The node's logs are not empty. A node with a log that is in no membership was removed.
    pub has_log: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Welcome {
    pub cluster: u64,
    /// All nodes of the directory's membership.
    pub members: Vec<(u64, PeerNode)>,
    pub live_members: LiveMembers,
}

impl Welcome {
    pub fn cluster(&self) -> ClusterId {
        ClusterId(self.cluster)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapshotOffer {
    pub meta: ShardMeta,
    pub place: Vec<u8>,
    pub chunks: Vec<ChunkRef>,
    pub state_bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapshotPiece {
    /// `None` for a piece of the state.
    pub chunk: Option<ChunkRef>,
    pub offset: u64,
    pub bytes: Bytes,
}

pub fn encode<T: Serialize>(message: &T) -> Bytes {
    // An append of one chat message fits, and a larger one grows once for each entry at most.
    let space = Vec::with_capacity(512);
    postcard::to_extend(message, space).expect("writing to memory does not fail").into()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    postcard::from_bytes(bytes).map_err(|error| format!("cannot decode a message from another node: {error}"))
}
