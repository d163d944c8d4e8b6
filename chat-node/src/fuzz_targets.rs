//! Fuzz targets for the parsers that are private to this crate. The crate `fuzz` runs them; release builds do not
//! have them.

use std::{
    future,
    io::{self, Cursor},
    net::IpAddr,
};

use chat_protocol::wire_sizes::CLIENT_LINE_BYTES;
use hyper::{
    HeaderMap, StatusCode,
    header::{HOST, HeaderValue, ORIGIN},
};
use proxy_protocol_rs::ParseError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tungstenite::{Message, WebSocket, protocol::Role};

pub use crate::accounts::identity_provider::fuzz_target::identity_token;
use crate::{
    accounts::password_text,
    listeners::{
        forwarded, http,
        origin::Origins,
        proxy_protocol,
        trusted_proxies::{Client, TrustedProxies},
        web::{self, Answer},
    },
    worker::websocket::{self, Decoder, Received, Violation},
};

/// The frames of a client mean the same however they are cut into reads, and the same as to `tungstenite`.
pub fn websocket_frames(input: &[u8]) {
    let whole = decode_frames(input, usize::MAX);
    for read_bytes in [1, 7] {
        assert_eq!(decode_frames(input, read_bytes), whole, "in reads of {read_bytes} bytes");
    }
    let mut reference = WebSocket::from_raw_socket(ReadOnly(Cursor::new(input)), Role::Server, None);
    let (payloads, end) = whole;
    for payload in payloads {
        let expected = match reference.read().map(Message::into_data) {
            // The decoder checks text at the end of a message, and only if it keeps it.
            Err(tungstenite::Error::Utf8(_)) if !matches!(payload, Payload::Message(_)) => break,
            read => read.expect("an invalid frame was accepted"),
        };
        match payload {
            Payload::Message(bytes) | Payload::Ping(bytes) => assert_eq!(bytes, expected),
            Payload::TooLong => assert!(expected.len() > CLIENT_LINE_BYTES),
            Payload::Pong => {}
        }
    }
    if let Err(violation) = end {
        websocket::close(violation.code(), &String::from_utf8_lossy(input));
    }
}

#[derive(Debug, PartialEq)]
enum Payload {
    Message(Vec<u8>),
    Ping(Vec<u8>),
    TooLong,
    Pong,
}

/// The payloads of messages and control frames, and the close code.
fn decode_frames(input: &[u8], read_bytes: usize) -> (Vec<Payload>, Result<Option<u16>, Violation>) {
    let (mut decoder, mut payloads) = (Decoder::default(), Vec::new());
    for mut read in input.to_vec().chunks_mut(read_bytes) {
        while let Some(received) = decoder.next(&mut read).transpose() {
            payloads.push(match received {
                Ok(Received::Message(bytes)) => Payload::Message(bytes.to_vec()),
                Ok(Received::Ping(bytes)) => Payload::Ping(websocket::pong(bytes).split_off(2)),
                Ok(Received::Pong) => Payload::Pong,
                Ok(Received::TooLong) => Payload::TooLong,
                Ok(Received::Close(code)) => return (payloads, Ok(code)),
                Err(violation) => return (payloads, Err(violation)),
            });
        }
    }
    (payloads, Ok(None))
}

/// A stream that drops what is written to it.
struct ReadOnly<'a>(Cursor<&'a [u8]>);

impl io::Read for ReadOnly<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        io::Read::read(&mut self.0, buffer)
    }
}

impl io::Write for ReadOnly<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The bytes of a connection to the port of the page. The server ends it, although the client stays.
pub async fn http_requests(input: &[u8]) {
    let (mut client, server) = tokio::io::duplex(input.len() + 4096);
    client.write_all(input).await.expect("the buffer holds the input");
    let serve = http::serve(server, |request| {
        let headers = request.headers();
        check_forwarded(headers);
        future::ready(match web::answer(&request, Origins::default(), web::RoomInfo::default) {
            Answer::Respond(response) => response,
            Answer::Upgrade(response, _) => {
                assert_eq!(response.status(), StatusCode::SWITCHING_PROTOCOLS);
                if let Some(origin) = headers.get(ORIGIN) {
                    let own = [b"://", headers[HOST].as_bytes()].concat().to_ascii_lowercase();
                    let is_own = |port: &[u8]| {
                        [&origin.as_bytes().to_ascii_lowercase(), port].concat().ends_with(&own)
                    };
                    assert!(is_own(b"") || is_own(b":80") || is_own(b":443"), "a foreign page got in");
                }
                response
            }
        })
    });
    let read = async {
        let mut start = [0; 7];
        assert!(client.read_exact(&mut start).await.is_err() || start == *b"HTTP/1.");
        tokio::io::copy(&mut client, &mut tokio::io::sink()).await.expect("memory does not fail");
    };
    tokio::join!(serve, read);
}

/// No header of a client replaces the address that its proxy appends.
fn check_forwarded(headers: &HeaderMap) {
    let trusted = TrustedProxies::new(vec!["10.0.0.0/8".parse().expect("a network")]);
    let proxy = Client { address: IpAddr::from([10, 0, 0, 1]), secure: false };
    let _ = forwarded::client(headers, proxy, &trusted);
    for (name, hop) in [("forwarded", "for=203.0.113.99"), ("x-forwarded-for", "203.0.113.99")] {
        let mut headers = headers.clone();
        headers.append(name, HeaderValue::from_static(hop));
        headers.append("x-forwarded-proto", HeaderValue::from_static("http"));
        if let Ok(client) = forwarded::client(&headers, proxy, &trusted) {
            assert_eq!(client, Client { address: IpAddr::from([203, 0, 113, 99]), secure: false });
        }
    }
}

/// The first bytes of a proxy. A header does not depend on the bytes behind it, and a part of it is waited for.
pub fn proxy_header(input: &[u8]) {
    let parse = |bytes| {
        proxy_protocol_rs::parse(bytes).map(|(header, length)| (proxy_protocol::client(&header), length))
    };
    let Ok((client, length)) = parse(input) else { return };
    assert_eq!(parse(&input[..length]).ok(), Some((client, length)));
    for received in 1..length {
        assert!(matches!(parse(&input[..received]), Err(ParseError::Incomplete)), "after {received} bytes");
    }
}

/// The hash of a password in the file of a managed account.
pub fn password_hash(input: &[u8]) {
    let keys = contract::text::decode(input).and_then(|text| password_text::parse(&text));
    assert!(keys.is_none_or(|keys| keys.iterations > 0));
}
