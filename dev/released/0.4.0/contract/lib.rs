//! The interface between the operator and the chat node: the node's configuration file, environment
//! and exit codes, the admin API and the metric names.
//!
//! Types, constants, wording, and the rules that both must follow. The operator writes [`config::NodeConfig`] into a ConfigMap and reads
//! [`status::NodeStatus`]; the node does the opposite. Neither binary depends on anything else of the other.
//!
//! - The file: `config.rs`, with `chat.rs`, `listeners.rs`, `connection_limits.rs`, `ports.rs`,
//!   `sign_in_rules.rs`, `history_size.rs` and the `ranges.rs` of its numbers.
//! - Reading it: `text.rs`, `duration.rs`, `known_keys.rs`, and `yaml.rs`, which explains mistakes.
//! - A running node: `process.rs`, `status.rs`, `metrics.rs`, `feature_level.rs`, `deletion.rs`.
//! - Split history: `split_history.rs`, and the `even_placement.rs` of its shards.
//! - Backups: `backup.rs`, and `age_keys.rs` for their encryption.

pub mod age_keys;
pub mod backup;
mod chat;
pub mod config;
mod connection_limits;
pub mod deletion;
pub mod duration;
pub mod even_placement;
pub mod feature_level;
pub mod history_size;
mod known_keys;
mod listeners;
pub mod metrics;
pub mod ports;
pub mod process;
pub mod ranges;
pub mod sign_in_rules;
pub mod split_history;
pub mod status;
pub mod text;
#[cfg(feature = "yaml")]
pub mod yaml;
