//! Connections of clients. They carry bytes both ways, in pieces of any size, until one side cuts
//! them.

use chat_protocol::{Framed, LineFramer};
use chat_session::{ClientInfo, ConnectionId, Framing};

use crate::{
    client::Client,
    env::{Env, shown},
    node::Node,
    reference::ReferenceReplica,
    violation::Violation,
};

pub(crate) struct Link {
    pub(crate) client: usize,
    /// Slot of the node that the connection leads to.
    pub(crate) slot: usize,
    pub(crate) worker: usize,
    pub(crate) connection: ConnectionId,
    framer: LineFramer,
    /// Bytes that the client has sent and the server has not read.
    up: Vec<u8>,
    /// The client is gone, and the server does not know yet.
    pub(crate) dead: bool,
    /// The server is closing the connection.
    pub(crate) ending: bool,
    /// The server knows that the client is gone, and still runs the lines that it sent.
    has_left: bool,
}

impl Link {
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
        env.note(format_args!("c{client} connects to node {slot}, worker {worker} as {}", connection.0));
        Self {
            client,
            slot,
            worker,
            connection,
            framer: LineFramer::new(),
            up: Vec::new(),
            dead: false,
            ending: false,
            has_left: false,
        }
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.up.extend_from_slice(bytes);
    }

    pub(crate) fn can_be_read(&self, node: &Node) -> bool {
        !self.ending
            && !self.has_left
            && !self.up.is_empty()
            && node.sim_workers[self.worker].worker.wants_input(self.connection)
    }

    pub(crate) fn can_be_written(&self, node: &Node) -> bool {
        !node.sim_workers[self.worker].worker.output(self.connection).is_empty()
    }

    /// Whether nothing is in transit.
    pub(crate) fn is_quiet(&self, node: &Node) -> bool {
        self.up.is_empty() && !self.can_be_written(node) && !self.ending
    }

    /// Lets the server read a piece of what the client has sent.
    pub(crate) fn read(&mut self, node: &mut Node, env: &mut Env) {
        let piece = piece(self.up.len(), env);
        let bytes: Vec<u8> = self.up.drain(..piece).collect();
        env.note(format_args!("c{} > {}", self.client, shown(&bytes)));
        let (sim_worker, now) = (&mut node.sim_workers[self.worker], env.now());
        let mut rest = &bytes[..];
        while let Some(framed) = self.framer.next_line(&mut rest) {
            match framed {
                Framed::Line(line) => sim_worker.worker.receive(self.connection, line, now),
                Framed::TooLong => sim_worker.worker.receive_too_long(self.connection, now),
            }
        }
        sim_worker.collect();
    }

    /// Lets the client read a piece of what the server has written.
    pub(crate) fn write(
        &mut self,
        node: &mut Node,
        client: &mut Client,
        env: &mut Env,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        let worker = &mut node.sim_workers[self.worker].worker;
        let waiting = worker.output(self.connection);
        let piece = piece(waiting.len(), env);
        let bytes = waiting[..piece].to_vec();
        worker.consume(self.connection, piece);
        if self.dead { Ok(()) } else { client.receive(&bytes, env, reference) }
    }

    /// Whether the server has yet to notice that the connection has ended.
    pub(crate) fn can_be_closed(&self) -> bool {
        self.ending || (self.dead && !self.has_left)
    }

    /// Reports to the server that the connection is gone, unless the server has closed it. Returns whether
    /// nothing is left of it.
    pub(crate) fn close(&mut self, node: &mut Node, env: &mut Env) -> bool {
        let sim_worker = &mut node.sim_workers[self.worker];
        if !self.ending
            && !sim_worker.worker.disconnect(self.connection, "Connection reset by peer", env.now())
        {
            self.has_left = true;
            return false;
        }
        sim_worker.worker.forget(self.connection);
        sim_worker.collect();
        true
    }
}

/// Number of waiting bytes that arrive together.
fn piece(waiting: usize, env: &mut Env) -> usize {
    if env.rng.one_in(3) { env.rng.index(waiting + 1).max(1).min(waiting) } else { waiting }
}
