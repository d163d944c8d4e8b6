//! Simulated client connections. A connection carries bytes in both directions, in fragments of random size,
//! until either side closes it.

use chat_protocol::{Framed, LineFramer};
use chat_session::{ClientInfo, ConnectionId, Framing};

use crate::{
    client::Client,
    env::{Env, escape_bytes},
    node::Node,
    reference_replica::ReferenceReplica,
    violation::Violation,
};

/// A simulated TCP connection between a client and a worker.
pub(crate) struct ClientLink {
    pub(crate) client: usize,
    /// Index of the node that the client is connected to.
    pub(crate) slot: usize,
    pub(crate) worker: usize,
    pub(crate) connection: ConnectionId,
    framer: LineFramer,
    /// Bytes that the client has sent and the server has not read yet.
    unread_input: Vec<u8>,
    /// Whether the client has disconnected. The server may not have noticed yet.
    pub(crate) is_client_gone: bool,
    /// Whether the server is closing the connection.
    pub(crate) is_closing: bool,
    /// Whether the server has been told that the client disconnected. The connection then remains only until
    /// the server has executed the client's remaining commands.
    is_disconnect_reported: bool,
}

impl ClientLink {
    pub(crate) fn open(node: &mut Node, slot: usize, client: usize, env: &mut Env) -> Self {
        let worker = env.rng.index(node.sim_workers.len());
        let host = format!("10.0.0.{client}");
        let peer = ClientInfo {
            host,
            secure: false,
            framing: Framing::Tcp,
            certificate: None,
            is_gateway: false,
            must_resume: false,
        };
        let connection = node.sim_workers[worker].worker.connect(peer, env.now());
        env.trace_event(format_args!(
            "c{client} connects to node {slot}, worker {worker} as {}",
            connection.0
        ));
        Self {
            client,
            slot,
            worker,
            connection,
            framer: LineFramer::new(),
            unread_input: Vec::new(),
            is_client_gone: false,
            is_closing: false,
            is_disconnect_reported: false,
        }
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.unread_input.extend_from_slice(bytes);
    }

    pub(crate) fn can_be_read(&self, node: &Node) -> bool {
        !self.is_closing
            && !self.is_disconnect_reported
            && !self.unread_input.is_empty()
            && node.sim_workers[self.worker].worker.wants_input(self.connection)
    }

    pub(crate) fn can_be_written(&self, node: &Node) -> bool {
        !node.sim_workers[self.worker].worker.output(self.connection).is_empty()
    }

    /// Returns whether the connection has no pending bytes in either direction and is not closing.
    pub(crate) fn is_idle(&self, node: &Node) -> bool {
        self.unread_input.is_empty() && !self.can_be_written(node) && !self.is_closing
    }

    /// Delivers some or all of the client's pending bytes to the server.
    pub(crate) fn deliver_to_server(&mut self, node: &mut Node, env: &mut Env) {
        let length = random_fragment_length(self.unread_input.len(), env);
        let bytes: Vec<u8> = self.unread_input.drain(..length).collect();
        env.trace_event(format_args!("c{} > {}", self.client, escape_bytes(&bytes)));
        let (sim_worker, now) = (&mut node.sim_workers[self.worker], env.now());
        let mut rest = &bytes[..];
        while let Some(framed) = self.framer.next_line(&mut rest) {
            match framed {
                Framed::Line(line) => sim_worker.worker.receive(self.connection, line, now),
                Framed::TooLong => sim_worker.worker.receive_too_long(self.connection, now),
            }
        }
        sim_worker.collect_requests();
    }

    /// Delivers some or all of the server's pending output to the client. The bytes are discarded if the
    /// client has disconnected.
    pub(crate) fn deliver_to_client(
        &mut self,
        node: &mut Node,
        client: &mut Client,
        env: &mut Env,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        let worker = &mut node.sim_workers[self.worker].worker;
        let waiting = worker.output(self.connection);
        let length = random_fragment_length(waiting.len(), env);
        let bytes = waiting[..length].to_vec();
        worker.consume_output(self.connection, length);
        if self.is_client_gone { Ok(()) } else { client.receive(&bytes, env, reference) }
    }

    /// Returns whether [`Self::close`] should be called. This is the case if the server is closing the
    /// connection, or if the client has disconnected and the server does not know yet.
    pub(crate) fn needs_close(&self) -> bool {
        self.is_closing || (self.is_client_gone && !self.is_disconnect_reported)
    }

    /// Closes the server side of the connection. If the client disconnected first, the worker is notified.
    ///
    /// Returns `false` if the worker is still executing the client's remaining commands. The caller must then
    /// keep the connection.
    pub(crate) fn close(&mut self, node: &mut Node, env: &mut Env) -> bool {
        let sim_worker = &mut node.sim_workers[self.worker];
        if !self.is_closing
            && !sim_worker.worker.disconnect(self.connection, "Connection reset by peer", env.now())
        {
            self.is_disconnect_reported = true;
            return false;
        }
        sim_worker.worker.remove_connection(self.connection);
        sim_worker.collect_requests();
        true
    }
}

/// Randomly chooses how many of the `pending` bytes arrive in the next read.
fn random_fragment_length(pending: usize, env: &mut Env) -> usize {
    if env.rng.one_in(3) { env.rng.index(pending + 1).max(1).min(pending) } else { pending }
}
