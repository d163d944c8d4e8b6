//! Tokens that resume a session or sign in: 256 random bits in URL-safe Base64. The state stores only their SHA-256.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use chat_state::command::TokenHash;
use sha2::{Digest, Sha256};

use crate::types::Random;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Token(String);

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(…)")
    }
}

impl Token {
    pub(crate) fn new(random: &mut dyn Random) -> Self {
        let mut bytes = [0; 32];
        random.fill(&mut bytes);
        Self(URL_SAFE_NO_PAD.encode(bytes))
    }

    /// A token that begins with the name of its account.
    pub(crate) fn of_account(account: &str, random: &mut dyn Random) -> Self {
        Self(format!("{account}:{}", Self::new(random).0))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn hash(&self) -> TokenHash {
        hash(&self.0)
    }
}

/// The hash of a token in the form that the client sent.
pub(crate) fn hash(token: &str) -> TokenHash {
    TokenHash(Sha256::digest(token.as_bytes()).into())
}

/// The account that a token claims to sign in to.
pub(crate) fn account(token: &str) -> &str {
    token.split_once(':').map_or("", |(account, _)| account)
}
