//! Which web pages may open a WebSocket: the node's own, and those that the listener names.

use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use hyper::header::{HOST, HeaderMap};

use crate::listeners::forwarded;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Facts about a request besides its headers.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origins<'a> {
    /// `allowedOrigins` of the listener.
    pub(crate) allowed: &'a [String],
    /// The request comes from a trusted proxy, which may have replaced `Host`.
    pub(crate) is_proxied: bool,
}

impl Origins<'_> {
    /// Whether a page of this origin may connect. If not, the log says what to change.
    pub(crate) fn accept(self, origin: &str, headers: &HeaderMap) -> bool {
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let accepted = host.is_some_and(|host| is_at(origin, host))
            || (self.is_proxied && forwarded::hosts(headers).any(|host| is_at(origin, &host)))
            || self.allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(origin));
        if !accepted {
            warn(origin, host.unwrap_or_default());
        }
        accepted
    }
}

/// Browsers leave out the default port, which some proxies add.
fn is_at(origin: &str, host: &str) -> bool {
    [("https://", ":443"), ("http://", ":80")].into_iter().any(|(scheme, port)| {
        origin.strip_prefix(scheme).is_some_and(|from| {
            from.eq_ignore_ascii_case(host)
                || host.strip_suffix(port).is_some_and(|host| from.eq_ignore_ascii_case(host))
        })
    })
}

fn warn(origin: &str, host: &str) {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
        *last = Some(Instant::now());
        tracing::warn!(
            origin,
            host,
            "refused a web page whose origin is not this host. If it is yours, let the proxy keep the header Host \
             (nginx: proxy_set_header Host $http_host), or add the origin to the listener's allowedOrigins"
        );
    }
}
