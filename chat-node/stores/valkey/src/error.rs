//! Converts Valkey server and connection errors into the log's error types.

use std::{error::Error, io, sync::Arc};

use chat_log::{
    log::RejectReason,
    shared::{open::OpenError, store::StoreError, tls_error},
};
use redis::{ErrorKind, RedisError};

use crate::url::Address;

/// Converts a command's error into a [`StoreError`].
///
/// Only an explicit error reply from the server counts as a rejection. After any other error, the command may
/// or may not have been executed.
pub(crate) fn classify_error(error: &RedisError, address: &str) -> StoreError {
    let server_message = server_message(error);
    if let Some(cause) = find_tls_error(error) {
        return StoreError::Unavailable(format!("the store at {address} {}", describe_tls_error(cause)));
    }
    if error.kind() == ErrorKind::AuthenticationFailed {
        return authentication_error(address);
    }
    if error.kind() == ErrorKind::Parse {
        return StoreError::Unavailable(format!(
            "the server at {address} is neither Valkey nor Redis. Correct the host and port in the store's URL"
        ));
    }
    match error_code(error).as_deref() {
        Some("WRONGTYPE") => key_conflict_error(address),
        Some("OOM") => StoreError::Refused(RejectReason::StoreFull, server_message),
        Some("MISCONF") => StoreError::Refused(RejectReason::StoreBroken, server_message),
        Some("READONLY" | "NOPERM" | "NOREPLICAS") => {
            StoreError::Refused(RejectReason::StoreReadOnly, server_message)
        }
        // The reader will check whether the store has lost entries.
        Some("LINEAGE") => StoreError::Unavailable(format!(
            "the store at {address} may have lost entries: its lineage differs from the one that this node knows"
        )),
        Some("MOVED" | "ASK" | "TRYAGAIN") => StoreError::Unavailable(format!(
            "the store at {address} is handing this room over to another node of its cluster"
        )),
        Some("NOAUTH" | "WRONGPASS") => authentication_error(address),
        _ => StoreError::Unavailable(format!("the store at {address}: {server_message}")),
    }
}

/// Returns the fatal error for a store in which another application uses the room's keys.
pub(crate) fn key_conflict_error(address: &str) -> StoreError {
    StoreError::Fatal(format!(
        "another program uses the keys of this room in the store at {address} (chatroom:*). Remove them, or select another \
         database in the store's URL"
    ))
}

/// Returns the server's error code. For a pipeline, returns the code of the first command that failed.
fn error_code(error: &RedisError) -> Option<String> {
    error.code().map(str::to_owned).or_else(|| {
        let errors = error.clone().into_server_errors()?;
        errors.first().map(|(_, error)| error.code().to_owned())
    })
}

fn authentication_error(address: &str) -> StoreError {
    StoreError::Unavailable(format!("the store at {address} refuses the user or password of its URL"))
}

/// Converts a connection failure into an [`OpenError`].
///
/// For timeouts and connection resets, the message suggests checking the TLS setting. These errors are the
/// only symptoms when just one side uses TLS.
pub(crate) fn explain_connect_error(error: &RedisError, address: &str, tls: bool) -> OpenError {
    match classify_error(error, address) {
        StoreError::Unavailable(server_message) if tls && error.is_timeout() => OpenError::Unavailable(
            format!("{server_message}. Is this a TLS port? If not, the URL must begin with redis://"),
        ),
        StoreError::Unavailable(server_message)
            if !tls && error.is_connection_dropped() && !error.is_connection_refusal() =>
        {
            OpenError::Unavailable(format!(
                "{server_message}. Is this a TLS port? If so, the URL must begin with rediss://"
            ))
        }
        error => error.into(),
    }
}

/// Converts the error of a failed Valkey Sentinel request into an [`OpenError`] that describes the cause.
pub(crate) fn explain_sentinel_error(error: &RedisError, address: &Address) -> OpenError {
    OpenError::Unavailable(match find_tls_error(error) {
        Some(error) => format!("the sentinel at {address} {}", describe_tls_error(error)),
        None => format!("the sentinel at {address}: {}", server_message(error)),
    })
}

/// Returns the TLS error that caused `error`, if any.
fn find_tls_error(error: &RedisError) -> Option<&rustls::Error> {
    let inner = error.source()?.downcast_ref::<Arc<dyn Error + Send + Sync>>()?;
    inner.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref()
}

/// Describes a TLS error as a phrase that completes the sentence "the store at HOST …".
fn describe_tls_error(error: &rustls::Error) -> String {
    tls_error::describe(error, "Set tls-auth-clients no, and authenticate the nodes by password")
}

/// Returns the error's message. The message does not include the URL, so it contains no secrets.
fn server_message(error: &RedisError) -> String {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        (None, Some(detail)) => detail.to_owned(),
        _ => error.to_string(),
    }
}
