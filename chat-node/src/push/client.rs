//! Posts one push to a push service, over HTTPS and only to allowed addresses.

use std::{
    collections::HashMap,
    error::Error,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use chat_state::command::{PushTarget, VapidKey};
use chat_trust::Trust;
use contract::{error_chain, push::Push};
use reqwest::{
    StatusCode, Url,
    dns::{Addrs, Name, Resolve, Resolving},
    header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, RETRY_AFTER},
    redirect,
};
use ring::error::Unspecified;

use super::{encryption, rejection, vapid};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a push service retains a push for a device that is offline.
const TTL_SECONDS: u32 = 3 * 86_400;
/// How long a VAPID token is reused. Apple asks senders not to renew it more than once an hour.
const TOKEN_REUSE_MS: u64 = 2 * 3_600_000;
const MAX_CACHED_TOKENS: usize = 256;

/// The reason why a push was not accepted.
pub(super) enum SendError {
    /// The subscription no longer exists.
    Gone,
    Blocked(String),
    /// A permanent failure, which is not retried.
    Rejected(String),
    Temporary {
        cause: String,
        retry_after: Option<Duration>,
    },
}

/// The inputs of a [`PushClient`], which is replaced when they change.
#[derive(PartialEq, Eq)]
pub(super) struct ClientSettings {
    pub(super) config: Push,
    pub(super) key: Arc<VapidKey>,
    /// The contents of `push.caFile`, or the reason why it is unreadable.
    pub(super) extra_cas: Result<Vec<u8>, String>,
}

pub(super) struct PushClient {
    pub(super) settings: ClientSettings,
    http: reqwest::Client,
    /// The `Authorization` header for each origin, with the time at which it was signed.
    tokens: Mutex<HashMap<String, (u64, String)>>,
}

impl PushClient {
    pub(super) fn new(settings: ClientSettings) -> Self {
        let extra_cas = chat_trust::parse_pem_certificates(settings.extra_cas.as_deref().unwrap_or_default());
        if settings.config.ca_file.is_some() && extra_cas.is_empty() {
            let error =
                settings.extra_cas.as_ref().err().map_or("it contains no PEM certificate", String::as_str);
            tracing::warn!(
                error,
                "cannot use push.caFile, so only public CAs are trusted. Make it a readable PEM file, or correct \
                 spec.push.caFrom"
            );
        }
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(
                Trust::SystemBundledAnd(&extra_cas).client_config().with_no_client_auth(),
            )
            .user_agent(concat!("chat-node/", env!("CARGO_PKG_VERSION")))
            .https_only(true)
            .redirect(redirect::Policy::none())
            // A proxy would resolve names itself, and so bypass the check of the addresses.
            .no_proxy()
            .dns_resolver(FilteringResolver(Arc::new(settings.config.clone())))
            .timeout(REQUEST_TIMEOUT)
            .build()
            .expect("the TLS configuration is that of the enabled backend");
        Self { settings, http, tokens: Mutex::default() }
    }

    pub(super) async fn send(
        &self,
        target: &PushTarget,
        payload: &[u8],
        now_ms: u64,
    ) -> Result<(), SendError> {
        // The allowed hosts may have changed since the endpoint was registered.
        self.settings.config.service_of(&target.endpoint).map_err(SendError::Blocked)?;
        let url = Url::parse(&target.endpoint).map_err(|error| SendError::Rejected(error.to_string()))?;
        let rejected = |cause: &str| SendError::Rejected(cause.to_owned());
        let authorization = self.authorization(url.origin().ascii_serialization(), now_ms).map_err(|_| {
            rejected("cannot sign the request with the room's VAPID key. Report this as a bug")
        })?;
        let body = encryption::encrypt(payload, target).map_err(|_| {
            rejected("a device has registered an invalid public key. Its user must turn notifications off and on again")
        })?;
        let request = (self.http.post(url))
            .header(AUTHORIZATION, authorization)
            .header(CONTENT_ENCODING, "aes128gcm")
            .header(CONTENT_TYPE, "application/octet-stream")
            .header("ttl", TTL_SECONDS)
            .header("urgency", "high")
            .body(body);
        let response =
            request.send().await.map_err(|error| classify_transport_error(&error.without_url()))?;

        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        if [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&status) {
            return Err(SendError::Gone);
        }
        let seconds = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let cause = rejection::describe(response).await;
        let is_temporary = status.is_server_error()
            || [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT].contains(&status);
        if is_temporary {
            Err(SendError::Temporary { cause, retry_after: seconds.map(Duration::from_secs) })
        } else {
            Err(SendError::Rejected(cause))
        }
    }

    fn authorization(&self, origin: String, now_ms: u64) -> Result<String, Unspecified> {
        let mut tokens = self.tokens.lock().unwrap_or_else(PoisonError::into_inner);
        tokens.retain(|_, (signed_at_ms, _)| signed_at_ms.abs_diff(now_ms) < TOKEN_REUSE_MS);
        if let Some((_, header)) = tokens.get(&origin) {
            return Ok(header.clone());
        }
        let contact_url = self.settings.config.contact_url().ok_or(Unspecified)?;
        let header = vapid::authorization(&self.settings.key, &origin, &contact_url, now_ms)?;
        if tokens.len() < MAX_CACHED_TOKENS {
            tokens.insert(origin, (now_ms, header.clone()));
        }
        Ok(header)
    }
}

fn classify_transport_error(error: &(dyn Error + 'static)) -> SendError {
    let cause = error_chain::root_cause(error);
    if cause.is::<NoAllowedAddress>() {
        SendError::Blocked(cause.to_string())
    } else {
        SendError::Temporary { cause: cause.to_string(), retry_after: None }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("its name resolves only to private addresses. If that is intended, add them to push.allowedNetworks")]
struct NoAllowedAddress;

/// A resolver that drops the addresses that are not allowed. The HTTP client connects to exactly the addresses that
/// were checked, which defeats DNS rebinding.
struct FilteringResolver(Arc<Push>);

impl Resolve for FilteringResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let config = Arc::clone(&self.0);
        Box::pin(async move {
            let resolved = tokio::net::lookup_host((name.as_str(), 0)).await?;
            let allowed: Vec<_> = resolved.filter(|address| config.allows_address(address.ip())).collect();
            if allowed.is_empty() {
                return Err(NoAllowedAddress.into());
            }
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}
