//! Describes the error response of a push service for the log.

use std::time::Duration;

use reqwest::{Response, Url};
use tokio::time::timeout;

/// The header in which Microsoft's push service explains an error. The other services use the body.
const WNS_ERROR_HEADER: &str = "x-wns-error-description";
/// Timeout for reading the body. The subscription's next push waits for it.
const BODY_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of bytes of the body that are examined.
const MAX_BODY_BYTES: usize = 1_024;
const MAX_REASON_BYTES: usize = 300;
/// Minimum length of a word that is hidden if the endpoint's URL contains it.
const MIN_SECRET_BYTES: usize = 6;

/// Returns the status and the service's reason, such as Apple's `BadJwtToken`.
pub(super) async fn describe(mut response: Response) -> String {
    let header = response.headers().get(WNS_ERROR_HEADER);
    let mut explanation = header.map(|value| [value.as_bytes(), b" "].concat()).unwrap_or_default();
    let read_body = async {
        while explanation.len() < MAX_BODY_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            explanation.extend_from_slice(&chunk);
        }
    };
    // An incomplete reason is better than none.
    let _ = timeout(BODY_TIMEOUT, read_body).await;
    explanation.truncate(MAX_BODY_BYTES);

    let status = response.status();
    match sanitize(&String::from_utf8_lossy(&explanation), response.url()).as_str() {
        "" => format!("it responded with {status}"),
        reason => format!("it responded with {status}: {reason}"),
    }
}

/// Shortens an explanation to one line, and hides the parts of the secret `endpoint` that it quotes.
fn sanitize(explanation: &str, endpoint: &Url) -> String {
    let secret = format!("{}?{}", endpoint.path(), endpoint.query().unwrap_or_default());
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c);
    let mut redacted = String::new();
    for piece in explanation.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let is_secret = word.len() >= MIN_SECRET_BYTES && secret.contains(word);
        redacted.extend([if is_secret { "…" } else { word }, &piece[word.len()..]]);
    }
    let words = redacted.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    let mut line = Vec::from_iter(words).join(" ");
    line.truncate(line.floor_char_boundary(MAX_REASON_BYTES));
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_one_short_line_without_the_endpoint() {
        let endpoint = Url::parse("https://push.example/v2/dGhlLXNl:Y3JldA_1?token=c2Vjb25k").expect("valid");
        let explanation = "no route\r\n\x1bfor \\/v2\\/dGhlLXNl:Y3JldA_1?token=c2Vjb2";
        assert_eq!(sanitize(explanation, &endpoint), "no route for \\/v2\\/…:…?token=…");
        assert_eq!(sanitize(&"é".repeat(1_000), &endpoint).len(), MAX_REASON_BYTES);
    }
}
