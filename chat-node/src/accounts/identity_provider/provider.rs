//! Keys and addresses of the identity provider (OpenID Connect Discovery 1.0).

use std::{fs, sync::Arc, time::Duration};

use contract::config;
use jsonwebtoken::jwk::JwkSet;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde::{Deserialize, de::DeserializeOwned};
use ureq::{
    Agent,
    tls::{Certificate, RootCerts, TlsConfig},
};

/// Time for one request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of an answer.
pub(super) const MAX_BYTES: u64 = 1024 * 1024;

pub(super) struct Provider {
    pub(super) keys: JwkSet,
    /// Where people sign in on web pages.
    pub(super) authorization_endpoint: Option<String>,
    pub(super) token_endpoint: Option<String>,
    /// How the token endpoint authenticates clients.
    authentication: Vec<String>,
    /// For requests to the provider.
    pub(super) agent: Agent,
}

/// The members of the provider's configuration that are needed (OpenID Connect Discovery 1.0, section 3).
#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    jwks_uri: String,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

impl Provider {
    /// Asks the provider, through the proxy that `HTTPS_PROXY` names, if any.
    pub(super) fn fetch(config: &config::IdentityProvider) -> Result<Self, String> {
        let agent = agent(config)?;
        let configuration: Configuration = get(&agent, &config.configuration_url())?;
        if configuration.issuer != config.issuer {
            return Err(format!(
                "its configuration has the issuer {}: write that in accounts.oidc.issuer",
                configuration.issuer
            ));
        }
        Ok(Self {
            keys: get(&agent, &configuration.jwks_uri)?,
            authorization_endpoint: configuration.authorization_endpoint,
            token_endpoint: configuration.token_endpoint,
            authentication: configuration.token_endpoint_auth_methods_supported,
            agent,
        })
    }

    /// Whether the token endpoint takes the client's secret as HTTP authentication: the default.
    pub(super) fn takes_secret_in_header(&self) -> bool {
        let takes = |method: &str| self.authentication.iter().any(|supported| supported == method);
        takes("client_secret_basic") || !takes("client_secret_post")
    }
}

fn agent(config: &config::IdentityProvider) -> Result<Agent, String> {
    let roots: Vec<CertificateDer<'static>> = match &config.ca_file {
        Some(file) => {
            let pem = fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
            let found: Vec<_> = CertificateDer::pem_slice_iter(&pem).map_while(Result::ok).collect();
            if found.is_empty() {
                return Err(format!("{} has no certificate (PEM)", file.display()));
            }
            found
        }
        None => rustls_native_certs::load_native_certs().certs,
    };
    let tls = TlsConfig::builder()
        .root_certs(if roots.is_empty() {
            // An image without files of the system.
            RootCerts::WebPki
        } else {
            RootCerts::from(roots.iter().map(|root| Certificate::from_der(root).to_owned()))
        })
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .build();
    Ok(Agent::config_builder()
        .tls_config(tls)
        .https_only(config.issuer.starts_with("https://"))
        .timeout_global(Some(TIMEOUT))
        // The answer says what is wrong.
        .http_status_as_error(false)
        .build()
        .new_agent())
}

fn get<T: DeserializeOwned>(agent: &Agent, url: &str) -> Result<T, String> {
    let mut response = agent.get(url).call().map_err(|error| format!("{url}: {error}"))?;
    if !response.status().is_success() {
        return Err(format!("{url}: {}", response.status()));
    }
    response.body_mut().with_config().limit(MAX_BYTES).read_json().map_err(|error| format!("{url}: {error}"))
}
