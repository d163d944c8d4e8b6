//! Sends the requests about backups to the nodes at an address.

use std::{
    error::Error,
    io::Read,
    net::{SocketAddr, ToSocketAddrs},
    path::Path,
    time::Duration,
};

use chat_trust::Trust;
use contract::backup::{BACKUP, DATA_ID_HEADER};
use reqwest::{
    StatusCode,
    blocking::{Client, RequestBuilder, Response},
};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use super::{BackupError, Failure};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for each piece of the answer; a node encodes a whole shard before it sends it.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_REASON_BYTES: u64 = 500;

/// The nodes of a room.
pub(super) struct Nodes {
    /// `HOST:PORT`, or several with commas between them. A host may have several addresses.
    address: String,
    /// For a control port, with the name in the nodes' certificate.
    tls: Option<(ClientConfig, String)>,
}

impl Nodes {
    pub(super) fn new(
        address: &str,
        certificates: Option<&Path>,
        name: Option<&str>,
    ) -> Result<Self, BackupError> {
        let hosts = address
            .split(',')
            .map(|one| one.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()));
        let Some((host, _)) = hosts.reduce(|first, next| next.and(first)).flatten() else {
            return Err(BackupError(format!("{address:?} is not HOST:PORT, such as 127.0.0.1:9090")));
        };
        let tls = certificates.map(tls).transpose()?.map(|config| (config, name.unwrap_or(host).to_owned()));
        Ok(Self { address: address.to_owned(), tls })
    }

    /// The answer of the first node that sends a backup.
    pub(super) fn request(&self) -> Result<Response, Failure> {
        let (_, answer) =
            self.first_that("sends a backup", |client, origin| client.get(format!("{origin}{BACKUP}")))?;
        Ok(answer)
    }

    /// The first node that accepts a request, and its answer.
    pub(super) fn first_that(
        &self,
        does: &str,
        request: impl Fn(&Client, &str) -> RequestBuilder,
    ) -> Result<(SocketAddr, Response), Failure> {
        let mut refusals = Vec::new();
        for name in self.address.split(',') {
            let addresses = name.to_socket_addrs().map_err(|error| Failure {
                reason: format!("cannot find {name}: {error}. Does a node of the room run?"),
                may_pass: true,
            })?;
            for address in addresses {
                match self.ask(address, &request) {
                    Ok(answer) => return Ok((address, answer)),
                    Err(refusal) => refusals.push((address, refusal)),
                }
            }
        }
        let reasons: Vec<_> =
            refusals.iter().map(|(address, refusal)| format!("{address}: {}", refusal.reason)).collect();
        Err(Failure {
            reason: format!("no node at {} {does}. {}", self.address, reasons.join("; ")),
            may_pass: refusals.iter().any(|(_, refusal)| refusal.may_pass),
        })
    }

    /// `request` is given the node's URL without a path.
    pub(super) fn ask(
        &self,
        address: SocketAddr,
        request: impl FnOnce(&Client, &str) -> RequestBuilder,
    ) -> Result<Response, Failure> {
        let client = Client::builder().no_proxy().connect_timeout(CONNECT_TIMEOUT).timeout(READ_TIMEOUT);
        let (client, url) = match &self.tls {
            Some((config, name)) => (
                client.tls_backend_preconfigured(config.clone()).resolve(name, address),
                format!("https://{name}:{}", address.port()),
            ),
            // The image has no certificates of a system, which the library would want to load.
            None => (client.tls_certs_only([]), format!("http://{address}")),
        };
        let answer = client.build().and_then(|client| request(&client, &url).send()).map_err(|error| {
            let causes = std::iter::successors(Some(&error as &dyn Error), |cause| (*cause).source());
            Failure { reason: causes.last().map(ToString::to_string).unwrap_or_default(), may_pass: true }
        })?;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        let mut text = String::new();
        // The status is reason enough.
        let _ = answer.take(MAX_REASON_BYTES).read_to_string(&mut text);
        let reason = match status {
            StatusCode::NOT_FOUND => {
                "this is no admin or control port, or the node's version makes no backups".to_owned()
            }
            _ => format!("{} ({status})", text.trim()),
        };
        Err(Failure { reason, may_pass: status == StatusCode::SERVICE_UNAVAILABLE })
    }
}

/// The ID of the data in a node's answer.
pub(super) fn data_id(answer: &Response) -> Option<&str> {
    answer.headers().get(DATA_ID_HEADER)?.to_str().ok()
}

fn tls(folder: &Path) -> Result<ClientConfig, BackupError> {
    let failed =
        |file: &str, error: &dyn Error| BackupError(format!("{}: {error}", folder.join(file).display()));
    let certificates = |file: &str| {
        let read =
            CertificateDer::pem_file_iter(folder.join(file)).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        read.map_err(|error| failed(file, &error))
    };
    let trusted = certificates("ca.crt")?;
    let key =
        PrivateKeyDer::from_pem_file(folder.join("tls.key")).map_err(|error| failed("tls.key", &error))?;
    Trust::Only(&trusted)
        .client_config()
        .with_client_auth_cert(certificates("tls.crt")?, key)
        // rustls reports a certificate that it cannot parse as a wrong key.
        .map_err(|error| {
            BackupError(format!("tls.crt and tls.key in {} cannot be used: {error}", folder.display()))
        })
}
