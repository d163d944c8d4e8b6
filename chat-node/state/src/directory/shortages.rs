//! The nodes that are short of memory or storage. The state machine only stores their reports. The session layer of
//! every node decides which commands to reject.

use std::collections::BTreeMap;

use crate::{
    command::{MemoryShortage, StorageShortage},
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::Incarnation,
    outcome::Refusal,
};

/// The shortage of each registered node that has one. Stored only once the feature level supports
/// `Feature::MemoryShortages`.
pub(super) type MemoryShortages = BTreeMap<Incarnation, MemoryShortage>;

/// Like [`MemoryShortages`], for `Feature::StorageShortages`.
pub(super) type StorageShortages = BTreeMap<Incarnation, StorageShortage>;

impl Directory {
    pub fn memory_shortages(&self) -> &BTreeMap<Incarnation, MemoryShortage> {
        &self.memory_shortages
    }

    pub fn storage_shortages(&self) -> &BTreeMap<Incarnation, StorageShortage> {
        &self.storage_shortages
    }
}

pub(super) fn set_shortage<Shortage: Copy + PartialEq>(
    shortages: &mut BTreeMap<Incarnation, Shortage>,
    node: Incarnation,
    shortage: Option<Shortage>,
) -> Result<Effect, Refusal> {
    let previous = match shortage {
        Some(shortage) => shortages.insert(node, shortage),
        None => shortages.remove(&node),
    };
    if previous == shortage { Err(Refusal::NoChange) } else { Ok((None, EventKind::Noted)) }
}
