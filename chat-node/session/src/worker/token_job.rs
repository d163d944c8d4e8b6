//! Jobs that ask the I/O layer to verify identity provider tokens, and their results.

use std::fmt;

use chat_state::command::{Attestation, IdentityHash, NameSource};

use crate::types::ConnectionId;

/// An identity provider token to verify. The I/O layer does this, since it may have to fetch the provider's
/// keys.
pub struct TokenJob {
    pub(crate) connection: ConnectionId,
    pub(crate) number: u64,
    pub(crate) token: String,
}

/// A user who was authenticated by the identity provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderUser {
    /// The token's `sub` claim, used for logging.
    pub subject: String,
    /// The user's hashed identities. Never empty.
    ///
    /// The first one that is linked to an account selects that account. `former_identities` is searched next.
    pub identities: Vec<IdentityHash>,
    /// The user's hashed identities under previous URLs of the identity provider.
    pub former_identities: Vec<IdentityHash>,
    /// The name (a valid nick) for the account created at the first sign-in, or an error message if no name
    /// is usable.
    pub account: Result<(String, NameSource), String>,
    pub attestation: Attestation,
}

/// The result of a [`TokenJob`]. Pass it to [`super::Worker::on_token_verified`].
#[derive(Debug)]
pub struct VerifiedToken {
    pub(crate) connection: ConnectionId,
    pub(crate) number: u64,
    /// The authenticated user, or an error message that tells the client why the token was rejected.
    pub(crate) result: Result<ProviderUser, String>,
}

impl TokenJob {
    pub fn token(&self) -> &str {
        &self.token
    }

    pub fn finish(self, result: Result<ProviderUser, String>) -> VerifiedToken {
        VerifiedToken { connection: self.connection, number: self.number, result }
    }
}

impl fmt::Debug for TokenJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenJob({:?})", self.connection)
    }
}
