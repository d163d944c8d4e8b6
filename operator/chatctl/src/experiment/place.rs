//! Where an experiment runs: on this host, or in a cluster.

use std::time::Duration;

use anyhow::Result;
use clients::endpoints::Endpoints;
use elasticity::sample::Node;

use super::{results::Results, scaling::Trial};

/// Starts rooms, and keeps the results.
pub(crate) trait Place {
    type Room: Room;

    /// Starts the room of an arm, and waits until clients can use it.
    async fn start_room(&self, trial: &Trial<'_>) -> Result<Self::Room>;

    /// Tells people what happens.
    async fn progress(&self, text: &str);

    /// Keeps what was measured so far.
    async fn save(&self, results: &Results) -> Result<()>;
}

/// A room that clients talk in.
pub(crate) trait Room {
    /// The addresses that clients connect to. The list follows the room.
    fn endpoints(&self) -> Endpoints;

    /// Lets an autoscaler of the cluster begin, and reports what it waits for meanwhile.
    async fn begin(&mut self, progress: impl AsyncFn(&str)) -> Result<()>;

    /// Looks at all nodes.
    async fn observe(&mut self) -> Result<()>;

    fn nodes(&self) -> Vec<Node>;

    /// Number of nodes that the room is to have.
    fn replicas(&self) -> u32;

    /// Lets the room scale, unless something else does that. `now` is the time since the start.
    async fn scale(&mut self, now: Duration) -> Result<()>;

    /// Names and versions of the programs that run it.
    async fn programs(&self) -> Vec<String>;

    /// Ends so many nodes without a warning. Others replace them. Returns false if one could only be stopped.
    async fn kill(&mut self, nodes: u32) -> Result<bool>;

    /// Ends the room, and waits until its nodes are gone.
    async fn end(self) -> Result<()>;
}
