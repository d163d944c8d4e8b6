//! The core of a worker thread without its I/O: a replica of every shard, and the connections it
//! serves.
//!
//! - Entries: `reorder_buffer.rs` orders them across shards; `monitors.rs` and `recent.rs` follow people.
//! - Crowds: `newcomers.rs` paces registrations, `allowance.rs` lines about members.
//! - For the I/O layer: `outbox.rs`, `hints.rs`, `passwords.rs`, `token_job.rs`, `history_job.rs`, `backlog.rs`.

pub(crate) mod allowance;
pub(crate) mod backlog;
mod hints;
pub(crate) mod history_job;
pub(crate) mod monitors;
pub(crate) mod newcomers;
pub(crate) mod outbox;
pub(crate) mod passwords;
pub(crate) mod recent;
pub(crate) mod reorder_buffer;
pub(crate) mod token_job;

use std::{collections::BTreeSet, mem, net::IpAddr, sync::Arc};

use chat_state::{
    channels::ChannelShard,
    command::{Command, DirectoryCommand, Fingerprint},
    directory::Directory,
    entry::{Entry, Origin, Request},
    ids::{FeatureLevel, Incarnation, MemberId, ShardId, UserId},
};

use crate::{
    close::CloseReason,
    connection::{Connection, Phase, output::SharedLines, rate_limit::TokenBucket, table::Connections},
    registration::Registrations,
    replicas::Replicas,
    resume::Resumes,
    sign_in::SignIns,
    types::{ClientInfo, ConnectionId, Counters, Now, Random, SessionConfig},
    worker::{
        allowance::Allowance, backlog::Backlog, monitors::Monitors, outbox::Outbox, passwords::PasswordJob,
        recent::Recent, reorder_buffer::ReorderBuffer, token_job::TokenJob,
    },
};

/// Why a node has to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The room declared this node dead: none of its proposals has an effect any more.
    DeclaredDead,
    /// The log may contain entries that this program cannot read.
    UnsupportedLevel(FeatureLevel),
}

/// The core of a worker thread, without any I/O of its own.
pub struct Worker {
    pub(crate) config: SessionConfig,
    pub(crate) random: Box<dyn Random>,
    pub(crate) now: Now,

    pub(crate) replicas: Replicas,
    pub(crate) reorder_buffer: ReorderBuffer,
    /// This node's current incarnation, once the log has committed its registration.
    pub(crate) incarnation: Option<Incarnation>,
    nonce: u64,
    pub(crate) stop_reason: Option<StopReason>,

    pub(crate) connections: Connections,
    pub(crate) shared_lines: SharedLines,
    pub(crate) allowance: Allowance,
    pub(crate) registrations: Registrations,
    pub(crate) resumes: Resumes,
    pub(crate) sign_ins: SignIns,
    /// Users with mode `i`, for LUSERS.
    pub(crate) invisible: BTreeSet<UserId>,
    /// Highest number of users since the node started, for LUSERS.
    pub(crate) max_users: usize,
    pub(crate) recent: Recent,

    pub(crate) outbox: Outbox,
    /// Connections whose next queued line may run.
    pub(crate) runnable: Vec<ConnectionId>,
    /// Connections whose next line waits for the rate limit.
    pub(crate) throttled: Vec<ConnectionId>,
    pub(crate) ticks: u64,
    pub(crate) read_only: Option<String>,
    pub(crate) backlog: Backlog,
    pub(crate) monitors: Monitors,
    pub(crate) counters: Counters,
}

impl Worker {
    /// `nonce` identifies this start of the node: the worker learns its incarnation from the
    /// registration that carries it.
    pub fn new(
        config: SessionConfig,
        nonce: u64,
        mut random: Box<dyn Random>,
        directory: Directory,
        channels: Vec<ChannelShard>,
    ) -> Self {
        let sign_ins = SignIns::new(&mut *random);
        assert_eq!(channels.len(), usize::from(config.shards), "one replica per channel shard");
        let invisible =
            directory.users().filter(|(_, user)| user.modes.invisible).map(|(id, _)| id).collect();
        Self {
            config,
            random,
            now: Now::default(),
            recent: Recent::new(&directory),
            replicas: Replicas::new(directory, channels),
            reorder_buffer: ReorderBuffer::default(),
            incarnation: None,
            nonce,
            stop_reason: None,
            connections: Connections::default(),
            shared_lines: SharedLines::default(),
            allowance: Allowance::default(),
            registrations: Registrations::default(),
            resumes: Resumes::default(),
            sign_ins,
            invisible,
            max_users: 0,
            outbox: Outbox::default(),
            runnable: Vec::new(),
            throttled: Vec::new(),
            ticks: 0,
            read_only: None,
            backlog: Backlog::default(),
            monitors: Monitors::default(),
            counters: Counters::default(),
        }
    }

    /// Continues with another configuration for the same shards. The worker's number, its time of creation and its
    /// connections stay.
    pub fn reconfigure(&mut self, config: SessionConfig) {
        let created = std::mem::take(&mut self.config.created);
        self.config = SessionConfig { worker: self.config.worker, created, ..config };
    }

    /// Adds a connection whose socket was accepted.
    pub fn connect(&mut self, client_info: ClientInfo, now: Now) -> ConnectionId {
        self.now = now;
        let bucket = TokenBucket::full(&self.config.limits, now);
        let id = self.connections.insert(Connection::new(client_info, bucket, now));
        if self.resumes.is_draining() {
            self.close(id, CloseReason::NodeStopping);
        }
        id
    }

    /// The client will send nothing more. `reason` appears in the QUIT of a session that cannot be resumed.
    ///
    /// Commands that the client sent before are finished, since a program may send its message and leave at
    /// once. Returns false if there are any: [`Self::take_closing`] returns the connection when they are done.
    pub fn disconnect(&mut self, id: ConnectionId, reason: &str, now: Now) -> bool {
        self.now = now;
        let connection = self.connections.get_mut(id);
        if !connection.has_commands() || connection.is_closed() {
            self.withdraw(id);
            self.detach(id, reason);
            return true;
        }
        connection.has_hung_up = true;
        connection.left_because.get_or_insert_with(|| reason.to_owned());
        false
    }

    /// The client will send nothing more, but some of its lines may not have been read yet.
    pub fn hung_up(&mut self, id: ConnectionId) {
        self.connections.get_mut(id).has_hung_up = true;
    }

    /// The client has closed its connection, or is about to, and will not read what is written now.
    pub fn left_unread(&mut self, id: ConnectionId) {
        self.connections.get_mut(id).has_unread = true;
    }

    /// Connections whose clients got a new session since the last call.
    pub fn take_opened(&mut self) -> Vec<ConnectionId> {
        mem::take(&mut self.outbox.opened)
    }

    /// Takes back the request for a session, if it has not been handed to the log: nobody waits for it.
    fn withdraw(&mut self, id: ConnectionId) {
        #[cfg(feature = "mutations")]
        if chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::GoneAreServed) {
            return;
        }
        let (Phase::Opening { request, .. } | Phase::Attaching { request, .. }) =
            self.connections.get(id).phase
        else {
            return;
        };
        let asks = |(_, asked): &(ShardId, Request)| match &asked.command {
            Command::Directory(DirectoryCommand::Attach(attach)) => attach.request == request,
            Command::Directory(command) => command.opens().is_some_and(|open| open.request == request),
            _ => false,
        };
        if let Some(at) = self.outbox.requests.iter().rposition(asks) {
            self.outbox.requests.remove(at);
            self.registrations.withdraw(request);
            self.counters.left_early += 1;
        }
    }

    /// Handles an entry that the log committed. Each shard's entries must arrive in order and
    /// without gaps.
    pub fn committed(&mut self, shard: ShardId, entry: &Arc<Entry>, now: Now) {
        self.now = now;
        self.reorder_buffer.push(shard, Arc::clone(entry));
        loop {
            let next = self.reorder_buffer.pop(|shard| self.replicas.position(shard));
            let Some((shard, entry)) = next else { break };
            self.deliver(shard, &entry);
        }
        self.run_waiting();
    }

    /// The log refused a request of this worker: it had no effect and never will.
    pub fn refused(&mut self, origin: Option<Origin>, command: &Command, reason: &str, now: Now) {
        self.now = now;
        self.counters.refused += 1;
        self.fail_request(origin, command, Some(reason));
        self.run_waiting();
    }

    /// The log does not know whether it accepted a request of this worker, and may not know for a
    /// long time.
    pub fn in_doubt(&mut self, origin: Option<Origin>, command: &Command, now: Now) {
        self.now = now;
        self.fail_request(origin, command, None);
        self.run_waiting();
    }

    /// Sets why the log refuses requests at the moment, or `None` if it accepts them.
    pub fn set_read_only(&mut self, reason: Option<String>) {
        self.read_only = reason;
    }

    /// Requests for the log since the last call, in the order in which they must reach it.
    pub fn take_requests(&mut self) -> Vec<(ShardId, Request)> {
        mem::take(&mut self.outbox.requests)
    }

    /// Tokens to verify. The results go to [`Self::token_verified`].
    pub fn take_token_jobs(&mut self) -> Vec<TokenJob> {
        mem::take(&mut self.outbox.token_jobs)
    }

    /// Passwords to hash on another thread. The results go to [`Self::password_hashed`].
    pub fn take_password_jobs(&mut self) -> Vec<PasswordJob> {
        mem::take(&mut self.outbox.password_jobs)
    }

    /// Connections whose output grew since the last call, each once.
    pub fn take_dirty(&mut self) -> Vec<ConnectionId> {
        let dirty = mem::take(&mut self.outbox.dirty);
        for id in &dirty {
            if let Some(connection) = self.connections.find_mut(*id) {
                connection.dirty = false;
            }
        }
        dirty
    }

    /// Bytes for the socket, in the connection's framing.
    pub fn output(&self, id: ConnectionId) -> &[u8] {
        let connection = self.connections.get(id);
        let end = connection.readings.first().map_or(connection.output.len(), |reading| reading.at);
        &connection.output.bytes(&self.shared_lines)[..end]
    }

    /// The socket accepted this many bytes of [`Self::output`].
    pub fn consume(&mut self, id: ConnectionId, written: usize) {
        let connection = self.connections.get_mut(id);
        connection.output.consume(written, &mut self.shared_lines);
        connection.readings.iter_mut().for_each(|reading| reading.at -= written);
    }

    /// Connections that are to end. The caller writes the remaining output within bounded time,
    /// closes the socket and calls [`Self::forget`].
    pub fn take_closing(&mut self) -> Vec<(ConnectionId, CloseReason)> {
        mem::take(&mut self.outbox.closing)
    }

    /// Connections whose gateway has named the client, with its address. The caller counts them, and
    /// refuses those that are too many.
    pub fn take_named_clients(&mut self) -> Vec<(ConnectionId, IpAddr)> {
        mem::take(&mut self.outbox.named_clients)
    }

    /// The client has shown a certificate in the TLS handshake, and that it has its key.
    pub fn set_certificate(&mut self, id: ConnectionId, certificate: Fingerprint) {
        self.connections.get_mut(id).client_info.certificate = Some(certificate);
    }

    /// Refuses a client that is still registering.
    pub fn refuse(&mut self, id: ConnectionId, reason: &str, now: Now) {
        self.now = now;
        self.close(id, CloseReason::NotAdmitted(reason.to_owned()));
    }

    /// The socket of a closing or disconnected connection is closed: its number may be used again.
    pub fn forget(&mut self, id: ConnectionId) {
        if self.connections.find(id).is_some() {
            self.detach(id, "Connection closed");
            self.monitors.clear(id);
            self.connections.get_mut(id).output.clear(&mut self.shared_lines);
            self.connections.remove(id);
        }
    }

    /// Whether the client has yet to say who it is.
    pub fn is_registering(&self, id: ConnectionId) -> bool {
        matches!(self.connections.get(id).phase, Phase::Registering(_))
    }

    /// Whether the socket may be read. If not, wait for [`Self::take_resumed_reading`].
    pub fn wants_input(&self, id: ConnectionId) -> bool {
        !self.connections.get(id).paused
    }

    /// Connections whose sockets may be read again.
    pub fn take_resumed_reading(&mut self) -> Vec<ConnectionId> {
        mem::take(&mut self.outbox.resumed)
    }

    pub fn directory(&self) -> &Directory {
        self.replicas.directory()
    }

    pub fn channels(&self) -> &[ChannelShard] {
        self.replicas.channels()
    }

    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Entries that wait for another shard; for the node's status.
    pub fn buffered_entries(&self) -> usize {
        self.reorder_buffer.len()
    }

    /// The feature level that every channel shard has reached.
    pub fn level(&self) -> FeatureLevel {
        self.replicas.level()
    }

    /// This node's current incarnation, once registered.
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.incarnation
    }

    /// Why this node has to end, if it does.
    pub fn stop_reason(&self) -> Option<StopReason> {
        self.stop_reason
    }

    pub(crate) fn registered(&mut self, member: MemberId, nonce: u64, incarnation: Incarnation) {
        tracing::debug!(member = member.0, incarnation = incarnation.0, "a node registered");
        if nonce == self.nonce {
            self.incarnation = Some(incarnation);
        }
    }

    pub(crate) fn request(&mut self, shard: ShardId, origin: Option<Origin>, command: Command) {
        self.outbox.requests.push((
            shard,
            Request { origin, directory_position: self.replicas.directory().position(), command },
        ));
    }

    pub(crate) fn mark_dirty(&mut self, id: ConnectionId) {
        let connection = self.connections.get_mut(id);
        if connection.mark_dirty(self.now) {
            self.outbox.dirty.push(id);
        }
        if connection.is_too_slow(self.config.limits.max_waiting_output) {
            self.close_slow_reader(id);
        }
    }

    pub(crate) fn close_slow_reader(&mut self, id: ConnectionId) {
        self.counters.closed_send_queue += 1;
        self.close(id, CloseReason::SendQueueExceeded);
    }

    pub(crate) fn resume_reading(&mut self, id: ConnectionId) {
        let connection = self.connections.get_mut(id);
        if connection.paused {
            connection.paused = false;
            // Only now can an answer arrive.
            connection.ping_sent_ms = connection.ping_sent_ms.map(|_| self.now.monotonic_ms);
            self.outbox.resumed.push(id);
        }
    }

    /// Closes a connection from this side: detaches the session, sends ERROR, ends the connection.
    pub(crate) fn close(&mut self, id: ConnectionId, reason: CloseReason) {
        if self.connections.get(id).is_closed() {
            return;
        }
        self.detach(id, &reason.text());
        self.finish(id, reason);
    }

    /// Sends ERROR and hands the connection to the I/O layer. Its session must have been dealt
    /// with.
    pub(crate) fn finish(&mut self, id: ConnectionId, reason: CloseReason) {
        let connection = self.connections.get_mut(id);
        connection.phase = Phase::Closed;
        connection.readings.clear();
        self.to(id).reply(|_, out| {
            out.extend_from_slice(format!("ERROR :Closing link: {}\r\n", reason.text()).as_bytes());
        });
        self.connections.get_mut(id).has_ended = true;
        self.outbox.closing.push((id, reason));
    }
}
