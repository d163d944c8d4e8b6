//! Hints: the nodes that an append wakes. Every node applies every entry; a hint only decides when.

use crate::ids::{FeatureLevel, Incarnation};

/// The nodes that should read an entry at once. It is not part of the entry, and may be lost or repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hint {
    /// These nodes, in order, each once.
    Nodes(Vec<Incarnation>),
    All,
}

impl Hint {
    /// From this level on every node sends hints, so that a node may wait for them.
    pub const SINCE: FeatureLevel = FeatureLevel(5);
    pub const NOBODY: Self = Self::Nodes(Vec::new());
    /// Each named node costs the store an operation; [`Self::All`] costs one.
    const MAX_NODES: usize = 16;

    pub fn add(&mut self, node: Incarnation) {
        let Self::Nodes(nodes) = self else { return };
        match nodes.binary_search(&node) {
            Ok(_) => {}
            Err(_) if nodes.len() == Self::MAX_NODES => *self = Self::All,
            Err(at) => nodes.insert(at, node),
        }
    }

    pub fn merge(&mut self, other: &Self) {
        match other {
            Self::Nodes(nodes) => nodes.iter().for_each(|node| self.add(*node)),
            Self::All => *self = Self::All,
        }
    }

    pub fn wakes(&self, node: Incarnation) -> bool {
        match self {
            Self::Nodes(nodes) => nodes.contains(&node),
            Self::All => true,
        }
    }
}
