//! Serves the web client, and upgrades requests for `/irc` to WebSockets.

use std::sync::LazyLock;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use chat_session::Framing;
use contract::config::{DeclaredChannel, NodeConfig};
use hyper::{
    Method, Request, Response, StatusCode, Version,
    header::{
        CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
        ORIGIN, REFERRER_POLICY, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
        SEC_WEBSOCKET_VERSION, UPGRADE, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
    },
};
use serde::Serialize;
use sha2::{Digest, Sha256};
use tungstenite::handshake::derive_accept_key;

use crate::{
    admin::shared_state::SharedState,
    listeners::{
        assets::{self, CLIENT_VERSION, INLINE_SCRIPTS},
        http::{self, Body, header_tokens},
        origin::OriginPolicy,
    },
};

/// Path of the WebSocket endpoint.
const WEBSOCKET_PATH: &str = "/irc";

/// The `Content-Security-Policy` header. The page may only load and run files from this server, and cannot be
/// framed.
const CSP_VALUE: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The `Content-Security-Policy` header of the page, which also allows exactly the page's own inline scripts.
static PAGE_CSP_VALUE: LazyLock<HeaderValue> = LazyLock::new(|| {
    let hashes: String = INLINE_SCRIPTS
        .iter()
        .map(|code| format!(" 'sha256-{}'", BASE64_STANDARD.encode(Sha256::digest(code))))
        .collect();
    http::ascii_header(CSP_VALUE.replace("script-src 'self'", &format!("script-src 'self'{hashes}")))
});

/// Prefix of the WebSocket subprotocol that the web client offers, followed by the client's version.
///
/// The subprotocol is the same as `text.ircv3.net`. A node selects it only if it has that version of the client,
/// which tells an open page whether it may be outdated.
const CLIENT_SUBPROTOCOL_PREFIX: &str = "chatroom.dev.client-";

/// Path of the JSON document with the room information that the web client shows before it connects.
const ROOM_INFO_PATH: &str = "/room.json";

/// Request header in which the web client sends its origin, to ask whether that origin may open a WebSocket.
///
/// The client has to ask because browsers do not tell a page why a WebSocket handshake failed.
pub(crate) const PAGE_ORIGIN_HEADER: HeaderName = HeaderName::from_static("page-origin");

/// Public information about the room, used by the web client's login form.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoomInfo {
    account_required: bool,
    /// The channels that the login form suggests joining.
    channels: Vec<String>,
    /// Identifies the web client that this node serves.
    client_version: &'static str,
    /// Whether the web client must not send passwords over plain HTTP, because it is also served over HTTPS, or the
    /// node would reject them.
    has_tls: bool,
    /// The host name of the OpenID Connect provider, if one is configured.
    identity_provider: Option<String>,
    network: String,
    /// Whether WebSocket connections from the requesting page's origin would be rejected.
    refuses_page: bool,
    /// Whether users are prevented from creating their own accounts.
    registration_closed: bool,
    /// The node's version number, by which an open page tells an upgrade from a rollback.
    release: &'static str,
}

impl RoomInfo {
    pub(crate) fn from_config(config: &NodeConfig, identity_provider: Option<&str>) -> Self {
        let access = config.accounts.access();
        let is_open = |channel: &&DeclaredChannel| {
            channel.key.is_none()
                && !channel.modes.contains(['s', 'i'])
                && (access.is_required() || !channel.modes.contains('R'))
        };
        Self {
            account_required: access.is_required(),
            channels: config
                .chat
                .channels
                .iter()
                .filter(is_open)
                .map(|channel| channel.name.clone())
                .collect(),
            client_version: CLIENT_VERSION,
            has_tls: config.listeners.webs.is_some() || config.listeners.plaintext_rejection().is_some(),
            identity_provider: identity_provider.map(str::to_owned),
            network: config.network.clone(),
            refuses_page: false,
            registration_closed: !access.allows_registration(),
            release: env!("CARGO_PKG_VERSION"),
        }
    }

    /// Describes a room that requires accounts although the node's configuration has no account settings.
    pub(crate) fn closed(self) -> Self {
        Self { account_required: true, registration_closed: true, ..self }
    }
}

/// The outcome of handling an HTTP request: a plain response or a WebSocket upgrade.
pub(crate) enum RequestOutcome {
    Respond(Response<Body>),
    /// Send the handshake response, then upgrade the connection to a WebSocket with the given framing.
    Upgrade(Response<Body>, Framing),
}

/// Handles an HTTP request, which is either a WebSocket handshake or a request for the web client's content.
pub(crate) fn handle_request<B>(
    request: &Request<B>,
    origins: OriginPolicy<'_>,
    room_info: impl FnOnce() -> RoomInfo,
) -> RequestOutcome {
    // Accept WebSockets on any path, because users also enter `ws://HOST:8080/` in their clients.
    if request.uri().path() == WEBSOCKET_PATH || has_token(request.headers(), UPGRADE, "websocket") {
        return match handshake(request, origins) {
            Ok((response, framing)) => RequestOutcome::Upgrade(response, framing),
            Err(response) => RequestOutcome::Respond(*response),
        };
    }
    RequestOutcome::Respond(serve_page(request, origins, room_info))
}

fn serve_page<B>(
    request: &Request<B>,
    origins: OriginPolicy<'_>,
    room_info: impl FnOnce() -> RoomInfo,
) -> Response<Body> {
    let mut response = match assets::find(request.uri().path()) {
        None if request.uri().path() == ROOM_INFO_PATH => {
            let refuses_page = !is_origin_allowed(request.headers(), PAGE_ORIGIN_HEADER, origins);
            let room =
                serde_json::to_vec(&RoomInfo { refuses_page, ..room_info() }).expect("all keys are strings");
            let mut response = Response::new(http::full_body(Bytes::from(room)));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
            response
        }
        None => {
            let mut response = http::text_response(StatusCode::NOT_FOUND, "This page does not exist.\n");
            // During a rollout, another node may have the file.
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
            response
        }
        Some(_) if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            http::method_not_allowed("GET, HEAD")
        }
        Some(asset) => asset.respond(request.headers()),
    };
    add_security_headers(&mut response);
    if request.uri().path() == "/" {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, PAGE_CSP_VALUE.clone());
    }
    response
}

/// Responds to a load balancer's health check. The web port is public, so the response omits why the node is unready.
pub(crate) fn readiness_response(method: &Method, shared_state: &SharedState) -> Response<Body> {
    let mut response = if !matches!(*method, Method::GET | Method::HEAD) {
        http::method_not_allowed("GET, HEAD")
    } else if shared_state.readiness_failure().is_some() {
        http::text_response(StatusCode::SERVICE_UNAVAILABLE, "not ready\n")
    } else {
        http::text_response(StatusCode::OK, "ok\n")
    };
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    add_security_headers(&mut response);
    response
}

/// Adds security headers, which prevent other sites from embedding or using the response.
pub(crate) fn add_security_headers(response: &mut Response<Body>) {
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, CSP_VALUE),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (X_FRAME_OPTIONS, "DENY"),
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (HeaderName::from_static("permissions-policy"), "camera=(), geolocation=(), microphone=()"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
}

/// Validates a WebSocket handshake request (RFC 6455 section 4.2) and selects an IRCv3 subprotocol.
///
/// Returns the response that accepts the upgrade and the framing to use, or an error response.
fn handshake<B>(
    request: &Request<B>,
    origins: OriginPolicy<'_>,
) -> Result<(Response<Body>, Framing), Box<Response<Body>>> {
    let headers = request.headers();
    let reject = |status, why: &'static str| Err(Box::new(http::text_response(status, why)));
    if request.method() != Method::GET {
        return Err(Box::new(http::method_not_allowed("GET")));
    }
    if !has_token(headers, UPGRADE, "websocket") || !has_token(headers, CONNECTION, "upgrade") {
        let mut response =
            http::text_response(StatusCode::UPGRADE_REQUIRED, "This address is for WebSockets.\n");
        response.headers_mut().insert(UPGRADE, HeaderValue::from_static("websocket"));
        return Err(Box::new(response));
    }
    if headers.get(SEC_WEBSOCKET_VERSION).is_none_or(|version| version != "13") {
        let mut response =
            http::text_response(StatusCode::UPGRADE_REQUIRED, "Only version 13 of WebSocket is supported.\n");
        response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        return Err(Box::new(response));
    }
    // The key is 16 bytes in Base64.
    let key = headers.get(SEC_WEBSOCKET_KEY).map_or(&b""[..], HeaderValue::as_bytes);
    if request.version() != Version::HTTP_11 || key.len() != 24 || !key.ends_with(b"==") {
        return reject(StatusCode::BAD_REQUEST, "This is not a WebSocket handshake.\n");
    }
    if !is_origin_allowed(headers, ORIGIN, origins) {
        return reject(
            StatusCode::FORBIDDEN,
            "This origin may not connect: it is not listed in the listener's allowedOrigins in the server's configuration.\n",
        );
    }
    let (protocol, framing) = select_subprotocol(headers);

    let mut response = Response::new(http::full_body(Bytes::new()));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let response_headers = response.headers_mut();
    response_headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    response_headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    let accept = HeaderValue::from_str(&derive_accept_key(key)).expect("Base64 is visible ASCII");
    response_headers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    if let Some(protocol) = protocol {
        response_headers.insert(SEC_WEBSOCKET_PROTOCOL, http::ascii_header(protocol.to_owned()));
    }
    Ok((response, framing))
}

/// Returns whether the origin in the header `name` is allowed.
///
/// A request without the header is allowed, because only browsers send an origin.
fn is_origin_allowed(headers: &HeaderMap, name: HeaderName, origins: OriginPolicy<'_>) -> bool {
    headers.get(name).is_none_or(|origin| origin.to_str().is_ok_and(|origin| origins.allows(origin, headers)))
}

/// Returns the first supported WebSocket subprotocol that the client offers, and its framing. Defaults to
/// text frames without a subprotocol.
fn select_subprotocol(headers: &HeaderMap) -> (Option<&str>, Framing) {
    header_tokens(headers, SEC_WEBSOCKET_PROTOCOL)
        .find_map(|offered| match offered {
            "text.ircv3.net" => Some((Some("text.ircv3.net"), Framing::WebSocketText)),
            "binary.ircv3.net" => Some((Some("binary.ircv3.net"), Framing::WebSocketBinary)),
            _ if offered.strip_prefix(CLIENT_SUBPROTOCOL_PREFIX) == Some(CLIENT_VERSION) => {
                Some((Some(offered), Framing::WebSocketText))
            }
            _ => None,
        })
        .unwrap_or((None, Framing::WebSocketText))
}

fn has_token(headers: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    header_tokens(headers, name).any(|token| token.eq_ignore_ascii_case(wanted))
}

#[cfg(test)]
mod tests {
    use hyper::header::ETAG;

    use super::*;

    const HANDSHAKE_HEADERS: [(&str, &str); 6] = [
        ("host", "chat.example.org:8080"),
        ("upgrade", "websocket"),
        ("connection", "keep-alive, Upgrade"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ("origin", "http://chat.example.org:8080"),
    ];

    fn request(method: &str, path: &str, headers: &[(&str, &str)]) -> Request<()> {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).expect("a valid request")
    }

    /// Sends a valid WebSocket handshake with the headers in `changes` replaced. An empty value removes the
    /// header.
    fn handshake_with(changes: &[(&str, &str)]) -> (Response<Body>, Option<Framing>) {
        let mut headers: Vec<_> = HANDSHAKE_HEADERS
            .into_iter()
            .filter(|(name, _)| changes.iter().all(|(changed, _)| changed != name))
            .collect();
        headers.extend(changes.iter().filter(|(_, value)| !value.is_empty()));
        let allowed = &["https://app.example".to_owned()];
        match handle_request(
            &request("GET", "/irc", &headers),
            OriginPolicy { allowed, is_proxied: false },
            RoomInfo::default,
        ) {
            RequestOutcome::Respond(response) => (response, None),
            RequestOutcome::Upgrade(response, framing) => (response, Some(framing)),
        }
    }

    fn config() -> NodeConfig {
        let channels = serde_json::json!([
            {"name": "#layoffs", "modes": "ns"},
            {"name": "#lounge", "modes": "nt"},
            {"name": "#board", "modes": "i"},
            {"name": "#vault", "key": "sesame"},
            {"name": "#staff", "modes": "R"},
        ]);
        serde_json::from_value(serde_json::json!({"network": "lounge", "chat": {"channels": channels}}))
            .expect("valid")
    }

    fn get(path: &str, headers: &[(&str, &str)]) -> Response<Body> {
        match handle_request(&request("GET", path, headers), OriginPolicy::default(), || {
            RoomInfo::from_config(&config(), None)
        }) {
            RequestOutcome::Respond(response) => response,
            RequestOutcome::Upgrade(..) => panic!("{path} is not a WebSocket"),
        }
    }

    #[test]
    fn the_handshake_example_of_rfc_6455_is_accepted() {
        let (response, framing) = handshake_with(&[]);
        assert_eq!(response.status(), StatusCode::SWITCHING_PROTOCOLS);
        // The example in section 1.3 of RFC 6455.
        assert_eq!(response.headers()[SEC_WEBSOCKET_ACCEPT], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        assert!(!response.headers().contains_key(SEC_WEBSOCKET_PROTOCOL));
        assert_eq!(framing, Some(Framing::WebSocketText));
    }

    #[test]
    fn the_first_supported_subprotocol_is_chosen() {
        let (response, framing) =
            handshake_with(&[("sec-websocket-protocol", "mqtt, binary.ircv3.net, text.ircv3.net")]);
        assert_eq!(response.headers()[SEC_WEBSOCKET_PROTOCOL], "binary.ircv3.net");
        assert_eq!(framing, Some(Framing::WebSocketBinary));
    }

    #[test]
    fn the_subprotocol_of_the_web_client_is_chosen_only_for_the_same_version() {
        let own = format!("chatroom.dev.client-{CLIENT_VERSION}");
        for (offered, expected) in
            [(&*own, &*own), ("chatroom.dev.client-0123456789abcdef", "text.ircv3.net")]
        {
            let (response, framing) =
                handshake_with(&[("sec-websocket-protocol", &format!("{offered}, text.ircv3.net"))]);
            assert_eq!(response.headers()[SEC_WEBSOCKET_PROTOCOL], expected);
            assert_eq!(framing, Some(Framing::WebSocketText));
        }
    }

    #[test]
    fn only_own_and_allowed_origins_are_accepted() {
        for (origin, expected) in [
            ("", 101),
            ("http://chat.example.org:8080", 101),
            ("https://chat.example.org:8080", 101),
            ("https://app.example", 101),
            ("https://chat.example.org", 403),
            ("https://evil.example", 403),
            ("null", 403),
            ("file://", 403),
        ] {
            assert_eq!(handshake_with(&[("origin", origin)]).0.status(), expected, "{origin}");
        }
    }

    #[test]
    fn invalid_websocket_handshakes_are_rejected() {
        assert_eq!(get("/irc", &[("host", "a")]).status(), StatusCode::UPGRADE_REQUIRED);
        let (response, _) = handshake_with(&[("sec-websocket-version", "8")]);
        assert_eq!(
            (response.status().as_u16(), response.headers()[SEC_WEBSOCKET_VERSION].as_bytes()),
            (426, &b"13"[..])
        );
        assert_eq!(handshake_with(&[("sec-websocket-key", "short")]).0.status(), 400);
        assert_eq!(handshake_with(&[("connection", "keep-alive")]).0.status(), 426);
    }

    #[test]
    fn the_page_has_security_headers_and_an_etag() {
        let response = get("/", &[]);
        assert_eq!(
            (response.status().as_u16(), response.headers()[CONTENT_TYPE].as_bytes()),
            (200, &b"text/html; charset=utf-8"[..])
        );
        let policy = response.headers()[CONTENT_SECURITY_POLICY].to_str().expect("ASCII");
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
        assert_eq!(response.headers()[X_CONTENT_TYPE_OPTIONS], "nosniff");

        let etag = response.headers()[ETAG].to_str().expect("ASCII").to_owned();
        assert_eq!(get("/", &[("if-none-match", &etag)]).status(), StatusCode::NOT_MODIFIED);
        assert_eq!(get("/", &[("if-none-match", "\"other\"")]).status(), StatusCode::OK);
    }

    #[test]
    fn any_path_accepts_a_websocket() {
        assert!(matches!(
            handle_request(
                &request("GET", "/", &HANDSHAKE_HEADERS),
                OriginPolicy::default(),
                RoomInfo::default
            ),
            RequestOutcome::Upgrade(..)
        ));
    }

    #[tokio::test]
    async fn room_info_lists_only_public_channels() {
        let body =
            http_body_util::BodyExt::collect(get("/room.json", &[]).into_body()).await.expect("a body");
        let expected = r##"{"accountRequired":false,"channels":["#lounge"],"clientVersion":"CLIENT","hasTls":false,"identityProvider":null,"network":"lounge","refusesPage":false,"registrationClosed":false,"release":"RELEASE"}"##;
        let expected =
            expected.replace("CLIENT", CLIENT_VERSION).replace("RELEASE", env!("CARGO_PKG_VERSION"));
        assert_eq!(body.to_bytes(), expected);
    }

    #[test]
    fn only_the_pages_own_files_are_served() {
        for path in ["/index.html/..", "/tests/", "/tests/fake-page.js", "/../Cargo.toml", "/nothing"] {
            let response = get(path, &[]);
            assert_eq!(response.status(), StatusCode::NOT_FOUND, "{path}");
            assert!(response.headers().contains_key(CONTENT_SECURITY_POLICY));
            assert_eq!(response.headers()[CACHE_CONTROL], "no-store");
        }
        let RequestOutcome::Respond(response) =
            handle_request(&request("POST", "/", &[]), OriginPolicy::default(), RoomInfo::default)
        else {
            panic!("not a WebSocket")
        };
        assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
    }
}
