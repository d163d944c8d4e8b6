//! NetworkPolicies: translates them into the nftables rules of one Kubernetes node, and keeps those
//! up to date.

mod enforce;
mod ruleset;
mod selector;

pub(crate) use enforce::enforce;
pub(crate) use ruleset::TABLE;
pub use ruleset::{ClusterView, ruleset};
