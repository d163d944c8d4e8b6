//! Translates errors of the servers and the connection into errors of the log.

use std::error::Error;

use async_nats::{ConnectError, ConnectErrorKind};
use chat_log::{
    log::Reason,
    shared::{opening::OpenError, store::StoreError, tls_error},
};

/// Why a request to JetStream failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ApiError {
    /// JetStream refused; nothing was changed.
    #[error("{description} (error {code} of JetStream)")]
    JetStream { code: u64, description: String },
    /// The user lacks a permission.
    #[error("{0}")]
    Denied(String),
    #[error("the message is larger than the servers accept: {0}")]
    TooLarge(String),
    #[error("no server with JetStream answers to {0}")]
    NoResponders(String),
    /// The outcome is unknown.
    #[error("{0}")]
    NoAnswer(String),
}

impl ApiError {
    pub(crate) const STREAM_NOT_FOUND: u64 = 10_059;
    pub(crate) const MESSAGE_NOT_FOUND: u64 = 10_037;
    pub(crate) const WRONG_LAST_SEQUENCE: u64 = 10_071;
    /// The cluster is still replicating another message with the same subject, so that it does not know
    /// yet whether the expected message is the last one.
    pub(crate) const SUBJECT_IN_FLIGHT: u64 = 10_164;
    /// The store of the stream failed, for example because `max_bytes` was reached.
    const STORE_FAILED: u64 = 10_077;
    /// The limits of the account, the server, its disk, and its memory.
    const FULL: [u64; 4] = [10_002, 10_023, 10_047, 10_028];

    pub(crate) fn has_code(&self, expected: u64) -> bool {
        matches!(self, Self::JetStream { code, .. } if *code == expected)
    }

    pub(crate) fn is_full(&self) -> bool {
        match self {
            Self::JetStream { code: Self::STORE_FAILED, description } => {
                description.contains("maximum") || description.contains("no space")
            }
            Self::JetStream { code, .. } => Self::FULL.contains(code),
            _ => false,
        }
    }

    /// The error as one of the store at this address.
    pub(crate) fn at(self, address: &str) -> StoreError {
        match &self {
            _ if self.is_full() => StoreError::Refused(Reason::StoreFull, self.to_string()),
            Self::JetStream { code: Self::STORE_FAILED, .. } => {
                StoreError::Refused(Reason::StoreBroken, self.to_string())
            }
            Self::TooLarge(_) => StoreError::Refused(Reason::TooLarge, self.to_string()),
            Self::Denied(_) => StoreError::Refused(Reason::StoreReadOnly, self.to_string()),
            _ => StoreError::Unavailable(format!("the NATS servers at {address}: {self}")),
        }
    }
}

/// Explains why no connection could be made.
pub(crate) fn cannot_connect(error: &ConnectError, address: &str) -> OpenError {
    if let Some(error) = tls_error::find::<rustls::Error>(error) {
        let remedy = "Set verify: false in the servers' tls block, and authenticate the nodes by password or \
                      credentials file";
        let reason = tls_error::describe(error, remedy);
        return OpenError::Unavailable(format!("the NATS server at {address} {reason}"));
    }
    let reason = match error.kind() {
        ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => {
            "refuse the user, password, token or credentials file of this node".to_owned()
        }
        ConnectErrorKind::TimedOut => {
            "do not greet like NATS servers. Is this the port for clients (4222), and not \
             the one for monitoring (8222) or for other servers (6222)?"
                .to_owned()
        }
        _ => format!("cannot be reached: {}", innermost(error)),
    };
    OpenError::Unavailable(format!("the NATS servers at {address} {reason}"))
}

/// The message of the first cause. It contains no secrets, since the client removes them from URLs.
fn innermost(error: &ConnectError) -> String {
    let mut innermost: &dyn Error = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}
