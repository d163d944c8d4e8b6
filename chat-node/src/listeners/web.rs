//! Serves the web page, and the handshake that turns a request for `/irc` into a WebSocket.

use bytes::Bytes;
use chat_session::Framing;
use contract::config::{DeclaredChannel, NodeConfig};
use hyper::{
    Method, Request, Response, StatusCode, Version,
    header::{
        CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderMap, HeaderName,
        HeaderValue, IF_NONE_MATCH, ORIGIN, REFERRER_POLICY, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
        SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
    },
};
use serde::Serialize;
use tungstenite::handshake::derive_accept_key;

use crate::listeners::{
    http::{self, Body},
    origin::Origins,
};

/// Path of the WebSocket endpoint.
const WEBSOCKET_PATH: &str = "/irc";

/// Content security policy: only files from this server are executed or loaded, and the page cannot
/// be framed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

struct Asset {
    path: &'static str,
    content_type: &'static str,
    etag: &'static str,
    body: &'static [u8],
}

const ASSETS: &[Asset] = include!(concat!(env!("OUT_DIR"), "/assets.rs"));

/// Path of what the page shows of the room before anybody has connected.
const ROOM_PATH: &str = "/room.json";

/// In this header, the page asks whether it may connect: a browser does not tell it why a WebSocket has failed.
const PAGE_ORIGIN: HeaderName = HeaderName::from_static("page-origin");

/// Facts for the login form of the page. Everybody can read it.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RoomInfo {
    account_required: bool,
    /// The channels that the form proposes.
    channels: Vec<String>,
    /// The page is also served over TLS, so it takes no password without.
    has_tls: bool,
    /// The host of the identity provider.
    identity_provider: Option<String>,
    network: String,
    refuses_page: bool,
}

impl RoomInfo {
    pub(crate) fn of(config: &NodeConfig, identity_provider: Option<&str>) -> Self {
        let is_open = |channel: &&DeclaredChannel| {
            channel.key.is_none()
                && !channel.modes.contains(['s', 'i'])
                && (config.accounts.required || !channel.modes.contains('R'))
        };
        Self {
            account_required: config.accounts.required,
            channels: config
                .chat
                .channels
                .iter()
                .filter(is_open)
                .map(|channel| channel.name.clone())
                .collect(),
            has_tls: config.listeners.webs.is_some(),
            identity_provider: identity_provider.map(str::to_owned),
            network: config.network.clone(),
            refuses_page: false,
        }
    }
}

/// How to continue with a request.
pub(crate) enum Answer {
    Respond(Response<Body>),
    /// Sends the response, which accepts a WebSocket; the connection is then upgraded.
    Upgrade(Response<Body>, Framing),
}

/// Answers one request.
pub(crate) fn answer<B>(
    request: &Request<B>,
    origins: Origins<'_>,
    room_info: impl FnOnce() -> RoomInfo,
) -> Answer {
    // People also write `ws://HOST:8080/` into their clients.
    if request.uri().path() == WEBSOCKET_PATH || has_token(request.headers(), UPGRADE, "websocket") {
        return match handshake(request, origins) {
            Ok((response, framing)) => Answer::Upgrade(response, framing),
            Err(response) => Answer::Respond(*response),
        };
    }
    Answer::Respond(page(request, origins, room_info))
}

fn page<B>(
    request: &Request<B>,
    origins: Origins<'_>,
    room_info: impl FnOnce() -> RoomInfo,
) -> Response<Body> {
    let mut response = match ASSETS.iter().find(|asset| asset.path == request.uri().path()) {
        None if request.uri().path() == ROOM_PATH => {
            let refuses_page = !may_open(request.headers(), PAGE_ORIGIN, origins);
            let room =
                serde_json::to_vec(&RoomInfo { refuses_page, ..room_info() }).expect("its keys are texts");
            let mut response = Response::new(http::full(Bytes::from(room)));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
            response
        }
        None => http::text(StatusCode::NOT_FOUND, "This page does not exist.\n"),
        Some(_) if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            http::method_not_allowed("GET, HEAD")
        }
        Some(asset) => serve(asset, request.headers()),
    };
    protect(&mut response);
    response
}

/// Adds the headers that keep other pages from using this response.
pub(crate) fn protect(response: &mut Response<Body>) {
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, POLICY),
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

fn serve(asset: &'static Asset, asked: &HeaderMap) -> Response<Body> {
    let fresh = asked.get(IF_NONE_MATCH).and_then(|value| value.to_str().ok()).is_some_and(|known| {
        known
            .split(',')
            .map(|etag| etag.trim().trim_start_matches("W/"))
            .any(|etag| etag == asset.etag || etag == "*")
    });
    let mut response = if fresh {
        let mut response = Response::new(http::full(Bytes::new()));
        *response.status_mut() = StatusCode::NOT_MODIFIED;
        response
    } else {
        Response::new(http::full(Bytes::from_static(asset.body)))
    };
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(asset.content_type));
    headers.insert(ETAG, HeaderValue::from_static(asset.etag));
    // Browsers cache the file but revalidate it each time, so that a new version of the server
    // takes effect immediately.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

/// Performs the handshake (RFC 6455 section 4.2) and selects a sub-protocol of the IRCv3 WebSocket
/// specification.
fn handshake<B>(
    request: &Request<B>,
    origins: Origins<'_>,
) -> Result<(Response<Body>, Framing), Box<Response<Body>>> {
    let headers = request.headers();
    let refuse = |status, why: &'static str| Err(Box::new(http::text(status, why)));
    if request.method() != Method::GET {
        return Err(Box::new(http::method_not_allowed("GET")));
    }
    if !has_token(headers, UPGRADE, "websocket") || !has_token(headers, CONNECTION, "upgrade") {
        let mut response = http::text(StatusCode::UPGRADE_REQUIRED, "This address is for WebSockets.\n");
        response.headers_mut().insert(UPGRADE, HeaderValue::from_static("websocket"));
        return Err(Box::new(response));
    }
    if headers.get(SEC_WEBSOCKET_VERSION).is_none_or(|version| version != "13") {
        let mut response =
            http::text(StatusCode::UPGRADE_REQUIRED, "Only version 13 of WebSocket is supported.\n");
        response.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        return Err(Box::new(response));
    }
    // The key is 16 bytes in Base64.
    let key = headers.get(SEC_WEBSOCKET_KEY).map_or(&b""[..], HeaderValue::as_bytes);
    if request.version() != Version::HTTP_11 || key.len() != 24 || !key.ends_with(b"==") {
        return refuse(StatusCode::BAD_REQUEST, "This is not a WebSocket handshake.\n");
    }
    if !may_open(headers, ORIGIN, origins) {
        return refuse(
            StatusCode::FORBIDDEN,
            "Pages of this origin may not connect here; the listener's allowedOrigins in the server's configuration does not list it.\n",
        );
    }
    let (protocol, framing) = sub_protocol(headers);

    let mut response = Response::new(http::full(Bytes::new()));
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let answers = response.headers_mut();
    answers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    answers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    let accept = HeaderValue::from_str(&derive_accept_key(key)).expect("Base64 is visible ASCII");
    answers.insert(SEC_WEBSOCKET_ACCEPT, accept);
    if let Some(protocol) = protocol {
        answers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(protocol));
    }
    Ok((response, framing))
}

/// Whether the origin in this header is accepted. Only browsers send one; other clients are accepted.
fn may_open(headers: &HeaderMap, name: HeaderName, origins: Origins<'_>) -> bool {
    headers.get(name).is_none_or(|origin| origin.to_str().is_ok_and(|origin| origins.accept(origin, headers)))
}

/// The first supported sub-protocol that the client offers. Without an offer, lines are sent as
/// text.
fn sub_protocol(headers: &HeaderMap) -> (Option<&'static str>, Framing) {
    tokens(headers, SEC_WEBSOCKET_PROTOCOL)
        .find_map(|offered| match offered {
            "text.ircv3.net" => Some((Some("text.ircv3.net"), Framing::WebSocketText)),
            "binary.ircv3.net" => Some((Some("binary.ircv3.net"), Framing::WebSocketBinary)),
            _ => None,
        })
        .unwrap_or((None, Framing::WebSocketText))
}

fn has_token(headers: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    tokens(headers, name).any(|token| token.eq_ignore_ascii_case(wanted))
}

/// The comma-separated values of a header that may occur several times.
fn tokens(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPENING: [(&str, &str); 6] = [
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

    /// A normal handshake with some headers replaced, or removed by an empty value.
    fn opening(changes: &[(&str, &str)]) -> (Response<Body>, Option<Framing>) {
        let mut headers: Vec<_> = OPENING
            .into_iter()
            .filter(|(name, _)| changes.iter().all(|(changed, _)| changed != name))
            .collect();
        headers.extend(changes.iter().filter(|(_, value)| !value.is_empty()));
        let allowed = &["https://app.example".to_owned()];
        match answer(
            &request("GET", "/irc", &headers),
            Origins { allowed, is_proxied: false },
            RoomInfo::default,
        ) {
            Answer::Respond(response) => (response, None),
            Answer::Upgrade(response, framing) => (response, Some(framing)),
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
        match answer(&request("GET", path, headers), Origins::default(), || RoomInfo::of(&config(), None)) {
            Answer::Respond(response) => response,
            Answer::Upgrade(..) => panic!("{path} is not a WebSocket"),
        }
    }

    #[test]
    fn the_example_of_the_specification() {
        let (response, framing) = opening(&[]);
        assert_eq!(response.status(), StatusCode::SWITCHING_PROTOCOLS);
        // The example in section 1.3 of RFC 6455.
        assert_eq!(response.headers()[SEC_WEBSOCKET_ACCEPT], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        assert!(!response.headers().contains_key(SEC_WEBSOCKET_PROTOCOL));
        assert_eq!(framing, Some(Framing::WebSocketText));
    }

    #[test]
    fn the_first_supported_subprotocol_is_chosen() {
        let (response, framing) =
            opening(&[("sec-websocket-protocol", "mqtt, binary.ircv3.net, text.ircv3.net")]);
        assert_eq!(response.headers()[SEC_WEBSOCKET_PROTOCOL], "binary.ircv3.net");
        assert_eq!(framing, Some(Framing::WebSocketBinary));
    }

    #[test]
    fn origins() {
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
            assert_eq!(opening(&[("origin", origin)]).0.status(), expected, "{origin}");
        }
    }

    #[test]
    fn invalid_websocket_handshakes_are_rejected() {
        assert_eq!(get("/irc", &[("host", "a")]).status(), StatusCode::UPGRADE_REQUIRED);
        let (response, _) = opening(&[("sec-websocket-version", "8")]);
        assert_eq!(
            (response.status().as_u16(), response.headers()[SEC_WEBSOCKET_VERSION].as_bytes()),
            (426, &b"13"[..])
        );
        assert_eq!(opening(&[("sec-websocket-key", "short")]).0.status(), 400);
        assert_eq!(opening(&[("connection", "keep-alive")]).0.status(), 426);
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
            answer(&request("GET", "/", &OPENING), Origins::default(), RoomInfo::default),
            Answer::Upgrade(..)
        ));
    }

    #[tokio::test]
    async fn the_page_is_told_the_channels_that_everybody_can_join() {
        let body =
            http_body_util::BodyExt::collect(get("/room.json", &[]).into_body()).await.expect("a body");
        let expected = r##"{"accountRequired":false,"channels":["#lounge"],"hasTls":false,"identityProvider":null,"network":"lounge","refusesPage":false}"##;
        assert_eq!(body.to_bytes(), expected);
    }

    #[test]
    fn only_the_pages_own_files_are_served() {
        assert_eq!(get("/main.js", &[]).headers()[CONTENT_TYPE], "text/javascript; charset=utf-8");
        for path in ["/index.html/..", "/tests/", "/../Cargo.toml", "/nothing"] {
            let response = get(path, &[]);
            assert_eq!(response.status(), StatusCode::NOT_FOUND, "{path}");
            assert!(response.headers().contains_key(CONTENT_SECURITY_POLICY));
        }
        let Answer::Respond(response) =
            answer(&request("POST", "/", &[]), Origins::default(), RoomInfo::default)
        else {
            panic!("not a WebSocket")
        };
        assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
    }
}
