//! Verifies that a JSON Web Token (RFC 7519) was issued for this room.

use contract::config;
use jsonwebtoken::{
    AlgorithmFamily, DecodingKey, Header, Validation, decode, decode_header, errors::ErrorKind, jwk::JwkSet,
};
use serde_json::{Map, Value};

use super::claims::Claims;

pub(super) const NO_PUBLIC_KEY: &str = "The identity provider does not sign its tokens with a public key: an \
    administrator must choose a signing key (RS256 or ES256) for this client there";

/// Returns the ID of the signing key (`kid`) from the token's header, if present.
pub(super) fn key_id(token: &str) -> Result<Option<String>, String> {
    header(token).map(|header| header.kid)
}

fn header(token: &str) -> Result<Header, String> {
    decode_header(token).map_err(|_| "This is not a signed token (JWT): send the ID token".to_owned())
}

/// Verifies a token's signature, issuer, audience and validity period, and returns its claims.
pub(super) fn verify(
    token: &str,
    keys: &JwkSet,
    config: &config::IdentityProvider,
) -> Result<Claims, String> {
    let Header { alg, kid, .. } = header(token)?;
    // HMAC uses a shared secret, which cannot be in a public key set.
    if keys.keys.is_empty() || alg.family() == AlgorithmFamily::Hmac {
        return Err(NO_PUBLIC_KEY.to_owned());
    }
    let usable = keys.keys.iter().filter(|key| kid.is_none() || key.common.key_id == kid);
    let usable = usable.filter_map(|key| DecodingKey::from_jwk(key).ok());
    let usable = usable.filter(|key| key.family() == alg.family());
    let mut validation = Validation::new(alg);
    validation.set_audience(&[&config.client_id]);
    validation.set_issuer(&[&config.issuer]);
    validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
    validation.validate_nbf = true;
    let mut problem = "The identity provider has not signed this token".to_owned();
    for key in usable {
        match decode::<Map<String, Value>>(token, &key, &validation) {
            Ok(data) => {
                let subject = data.claims.get("sub").and_then(Value::as_str).unwrap_or_default().to_owned();
                if subject.is_empty() {
                    // All users with an empty subject would share one account.
                    return Err("The token names nobody: its claim sub is empty".to_owned());
                }
                return Ok(Claims { subject, all: data.claims });
            }
            Err(error) => match error.kind() {
                // Another key may match.
                ErrorKind::InvalidSignature => {}
                ErrorKind::ExpiredSignature => problem = "The token has expired, get a new one".into(),
                ErrorKind::ImmatureSignature => problem = "The token is not valid yet".into(),
                ErrorKind::InvalidIssuer => problem = "The token is from another identity provider".into(),
                ErrorKind::InvalidAudience => {
                    problem = format!("The token is for another application, not for {}", config.client_id);
                }
                other => problem = format!("The token is not valid: {other:?}"),
            },
        }
    }
    Err(problem)
}
