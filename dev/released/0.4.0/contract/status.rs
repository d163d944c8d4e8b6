//! The admin API of a chat node: paths and JSON bodies.

use serde::{Deserialize, Serialize};

use super::{
    deletion::PendingDeletions,
    history_size::HistorySize,
    split_history::{StoredHistory, name_shards},
};

/// The reason of a node that is read-only although its log would accept writes.
pub const OUT_OF_MEMORY: &str = "this node is out of memory: an administrator should raise its memory limit";

/// 200 while the node's event loops and its storage thread are running; says nothing about quorum.
pub const LIVEZ: &str = "/livez";
/// 200 when clients can join and talk on this node; otherwise 503 with a reason in the body.
pub const READYZ: &str = "/readyz";
/// Prometheus text format.
pub const METRICS: &str = "/metrics";
/// POST: the process ends at once, without an answer, as if it was killed. For experiments: Kubernetes cannot end a
/// container without a SIGTERM. Exists only with [`MAY_CRASH_VARIABLE`](super::process::MAY_CRASH_VARIABLE).
pub const CRASH: &str = "/crash";
/// [`NodeStatus`] as JSON. With `?watch`, one JSON document per line: immediately, after every
/// change, and at least every second.
pub const STATUS: &str = "/v1/status";
/// POST [`BootstrapRequest`]: bootstraps the room on this node, whose data directory must be empty.
/// Nodes that start later ask this one to let them join. 202 when the bootstrap starts, 200 when it
/// was already done, otherwise 409 with a reason. Call it only once for each room: a second
/// bootstrap creates a second room.
pub const BOOTSTRAP: &str = "/v1/found";
/// DELETE `/v1/members/ID` (hexadecimal): the member hands its shards over to others, then leaves
/// the cluster. 202 when the removal is accepted, 200 when it was accepted before, 404 when there
/// is no such member, 409 when it is the last one that stays, or the others cannot take over its history.
/// [`Cluster::members`] shows when it is
/// done. Any node accepts the request. The member serves clients until its votes are handed over,
/// which needs a majority of the members that stay.
pub const MEMBERS: &str = "/v1/members/";
/// POST, without a body: this node transfers the leadership of its shards to other members, and
/// gets none back for half a minute. 200 when it leads no shard that has another voter, 503 when no
/// other member takes over.
pub const TRANSFER_LEADER: &str = "/v1/transfer-leader";

/// POST [`UnsafeRecoveryRequest`], when most disks of a shard are permanently lost: the member
/// continues alone with the data it holds, as a new cluster. It restarts its process by itself to
/// do so. [`Cluster::loss`] shows beforehand what will be lost. 202 when the recovery is accepted,
/// 200 when it was accepted before. 409 with a reason when no shard has lost its majority, when
/// another member holds more, or when the body names another member or cluster.
pub const UNSAFE_RECOVERY: &str = "/v1/rescue";

/// POST [`MoveClientsRequest`]: this node sends clients to other nodes. Only those that can resume
/// are moved, since they lose nothing. 202 with no body; the status shows the effect.
pub const MOVE_CLIENTS: &str = "/v1/move-clients";

/// POST [`HibernateRequest`]: all nodes of the room are about to be stopped. If this node gets its signal in time,
/// it tells its clients so instead of sending them to other nodes, and transfers no leadership. 202.
pub const HIBERNATE: &str = "/v1/hibernate";

/// Body of [`HIBERNATE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HibernateRequest {
    /// A later signal is an ordinary one, since the hibernation may have been called off.
    pub within_seconds: u32,
}

/// Body of [`MOVE_CLIENTS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MoveClientsRequest {
    /// How many of the [`NodeStatus::movable`] clients may stay.
    pub keep: u32,
    /// How many are moved each second at most.
    pub per_second: u32,
}

/// Body of [`BOOTSTRAP`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BootstrapRequest {
    /// The member to bootstrap, as in its status. If the node has a different disk by now, the
    /// request is refused.
    pub member: String,
}

/// Body of [`UNSAFE_RECOVERY`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UnsafeRecoveryRequest {
    /// The member that continues, as in its status.
    pub member: String,
    /// The [`Cluster::id`] of the cluster to abandon, with all data on the other disks. A request
    /// that is repeated later names an old cluster and has no effect.
    #[serde(rename = "givesUp")]
    pub abandoned_cluster: String,
}

/// The status of a node, as it sees itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// Version of the program.
    pub version: String,
    /// Random number, hexadecimal. On a node that stores its log on its own disk it is in the data
    /// directory, so that another number means another or an emptied disk. Otherwise every process
    /// has its own. Empty until the log is open.
    pub member: String,
    pub state: NodeState,
    /// Readable reason for `state`; empty while serving.
    pub reason: String,
    /// Open client connections, whether registered or not.
    pub connections: u32,
    /// Whether the node has just refused connections because it is full, and still is nearly so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_overrun: bool,
    /// Connections whose clients can continue on another node without losing anything. Absent while a
    /// crowd is connecting, when nobody should move, and on nodes that do not know [`MOVE_CLIENTS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub movable: Option<u32>,
    /// Messages delivered to clients per second, averaged over the last seconds. Absent on nodes that
    /// do not measure it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliveries_per_second: Option<u32>,
    /// CPU that the node uses, in thousandths of a core, averaged over the last seconds; 0 while it
    /// starts. Absent on nodes that do not measure it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_millicores: Option<u32>,
    /// How late the node is for what its clients send, 99 of 100 times, because it is busy or gets no CPU; 0
    /// while it starts. Absent on nodes that do not measure it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_milliseconds: Option<u32>,
    /// Sessions that are connected or can still be resumed.
    pub sessions: u32,
    /// Sessions without a connection that can still be resumed.
    pub detached: u32,
    pub users: u32,
    pub channels: u32,
    /// The newest revision of the chat settings that all shards have applied.
    pub settings_revision: u64,
    /// The `revision` of the configuration file that the node runs with, or 0. Missing for versions that read the file
    /// only when they start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_revision: Option<u64>,
    /// Feature level of the log: programs that do not support it cannot read the log. 0 at the
    /// beginning.
    #[serde(default)]
    pub feature_level: u16,
    /// Identifies the room's data, hexadecimal. It stays through failovers and restores; an empty log gets another
    /// one. Absent below feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_id: Option<String>,
    /// The guarantee that an acknowledgement of this node gives.
    pub durability: Durability,
    /// The data that may be lost although it was acknowledged, and what to change so that it is not. Absent if
    /// nothing is left to improve, and on nodes that do not know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability_caveat: Option<String>,
    /// Absent until the node has read its log, and on nodes that do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<HistorySize>,
    /// Absent if nothing waits for its deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_deletions: Option<Box<PendingDeletions>>,
    /// Absent without `accounts.directory`, until the node has read it, and on nodes that do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_accounts: Option<Box<ManagedAccountsStatus>>,
    pub shards: Vec<ShardStatus>,
    /// Clients that still have to be moved to other nodes while draining.
    pub draining_remaining: u32,
    /// The nodes that store the log of a room with a `raft` log, as this node knows them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Cluster>,
}

/// The entries of managed accounts, as this node has read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ManagedAccountsStatus {
    pub usable: u32,
    pub unusable: u32,
    /// The first of those that are unusable.
    pub problems: Vec<EntryProblem>,
    /// Whether no entry is usable, and the room has no account that anything signs in to.
    pub is_locked_out: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EntryProblem {
    /// Name of the file; `.` for the directory itself.
    pub entry: String,
    /// Cause and remedy. It never has the content of the file.
    pub problem: String,
}

/// The Raft cluster of a room.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cluster {
    /// Random number that identifies the cluster, hexadecimal; empty until this node belongs to it.
    pub id: String,
    pub membership: Membership,
    /// All nodes in the committed membership of the directory, ordered by ID.
    pub members: Vec<Member>,
    /// All shards, the directory first.
    pub groups: Vec<Group>,
    /// Number of node failures that the room is to tolerate, as its nodes have agreed on it. Absent
    /// until the node has read it from the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerate: Option<u16>,
    /// Present while most voters of a shard do not answer this node, however long that lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Box<QuorumLoss>>,
    /// Absent if this node keeps all history, as do the others as far as it knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Box<StoredHistory>>,
}

/// The data that would be lost if a member continued alone, because the members that do not answer
/// never come back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QuorumLoss {
    /// IDs of the members that do not answer.
    pub silent: Vec<String>,
    /// ID of a member that answers and holds more data: it should continue instead of this one.
    /// Empty when there is none.
    pub better: String,
    /// The shards that have lost the majority of their voters. The others lose no data.
    pub shards: Vec<ShardLoss>,
    /// Shards whose history this member lacks, and which a member that answers will bring along.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history_elsewhere: Vec<u16>,
    /// Shards whose older history no member that answers has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history_lost: Vec<u16>,
}

/// This member's data of a shard that has lost the majority of its voters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardLoss {
    pub shard: u16,
    /// Time of its last entry, in milliseconds since 1970; 0 when its log holds no entry. Anything
    /// that other members acknowledged later is missing here; this member cannot know whether there
    /// was anything.
    pub last_ms: u64,
}

impl QuorumLoss {
    /// Describes what may be lost, shard by shard; `time` formats milliseconds since 1970.
    pub fn describe(&self, time: impl Fn(u64) -> String) -> String {
        let of_shard = |loss: &ShardLoss| {
            let name = if loss.shard == 0 { "directory".to_owned() } else { format!("shard {}", loss.shard) };
            match loss.last_ms {
                0 => format!("{name}: everything that its last snapshot does not cover, if it has one"),
                last_ms => format!("{name}: everything acknowledged after {}", time(last_ms)),
            }
        };
        let history = [
            (&self.history_lost, "the older history, which no node that answers has"),
            (
                &self.history_elsewhere,
                "the older history if the other nodes' disks are emptied, so keep them",
            ),
        ];
        let history = history.into_iter().filter(|(shards, _)| !shards.is_empty());
        let history = history.map(|(shards, what)| format!("{}: {what}", name_shards(shards)));
        self.shards.iter().map(of_shard).chain(history).collect::<Vec<_>>().join("; ")
    }
}

/// The role of a node in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Membership {
    /// The data directory is empty, and no cluster has admitted the node. Or the data directory was
    /// not opened yet: then the status has no member ID.
    #[default]
    Waiting,
    /// The node was admitted and is copying data from the other members.
    Joining,
    Member,
    /// The node is handing its shards over to other members.
    Leaving,
    /// The node no longer belongs to the cluster, and the contents of its data directory are
    /// useless.
    Removed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// As in [`NodeStatus::member`].
    pub id: String,
    pub name: String,
    /// `HOST:PORT` of its peer listener.
    pub address: String,
    pub host: String,
    pub zone: String,
    pub leaving: bool,
    /// Whether the directory's leader received a heartbeat recently. Determined by that leader;
    /// other members repeat its latest result.
    pub alive: bool,
}

/// A shard and the members that store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Group {
    pub shard: u16,
    /// ID of the leader, as far as this node knows; empty when it knows of none.
    pub leader: String,
    pub term: u64,
    /// IDs of the voters. A new one is among the learners until the change is complete.
    pub voters: Vec<String>,
    /// IDs of the members that follow the shard without a vote.
    pub learners: Vec<String>,
    /// IDs of the voters and learners that have all, or nearly all, committed entries. Only known
    /// to the leader; empty elsewhere.
    pub current: Vec<String>,
    /// How this member became the leader, if the previous leader was lost. Only known to the
    /// leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<Failover>,
}

/// A change of leader after the previous one was lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failover {
    /// ID of the previous leader.
    pub from: String,
    /// When the new leader took over, in milliseconds since 1970.
    pub at_ms: u64,
    /// Milliseconds from the last message of the previous leader to the takeover.
    pub leaderless_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    /// Reading its log; accepts no clients yet.
    Recovering,
    /// Clients can join and talk.
    Serving,
    /// Clients can read but not write; `reason` says why.
    ReadOnly,
    /// Clients are being moved to other nodes.
    Draining,
}

/// The guarantee that an acknowledged message has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Durability {
    Memory,
    BestEffort,
    /// Synced to the disk of one node.
    LocalFsync,
    /// Synced to the disks of a majority.
    QuorumFsync,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardStatus {
    /// 0 is the directory.
    pub shard: u16,
    /// Last applied entry.
    pub index: u64,
    /// Position of the last event.
    pub position: u64,
    /// Last entry that a snapshot on disk covers.
    pub snapshot_index: u64,
}
