//! Where an experiment runs: on this host, or in a cluster.

use std::time::Duration;

use anyhow::Result;
use clients::endpoints::Endpoints;

use super::{file::Arm, results::Results};

/// Starts rooms, and keeps the results.
pub(crate) trait Place {
    type Room: Room;

    /// Starts the room of an arm, and waits until clients can use it.
    async fn start_room(&self, arm: &Arm) -> Result<Self::Room>;

    /// Tells people what happens.
    async fn progress(&self, text: &str);

    /// Keeps what was measured so far.
    async fn save(&self, results: &Results) -> Result<()>;
}

/// A room that clients talk in.
pub(crate) trait Room {
    /// The addresses that clients connect to. The list follows the room.
    fn endpoints(&self) -> Endpoints;

    /// Looks at all nodes.
    async fn observe(&mut self) -> Result<()>;

    fn nodes(&self) -> Vec<Node>;

    /// Lets the room scale, unless something else does that. `now` is the time since the start.
    async fn scale(&mut self, now: Duration) -> Result<()>;

    /// Names and versions of the programs that run it.
    async fn programs(&self) -> Vec<String>;

    /// Ends so many nodes without a warning. Others replace them. Returns false if one could only be stopped.
    async fn kill(&mut self, nodes: u32) -> Result<bool>;

    /// Ends the room, and waits until its nodes are gone.
    async fn end(self) -> Result<()>;
}

/// A node at one moment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) connections: u32,
    pub(crate) serves: bool,
}
