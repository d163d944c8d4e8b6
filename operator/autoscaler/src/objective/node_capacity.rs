//! Measures how many clients a node holds. Nodes that are short of memory reject clients before they reach
//! their connection limit.

use std::time::Duration;

use crate::Observation;

/// How long a measurement stays valid. After this time, nodes are assumed to reach their connection limit
/// again.
const MEASUREMENT_TTL: Duration = Duration::from_hours(6);
/// A measurement is used only if it is below this fraction of the connection limit, because a room counts as
/// full slightly before all its slots are taken.
const MAX_MEASURED_FRACTION: f64 = 0.9;

#[derive(Clone, Debug, Default)]
pub(super) struct NodeCapacity(Option<Measurement>);

/// The number of clients per node when the room was last full.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    clients: f64,
    /// The connection limit of a node at that time.
    limit: u32,
    at: Duration,
}

impl NodeCapacity {
    /// Records an observation. `limit` is the configured connection limit of a node.
    pub(super) fn observe(&mut self, observation: &Observation, limit: u32, is_full: bool, now: Duration) {
        if is_full {
            let (nodes, connections) = observation.count_nodes_and_connections();
            self.0 = Some(Measurement { clients: connections as f64 / f64::from(nodes), limit, at: now });
            return;
        }
        self.0.take_if(|measurement| measurement.limit != limit || now - measurement.at > MEASUREMENT_TTL);
        if let Some(measurement) = &mut self.0 {
            let fullest = observation.accepting_nodes().map(|load| load.connections).max().unwrap_or(0);
            measurement.clients = measurement.clients.max(fullest.into());
        }
    }

    /// Returns the number of clients that one node holds if its connection limit is `limit`.
    pub(super) fn clients(&self, limit: u32) -> f64 {
        let limit = f64::from(limit.max(1));
        self.0
            .map(|measurement| measurement.clients)
            .filter(|clients| (1.0..MAX_MEASURED_FRACTION * limit).contains(clients))
            .unwrap_or(limit)
    }
}
