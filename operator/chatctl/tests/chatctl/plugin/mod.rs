//! The program `kubectl-chatroom` against an API server that answers from a table, for what a real cluster does not show
//! on demand. The scenarios in `dev/e2e` use a real one.

mod backups;
mod connection;
mod report;
mod server;
mod status;
mod waiting;
