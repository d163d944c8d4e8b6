//! The role of a node among the nodes of its room. The log finds it out, and the session layer acts
//! on it.

use std::{collections::BTreeSet, sync::Arc};

use crate::ids::Incarnation;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Whether this node runs the background jobs of the room.
    pub leads: bool,
    /// Incarnations of the nodes that sent a heartbeat recently; `None` where the log belongs to
    /// this node alone.
    pub alive: Option<Arc<BTreeSet<Incarnation>>>,
}

impl Leadership {
    /// The log belongs to this node alone.
    pub const SINGLE_NODE: Self = Self { leads: true, alive: None };
}
