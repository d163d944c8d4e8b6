//! A log that the nodes of a room replicate themselves. Each shard is a Raft group; all groups of a
//! node share one write-ahead log and one connection to each other node.
//!
//! From the bottom up, each module importing only from those before it:
//! - Types: [`runtime`] and [`types`] configure Raft, [`threads`] is where blocking disk work runs.
//!   [`admin`] has the types of the admin API, [`messages`] the requests and answers between nodes,
//!   and [`wire`] those of Raft among them.
//!   [`placement`] computes which members should vote in a group.
//! - Storage: [`record`] encodes Raft's entries, [`journal`] is the thread that writes them.
//!   [`group_log`] and [`state_machine`] are a group's storage as Raft sees it. [`data_dir`] reads
//!   all of it at startup.
//! - Network: [`peers`] are the connections between nodes. [`snapshot_transfer`] and [`network`]
//!   carry Raft's own messages, and [`pacing`] decides when.
//! - Node: [`live_members`] tracks which members are alive, `leader_history` how long a shard was
//!   without a leader, `unsafe_recovery_state` whether an unsafe recovery is possible or requested.
//!   [`node`] holds all of that and a [`group`] for each shard, [`request_handler`] answers the other nodes.
//! - Leader client: `leader_client` sends requests to the leader of a group.
//! - Tasks: `timer` drives all groups, at the pace that `heartbeats` decides. `purge` shortens their logs.
//!   [`voter_rebalancing`] changes the voters of a group to those of its placement.
//!   [`fast_election`] replaces a leader whose process died, `leader_changes` records elections,
//!   `room_clock` compares the clocks of the members,
//!   `acknowledged` keeps a member that forgot entries from voting.
//!   [`split_history`] decides which members store the history of a shard, and lets them read each other's.
//!   [`unsafe_recovery`] continues a room after most disks of a shard are lost.
//! - Interface: [`store`] is what the rest of the program appends to and reads from, [`control`]
//!   serves admin requests and the status. [`open`] turns a data directory into a running member of
//!   a room.
//!
//! To the rest of the program this is one more shared store, like Valkey: [`chat_log::shared`] runs
//! it, so the append pipeline, retries and the delivery to workers are the same code.
//!
//! A member leaves the room in this order:
//! 1. The directory's leader marks it as leaving.
//! 2. The leaders of all groups give its votes to other members.
//! 3. Once these changes are committed, the node moves its clients to other nodes and ends. Until
//!    then the other members may need its vote.
//! 4. The groups remove it, the directory last. If the node starts again, it learns that it was
//!    removed, deletes its data, and joins as a new member.

mod acknowledged;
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
