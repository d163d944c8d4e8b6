//! Tests of Raft within one process, over real sockets and data directories.

// The futures of openraft are nested deeply.
#![recursion_limit = "256"]

mod data_dir_recovery;
mod peers;
mod room;
mod snapshot_transfer;
mod stalling_disk;
mod storage;
