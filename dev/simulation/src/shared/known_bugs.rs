//! Switches that reintroduce known bugs in the simulated store and its client, for mutation testing.

#[cfg(feature = "mutations")]
use chat_state::known_bugs::{Mutation, is_active};

/// Returns whether the `AppendWithoutLineage` bug is enabled for mutation testing.
///
/// With this bug, a node appends to a restarted store without first checking for lost entries, and the store
/// accepts the append.
pub(super) fn skips_lineage_check() -> bool {
    #[cfg(feature = "mutations")]
    if is_active(Mutation::AppendWithoutLineage) {
        return true;
    }
    false
}

/// Returns whether the `LineageReused` bug is enabled for mutation testing.
///
/// With this bug, a restarted store keeps its lineage, the number that must change whenever entries may have
/// been lost.
pub(super) fn reuses_lineage() -> bool {
    #[cfg(feature = "mutations")]
    if is_active(Mutation::LineageReused) {
        return true;
    }
    false
}
