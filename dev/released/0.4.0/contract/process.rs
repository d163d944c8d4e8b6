//! How the operator starts the process of a node, and what its end means: environment variables and
//! exit codes.

/// Overrides `log.raft.name`.
pub const NAME_VARIABLE: &str = "CHAT_NODE_NAME";
/// Overrides `log.raft.advertise`.
pub const ADVERTISE_VARIABLE: &str = "CHAT_NODE_ADVERTISE";
/// Overrides `log.raft.domains.host`.
pub const HOST_VARIABLE: &str = "CHAT_NODE_HOST";
/// Overrides `log.raft.domains.zone`.
pub const ZONE_VARIABLE: &str = "CHAT_NODE_ZONE";
/// Replaces `0.0.0.0` in the listeners of the configuration file. With `::` a node listens on all
/// IPv4 and IPv6 addresses, while older versions, which ignore the variable, can still use the file
/// where the kernel has no IPv6.
pub const ANY_ADDRESS_VARIABLE: &str = "CHAT_ANY_ADDRESS";
/// If it is set, the node has the route [`CRASH`](super::status::CRASH). Experiments set it in `podTemplate`, where
/// names that begin with `CHAT_` are refused.
pub const MAY_CRASH_VARIABLE: &str = "EXPERIMENT_MAY_CRASH";

/// Exit code of a node that cannot use its configuration, which includes its store. The message on
/// stderr names the file and the key.
pub const BAD_CONFIGURATION: u8 = 2;
