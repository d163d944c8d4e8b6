//! The context in which a client's command runs and its replies are sent.

use chat_state::{command::Command, entry::Origin, ids::ShardId};

use crate::{
    connection::{
        Connection,
        pending_commands::{Pending, PendingKind, ReplyTarget},
    },
    types::{ConnectionId, Identity},
    worker::Worker,
};

/// The context for handling one client command: the connection, the client's identity, and the command's
/// IRCv3 label.
///
/// Replies sent through this context carry the label. Lines for other connections are sent directly through
/// `worker`, without a label.
pub(crate) struct Request<'w, Who = Identity> {
    pub(crate) worker: &'w mut Worker,
    pub(crate) id: ConnectionId,
    pub(crate) identity: Who,
    /// The ID of the command's IRCv3 `labeled-response` label, or `None` if the command has no label. It
    /// refers to an entry in the connection's [`Labels`](crate::lines::labeled_response::LabeledResponses).
    pub(crate) label: Option<u32>,
}

/// Marker for a [`Request`] whose client may not have a session yet.
pub(crate) struct Unidentified;

impl Worker {
    /// Returns a context for sending lines to a connection that are not replies to a command. The lines have
    /// no IRCv3 label.
    pub(crate) fn for_connection(&mut self, id: ConnectionId) -> Request<'_, Unidentified> {
        self.reply_to(ReplyTarget { id, label: None })
    }

    /// Returns a context for replying to a command. Replies carry the command's IRCv3 label, if it has one.
    pub(crate) fn reply_to(&mut self, ReplyTarget { id, label }: ReplyTarget) -> Request<'_, Unidentified> {
        Request { worker: self, id, identity: Unidentified, label }
    }
}

impl<Who> Request<'_, Who> {
    pub(crate) fn connection(&self) -> &Connection {
        self.worker.connections.get(self.id)
    }

    pub(crate) fn connection_mut(&mut self) -> &mut Connection {
        self.worker.connections.get_mut(self.id)
    }

    /// Returns the client's nick as used in numeric replies.
    pub(crate) fn client_name(&self) -> String {
        self.worker.client_name(self.id)
    }

    /// Returns this request with the client's `identity` attached.
    pub(crate) fn with_identity<Known>(&mut self, identity: Known) -> Request<'_, Known> {
        Request { worker: self.worker, id: self.id, identity, label: self.label }
    }
}

impl Request<'_> {
    /// Returns a copy of this context without the IRCv3 label. Use it for output that is not part of the
    /// reply to the command.
    pub(crate) fn unlabelled(&mut self) -> Request<'_> {
        Request { worker: self.worker, id: self.id, identity: self.identity, label: None }
    }

    /// Proposes `command` to the shard's log on behalf of the session.
    ///
    /// The command is tracked as pending. `kind` holds the details needed to reply to the client later.
    pub(crate) fn propose(&mut self, shard: ShardId, command: Command, kind: PendingKind) {
        let (origin, label) = (self.next_origin(), self.label);
        self.worker.request(shard, Some(origin), command);
        self.worker.charge_last_request(self.id, origin.user, &kind);
        self.connection_mut().pending.push_back(Pending { shard, request: origin.request, kind, label });
    }

    pub(crate) fn next_origin(&mut self) -> Origin {
        let Identity { user, session, generation } = self.identity;
        let connection = self.connection_mut();
        connection.next_request = connection.next_request.wrapping_add(1);
        Origin { user, session, generation, request: connection.next_request }
    }
}
