//! Switches that reintroduce known bugs in the simulated store and its client, for mutation testing.

#[cfg(feature = "mutations")]
use chat_state::known_bugs::{InjectedBug, is_active};

/// Returns whether the `AppendWithoutLineage` bug is injected.
///
/// With this bug, a node can append to a restarted store without first checking whether the store lost
/// entries.
pub(super) fn skips_lineage_check() -> bool {
    #[cfg(feature = "mutations")]
    if is_active(InjectedBug::AppendWithoutLineage) {
        return true;
    }
    false
}

/// Returns whether the `LineageReused` bug is injected.
///
/// The lineage is an epoch number that must increase whenever the store may have lost entries. With this bug,
/// a restarted store keeps its old number.
pub(super) fn reuses_lineage() -> bool {
    #[cfg(feature = "mutations")]
    if is_active(InjectedBug::LineageReused) {
        return true;
    }
    false
}
