//! Fetches the claims that a provider serves only at its UserInfo endpoint (OpenID Connect Core 1.0, section
//! 5.3).
//!
//! The client may connect to a different node than the one that exchanged its authorization code. The client
//! therefore sends the access token too, appended to the ID token.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::digest::{SHA256, SHA384, SHA512, digest};

use super::{claims::Claims, provider::ProviderMetadata};

/// Separator between the ID token and the access token. It is valid in a bearer token (RFC 6750) but never
/// occurs in a JWT.
const SEPARATOR: char = '~';
/// Maximum combined size of the ID token and access token, so that they fit in a SASL message.
const MAX_COMBINED_BYTES: usize = 11_900;

/// Joins the ID token and access token into one string. Returns only the ID token if the result would be too
/// long.
pub(super) fn join_tokens(id_token: String, access_token: &str) -> String {
    if id_token.len() + access_token.len() >= MAX_COMBINED_BYTES {
        tracing::warn!(
            "cannot fetch missing claims from the UserInfo endpoint: the ID and access tokens are too large"
        );
        return id_token;
    }
    format!("{id_token}{SEPARATOR}{access_token}")
}

/// Splits a combined token string into the ID token and the optional access token.
pub(super) fn split_tokens(tokens: &str) -> (&str, Option<&str>) {
    tokens.split_once(SEPARATOR).map_or((tokens, None), |(id, access)| (id, Some(access)))
}

/// Fetches the user's claims from the OIDC UserInfo endpoint and merges them into `claims`. On failure,
/// returns an error message for the client.
pub(super) fn fetch_and_merge(
    claims: &mut Claims,
    provider: &ProviderMetadata,
    access_token: &str,
) -> Result<(), String> {
    let Some(endpoint) = &provider.userinfo_endpoint else { return Ok(()) };
    // An access token issued to another application could add the roles that the user has in that
    // application.
    if claims.text("at_hash").is_some_and(|hash| !matches_at_hash(hash, access_token)) {
        return Err("The access token was not issued with the ID token".to_owned());
    }
    let user_info = provider.client.get_with_token(endpoint, access_token).map_err(|error| {
        tracing::warn!(error, "cannot read the claims of a sign-in from the UserInfo endpoint");
        "The identity provider did not tell who you are, please sign in again"
    })?;
    claims.add_user_info(user_info)
}

/// Returns whether `hash`, the `at_hash` claim, is the first half of the access token's digest (OpenID
/// Connect Core 1.0, section 3.1.3.6).
fn matches_at_hash(hash: &str, access_token: &str) -> bool {
    [&SHA256, &SHA384, &SHA512].into_iter().any(|algorithm| {
        let whole = digest(algorithm, access_token.as_bytes());
        URL_SAFE_NO_PAD.encode(&whole.as_ref()[..algorithm.output_len() / 2]) == hash.trim_end_matches('=')
    })
}
