//! Hints, which list the chat nodes to wake up after an append. Every node applies every entry; a hint only
//! affects when.

use crate::ids::{FeatureLevel, Incarnation};

/// The chat nodes that should be woken up to read a new entry immediately.
///
/// A hint is not stored in the entry, and may be lost or duplicated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hint {
    /// Wake up the listed chat nodes. The list is sorted and has no duplicates.
    Nodes(Vec<Incarnation>),
    All,
}

impl Hint {
    /// Lowest feature level at which every chat node sends hints, so that readers can rely on them.
    pub const SINCE: FeatureLevel = FeatureLevel(5);
    pub const NO_NODES: Self = Self::Nodes(Vec::new());
    /// Maximum number of listed nodes, above which a hint becomes [`Self::All`]. Each listed node costs one
    /// store operation, whereas `All` costs one in total.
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
