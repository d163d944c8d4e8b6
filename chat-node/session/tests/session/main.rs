//! Tests of the session layer. They run in an in-memory room without sockets or disk I/O, which `harness/`
//! provides.

mod archives;
mod audit;
mod backlog;
mod broadcasts;
mod crowds;
mod files;
mod harness;
mod history_pages;
mod hooks;
mod large_channels;
mod layers;
mod lost_sessions;
mod low_memory;
mod managed_accounts;
mod outages;
mod push;
mod rate_limits;
mod released;
mod revocations;
mod rights;
mod search;
mod sign_in_limits;
mod stored_data;
mod transcripts;
mod unread;
