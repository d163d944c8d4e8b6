//! TLS for the connections to the server.

use chat_trust::{Trust, Verification};
use rustls::RootCertStore;
use tokio_postgres_rustls::MakeRustlsConnect;

/// Returns `None` if there is no certificate in `ca`.
pub(crate) fn connector(verification: Verification, ca: Option<&[u8]>) -> Option<MakeRustlsConnect> {
    // Some may be the server's own, instead of a CA's.
    let known = chat_trust::certificates_in(ca.unwrap_or_default());
    let trust = if ca.is_some() { Trust::Only(&known) } else { Trust::System };
    // Without any trusted CA, every server is refused with a message about its certificate.
    let roots = match (verification != Verification::None).then(|| trust.roots()) {
        Some(roots) if roots.is_empty() && ca.is_some() => return None,
        roots => roots.unwrap_or_else(RootCertStore::empty),
    };
    let mut config = verification.client_config(known, roots);
    // Needed for sslnegotiation=direct.
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Some(MakeRustlsConnect::new(config))
}
