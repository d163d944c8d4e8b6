//! Output of a worker for the I/O layer.

use std::net::IpAddr;

use chat_state::{entry::Request, ids::ShardId};

use crate::{
    close::CloseReason,
    types::ConnectionId,
    worker::{
        history_job::{HistoryJob, SearchJob},
        passwords::PasswordJob,
        token_job::TokenJob,
    },
};

#[derive(Default)]
pub(crate) struct Outbox {
    /// Requests for the log, in the order in which they must reach it.
    pub(crate) requests: Vec<(ShardId, Request)>,
    pub(crate) history_jobs: Vec<HistoryJob>,
    pub(crate) search_jobs: Vec<SearchJob>,
    pub(crate) last_history_job: u64,
    /// Connections whose output grew.
    pub(crate) dirty: Vec<ConnectionId>,
    /// Connections whose clients got a new session.
    pub(crate) opened: Vec<ConnectionId>,
    /// Connections that are to end.
    pub(crate) closing: Vec<(ConnectionId, CloseReason)>,
    /// Connections whose sockets may be read again.
    pub(crate) resumed: Vec<ConnectionId>,
    /// Connections whose clients were named by a gateway.
    pub(crate) named_clients: Vec<(ConnectionId, IpAddr)>,
    pub(crate) password_jobs: Vec<PasswordJob>,
    pub(crate) token_jobs: Vec<TokenJob>,
}
