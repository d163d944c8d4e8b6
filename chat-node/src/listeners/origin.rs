//! Checks the origin of WebSocket requests. Only the node's own pages and the listener's `allowedOrigins` may
//! connect.

use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use hyper::header::{HOST, HeaderMap};

use crate::listeners::forwarded;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The policy that decides which web origins may open a WebSocket.
#[derive(Clone, Copy, Default)]
pub(crate) struct OriginPolicy<'a> {
    /// The origins listed in the listener's `allowedOrigins` setting.
    pub(crate) allowed: &'a [String],
    /// Whether the request comes from a trusted proxy, which may have rewritten the `Host` header.
    pub(crate) is_proxied: bool,
}

impl OriginPolicy<'_> {
    /// Returns whether a page from `origin` may connect. If not, logs a warning that explains how to allow
    /// it.
    pub(crate) fn allows(self, origin: &str, headers: &HeaderMap) -> bool {
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let accepted = host.is_some_and(|host| origin_matches_host(origin, host))
            || (self.is_proxied
                && forwarded::forwarded_hosts(headers).any(|host| origin_matches_host(origin, &host)))
            || self.allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(origin));
        if !accepted {
            warn_rejected_origin(origin, host.unwrap_or_default());
        }
        accepted
    }
}

/// Returns whether `origin` refers to `host`.
///
/// The default port is optional in `host`, because browsers omit it and some proxies add it.
fn origin_matches_host(origin: &str, host: &str) -> bool {
    [("https://", ":443"), ("http://", ":80")].into_iter().any(|(scheme, port)| {
        origin.strip_prefix(scheme).is_some_and(|from| {
            from.eq_ignore_ascii_case(host)
                || host.strip_suffix(port).is_some_and(|host| from.eq_ignore_ascii_case(host))
        })
    })
}

fn warn_rejected_origin(origin: &str, host: &str) {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
        *last = Some(Instant::now());
        tracing::warn!(
            origin,
            host,
            "rejected a web page whose origin does not match this host. If the page is yours, configure the proxy to \
             preserve the Host header (nginx: proxy_set_header Host $http_host), or add the origin to the listener's \
             allowedOrigins"
        );
    }
}
