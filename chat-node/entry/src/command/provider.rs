//! Commands and proofs about the people of an identity provider.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    command::IdentityHash,
    ids::{FeatureLevel, UserId},
};

/// SHA-256 of a statement about a person, such as "is in the group staff". Rules demand facts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fact(pub [u8; 32]);

/// The facts that one token of the identity provider states.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attestation {
    pub facts: BTreeSet<Fact>,
    /// When the token was issued, as Unix time. An older token does not bring back what a newer one lacks.
    pub issued_at_s: u64,
}

impl Attestation {
    /// The lowest feature level at which the log and the state may contain anything of this module.
    pub const SINCE: FeatureLevel = FeatureLevel(5);
}

/// Somebody who has shown a token of the identity provider.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttestedPerson {
    /// Finds the account, as in [`Proof::Identity`](super::Proof::Identity).
    pub identity: IdentityHash,
    /// Identities of the same person, which find that account from now on unless they have another.
    pub aliases: Vec<IdentityHash>,
    pub name_source: NameSource,
    pub attestation: Attestation,
}

/// Origin of the account name in a sign-in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameSource {
    Username,
    /// The part of an email address before the `@`, which anybody can have in another domain.
    Address,
    /// The administrators give this account to the person, even if it belongs to another identity.
    Link,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProviderCommand {
    /// Records the token of somebody who was refused, so that what earlier tokens gave ends.
    Attest { identity: IdentityHash, attestation: Attestation },
    /// Makes the origin's user a server operator by the right of this account of the provider.
    ServerOperator { account: String },
    /// Makes such a user an ordinary one, since the account has lost the right.
    EndServerOperator { user: UserId },
}
