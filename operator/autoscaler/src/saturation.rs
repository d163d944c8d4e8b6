//! Determines whether rejected clients mean that the whole room is full, or only individual nodes.

/// A room counts as full if at most one in this many connection slots is free (5%). Most connection attempts
/// then reach a full node.
const FULL_ROOM_SLOTS_PER_FREE_SLOT: u64 = 20;

/// How much of a room is at capacity and rejecting clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Saturation {
    /// No node is rejecting clients.
    NoNodes,
    /// Some nodes are rejecting clients, but other nodes have capacity, so a rejected client can connect by
    /// retrying.
    SomeNodes,
    /// The whole room is full. An unknown number of clients is waiting to connect.
    WholeRoom,
}

impl Saturation {
    /// Classifies a room from one `(connections, is_rejecting)` pair per serving node.
    ///
    /// A node that rejects clients counts as having no free slots even below `max_connections`, because it
    /// may be limited by memory.
    pub fn from_nodes(nodes: impl Iterator<Item = (u32, bool)> + Clone, max_connections: u32) -> Self {
        if !nodes.clone().any(|(_, is_rejecting)| is_rejecting) {
            return Self::NoNodes;
        }
        let (mut taken, mut free) = (0, 0);
        for (connections, is_rejecting) in nodes {
            taken += u64::from(connections);
            free += if is_rejecting { 0 } else { u64::from(max_connections.saturating_sub(connections)) };
        }
        if free * FULL_ROOM_SLOTS_PER_FREE_SLOT <= taken + free { Self::WholeRoom } else { Self::SomeNodes }
    }
}
