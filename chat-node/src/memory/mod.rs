//! Keeps the process within its cgroup's memory limit.
//!
//! - `cgroup.rs` reads the limit and the current usage.
//! - `budget.rs` derives the buffer sizes from the limit.
//! - `reserve.rs` derives from the size of the state how much memory must stay free.
//! - `monitor.rs` notifies the workers and the connection limiter when memory runs low anyway.
//! - `allocator.rs` configures the allocator.

pub(crate) mod allocator;
pub(crate) mod budget;
mod cgroup;
pub(crate) mod monitor;
pub(crate) mod reserve;
