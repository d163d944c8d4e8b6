//! `ChatRoom.status`: the state of the room, for users and tools.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DataLoss, LastBackup, RestoreResult, RoomData, ScalingDecision};

/// Observed state of the chat service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ChatRoomStatus {
    /// Generation of the spec that this status describes.
    pub observed_generation: i64,

    /// Its schema is computed from all other fields, and only the API server fills it.
    #[serde(skip_serializing)]
    #[schemars(skip)]
    pub crd_revisions: super::CrdRevisions,

    /// State of the room in one word, such as Serving, Starting, Rolling, ReadOnly,
    /// InvalidSpec or Paused.
    pub summary: String,

    /// What the room is waiting for and where to look, or where clients can connect if all is well.
    pub message: String,

    /// Where the log is stored: stateful or stateless.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,

    /// Number of nodes, without those that are being stopped (for `kubectl scale` and autoscalers).
    pub replicas: i32,

    /// Number of nodes that are being stopped and are moving their clients to other nodes.
    pub terminating_replicas: i32,

    /// Label selector of the nodes' pods (for autoscalers).
    pub selector: String,

    /// Number of nodes on which clients can join channels and send messages.
    pub ready_replicas: i32,

    /// Number of open client connections. Updated when it has changed by a tenth, at most every
    /// 30 seconds.
    pub connections: u32,

    /// When the connection counters were last updated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub counters_at: Option<Time>,

    /// The last decision of the built-in autoscaler.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<ScalingDecision>,

    /// Version of the nodes; several versions while the nodes differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// Feature level of the room's log: images that only know lower levels cannot read it. See
    /// spec.node.featureLevel.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u16>,

    /// Minimum for `spec.mode.stateful.storage.size`, given by the existing volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_size: Option<String>,

    /// Identity of the earlier room that this one continues, if it adopted that room's objects. To
    /// continue this room elsewhere, set the annotation chatroom.dev/identity of the new ChatRoom to
    /// this value, or to this room's uid if it is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,

    /// The member that bootstraps a stateful room. Present from the decision until a node reports
    /// that the bootstrap is done.
    #[serde(rename = "founding", skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,

    /// Identity of the stateful room that the nodes' volumes hold. Present once the room is
    /// bootstrapped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterIdentity>,

    /// What the operator recognises the room's data by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<RoomData>,

    /// Data that the room has lost. Present until it is back, or the loss is accepted: see the condition DataLost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_loss: Option<DataLoss>,

    /// One entry for each node.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["pod"]))]
    pub nodes: Vec<NodeRow>,

    /// What the room guarantees, as declared and as it holds right now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guarantees: Option<Guarantees>,

    /// The last failover: shards of a stateful room lost their leader, and other nodes took over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failover: Option<Failover>,

    /// The newest backup that was verified and stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<LastBackup>,

    /// When the next scheduled backup starts. Missing while none will.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_backup_at: Option<Time>,

    /// When BackedUp turns False, unless a newer backup is stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_deadline: Option<Time>,

    /// Result of `spec.restore`. Once this is present, nothing is restored any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreResult>,

    /// Size of the history, as the nodes last reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,

    /// Data that is deleted when its grace period ends, unless the change that dropped it is undone. At most 100,
    /// by deadline.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pending_deletions: Vec<PendingDeletion>,

    /// Ready and RolledOut are always present, StoreReachable in stateless rooms, BackedUp and Restored
    /// with their parts of the spec; Reconciling, Stalled, ScalingLimited, FailoverLimited,
    /// AutoscalerConflict, SettingsIgnored, SignInUnrestricted, AccountsInvalid, DeletionPending,
    /// HistoryLimited, RetentionHeld, VolumeDeleted and DataLost only while they are true.
    /// With `spec.hibernated`, Hibernated is present, and replaces Ready once it is true.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// Size of a room's history. A message counts with its names and tags, and 160 bytes more.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct History {
    /// Rounded up, such as 120Mi.
    pub size: String,
    /// The limit that is in force.
    pub max_size: String,
    /// The part that each node stores, while history is split.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeHistory>,
}

/// The history on the volume of one node. Sizes are after compression, and rounded up.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeHistory {
    /// Name of its pod.
    pub name: String,
    /// Size of its segments, such as 120Mi.
    pub size: String,
    /// The shards of which it has all history.
    pub shards: Vec<u16>,
    /// The shards whose history it is copying.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copying: Vec<u16>,
    /// The size of what it has yet to copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining: Option<String>,
}

/// The member that bootstraps a room. It is recorded here before it receives the request, so that
/// no other member ever does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Bootstrap {
    /// Member ID, which is stored on the member's volume.
    pub member: String,
}

/// Data that waits for its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PendingDeletion {
    /// Account (its entry in the Secret is missing or blank), ReplacedAccount (a new entry has taken its name),
    /// Channel (no longer declared), or History (a limit was lowered).
    pub kind: String,

    /// Name of the account or channel. For History, the limits that are still in force.
    pub name: String,

    /// End of the grace period.
    pub delete_at: Time,

    /// Value for the annotation chatroom.dev/delete-now, which deletes the data at once.
    pub id: String,
}

/// Identity of a room as stored on its volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterIdentity {
    /// Random ID, drawn when the room is bootstrapped, and again at an unsafe recovery.
    pub id: String,
}

/// A node as the operator sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeRow {
    /// Name of the node's pod.
    pub pod: String,

    /// State of the node.
    pub state: MemberState,

    /// Member ID. In a stateful room it is stored on the volume, so a different ID means a
    /// different, or an emptied, volume; in a stateless room the node gets a new one at every
    /// start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,

    /// Membership among the nodes that keep the log; only in a stateful room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Membership>,

    /// Number of shards that the node leads, including the directory (shard 0); only in a stateful
    /// room.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leads: Option<u16>,

    /// Version of the node's binary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// Number of open client connections of the node.
    #[serde(default)]
    pub connections: u32,

    /// Why the node is not serving; empty if it is.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// State of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberState {
    /// The pod is not running yet, or the operator cannot reach the node.
    Unknown,
    /// The node is reading its log.
    Recovering,
    /// Clients can join channels and send messages.
    Serving,
    /// Clients can read but not write; `reason` says why.
    ReadOnly,
    /// The node is moving its clients to other nodes.
    Draining,
}

/// Membership of a node among the nodes that keep the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Membership {
    /// The node's volume is empty, and the node has not been admitted to the room yet.
    Waiting,
    /// The node is admitted and is copying the data of the others.
    Joining,
    Member,
    /// The node is handing its shards to others.
    Leaving,
    /// The node is no longer a member.
    Removed,
}

impl From<contract::status::Membership> for Membership {
    fn from(membership: contract::status::Membership) -> Self {
        use contract::status::Membership as Node;
        match membership {
            Node::Waiting => Self::Waiting,
            Node::Joining => Self::Joining,
            Node::Member => Self::Member,
            Node::Leaving => Self::Leaving,
            Node::Removed => Self::Removed,
        }
    }
}

/// A failover: shards lost the node that led them, and other nodes took over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Failover {
    /// Node that led the shards before.
    pub from: String,

    /// When all these shards had a new leader.
    pub at: Time,

    /// The shards. Shard 0 is the directory: users, sessions and nodes.
    pub shards: Vec<u16>,

    /// Longest time that one of the shards accepted no messages: from when the old leader was last
    /// heard from until the new one led.
    pub leaderless_milliseconds: u64,
}

/// What the room guarantees, as declared and as it holds right now.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Guarantees {
    /// TotalPerChannel: everybody sees the messages of a channel in the same order.
    pub order: Order,

    /// The guarantee for a message whose sender has seen the acknowledgement. Missing until a node
    /// has reported the durability of its store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,

    /// Failures that the chat survives without an interruption: failures of nodes, or, in a
    /// stateful room, of the Kubernetes nodes that they run on, since a failed Kubernetes node
    /// takes all its chat nodes with it.
    pub tolerates: Tolerates,

    /// Since when the room tolerates fewer failures than declared, or none because no node is
    /// serving. Missing while all is well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redundancy_lost_since: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Order {
    TotalPerChannel,
}

/// Guarantees for a message whose sender has seen the acknowledgement, from the weakest to the
/// strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum Durability {
    /// Only in the store's memory.
    Memory,
    /// On a disk within about a second.
    BestEffort,
    /// On the disk of one host.
    LocalFsync,
    /// On the disks of a majority of the nodes that keep the shard.
    QuorumFsync,
}

impl From<contract::status::Durability> for Durability {
    fn from(durability: contract::status::Durability) -> Self {
        use contract::status::Durability as Node;
        match durability {
            Node::Memory => Self::Memory,
            Node::BestEffort => Self::BestEffort,
            Node::LocalFsync => Self::LocalFsync,
            Node::QuorumFsync => Self::QuorumFsync,
        }
    }
}

/// Number of simultaneous failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tolerates {
    /// As the spec declares it.
    pub declared: i32,

    /// As it holds right now. Missing while no node is serving, or while a shard has no leader that
    /// the operator can confirm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub now: Option<i32>,
}
