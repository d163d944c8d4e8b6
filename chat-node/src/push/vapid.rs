//! Generates the room's VAPID key, and signs the tokens that identify the room to push services (RFC 8292).

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use chat_state::command::VapidKey;
use ring::{
    error::Unspecified,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair},
};

/// Lifetime of a VAPID token. RFC 8292 allows at most 24 hours, so 12 hours tolerates clock skew in either direction.
const TOKEN_LIFETIME_SECONDS: u64 = 12 * 3_600;

pub(super) fn generate_key() -> VapidKey {
    let random = SystemRandom::new();
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ES256, &random).expect("the system has random bytes");
    let pair = EcdsaKeyPair::from_pkcs8(&ES256, pkcs8.as_ref(), &random).expect("a generated key is valid");
    VapidKey { private_key: pkcs8.as_ref().to_vec(), public_key: URL_SAFE_NO_PAD.encode(pair.public_key()) }
}

/// Returns the `Authorization` header for the push service at `origin`.
pub(super) fn authorization(
    key: &VapidKey,
    origin: &str,
    contact_url: &str,
    now_ms: u64,
) -> Result<String, Unspecified> {
    let header = URL_SAFE_NO_PAD.encode(r#"{"typ":"JWT","alg":"ES256"}"#);
    let claims = serde_json::json!({"aud": origin, "exp": now_ms / 1_000 + TOKEN_LIFETIME_SECONDS, "sub": contact_url});
    let signed_text = format!("{header}.{}", URL_SAFE_NO_PAD.encode(claims.to_string()));
    let random = SystemRandom::new();
    let signature =
        EcdsaKeyPair::from_pkcs8(&ES256, &key.private_key, &random)?.sign(&random, signed_text.as_bytes())?;
    Ok(format!("vapid t={signed_text}.{}, k={}", URL_SAFE_NO_PAD.encode(signature), key.public_key))
}
