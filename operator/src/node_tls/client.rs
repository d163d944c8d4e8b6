//! The operator's end of a TLS connection to a node.

use std::sync::Arc;

use jiff::Timestamp;
use rustls::{
    ClientConfig, DistinguishedName, RootCertStore, SignatureScheme,
    client::ResolvesClientCert,
    crypto::ring::{default_provider, sign},
    sign::CertifiedKey,
};
use tokio_rustls::TlsConnector;

use super::{Authority, certificates::ClientIdentity};

/// Returns a TLS connector for the chat nodes of a room, with the certificates that are valid at `now`. A
/// node that has missed recent rotations is accepted until its certificate expires.
pub fn connector(authority: &Authority, now: Timestamp) -> TlsConnector {
    let mut trusted = RootCertStore::empty();
    let mut own = Vec::new();
    for window in authority.window(now).valid_windows() {
        let ClientIdentity { authority, certificate, key } = authority.client_identity(window);
        let key = sign::any_supported_type(&key).expect("ring supports Ed25519");
        trusted.add(authority).expect("the authority was just created");
        let issuer = trusted.subjects().pop().expect("it was just added");
        own.push((issuer, Arc::new(CertifiedKey::new(vec![certificate], key))));
    }
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has suites for both versions")
        .with_root_certificates(trusted)
        .with_client_cert_resolver(Arc::new(ClientCertResolver(own)));
    TlsConnector::from(Arc::new(config))
}

/// Client certificate resolver that holds the operator's certificates with their issuers, newest first.
#[derive(Debug)]
struct ClientCertResolver(Vec<(DistinguishedName, Arc<CertifiedKey>)>);

impl ResolvesClientCert for ClientCertResolver {
    /// Returns the newest certificate whose issuer the chat node trusts. Falls back to the newest
    /// certificate, so that the reported error is the node's rejection.
    fn resolve(&self, trusted: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let known = self.0.iter().find(|(issuer, _)| trusted.contains(&issuer.as_ref()));
        known.or(self.0.first()).map(|(_, certificate)| Arc::clone(certificate))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
