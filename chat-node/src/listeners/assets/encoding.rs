//! Interprets the `Accept-Encoding` header (RFC 9110 section 12.5.3).

use hyper::header::{ACCEPT_ENCODING, HeaderMap};

use crate::listeners::http;

/// Returns whether the client accepts gzip, and does not prefer uncompressed content.
///
/// A request without the header gets uncompressed content, because such clients rarely decompress.
pub(super) fn prefers_gzip(headers: &HeaderMap) -> bool {
    let weight = |codings: &[&str]| find_weight(headers, codings).or_else(|| find_weight(headers, &["*"]));
    let gzip = weight(&["gzip", "x-gzip"]).unwrap_or(0.0);
    gzip > 0.0 && gzip >= weight(&["identity"]).unwrap_or(0.0)
}

/// Returns the weight of the first listed coding that is one of `codings`. An invalid weight counts as 0.
fn find_weight(headers: &HeaderMap, codings: &[&str]) -> Option<f32> {
    http::header_tokens(headers, ACCEPT_ENCODING).find_map(|item| {
        let (coding, parameter) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight =
            parameter.trim().strip_prefix(['q', 'Q']).and_then(|rest| rest.strip_prefix('=')?.parse().ok());
        let is_wanted = codings.iter().any(|wanted| coding.trim().eq_ignore_ascii_case(wanted));
        is_wanted.then_some(weight.unwrap_or(0.0))
    })
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn gzip_is_used_only_if_the_client_wants_it() {
        assert!(!prefers_gzip(&HeaderMap::new()));
        for (value, expected) in [
            ("gzip, deflate, br, zstd", true),
            ("br;q=1.0, GZIP ; Q=0.001", true),
            ("x-gzip", true),
            ("*", true),
            ("gzip, *;q=0", true),
            ("identity, gzip", true),
            ("", false),
            ("br", false),
            ("identity", false),
            ("gzip;q=0", false),
            ("*, gzip;q=0.000", false),
            ("*;q=0", false),
            ("gzip;q=0.5, identity", false),
            ("gzip;q=much", false),
            ("gzip;q=NaN", false),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static(value))]);
            assert_eq!(prefers_gzip(&headers), expected, "{value}");
        }
    }
}
