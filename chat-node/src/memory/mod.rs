//! Keeps the process within its cgroup's memory limit.
//!
//! - `cgroup.rs` reads the limit and the current usage.
//! - `budget.rs` derives the buffer sizes from the limit.
//! - `monitor.rs` notifies the workers and the connection limiter when memory runs low anyway.
//! - `allocator.rs` configures the allocator.

pub(crate) mod allocator;
pub(crate) mod budget;
mod cgroup;
pub(crate) mod monitor;
