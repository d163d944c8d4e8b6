//! The work that a worker queues for the I/O layer.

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
    /// Requests for the log, in the order in which they must be submitted.
    pub(crate) requests: Vec<(ShardId, Request)>,
    pub(crate) history_jobs: Vec<HistoryJob>,
    pub(crate) search_jobs: Vec<SearchJob>,
    pub(crate) last_history_job: u64,
    /// Connections that have new output.
    pub(crate) dirty: Vec<ConnectionId>,
    /// Connections that have opened a new session.
    pub(crate) opened: Vec<ConnectionId>,
    /// Connections that the I/O layer must close.
    pub(crate) closing: Vec<(ConnectionId, CloseReason)>,
    /// Paused connections whose sockets may be read again.
    pub(crate) resumed: Vec<ConnectionId>,
    /// Connections for which a gateway has sent the real client address with WEBIRC.
    pub(crate) webirc_clients: Vec<(ConnectionId, IpAddr)>,
    pub(crate) password_jobs: Vec<PasswordJob>,
    pub(crate) token_jobs: Vec<TokenJob>,
}
