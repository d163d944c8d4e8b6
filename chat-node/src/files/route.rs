//! Dispatches the requests for `/files` on the web ports.

use std::sync::Arc;

use chat_session::FileOperation;
use contract::files::PATH;
use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderName, HeaderValue},
};

use super::{download, downloader, error::RequestError, upload};
use crate::{
    admin::shared_state::SharedState,
    listeners::{
        http::{self, Body},
        origin::OriginPolicy,
        trusted_proxies::Client,
    },
};

const ALLOWED_METHODS: &str = "GET, HEAD, OPTIONS, POST, PUT";

/// Default headers of every response. `sandbox` gives a file an opaque origin and disables its scripts. The other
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
    client: Client,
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
        (_, Method::GET) if subpath(request.uri().path()) == Some(downloader::SESSION_SUBPATH) => {
            let result =
                Box::pin(downloader::issue_cookie(&request.into_parts().0.headers, client, shared_state))
                    .await;
            result.unwrap_or_else(|error| error.response())
        }
        (_, Method::GET | Method::HEAD) => {
            // The box keeps this large future out of the future of every HTTP connection.
            let result = Box::pin(download::download(&request.into_parts().0, client, shared_state)).await;
            count_and_respond(FileOperation::Download, result, shared_state)
        }
        (Some(config), Method::POST | Method::PUT) => {
            let result = upload::upload(request, client.address, config, shared_state).await;
            count_and_respond(FileOperation::Upload, result, shared_state)
        }
        (_, Method::OPTIONS) => options_response(),
        _ => http::method_not_allowed(ALLOWED_METHODS),
    };

    let headers = response.headers_mut();
    for (name, value) in SECURITY_HEADERS {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
    if is_download {
        // With `*`, a browser shows the response to another origin only if it has added no cookie or stored password.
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
    operation: FileOperation,
    result: Result<Response<Body>, RequestError>,
    shared_state: &SharedState,
) -> Response<Body> {
    let label = result.as_ref().map_or_else(|error| error.status_and_label().1, |_| "ok");
    *shared_state.files.lock().request_counts.entry((operation.name(), label)).or_default() += 1;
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
