//! Code shared by the `chatctl` and `kubectl-chatroom` binaries.

pub mod plugin;
