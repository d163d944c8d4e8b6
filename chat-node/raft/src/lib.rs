//! A log that the chat nodes of a room replicate with Raft. Each shard is a Raft group. All groups of a node
//! share one write-ahead log and one connection to each peer.
//!
//! The modules are listed from the bottom up. Each imports only from the modules before it.
//! - Types: [`runtime`] and [`types`] configure openraft, and [`threads`] runs blocking disk work. [`admin`]
//!   defines the types of the admin API, [`messages`] the requests and responses between nodes, and [`wire`]
//!   the wire format of Raft's RPCs. [`placement`] computes which members should vote in a group.
//! - Storage: [`record`] encodes Raft's entries, and [`journal`] is the thread that writes them.
//!   [`group_log`] and [`state_machine`] implement openraft's storage traits. [`data_dir`] recovers the
//!   stored data at startup.
//! - Network: [`peers`] manages the connections between nodes. [`snapshot_transfer`] and [`network`] send
//!   Raft's RPCs, and [`pacing`] decides when appends are sent.
//! - Node: [`live_members`] tracks which members are alive, `leader_history` measures failovers, and
//!   `unsafe_recovery_state` tracks whether an unsafe recovery is possible or requested. [`node`] holds this
//!   state and a [`group`] for each shard. [`request_handler`] handles the requests of peers.
//! - Leader client: `leader_client` sends requests to the leader of a group.
//! - Tasks: `timer` drives all groups, and `heartbeats` decides when a leader sends heartbeats. `purge`
//!   compacts the logs. [`voter_rebalancing`] moves the voters of a group towards its placement.
//!   [`fast_election`] replaces a leader whose process died, and `leader_changes` records elections.
//!   `room_clock` compares the clocks of the members. `rollback_protection` restricts the votes of a member that
//!   lost acknowledged entries. [`split_history`] decides which members store the history of a shard, and
//!   lets members read history from each other. [`unsafe_recovery`] continues a room after most disks of a
//!   shard are lost.
//! - Interface: [`store`] is what the rest of the chat node appends to and reads from. [`control`] serves
//!   admin requests and the status. [`open`] turns a data directory into a running member of a room.
//!
//! To the rest of the chat node, this crate is another shared store, like Valkey. [`chat_log::shared`] runs
//! it, so the append pipeline, retries and the delivery to workers use the same code.
//!
//! A member leaves the room in these steps:
//! 1. The leader of the directory shard marks the member as leaving.
//! 2. The leaders of all groups replace the member as a voter.
//! 3. Once these changes are committed, the node moves its clients to other nodes and exits. Until then, the
//!    other members may need its vote.
//! 4. The groups remove the member, the directory shard last. If the node starts again, it learns that it was
//!    removed, deletes its data, and joins as a new member.

pub mod admin;
pub mod control;
pub mod data_dir;
pub mod fast_election;
pub mod group;
pub mod group_log;
mod heartbeats;
pub mod journal;
mod leader_changes;
mod leader_client;
mod leader_history;
pub mod live_members;
pub mod messages;
pub mod network;
pub mod node;
pub mod open;
pub mod pacing;
pub mod peers;
pub mod placement;
mod purge;
pub mod record;
pub mod request_handler;
mod rollback_protection;
mod room_clock;
pub mod runtime;
pub mod snapshot_transfer;
pub mod split_history;
pub mod state_machine;
pub mod store;
pub mod threads;
mod timer;
pub mod types;
pub mod unsafe_recovery;
mod unsafe_recovery_state;
pub mod voter_rebalancing;
pub mod wire;
