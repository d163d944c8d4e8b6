//! How far the certificate of a server is verified.

use std::sync::Arc;

use chat_trust::Trust;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};
use tokio_postgres_rustls::MakeRustlsConnect;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verification {
    /// The connection is encrypted, but may lead to anybody. What people expect of a URL that asks for
    /// TLS without naming a CA.
    None,
    /// A trusted CA signed the certificate, for whatever name.
    Chain,
    /// It is also for the name in the URL.
    Full,
}

/// Returns `None` if there is no certificate in `ca`.
pub(crate) fn connector(verification: Verification, ca: Option<&[u8]>) -> Option<MakeRustlsConnect> {
    let provider = Arc::new(ring::default_provider());
    // Some may be the server's own, instead of a CA's.
    let known = chat_trust::certificates_in(ca.unwrap_or_default());
    let trust = if ca.is_some() { Trust::Only(&known) } else { Trust::System };
    let roots = (verification != Verification::None).then(|| trust.roots());
    // Without any trusted CA, every server is refused with a message about its certificate.
    let chain = match roots {
        Some(roots) if roots.is_empty() && ca.is_some() => return None,
        Some(roots) if !roots.is_empty() => Some(
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                .build()
                .ok()?,
        ),
        _ => None,
    };
    let verifier = Verifier { verification, chain, known, provider: Arc::clone(&provider) };
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider supports them")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    // Needed for sslnegotiation=direct.
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Some(MakeRustlsConnect::new(config))
}

#[derive(Debug)]
struct Verifier {
    verification: Verification,
    chain: Option<Arc<WebPkiServerVerifier>>,
    known: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

/// Where nothing is verified, a signature proves nothing either: the key may be anybody's. Checking it would refuse
/// certificates of version 1, as `openssl x509 -req` makes them.
impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.verification == Verification::None {
            return Ok(ServerCertVerified::assertion());
        }
        if self.known.iter().any(|known| known == end_entity) {
            if self.verification == Verification::Full {
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
            }
            return Ok(ServerCertVerified::assertion());
        }
        let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        let chain = self.chain.as_ref().ok_or(unknown)?;
        // The name is checked last, so a wrong one means that everything else is right.
        match chain.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if self.verification == Verification::Chain => Ok(ServerCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.verification == Verification::None {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.verification == Verification::None {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
