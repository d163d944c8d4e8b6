//! Tokens for resuming a session or signing in: 256 random bits in URL-safe Base64. The state stores only
//! their SHA-256 hash.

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

    /// Generates a sign-in token of the form `<account>:<random>`.
    pub(crate) fn for_account(account: &str, random: &mut dyn Random) -> Self {
        Self(format!("{account}:{}", Self::new(random).0))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn hash(&self) -> TokenHash {
        hash(&self.0)
    }
}

/// Returns the SHA-256 hash of a token as sent by a client.
pub fn hash(token: &str) -> TokenHash {
    TokenHash(Sha256::digest(token.as_bytes()).into())
}

/// Returns the unverified account name at the start of a sign-in token, or an empty string if there is none.
pub(crate) fn account_name(token: &str) -> &str {
    token.split_once(':').map_or("", |(account, _)| account)
}
