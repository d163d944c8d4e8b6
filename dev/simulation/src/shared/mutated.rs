//! Known bugs in the modelled parts, for the mutation tests.

#[cfg(feature = "mutations")]
use chat_state::known_bugs::{Mutation, is_active};

/// Appends name no lineage, and are sent before the store's history has been compared with the
/// node's.
pub(super) fn appends_without_lineage() -> bool {
    #[cfg(feature = "mutations")]
    if is_active(Mutation::AppendWithoutLineage) {
        return true;
    }
    false
}

/// A restarted store continues with the same lineage.
pub(super) fn keeps_lineage() -> bool {
    #[cfg(feature = "mutations")]
    if is_active(Mutation::LineageReused) {
        return true;
    }
    false
}
