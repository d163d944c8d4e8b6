//! An HTTP/1.1 server with request size limits and timeouts, and helpers for building responses.

use std::{convert::Infallible, time::Duration};

use bytes::Bytes;
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{
    Request, Response, StatusCode,
    body::{Body as _, Incoming},
    header::{ALLOW, CONNECTION, CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};

/// Timeout for reading a request's headers. It also closes idle connections.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the whole request and response in [`serve_one`].
const SINGLE_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum size of a connection's buffer in bytes, which limits the size of a request's headers.
const MAX_BUFFER_BYTES: usize = 16 * 1024;

pub(crate) type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Serves HTTP requests on a connection until it is closed or upgraded.
pub(crate) async fn serve<S, F>(stream: S, handler: impl Fn(Request<Incoming>) -> F)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    F: Future<Output = Response<Body>>,
{
    let service = service_fn(|request| {
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades()
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "an HTTP connection failed");
    }
}

/// Serves a single HTTP request with a timeout, then closes the connection.
pub(crate) async fn serve_one<S, F>(stream: S, handler: impl Fn(Request<Incoming>) -> F)
where
    S: AsyncRead + AsyncWrite + Unpin,
    F: Future<Output = Response<Body>>,
{
    let service = service_fn(|request| {
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let served = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    // Slow clients are disconnected.
    let _ = tokio::time::timeout(SINGLE_REQUEST_TIMEOUT, served).await;
}

/// Reads and discards the rest of a request's body in the background, for at most `timeout`.
///
/// Closing a socket with unread data causes a TCP reset, which would hide the response from the client.
pub(crate) fn discard_body(mut body: Incoming, timeout: Duration) {
    if !body.is_end_stream() {
        tokio::spawn(tokio::time::timeout(
            timeout,
            async move { while let Some(Ok(_)) = body.frame().await {} },
        ));
    }
}

/// Decodes text from a header as UTF-8, or else as ISO 8859-1, which HTTP libraries traditionally send.
pub(crate) fn decode_header_text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.iter().copied().map(char::from).collect(), str::to_owned)
}

/// Converts text that consists of printable ASCII characters to a header value.
pub(crate) fn ascii_header(text: String) -> HeaderValue {
    HeaderValue::try_from(text).expect("the text is printable ASCII")
}

pub(crate) fn full_body(body: impl Into<Bytes>) -> Body {
    Full::new(body.into()).boxed_unsync()
}

/// Builds a plain-text response.
pub(crate) fn text_response(status: StatusCode, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(full_body(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Builds a plain-text response with a `Connection: close` header.
pub(crate) fn closing_text_response(status: StatusCode, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = text_response(status, body);
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

pub(crate) fn method_not_allowed(allowed: &'static str) -> Response<Body> {
    let mut response = text_response(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}
