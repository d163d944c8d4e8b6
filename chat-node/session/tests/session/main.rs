//! Tests of the session layer. They run in an in-memory room without sockets or disk I/O, which `harness/`
//! provides.

mod backlog;
mod harness;
mod released;
mod rights;
mod stored_data;
mod transcripts;
