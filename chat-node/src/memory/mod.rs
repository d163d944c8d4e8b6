//! Keeps a node within the memory limit of its `cgroup.rs`: `budget.rs` sizes the buffers, and `guard.rs` tells the
//! others when memory runs out anyway. `allocator.rs` has the settings of the allocator.

pub(crate) mod allocator;
pub(crate) mod budget;
mod cgroup;
pub(crate) mod guard;
