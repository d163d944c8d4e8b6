//! Split history: the voters of a shard store its history, and its learners only the newest segments.
//!
//! Once a second the members exchange what they hold (`exchange.rs`). With that, the leader of each shard sends a
//! *directive*: keep the history, or release it up to a *mark* that all voters have in segments (`leader.rs`). Two rules
//! keep the history on the voters:
//!
//! - A learner gets its vote only after it has answered a directive to keep with a whole copy.
//! - A member drops segments only under a directive to release, and reports them as gone before they are (`disk.rs`).
//!
//! Each node has the option in its own file, since neither rule depends on it.
//!
//! `state.rs` has what a node knows, and `status.rs` what it tells of it. `replicas.rs` reads the segments of other
//! members, and `import.rs` takes those of a backup.

mod disk;
mod exchange;
mod import;
mod leader;
mod replicas;
mod state;
mod status;

pub(crate) use exchange::exchange_holdings;
pub use import::ImportProgress;
pub use replicas::Members;
pub use state::SplitOptions;
pub(crate) use state::State;
