//! Rejects HTTP requests that carry credentials in plaintext, although the node offers TLS.

use contract::config::{Listeners, is_localhost};
use hyper::{Method, Request, header::AUTHORIZATION};

use crate::{accounts::identity_provider::sign_in, files, listeners::trusted_proxies::Client};

/// Returns the message with which to reject `request`, or `None` if it may be served.
///
/// Webhooks are served, because their senders are often in the same cluster, and a hook's token can only post.
pub(super) fn rejection<B>(request: &Request<B>, client: Client, listeners: &Listeners) -> Option<String> {
    rejection_of_credentials(client, listeners).filter(|_| involves_credentials(request))
}

/// Returns the message with which to reject the credentials of `client`, or `None` if it may send them.
pub(crate) fn rejection_of_credentials(client: Client, listeners: &Listeners) -> Option<String> {
    let is_protected = client.secure || is_localhost(client.address);
    if is_protected { None } else { listeners.plaintext_rejection() }
}

/// Guests and public links need no password, so the route decides on downloads with a session or without credentials.
fn involves_credentials<B>(request: &Request<B>) -> bool {
    let path = request.uri().path();
    if files::route::subpath(path).is_none() {
        return path == sign_in::PATH;
    }
    let authorization = request.headers().get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let has_password_or_token =
        authorization.and_then(|value| value.split_once(' ')).is_some_and(|(scheme, _)| {
            ["basic", "bearer"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
        });
    // An upload without credentials would get a 401, which asks the client to send its password.
    has_password_or_token || matches!(*request.method(), Method::POST | Method::PUT)
}
