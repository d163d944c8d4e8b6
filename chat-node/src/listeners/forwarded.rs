//! Identifies the client of an HTTP request from the headers set by trusted proxies: `Forwarded` (RFC 7239),
//! `X-Forwarded-For`, `X-Forwarded-Host` and `X-Forwarded-Proto`.

use std::net::{IpAddr, SocketAddr};

use hyper::header::{FORWARDED, HeaderMap, HeaderName};

use crate::listeners::trusted_proxies::{Client, TrustedProxies};

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ForwardedError {
    #[error("`{value}` in the header {header} is not a valid client address")]
    Malformed { header: HeaderName, value: String },
    /// `Forwarded` and `X-Forwarded-For` identify different clients.
    ///
    /// A proxy may set one of these headers and pass the other through from the client unchanged.
    #[error(
        "the headers forwarded and x-forwarded-for identify different clients: configure the proxy to remove \
         the header that it does not set"
    )]
    Ambiguous,
}

/// One entry of a forwarding header: the address and scheme from which a proxy received the request, if
/// given.
#[derive(Default)]
struct Hop {
    address: Option<IpAddr>,
    secure: Option<bool>,
}

/// Identifies the original client of a request that a trusted proxy forwarded.
///
/// Falls back to the proxy's own address if the headers contain no client address.
pub(crate) fn identify_client(
    headers: &HeaderMap,
    proxy: Client,
    trusted_proxies: &TrustedProxies,
) -> Result<Client, ForwardedError> {
    let standard = first_untrusted_hop(
        proxy.address,
        parse_hops(headers, FORWARDED, parse_forwarded_hop),
        trusted_proxies,
    )?;
    let legacy = first_untrusted_hop(
        proxy.address,
        parse_hops(headers, X_FORWARDED_FOR, parse_x_forwarded_for_hop),
        trusted_proxies,
    )?;
    let address = match (standard.address, legacy.address) {
        (Some(one), Some(other)) if one != other => return Err(ForwardedError::Ambiguous),
        (one, other) => one.or(other).unwrap_or(proxy.address),
    };
    // Any one header may be forged by the client, so all reported schemes must be secure.
    let schemes = header_values(headers, X_FORWARDED_PROTO).map(is_secure).chain(standard.secure);
    let secure = schemes.reduce(|one, other| one && other).unwrap_or(proxy.secure);
    Ok(Client { address, secure })
}

/// Returns the original host names listed in the `X-Forwarded-Host` and `Forwarded` headers.
pub(crate) fn forwarded_hosts(headers: &HeaderMap) -> impl Iterator<Item = String> {
    let standard = header_values(headers, FORWARDED).filter_map(|hop| {
        let hop: String = hop.split_ascii_whitespace().collect();
        let host = rfc7239::parse(&hop).next()?.ok()?.host?;
        Some(host.trim_matches('"').to_owned())
    });
    header_values(headers, X_FORWARDED_HOST).map(str::to_owned).chain(standard)
}

/// Returns the nearest hop that is not a trusted proxy, or the farthest hop if all are trusted.
///
/// `hops` must be ordered nearest first. Hops beyond an untrusted one are ignored, because the client can
/// forge them.
fn first_untrusted_hop(
    proxy: IpAddr,
    hops: impl Iterator<Item = Result<Hop, ForwardedError>>,
    trusted_proxies: &TrustedProxies,
) -> Result<Hop, ForwardedError> {
    let mut last = Hop::default();
    for hop in hops {
        if !trusted_proxies.contains(last.address.unwrap_or(proxy)) {
            break;
        }
        let hop = hop?;
        last.secure = hop.secure;
        let Some(address) = hop.address else { break };
        last.address = Some(address);
    }
    Ok(last)
}

/// Parses the hops listed in the header `name`, and returns them nearest first.
fn parse_hops(
    headers: &HeaderMap,
    name: HeaderName,
    parse: fn(&str) -> Option<Hop>,
) -> impl Iterator<Item = Result<Hop, ForwardedError>> {
    let values: Vec<_> = header_values(headers, name.clone()).collect();
    values.into_iter().rev().map(move |value| {
        parse(value)
            .ok_or_else(|| ForwardedError::Malformed { header: name.clone(), value: value.to_owned() })
    })
}

/// Parses one element of a `Forwarded` header, such as `for="[2001:db8::1]:4711";proto=https`.
fn parse_forwarded_hop(text: &str) -> Option<Hop> {
    // Some proxies write spaces after the semicolons.
    let text: String = text.split_ascii_whitespace().collect();
    let hop = rfc7239::parse(&text).next()?.ok()?;
    Some(Hop {
        address: hop.forwarded_for.and_then(|client| client.ip().map(IpAddr::to_canonical)),
        secure: hop.protocol.map(|scheme| is_secure(scheme.trim_matches('"'))),
    })
}

/// Parses one element of an `X-Forwarded-For` header: an IP address with an optional port, or `unknown`.
fn parse_x_forwarded_for_hop(text: &str) -> Option<Hop> {
    if text.eq_ignore_ascii_case("unknown") {
        return Some(Hop::default());
    }
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let address = bare.parse().ok().or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()))?;
    Some(Hop { address: Some(address.to_canonical()), secure: None })
}

fn is_secure(scheme: &str) -> bool {
    // Some proxies report the WebSocket scheme instead of the HTTP scheme.
    scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("wss")
}

/// Returns the comma-separated values from all occurrences of the header `name`.
fn header_values(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers
        .get_all(name)
        .into_iter()
        // Treat a non-ASCII value as invalid instead of missing.
        .flat_map(|value| value.to_str().unwrap_or("?").split(','))
        .map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the client's address and whether it uses TLS, for a plaintext request from the trusted proxy
    /// 10.0.0.1.
    fn client_of(headers: &[(&'static str, &str)]) -> Result<(String, bool), String> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, value.parse().expect("a valid value"));
        }
        let trusted_proxies = TrustedProxies::new(vec!["10.0.0.0/8".parse().expect("a network")]);
        let proxy = Client { address: [10, 0, 0, 1].into(), secure: false };
        identify_client(&map, proxy, &trusted_proxies)
            .map(|client| (client.address.to_string(), client.secure))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_client_is_the_first_address_that_is_no_trusted_proxy() {
        for (headers, address, secure) in [
            (&[][..], "10.0.0.1", false),
            (&[("x-forwarded-for", "192.0.2.1")], "192.0.2.1", false),
            (&[("x-forwarded-for", "198.51.100.9, 192.0.2.1, 10.7.7.7")], "192.0.2.1", false),
            (&[("x-forwarded-for", "nonsense, 192.0.2.1")], "192.0.2.1", false),
            (&[("x-forwarded-for", "192.0.2.1"), ("x-forwarded-for", "10.7.7.7")], "192.0.2.1", false),
            (&[("x-forwarded-for", "10.7.7.7, 10.8.8.8")], "10.7.7.7", false),
            (&[("x-forwarded-for", "unknown, 10.8.8.8")], "10.8.8.8", false),
            (&[("x-forwarded-for", "192.0.2.1:4711")], "192.0.2.1", false),
            (&[("x-forwarded-for", "::ffff:192.0.2.1")], "192.0.2.1", false),
            (&[("x-forwarded-for", "2001:db8::1")], "2001:db8::1", false),
            (&[("x-forwarded-for", "[2001:db8::1]:4711")], "2001:db8::1", false),
            (&[("x-forwarded-for", "192.0.2.1"), ("x-forwarded-proto", "https")], "192.0.2.1", true),
            (&[("x-forwarded-for", "192.0.2.1"), ("x-forwarded-proto", "wss")], "192.0.2.1", true),
            (&[("x-forwarded-for", "192.0.2.1"), ("x-forwarded-proto", "https, http")], "192.0.2.1", false),
            (&[("forwarded", "for=192.0.2.1;proto=https")], "192.0.2.1", true),
            (&[("forwarded", "proto=https; for=\"[2001:db8::1]:4711\", for=10.7.7.7")], "2001:db8::1", true),
            (&[("forwarded", "for=_hidden;proto=https")], "10.0.0.1", true),
            (&[("forwarded", "for=192.0.2.1"), ("x-forwarded-for", "192.0.2.1")], "192.0.2.1", false),
        ] {
            assert_eq!(client_of(headers), Ok((address.to_owned(), secure)), "{headers:?}");
        }
    }

    #[test]
    fn invalid_and_ambiguous_headers_are_refused() {
        for (headers, expected) in [
            (&[("x-forwarded-for", "nonsense")][..], "`nonsense` in the header x-forwarded-for"),
            (&[("x-forwarded-for", "")], "`` in the header x-forwarded-for"),
            (&[("forwarded", "for=nonsense")], "`for=nonsense` in the header forwarded"),
            (&[("forwarded", "for=192.0.2.1"), ("x-forwarded-for", "192.0.2.2")], "different clients"),
        ] {
            let error = client_of(headers).expect_err("refused");
            assert!(error.contains(expected), "{headers:?}: {error}");
        }
    }
}
