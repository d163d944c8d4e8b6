//! A chat node's role in its room. The log determines the role, and the session layer acts on it.

use std::{collections::BTreeSet, sync::Arc};

use crate::ids::Incarnation;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Whether this chat node is the leader, which runs the room's background jobs.
    pub is_leader: bool,
    /// The chat nodes that sent a heartbeat recently, or `None` if this is a standalone node.
    pub alive: Option<Arc<BTreeSet<Incarnation>>>,
}

impl Leadership {
    /// The role of a standalone chat node, which is always the leader.
    pub const SINGLE_NODE: Self = Self { is_leader: true, alive: None };
}
