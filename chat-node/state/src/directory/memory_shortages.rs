//! The nodes that are short of memory. The state machine only stores their reports. The session layer of every
//! node decides which commands to reject.

use std::collections::BTreeMap;

use crate::{
    command::MemoryShortage,
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::Incarnation,
    outcome::Refusal,
};

/// The shortage of each registered node that has one. Stored only once the feature level supports
/// `Feature::MemoryShortages`.
pub(super) type MemoryShortages = BTreeMap<Incarnation, MemoryShortage>;

impl Directory {
    pub fn memory_shortages(&self) -> &BTreeMap<Incarnation, MemoryShortage> {
        &self.memory_shortages
    }

    pub(super) fn set_memory_shortage(
        &mut self,
        node: Incarnation,
        shortage: Option<MemoryShortage>,
    ) -> Result<Effect, Refusal> {
        let previous = match shortage {
            Some(shortage) => self.memory_shortages.insert(node, shortage),
            None => self.memory_shortages.remove(&node),
        };
        if previous == shortage { Err(Refusal::NoChange) } else { Ok((None, EventKind::Noted)) }
    }
}
