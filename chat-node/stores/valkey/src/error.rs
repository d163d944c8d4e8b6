//! Translates errors of the server and the connection into errors of the log.

use std::{error::Error, io, sync::Arc};

use chat_log::{
    log::Reason,
    shared::{opening::OpenError, store::StoreError, tls_error},
};
use redis::{ErrorKind, RedisError};

use crate::url::Address;

/// Classifies the error of a command. Only an explicit answer of the server counts as a refusal;
/// after any other error the outcome is unknown.
pub(crate) fn classify(error: &RedisError, address: &str) -> StoreError {
    let server_message = server_message(error);
    if let Some(cause) = cause_in_tls(error) {
        return StoreError::Unavailable(format!("the store at {address} {}", describe_tls_error(cause)));
    }
    if error.kind() == ErrorKind::AuthenticationFailed {
        return authentication_refused(address);
    }
    if error.kind() == ErrorKind::Parse {
        return StoreError::Unavailable(format!(
            "what answers at {address} is neither Valkey nor Redis. Correct the host and port in the store's URL"
        ));
    }
    match code(error).as_deref() {
        Some("WRONGTYPE") => foreign_keys(address),
        Some("OOM") => StoreError::Refused(Reason::StoreFull, server_message),
        Some("MISCONF") => StoreError::Refused(Reason::StoreBroken, server_message),
        Some("READONLY" | "NOPERM" | "NOREPLICAS") => {
            StoreError::Refused(Reason::StoreReadOnly, server_message)
        }
        // The reader checks whether the store still has the same history.
        Some("LINEAGE") => StoreError::Unavailable(format!(
            "the store at {address} has another lineage than this node knows"
        )),
        Some("MOVED" | "ASK" | "TRYAGAIN") => StoreError::Unavailable(format!(
            "the store at {address} is handing this room over to another node of its cluster"
        )),
        Some("NOAUTH" | "WRONGPASS") => authentication_refused(address),
        _ => StoreError::Unavailable(format!("the store at {address}: {server_message}")),
    }
}

/// The room's keys hold something else.
pub(crate) fn foreign_keys(address: &str) -> StoreError {
    StoreError::Fatal(format!(
        "another program uses the keys of this room in the store at {address} (chatroom:*). Remove them, or name another \
         database in the store's URL"
    ))
}

/// The server's code for the error, also for one of several commands that were sent together.
fn code(error: &RedisError) -> Option<String> {
    error.code().map(str::to_owned).or_else(|| {
        let errors = error.clone().into_server_errors()?;
        errors.first().map(|(_, error)| error.code().to_owned())
    })
}

fn authentication_refused(address: &str) -> StoreError {
    StoreError::Unavailable(format!("the store at {address} refuses the user or password of its URL"))
}

/// Classifies a failure to connect. When one side speaks TLS and the other does not, the only
/// symptom is a timeout or a reset.
pub(crate) fn cannot_connect(error: &RedisError, address: &str, tls: bool) -> OpenError {
    match classify(error, address) {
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

/// Explains why a sentinel does not answer.
pub(crate) fn sentinel_silent(error: &RedisError, address: &Address) -> OpenError {
    OpenError::Unavailable(match cause_in_tls(error) {
        Some(error) => format!("the sentinel at {address} {}", describe_tls_error(error)),
        None => format!("the sentinel at {address}: {}", server_message(error)),
    })
}

/// The TLS error behind an error, if there is one.
fn cause_in_tls(error: &RedisError) -> Option<&rustls::Error> {
    let inner = error.source()?.downcast_ref::<Arc<dyn Error + Send + Sync>>()?;
    inner.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref()
}

/// Describes a TLS error, as the rest of a sentence that begins with the store.
fn describe_tls_error(error: &rustls::Error) -> String {
    tls_error::describe(error, "Set tls-auth-clients no, and authenticate the nodes by password")
}

/// The message of the error. It contains no secrets, since the URL is not part of it.
fn server_message(error: &RedisError) -> String {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        (None, Some(detail)) => detail.to_owned(),
        _ => error.to_string(),
    }
}
