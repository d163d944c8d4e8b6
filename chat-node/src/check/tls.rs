//! TLS for the check: trusted certificates and the handshake.

use std::{
    fs, io,
    net::TcpStream,
    path::{Path, PathBuf},
    sync::Arc,
};

use chat_trust::Verification;
use rustls::{
    ClientConfig, ClientConnection, Error, StreamOwned,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};

use super::{CheckError, is_timeout};

/// TLS options of the check.
#[derive(Clone, Debug)]
pub(crate) struct Tls {
    /// Trusted certificates (PEM): the server's own, or that of the authority that signed it.
    /// Defaults to those of the system.
    pub(crate) trust: Option<PathBuf>,
    /// The name in the certificate, if it is not the server's host.
    pub(crate) name: Option<String>,
}

/// A TLS configuration for one server.
pub(crate) struct Trust {
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
    server: String,
}

impl Trust {
    /// `server` is `host:port`.
    pub(crate) fn new(tls: &Tls, server: &str) -> Result<Self, CheckError> {
        let host = server.rsplit_once(':').map_or(server, |(host, _)| host);
        let name = tls.name.as_deref().unwrap_or(host.trim_matches(['[', ']']));
        let Ok(parsed) = ServerName::try_from(name.to_owned()) else {
            return Err(CheckError::Name { name: name.to_owned() });
        };
        let config = client_config(tls.trust.as_deref())?;
        Ok(Self { config: Arc::new(config), name: parsed, server: server.to_owned() })
    }

    /// Performs the handshake on a connection whose timeouts are set.
    pub(crate) fn handshake(
        &self,
        stream: TcpStream,
    ) -> Result<StreamOwned<ClientConnection, TcpStream>, CheckError> {
        let connection = ClientConnection::new(Arc::clone(&self.config), self.name.clone())
            .expect("what is offered by default can be offered");
        let mut stream = StreamOwned::new(connection, stream);
        match stream.conn.complete_io(&mut stream.sock) {
            Ok(_) => Ok(stream),
            Err(source) => Err(self.to_check_error(source)),
        }
    }

    fn to_check_error(&self, source: io::Error) -> CheckError {
        let server = self.server.clone();
        match source.get_ref().and_then(|error| error.downcast_ref()) {
            Some(Error::InvalidCertificate(why)) => CheckError::NotTrusted { server, why: why.clone() },
            _ if is_timeout(&source) => CheckError::Timeout { step: "the TLS handshake" },
            _ => CheckError::Tls { server, source },
        }
    }
}

/// Trusts the given certificates themselves, and everything that their authorities signed.
fn client_config(trust: Option<&Path>) -> Result<ClientConfig, CheckError> {
    let given = trust.map(read).transpose()?.unwrap_or_default();
    let roots =
        if trust.is_some() { chat_trust::Trust::Only(&given) } else { chat_trust::Trust::System }.roots();
    match trust {
        Some(file) if given.is_empty() => Err(CheckError::NoCertificates { file: file.to_owned() }),
        None if roots.is_empty() => Err(CheckError::NoSystemCertificates),
        _ => Ok(Verification::FullUnlessKnown.client_config(given, roots)),
    }
}

fn read(file: &Path) -> Result<Vec<CertificateDer<'static>>, CheckError> {
    let unreadable = |source| CheckError::Certificates { file: file.to_owned(), source };
    let pem = fs::read(file).map_err(unreadable)?;
    CertificateDer::pem_slice_iter(&pem)
        .collect::<Result<_, _>>()
        .map_err(|error| unreadable(io::Error::new(io::ErrorKind::InvalidData, error)))
}
