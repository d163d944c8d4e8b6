//! The client side of SCRAM-SHA-256 (RFC 5802).

use std::num::NonZeroU32;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ring::{digest, hmac, pbkdf2};

const NONCE: &str = "fyko+d2lbbFgONRv9qkxdawL";

/// Returns the SCRAM client-first message in Base64.
pub fn first_message(header: &str, account: &str) -> String {
    STANDARD.encode(format!("{header}n={account},r={NONCE}"))
}

/// Computes the SCRAM client-final message for the server's `challenge`.
///
/// Returns that message and the expected server-final message, both in Base64. Returns `None` if the
/// challenge is malformed.
pub fn final_message(
    header: &str,
    account: &str,
    password: &str,
    challenge: &str,
) -> Option<(String, String)> {
    let challenge = String::from_utf8(STANDARD.decode(challenge).ok()?).ok()?;
    let mut parts = challenge.split(',').map(|part| &part[2..]);
    let (nonce, salt, iterations) = (parts.next()?, parts.next()?, parts.next()?);
    let mut salted = [0; 32];
    let iterations: NonZeroU32 = iterations.parse().ok()?;
    let salt = STANDARD.decode(salt).ok()?;
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, password.as_bytes(), &mut salted);
    let without_proof = format!("c={},r={nonce}", STANDARD.encode(header));
    let messages = format!("n={account},r={NONCE},{challenge},{without_proof}");
    let client_key = hmac_sha256(&salted, "Client Key");
    let signature = hmac_sha256(digest::digest(&digest::SHA256, &client_key).as_ref(), &messages);
    let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, byte)| key ^ byte).collect();
    let server_signature = hmac_sha256(&hmac_sha256(&salted, "Server Key"), &messages);
    let client_final = STANDARD.encode(format!("{without_proof},p={}", STANDARD.encode(proof)));
    Some((client_final, STANDARD.encode(format!("v={}", STANDARD.encode(server_signature)))))
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}
