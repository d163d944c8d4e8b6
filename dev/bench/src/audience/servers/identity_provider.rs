//! A minimal OpenID Connect provider on loopback, which publishes one key and signs ID tokens.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    thread,
};

use anyhow::{Result, anyhow};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use contract::config;
use ring::{
    rand::SystemRandom,
    signature::{Ed25519KeyPair, KeyPair},
};
use serde_json::{Value, json};

use crate::load::RESPONSE_TIMEOUT;

const CLIENT_ID: &str = "bench";
const TOKEN_LIFETIME_SECONDS: i64 = 3_600;

/// A provider that serves requests until the process exits.
pub(super) struct IdentityProvider {
    pub(super) address: SocketAddr,
    issuer: String,
    key: Ed25519KeyPair,
}

impl IdentityProvider {
    pub(super) fn start() -> Result<Self> {
        let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).ok();
        let key = key.and_then(|document| Ed25519KeyPair::from_pkcs8(document.as_ref()).ok());
        let key = key.ok_or_else(|| anyhow!("cannot generate the identity provider's key"))?;
        let address = harness::reserve();
        let (listener, issuer) = (TcpListener::bind(address)?, format!("http://{address}"));
        // One document serves both as the discovery document and as the key set.
        let document = json!({
            "issuer": issuer,
            "jwks_uri": format!("{issuer}/keys"),
            "keys": [{"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.public_key())}],
        })
        .to_string();
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                // A node logs a failed request, and repeats it.
                let _ = respond(&socket, &document);
            }
        });
        Ok(Self { address, issuer, key })
    }

    /// Returns the `accounts.oidc` section of a node's configuration.
    pub(super) fn node_settings(&self) -> Result<config::IdentityProvider> {
        let everybody = json!([{"claims": {"iss": [self.issuer]}}]);
        Ok(serde_json::from_value(json!({"issuer": self.issuer, "clientId": CLIENT_ID, "allow": everybody}))?)
    }

    pub(super) fn id_token(&self, account: &str) -> String {
        let encode = |part: Value| URL_SAFE_NO_PAD.encode(part.to_string());
        let claims = json!({
            "iss": self.issuer,
            "aud": CLIENT_ID,
            "sub": account,
            "preferred_username": account,
            "exp": jiff::Timestamp::now().as_second() + TOKEN_LIFETIME_SECONDS,
        });
        let signed = format!("{}.{}", encode(json!({"alg": "EdDSA"})), encode(claims));
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.key.sign(signed.as_bytes())))
    }
}

fn respond(mut socket: &TcpStream, document: &str) -> io::Result<()> {
    socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    // An empty line ends the request.
    BufReader::new(socket).lines().map_while(Result::ok).find(String::is_empty);
    let headers =
        format!("Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close", document.len());
    socket.write_all(format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{document}").as_bytes())
}
