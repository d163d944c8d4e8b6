//! The MARKREAD command (IRCv3 `draft/read-marker`), which synchronizes read positions between a user's
//! clients.

use chat_protocol::{Capability, Line, LineWriter, UnixMillis, name};
use chat_state::{
    command::{Command, DirectoryCommand},
    ids::{ShardId, UserId},
};

use crate::{
    commands::channel::is_channel_visible,
    connection::pending_commands::{PendingKind, ReplyTarget},
    replicas::Replicas,
    request::Request,
    storage_quota::StoredItem,
    worker::Worker,
};

impl Request<'_> {
    pub(crate) fn mark_read(&mut self, line: &Line<'_>) {
        let Some(target) = line.params.non_empty(0) else {
            return self.fail("MARKREAD", "NEED_MORE_PARAMS", &[], "Name a channel or a nick");
        };
        let limits = self.worker.replicas.directory().settings().limits;
        let is_channel = name::is_valid_channel(target, usize::from(limits.channel_length));
        if !is_channel && !name::is_valid_nick(target, usize::from(limits.nick_length)) {
            let text = "This is neither a channel nor a nick";
            return self.fail("MARKREAD", "INVALID_PARAMS", &[target], text);
        }
        let Some(at) = line.params.non_empty(1) else {
            return self.send_read_marker(self.identity.user, target);
        };
        let Some(UnixMillis(at_ms)) = at.strip_prefix("timestamp=").and_then(|at| at.parse().ok()) else {
            let text = "Write the time as timestamp=YYYY-MM-DDThh:mm:ss.sssZ";
            return self.fail("MARKREAD", "INVALID_PARAMS", &[target, at], text);
        };
        let current = self.worker.replicas.directory().read_marker(self.identity.user, target);
        let is_ignored = match current {
            Some(marker) => marker >= at_ms,
            // This is not an error, because the target may have ceased to exist since the client showed it.
            None => !self.worker.replicas.is_known_target(self.identity.user, target),
        };
        if is_ignored {
            return self.send_read_marker(self.identity.user, target);
        }
        if self.check_writable("MARKREAD")
            && (current.is_some()
                || self.check_storage_quota("MARKREAD", target, StoredItem::ReadMarker(target)))
        {
            let at_ms = at_ms.min(self.worker.replicas.max_read_marker_ms(
                self.identity.user,
                target,
                self.worker.now.unix_ms,
            ));
            let command = DirectoryCommand::MarkRead { target: target.to_owned(), at_ms };
            let kind = PendingKind::MarkRead { target: target.to_owned() };
            self.propose(ShardId::DIRECTORY, Command::Directory(command), kind);
        }
    }
}

impl Replicas {
    /// Returns whether `target` is a channel that `user` can see, an account, a user who is online, or the
    /// peer of one of the direct conversations of `user`.
    fn is_known_target(&self, user: UserId, target: &str) -> bool {
        if name::is_channel_target(target) {
            return self.find_channel(target).is_some_and(|channel| is_channel_visible(channel, Some(user)));
        }
        self.directory().account(target).is_some() || self.direct_history(user, target).is_some()
    }
}

impl<Who> Request<'_, Who> {
    pub(crate) fn send_read_marker(&mut self, user: UserId, target: &str) {
        let marker = self.worker.replicas.directory().read_marker(user, target);
        let marker =
            marker.map_or_else(|| "*".to_owned(), |at_ms| format!("timestamp={}", UnixMillis(at_ms)));
        self.reply(|server, out| {
            LineWriter::begin(out).command(server, "MARKREAD").param(target).param(&marker).finish();
        });
    }
}

impl Worker {
    /// Sends an updated read marker to those of the user's clients that support read markers.
    ///
    /// `requester` is the client that sent `MARKREAD`. It always gets a reply.
    pub(crate) fn broadcast_read_marker(
        &mut self,
        user: UserId,
        target: &str,
        requester: Option<ReplyTarget>,
    ) {
        if let Some(requester) = requester {
            self.reply_to(requester).send_read_marker(user, target);
        }
        for id in self.connections.of_user(user).to_vec() {
            if requester.is_none_or(|requester| requester.id != id)
                && self.connections.get(id).has(Capability::ReadMarker)
            {
                self.for_connection(id).send_read_marker(user, target);
            }
        }
    }
}
