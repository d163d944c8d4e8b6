//! Passes the decisions of the built-in autoscaler to the reconcile that writes them to the room's status.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

use api::ScalingDecision;

/// What the autoscaler reports about one room.
#[derive(Clone, Debug, Default)]
pub struct ScalingReport {
    /// The latest decision that changed the room's size, or `None` if there has been none since this operator became the
    /// leader.
    pub decision: Option<ScalingDecision>,
    /// See [`autoscaler::Decision::scale_up_blocked_reason`].
    pub scale_up_blocked_reason: Option<String>,
}

/// The report of each autoscaled room, keyed by `namespace/name`.
#[derive(Debug, Default)]
pub struct ScalingDecisions(Mutex<BTreeMap<String, ScalingReport>>);

impl ScalingDecisions {
    pub fn report(&self, room: &str) -> ScalingReport {
        self.lock().get(room).cloned().unwrap_or_default()
    }

    pub fn record(&self, room: String, decision: ScalingDecision) {
        self.lock().entry(room).or_default().decision = Some(decision);
    }

    pub fn set_scale_up_blocked_reason(&self, room: String, limit: Option<String>) {
        self.lock().entry(room).or_default().scale_up_blocked_reason = limit;
    }

    /// Drops the reports of the rooms that are not in `rooms`.
    pub fn retain(&self, rooms: &BTreeSet<String>) {
        self.lock().retain(|room, _| rooms.contains(room));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, ScalingReport>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
