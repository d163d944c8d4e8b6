//! Whether refused clients mean that a room is full, or only that they met a full node.

/// A room with fewer free places than one of so many is full: most attempts to connect then meet a full node.
const PLACES_PER_FREE_ONE: u64 = 20;

/// Who refuses clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusals {
    Nobody,
    /// Others have places, which a refused client finds with its next attempts.
    SomeNodes,
    /// Clients wait outside, and nobody knows how many.
    Room,
}

impl Refusals {
    /// Takes the connections of each node that serves, and whether it refuses clients. One that does has no free
    /// place, however few clients it has: its memory may be the limit.
    pub fn of(nodes: impl Iterator<Item = (u32, bool)> + Clone, max_connections: u32) -> Self {
        if !nodes.clone().any(|(_, refuses)| refuses) {
            return Self::Nobody;
        }
        let (mut taken, mut free) = (0, 0);
        for (connections, refuses) in nodes {
            taken += u64::from(connections);
            free += if refuses { 0 } else { u64::from(max_connections.saturating_sub(connections)) };
        }
        if free * PLACES_PER_FREE_ONE <= taken + free { Self::Room } else { Self::SomeNodes }
    }
}
