//! Credentials of people, and how a node has verified them.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    command::{AttestedPerson, TokenHash},
    ids::Position,
};

/// The stored form of a password: the keys of SCRAM-SHA-256 (RFC 5802). They verify a password
/// and do not reveal it.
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

/// Credentials that sign in to an account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub password: Option<PasswordKeys>,
    pub certificates: BTreeSet<Fingerprint>,
}

/// Somebody whom a node has identified.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SignedIn {
    pub account: String,
    pub proof: Proof,
}

/// How a node has identified somebody.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Proof {
    /// By the account's password, or by a certificate of the account. The password was set at this
    /// directory position.
    PasswordSetAt(Position),
    /// By the identity provider. If the identity has no account yet, it gets the one of the given
    /// name.
    Identity(IdentityHash),
    /// By the token that a device got when it signed in in one of the other ways.
    Device(TokenHash),
    /// Like `Identity`, with what the provider says about the person.
    Attested(Box<AttestedPerson>),
}

/// SHA-256 of an issuer and of the subject by which it knows somebody (OpenID Connect).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IdentityHash(pub [u8; 32]);

/// Address and account of a user, for the lists of channels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The address, if others see another host.
    pub address: Option<Arc<str>>,
    /// The account in which the user is signed in.
    pub account: Option<Arc<str>>,
}

/// SHA-256 of a TLS certificate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 32]);

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Key from which the hosts are made that others see instead of addresses.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostKey(pub [u8; 32]);

impl std::fmt::Debug for HostKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("HostKey(…)")
    }
}
