//! Jobs that ask the I/O layer to verify identity provider tokens, and their results.

use std::{fmt, sync::Arc};

use chat_state::{
    access::SignInRules,
    command::{Attestation, Fact, IdentityHash, NameSource},
    directory::ProviderToken,
};

use crate::{connection::job_owner::JobOwner, types::ConnectionId};

/// A request to verify a token from the identity provider.
///
/// The worker passes this job to the I/O layer, because verification may have to fetch the provider's keys.
pub struct TokenJob {
    pub owner: JobOwner,
    /// The rules in force, which determine how the token's claims map to a user.
    pub rules: Arc<SignInRules>,
    pub(crate) connection: ConnectionId,
    pub(crate) number: u64,
    pub(crate) token: String,
}

/// A user who was authenticated by the identity provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProviderUser {
    /// The token's `sub` claim, used for logging.
    pub subject: String,
    /// Hashes that identify the user, each computed from the issuer and an identifying claim such as `sub`.
    /// Never empty.
    ///
    /// The user is signed in to the account of the first hash that is linked to one. If none is linked,
    /// `former_identities` is tried.
    pub identities: Vec<IdentityHash>,
    /// Like `identities`, but computed with the identity provider's previous issuer URLs.
    pub former_identities: Vec<IdentityHash>,
    /// The name from which the account gets its name at the user's first sign-in, and where it came from. The name of a
    /// link is a valid nick. A username can be any text.
    ///
    /// Contains an error message if the token has no username.
    pub account: Result<(String, NameSource), String>,
    /// Whether a first sign-in may create an account. Without `allow` rules, that needs a link.
    pub may_create_account: bool,
    /// The user's full name, as the provider has sent it.
    pub display_name: Option<String>,
    /// The fact in `attestation` that stands for the user's email address.
    pub email: Option<Fact>,
    pub attestation: Attestation,
}

/// The result of a [`TokenJob`]. Pass it to [`crate::Worker::on_token_verified`].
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

impl ProviderUser {
    /// Returns the parts of the token that the admission check needs.
    pub(super) fn token(&self) -> ProviderToken<'_> {
        ProviderToken {
            identities: [&self.identities[..], &self.former_identities].concat(),
            attestation: Some(&self.attestation),
        }
    }
}
