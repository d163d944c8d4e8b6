//! Converts server and connection errors into [`StoreError`]s.

use std::{error::Error, io};

use chat_log::{
    log::RejectReason,
    shared::{store::StoreError, tls_error},
};
use rustls::CertificateError;
use tokio_postgres::error::{DbError, SqlState};

/// The reason why a statement failed.
#[derive(Debug)]
pub(crate) enum QueryError {
    /// The server did not respond in time. The statement may still take effect.
    Timeout,
    Postgres(tokio_postgres::Error),
}

impl QueryError {
    /// Returns whether the server reported this error, as opposed to a timeout or connection failure.
    pub(crate) fn is_db_error(&self) -> bool {
        matches!(self, Self::Postgres(error) if error.as_db_error().is_some())
    }

    /// Returns whether the server rejected a row because of a duplicate key.
    pub(crate) fn is_unique_violation(&self) -> bool {
        matches!(self, Self::Postgres(error) if error.code() == Some(&SqlState::UNIQUE_VIOLATION))
    }
}

impl From<tokio_postgres::Error> for QueryError {
    fn from(error: tokio_postgres::Error) -> Self {
        Self::Postgres(error)
    }
}

/// Converts a query failure into a [`StoreError`].
///
/// Only an explicit error from the server can count as a rejection. After any other failure, the outcome of
/// the statement is unknown.
pub(crate) fn classify(failure: &QueryError, address: &str) -> StoreError {
    let unavailable = |what: &str| StoreError::Unavailable(format!("the database at {address} {what}"));
    let error = match failure {
        QueryError::Timeout => {
            return unavailable(
                "did not respond in time: it is overloaded, or is waiting for an unavailable synchronous standby",
            );
        }
        QueryError::Postgres(error) => error,
    };
    if let Some(error) = error.as_db_error() {
        return classify_db_error(error, address);
    }
    if let Some(error) = tls_error::find_in_chain::<rustls::Error>(error) {
        let remedy = "In pg_hba.conf, let the chat nodes' user connect without clientcert";
        let mut what = tls_error::describe(error, remedy);
        if let rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            presented, ..
        }) = error
            && presented.is_empty()
        {
            what += ". Unlike psql, nodes ignore its common name (CN): give it a subjectAltName, or use \
                     sslmode=verify-ca";
        }
        return unavailable(&what);
    }
    match tls_error::find_in_chain::<io::Error>(error) {
        Some(source) => unavailable(&format!("cannot be reached: {source}")),
        None if error.is_closed() => unavailable("closed the connection"),
        None => unavailable(&format!("cannot be used: {}", format_error_chain(error))),
    }
}

/// Converts an error reported by the server into a [`StoreError`], adding advice for common causes.
fn classify_db_error(error: &DbError, address: &str) -> StoreError {
    let message = format!("the database at {address}: {}", error.message());
    let refused = |reason| StoreError::Refused(reason, message.clone());
    let code = error.code();
    if *code == SqlState::DISK_FULL {
        refused(RejectReason::StoreFull)
    } else if *code == SqlState::IO_ERROR || code.code().starts_with("XX00") {
        refused(RejectReason::StoreBroken)
    } else if *code == SqlState::READ_ONLY_SQL_TRANSACTION || *code == SqlState::INSUFFICIENT_PRIVILEGE {
        refused(RejectReason::StoreReadOnly)
    } else if *code == SqlState::INVALID_PASSWORD {
        StoreError::Unavailable(format!(
            "the database at {address} refuses the user or password of its URL: {}",
            error.message()
        ))
    } else if *code == SqlState::TOO_MANY_CONNECTIONS {
        StoreError::Unavailable(format!(
            "{message}. Each node needs {} connections: raise max_connections, or use a pooler",
            crate::connections::CONNECTIONS_PER_NODE
        ))
    } else if *code == SqlState::LOCK_NOT_AVAILABLE {
        StoreError::Unavailable(format!(
            "the database at {address} has not completed an earlier commit: check whether its synchronous standby is available"
        ))
    } else if *code == SqlState::T_R_SERIALIZATION_FAILURE {
        StoreError::Unavailable(format!(
            "{message}. Chat nodes cannot set the isolation level through a pooler. Run ALTER ROLE … SET \
             default_transaction_isolation = 'read committed'"
        ))
    } else if [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_FUNCTION, SqlState::INVALID_SCHEMA_NAME]
        .contains(code)
    {
        StoreError::Fatal(format!(
            "the database at {address} came back with another history: the tables of this room are gone. The node restarts \
             with the database's current data"
        ))
    } else {
        StoreError::Unavailable(message)
    }
}

/// Formats an error and its chain of sources. The text contains no secrets, because it does not include the
/// URL.
fn format_error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text = format!("{text}: {error}");
        source = error.source();
    }
    text
}
