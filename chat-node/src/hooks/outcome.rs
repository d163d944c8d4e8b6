//! The outcomes of a request to a hook, with their HTTP responses and metric labels.

use hyper::{Response, StatusCode, header::RETRY_AFTER};

use crate::listeners::http::{self, Body};

/// Value of `Retry-After` while the room cannot commit. It is long enough for a leader election.
const UNAVAILABLE_RETRY_SECONDS: u64 = 5;

/// The outcome of a request. A string describes the problem to the sender.
#[derive(Debug)]
pub(crate) enum Outcome {
    Posted,
    /// An earlier request with the same idempotency key was posted.
    Duplicate,
    /// The idempotency key was already used for a different message.
    KeyReused,
    RateLimited {
        retry_after_ms: u64,
    },
    Unavailable(String),
    InvalidToken,
    InvalidPayload(String),
    TooLarge(String),
}

impl Outcome {
    /// Returns the value of the metric label `result`, which is also the error code in the response.
    pub(super) fn metric_label(&self) -> &'static str {
        match self {
            Self::Posted => "posted",
            Self::Duplicate => "duplicate",
            Self::KeyReused => "key_reused",
            Self::RateLimited { .. } => "rate_limited",
            Self::Unavailable(_) => "unavailable",
            Self::InvalidToken => "invalid_token",
            Self::InvalidPayload(_) => "invalid_payload",
            Self::TooLarge(_) => "too_large",
        }
    }

    /// Returns the metric labels of all outcomes that a request with a valid token can have.
    pub(super) fn labels_of_known_hooks() -> [&'static str; 7] {
        [
            Self::Posted,
            Self::Duplicate,
            Self::KeyReused,
            Self::RateLimited { retry_after_ms: 0 },
            Self::Unavailable(String::new()),
            Self::InvalidPayload(String::new()),
            Self::TooLarge(String::new()),
        ]
        .map(|outcome| outcome.metric_label())
    }

    pub(super) fn response(&self) -> Response<Body> {
        // Errors close the connection, so that a load balancer can send the retry to another node.
        let error = |status, problem: &str| {
            http::closing_text_response(status, format!("{}: {problem}\n", self.metric_label()))
        };
        // Alertmanager retries a 503, but drops the notification after a 429.
        let temporary_error = |problem: &str, seconds: u64| {
            let mut response =
                error(StatusCode::SERVICE_UNAVAILABLE, &format!("{problem}; retry in {seconds} s"));
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
            response
        };
        match self {
            // Grafana and Alertmanager compare the body with these exact bytes.
            Self::Posted | Self::Duplicate => http::text_response(StatusCode::OK, "ok"),
            Self::KeyReused => error(
                StatusCode::UNPROCESSABLE_ENTITY,
                "this Idempotency-Key was used for a different message; use a new key for each message",
            ),
            Self::RateLimited { retry_after_ms } => temporary_error(
                "this hook has exceeded its rate limit (messagesPerMinute and burst)",
                retry_after_ms.div_ceil(1000).max(1),
            ),
            Self::Unavailable(reason) => temporary_error(reason, UNAVAILABLE_RETRY_SECONDS),
            Self::InvalidToken => error(
                StatusCode::FORBIDDEN,
                "no hook has this token; check the URL, or wait a minute if the token is new",
            ),
            Self::InvalidPayload(problem) => error(StatusCode::BAD_REQUEST, problem),
            Self::TooLarge(problem) => error(StatusCode::PAYLOAD_TOO_LARGE, problem),
        }
    }
}
