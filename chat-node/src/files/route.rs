//! Dispatches the requests for `/files` on the web ports.

use std::{net::IpAddr, sync::Arc};

use contract::files::PATH;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderName, HeaderValue},
};

use super::{download, error::RequestError, upload};
use crate::{
    admin::shared_state::SharedState,
    listeners::{
        http::{self, Body},
        origin::OriginPolicy,
    },
};

const ALLOWED_METHODS: &str = "GET, HEAD, OPTIONS, POST, PUT";

/// Headers of every response. `sandbox` gives a file an opaque origin and disables its scripts. The other
/// directives are what browsers need to display an image or a video in its own tab.
const SECURITY_HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "sandbox; default-src 'none'; img-src 'self'; media-src 'self'; style-src 'unsafe-inline'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("x-robots-tag"), "noindex"),
];

/// Returns the part of `path` after `/files/`, or `None` if the path belongs to another route.
pub(crate) fn subpath(path: &str) -> Option<&str> {
    let rest = path.strip_prefix(PATH)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

pub(crate) async fn handle_request(
    request: Request<Incoming>,
    address: IpAddr,
    origins: OriginPolicy<'_>,
    shared_state: &Arc<SharedState>,
) -> Response<Body> {
    let config = shared_state.config.borrow().files.clone();
    let is_download = matches!(*request.method(), Method::GET | Method::HEAD);
    // Browsers remember Basic credentials, so other sites must not be able to start an upload.
    let origin = request.headers().get(header::ORIGIN).filter(|_| !is_download).cloned();
    let is_origin_allowed = origin
        .as_ref()
        .is_none_or(|origin| origin.to_str().is_ok_and(|origin| origins.allows(origin, request.headers())));

    let mut response = match (config, request.method().clone()) {
        (None, _) => reject(request, &RequestError::Disabled),
        _ if !is_origin_allowed => {
            let message =
                "This page may not upload files: its origin is not in the listener's allowedOrigins";
            reject(request, &RequestError::Forbidden(message.to_owned()))
        }
        (_, Method::GET | Method::HEAD) => {
            let result = download::download(&request.into_parts().0, address, &shared_state.files).await;
            count_and_respond("download", result, shared_state)
        }
        (Some(config), Method::POST | Method::PUT) => {
            let result = upload::upload(request, address, config, shared_state).await;
            count_and_respond("upload", result, shared_state)
        }
        (_, Method::OPTIONS) => options_response(),
        _ => http::method_not_allowed(ALLOWED_METHODS),
    };

    let headers = response.headers_mut();
    headers.extend(SECURITY_HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    if is_download {
        // Allow any origin, because a browser's built-in video player sends requests from the opaque origin of the
        // CSP sandbox. This is safe because downloads use no credentials.
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    } else if let Some(origin) = origin.filter(|_| is_origin_allowed) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("Location"));
    }
    response
}

fn reject(request: Request<Incoming>, error: &RequestError) -> Response<Body> {
    http::discard_body(request.into_body(), upload::DISCARD_TIMEOUT);
    error.response()
}

fn count_and_respond(
    operation: &'static str,
    result: Result<Response<Body>, RequestError>,
    shared_state: &SharedState,
) -> Response<Body> {
    let label = result.as_ref().map_or_else(|error| error.status_and_label().1, |_| "ok");
    *shared_state.files.lock().request_counts.entry((operation, label)).or_default() += 1;
    result.unwrap_or_else(|error| error.response())
}

/// Returns the response to the `OPTIONS` request of an IRC client, or to a browser's CORS preflight request.
fn options_response() -> Response<Body> {
    Response::builder()
        .status(StatusCode::NO_CONTENT)
        .header("accept-post", "*/*")
        .header(header::ALLOW, ALLOWED_METHODS)
        .header(header::ACCESS_CONTROL_ALLOW_METHODS, ALLOWED_METHODS)
        .header(header::ACCESS_CONTROL_ALLOW_HEADERS, "Authorization, Content-Disposition, Content-Type")
        .body(http::full_body(""))
        .expect("the headers are valid")
}
