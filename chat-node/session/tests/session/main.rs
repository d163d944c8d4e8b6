//! Tests of the session layer in a room without sockets or disk, which `harness/` provides.

mod backlog;
mod harness;
mod released;
mod rights;
mod transcripts;
