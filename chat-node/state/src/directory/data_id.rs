//! The ID of a room's data. It distinguishes a store that has lost all data from a store that has lost only
//! its latest writes.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{directory::Directory, ids::FeatureLevel};

/// A random ID that identifies a room's data. It survives failovers and restores, whereas an empty log gets a
/// new ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataId(u32);

impl DataId {
    pub const SINCE: FeatureLevel = FeatureLevel(5);
}

impl fmt::Display for DataId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl Directory {
    /// Returns the ID of the room's data, or `None` below feature level [`DataId::SINCE`].
    pub fn data_id(&self) -> Option<DataId> {
        self.data_id
    }

    /// Generates the data ID if the feature level supports it and there is none yet. Called whenever the
    /// level is raised.
    ///
    /// The ID is a hash of the log time and the random nonces with which the nodes registered.
    pub(super) fn generate_data_id(&mut self) {
        if self.level() < DataId::SINCE || self.data_id.is_some() {
            return;
        }
        let mut hash = Sha256::new().chain_update(self.time_ms().to_le_bytes());
        for (_, node) in self.nodes() {
            hash.update(node.member.0.to_le_bytes());
            hash.update(node.nonce.to_le_bytes());
        }
        let digest = hash.finalize();
        self.data_id = Some(DataId(u32::from_le_bytes([digest[0], digest[1], digest[2], digest[3]])));
    }
}
