//! User credentials, and records of how a chat node verified them.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    command::{AttestedUser, ProviderProfile, TokenHash},
    ids::Position,
};

/// The stored form of a password: its SCRAM-SHA-256 keys (RFC 5802). The keys can verify a password but do
/// not reveal it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordKeys {
    pub salt: [u8; 16],
    pub iterations: u32,
    pub stored_key: [u8; 32],
    pub server_key: [u8; 32],
}

impl std::fmt::Debug for PasswordKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PasswordKeys(…)")
    }
}

/// The credentials with which a user can sign in to an account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub password: Option<PasswordKeys>,
    pub certificates: BTreeSet<Fingerprint>,
}

/// A successful authentication: the account name, and how the chat node verified the client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SignedIn {
    pub account: String,
    pub proof: SignInProof,
}

/// The method by which a chat node authenticated a client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SignInProof {
    /// Authenticated with the account's password or one of its certificates.
    ///
    /// Contains the log position at which the password was set. The sign-in is rejected if the password has
    /// changed since.
    PasswordSetAt(Position),
    /// Authenticated by the OpenID Connect provider. An identity that has no account yet is given the account
    /// [`SignedIn::account`].
    Identity(IdentityHash),
    /// Authenticated with a device token, which was issued after an earlier sign-in by another method.
    Device(TokenHash),
    /// Like [`Self::Identity`], but also contains the OpenID Connect provider's claims about the user.
    Attested(Box<AttestedUser>),
    /// Like [`Self::Attested`], but also contains the user's names.
    AttestedWithProfile(Box<AttestedUser>, Box<ProviderProfile>),
}

impl SignInProof {
    /// Returns the user of the identity provider if the proof contains the provider's claims.
    pub fn attested_user(&self) -> Option<&AttestedUser> {
        match self {
            Self::Attested(user) | Self::AttestedWithProfile(user, _) => Some(user),
            Self::PasswordSetAt(_) | Self::Identity(_) | Self::Device(_) => None,
        }
    }
}

/// SHA-256 hash of an OpenID Connect issuer and subject, which together identify a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IdentityHash(pub [u8; 32]);

/// A user's real IP address and account name, for matching against a channel's ban and exception lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The user's real IP address if it is hidden from other users, otherwise `None`.
    pub address: Option<Arc<str>>,
    /// Name of the account that the user is signed in to, if any.
    pub account: Option<Arc<str>>,
}

/// SHA-256 fingerprint of a TLS certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Secret key for deriving the hidden hosts (cloaks) that other users see instead of IP addresses.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostKey(pub [u8; 32]);

impl std::fmt::Debug for HostKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HostKey(…)")
    }
}
