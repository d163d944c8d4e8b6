//! The state of a room in one second.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

/// The numbers of the whole room. They describe the time since the sample before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Totals {
    pub seconds: f64,
    /// Clients that want to chat.
    pub clients: u32,
    /// Clients that have a connection.
    pub connected: u32,
    /// Nodes that serve, and all that run.
    pub serving: u32,
    pub running: u32,
    /// Delays of the acknowledgements; 0 if there were none.
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// Cores that the process with the clients used.
    #[serde(default)]
    pub clients_cpu: f64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sample {
    #[serde(flatten)]
    pub totals: Totals,
    /// Connections of each node.
    pub nodes: BTreeMap<Arc<str>, u32>,
}

/// A node at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub name: Arc<str>,
    pub connections: u32,
    pub serves: bool,
}

impl Totals {
    pub fn waiting(&self) -> u32 {
        self.clients.saturating_sub(self.connected)
    }

    /// Nodes that the clients need, if each accepts so many.
    pub fn needed(&self, capacity: u32) -> u32 {
        self.clients.div_ceil(capacity.max(1))
    }

    /// Whether this one stands for a time in which the other one was taken too: it has more waiting clients, or
    /// else a longer delay, or else more clients.
    pub fn is_worse_than(&self, other: &Self) -> bool {
        (self.waiting(), self.p99_ms, self.clients) > (other.waiting(), other.p99_ms, other.clients)
    }

    /// Whether 99 % of the clients were connected, and 99 % of the messages no slower than this.
    pub fn keeps(&self, within_ms: Option<u32>) -> bool {
        !self.is_slower_than(within_ms) && u64::from(self.waiting()) * 100 <= self.clients.into()
    }

    pub(crate) fn is_slower_than(&self, within_ms: Option<u32>) -> bool {
        within_ms.is_some_and(|within| self.p99_ms > f64::from(within))
    }
}
