//! Commands and claims for users who sign in through an identity provider.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    command::IdentityHash,
    ids::{FeatureLevel, UserId},
};

/// SHA-256 hash of a claim about a user, such as "is in the group staff". Sign-in rules list the facts that
/// they require.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fact(pub [u8; 32]);

/// The hashed claims (facts) from one token of the identity provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attestation {
    pub facts: BTreeSet<Fact>,
    /// Time at which the token was issued, in Unix seconds. It prevents an older token from restoring facts
    /// that a newer token no longer has.
    pub issued_at_s: u64,
}

impl Attestation {
    /// Lowest feature level that supports attestations and the other types in this module.
    pub const SINCE: FeatureLevel = FeatureLevel(5);
}

/// A user who has presented a valid token from the identity provider.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttestedUser {
    /// The identity by which the account is looked up, as in
    /// [`SignInProof::Identity`](super::SignInProof::Identity).
    pub identity: IdentityHash,
    /// Other identities of the same user. Each is linked to the account, unless it is already linked to one.
    pub aliases: Vec<IdentityHash>,
    pub name_source: NameSource,
    pub attestation: Attestation,
}

/// Where the account name in an identity provider sign-in comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameSource {
    Username,
    /// The local part of an email address. It is not unique, because anyone can get the same local part in
    /// another domain.
    EmailAddress,
    /// A link configured by an administrator. It assigns the account to the user even if the account belongs
    /// to another identity.
    Link,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProviderCommand {
    /// Records the claims of a user whose sign-in was rejected, which revokes the permissions granted by
    /// earlier tokens.
    Attest { identity: IdentityHash, attestation: Attestation },
    /// Makes the requesting user a server operator, based on the identity provider's claims for `account`.
    GrantServerOperator { account: String },
    /// Revokes a user's server operator status, because the identity provider's claims no longer grant it.
    RevokeServerOperator { user: UserId },
}
