//! The cookies with which a browser loads images and follows links, for which a page cannot set `Authorization`.
//!
//! A cookie contains the hash of a resume token. It therefore ends with its session, and can neither resume the session
//! nor upload a file. Each session has its own cookie, because the tabs of a browser can have different users.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use chat_state::command::TokenHash;
use hyper::{
    HeaderMap,
    header::{COOKIE, HeaderValue},
};

use crate::listeners::http;

const NAME_PREFIX: &str = "chatroom-files-";
/// Number of characters of a cookie's value that make its name unique.
const NAME_SUFFIX_CHARS: usize = 8;
/// Maximum number of cookies that are read from a request.
const MAX_COOKIES: usize = 32;

/// Returns the token hashes in the request's cookies, newest first.
pub(crate) fn parse(headers: &HeaderMap) -> Vec<TokenHash> {
    let parse_cookie = |cookie: &[u8]| {
        let cookie = str::from_utf8(cookie).ok()?.trim();
        let (_, value) = cookie.strip_prefix(NAME_PREFIX)?.split_once('=')?;
        Some(TokenHash(URL_SAFE_NO_PAD.decode(value).ok()?.try_into().ok()?))
    };
    let cookies =
        headers.get_all(COOKIE).iter().flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
    cookies.rev().filter_map(parse_cookie).take(MAX_COOKIES).collect()
}

/// Returns the `Set-Cookie` header that stores a session's cookie.
///
/// Without `Path`, a browser limits the cookie to the directory of the request. That is `/files`, with the path prefix
/// of any proxy, which the node does not know.
pub(super) fn store(token: &TokenHash, is_https: bool) -> HeaderValue {
    let value = URL_SAFE_NO_PAD.encode(token.0);
    let secure = if is_https { "; Secure" } else { "" };
    http::ascii_header(format!("{}={value}; HttpOnly; SameSite=Lax{secure}", name_of(token)))
}

/// Returns the `Set-Cookie` header that removes a session's cookie.
pub(super) fn remove(token: &TokenHash) -> HeaderValue {
    http::ascii_header(format!("{}=; Max-Age=0; HttpOnly; SameSite=Lax", name_of(token)))
}

fn name_of(token: &TokenHash) -> String {
    format!("{NAME_PREFIX}{}", &URL_SAFE_NO_PAD.encode(token.0)[..NAME_SUFFIX_CHARS])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_cookies_are_found_among_others() {
        let token = TokenHash([0xfb; 32]);
        let header = store(&token, true);
        let (own, _) = header.to_str().unwrap().split_once(';').unwrap();
        let cookies = format!("theme=dünn; {NAME_PREFIX}short=AAAA; {NAME_PREFIX}; {own}; =;");
        let headers = HeaderMap::from_iter([(COOKIE, HeaderValue::from_bytes(cookies.as_bytes()).unwrap())]);
        assert!(parse(&headers) == [token]);
    }
}
