//! Encrypts a push for one device (RFC 8291), as a single record of the `aes128gcm` content coding (RFC 8188).

use chat_state::command::PushTarget;
use ring::{
    aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    agreement::{self, ECDH_P256, EphemeralPrivateKey, UnparsedPublicKey},
    error::Unspecified,
    hkdf::{HKDF_SHA256, Salt},
    rand::{self, SystemRandom},
};

/// The padding delimiter that marks the last record.
const LAST_RECORD_DELIMITER: u8 = 2;

/// Returns the body of the request to the push service.
pub(super) fn encrypt(payload: &[u8], target: &PushTarget) -> Result<Vec<u8>, Unspecified> {
    let random = SystemRandom::new();
    let private_key = EphemeralPrivateKey::generate(&ECDH_P256, &random)?;
    let public_key = private_key.compute_public_key()?;
    let public_key = public_key.as_ref();
    let salt: [u8; 16] = rand::generate(&random)?.expose();

    let device_key = UnparsedPublicKey::new(&ECDH_P256, &target.public_key);
    let key_material: [u8; 32] = agreement::agree_ephemeral(private_key, &device_key, |shared_secret| {
        hkdf(&target.auth_secret, shared_secret, &[b"WebPush: info\0", &target.public_key, public_key])
    })??;
    let key: [u8; 16] = hkdf(&salt, &key_material, &[b"Content-Encoding: aes128gcm\0"])?;
    let nonce = Nonce::assume_unique_for_key(hkdf(&salt, &key_material, &[b"Content-Encoding: nonce\0"])?);

    let mut record = [payload, &[LAST_RECORD_DELIMITER]].concat();
    LessSafeKey::new(UnboundKey::new(&AES_128_GCM, &key)?).seal_in_place_append_tag(
        nonce,
        Aad::empty(),
        &mut record,
    )?;
    // Any record size above the record's length is valid, but Goguma accepts only the length of the whole body.
    let key_id = [&[public_key.len() as u8], public_key].concat();
    let record_size = (salt.len() + size_of::<u32>() + key_id.len() + record.len()) as u32;
    Ok([&salt[..], &record_size.to_be_bytes(), &key_id, &record].concat())
}

/// Derives `N` bytes, at most 32, with HKDF-SHA-256.
fn hkdf<const N: usize>(salt: &[u8], secret: &[u8], info: &[&[u8]]) -> Result<[u8; N], Unspecified> {
    let mut output = [0; 32];
    Salt::new(HKDF_SHA256, salt).extract(secret).expand(info, HKDF_SHA256)?.fill(&mut output)?;
    output.first_chunk().copied().ok_or(Unspecified)
}
