//! Commands and claims for users who sign in through an identity provider.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{command::IdentityHash, ids::UserId};

/// SHA-256 hash of one claim that the identity provider makes about a user, such as "is in the group staff".
/// Sign-in rules are checked by comparing these hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fact(pub [u8; 32]);

/// The claims that one identity provider token makes about a user, each stored as a hash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attestation {
    pub facts: BTreeSet<Fact>,
    /// Time at which the token was issued, in Unix seconds. Used to ignore older tokens, which could
    /// otherwise restore claims that the user has since lost.
    pub issued_at_s: u64,
}

/// A user who has presented a valid token from the identity provider.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttestedUser {
    /// Hash of the token's issuer and subject. It is used to look up the user's account, as in
    /// [`SignInProof::Identity`](super::SignInProof::Identity).
    pub identity: IdentityHash,
    /// Additional identifiers that the provider has for this user. Signing in links each alias to the user's
    /// account, unless the alias already belongs to an account.
    pub aliases: Vec<IdentityHash>,
    pub name_source: NameSource,
    pub attestation: Attestation,
}

/// The names that the identity provider has for a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderProfile {
    /// The username from which the account's name was derived, or `None` if the name has another origin.
    pub username: Option<UsernameHash>,
    /// `None` if the token has no name, in which case the account retains the name from an earlier token.
    pub display_name: Option<String>,
}

/// Truncated SHA-256 hash of a username at the identity provider. It tells apart the usernames that give the same
/// nick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsernameHash(pub [u8; 16]);

/// Where the account name in an identity provider sign-in comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameSource {
    Username,
    /// The name is the part of the user's email address before the `@`. It is not unique, because anyone can
    /// get the same name in another domain.
    EmailAddress,
    /// An administrator has assigned the account to this user in the configuration. The assignment applies
    /// even if the account currently belongs to another user of the provider.
    Link,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProviderCommand {
    /// Records the identity provider's latest claims about a user whose sign-in was rejected. They replace
    /// the claims of earlier tokens, so the user loses the permissions that those tokens granted.
    Attest { identity: IdentityHash, attestation: Attestation },
    /// Makes the requesting user a server operator, for as long as `account` is entitled to that status. The account
    /// can be of any kind.
    GrantServerOperator { account: String },
    /// Revokes a user's server operator status, because the account that granted it is no longer entitled to it.
    RevokeServerOperator { user: UserId },
}
