//! Determines whether rejected clients mean that the whole room is full, or only individual nodes.

/// A room counts as full if at most this percentage of its connection slots is free, because most connection
/// attempts then reach a full node.
const FULL_ROOM_MAX_FREE_PERCENT: u64 = 5;

/// How much of a room is full and rejecting new clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saturation {
    /// No node is rejecting clients.
    NoNodes,
    /// Some nodes are rejecting clients, but others have capacity. A rejected client can connect by retrying.
    SomeNodes,
    /// The whole room is full. An unknown number of clients is waiting to connect.
    WholeRoom,
}

impl Saturation {
    /// Computes a room's saturation from one `(connections, is_rejecting)` pair per serving node.
    ///
    /// A node that rejects clients counts as full even below `max_connections`, because it may be short of
    /// memory.
    pub fn from_nodes(nodes: impl Iterator<Item = (u32, bool)> + Clone, max_connections: u32) -> Self {
        if !nodes.clone().any(|(_, is_rejecting)| is_rejecting) {
            return Self::NoNodes;
        }
        let (mut taken, mut free) = (0, 0);
        for (connections, is_rejecting) in nodes {
            taken += u64::from(connections);
            free += if is_rejecting { 0 } else { u64::from(max_connections.saturating_sub(connections)) };
        }
        let is_full = free * 100 <= (taken + free) * FULL_ROOM_MAX_FREE_PERCENT;
        if is_full { Self::WholeRoom } else { Self::SomeNodes }
    }
}
