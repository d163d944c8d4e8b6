//! Links between the users of an identity provider and their accounts.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::command::IdentityHash;

/// Maps each identity from the external identity provider to the case-folded name of its account.
///
/// An identity keeps its account even if its user name at the provider changes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Identities(BTreeMap<IdentityHash, String>);

impl Identities {
    pub(super) fn account_of(&self, identity: &IdentityHash) -> Option<&str> {
        self.0.get(identity).map(String::as_str)
    }

    pub(super) fn insert(&mut self, identity: IdentityHash, account: String) {
        self.0.insert(identity, account);
    }

    /// Removes and returns all identities that are linked to `account`.
    pub(super) fn remove_account(&mut self, account: &str) -> BTreeSet<IdentityHash> {
        self.0.extract_if(.., |_, of| of == account).map(|(identity, _)| identity).collect()
    }
}
