//! Broadcasts an event to many connections. The line is encoded once per [`LineFormat`] (framing and
//! capabilities), and each connection receives it once.

use chat_protocol::MsgId;
use chat_state::{
    command::Attribution,
    event::{Event, EventKind},
    ids::{ChannelId, Position, ShardId},
    replay::may_have_user_changes,
};
use smallvec::SmallVec;

use crate::{
    connection::{output::Span, pending_commands::ReplyTarget},
    lines::{
        Body, EventMetadata, RecipientTags,
        encode::{LineFormat, frame_with},
        msgid,
    },
    replicas::Replicas,
    types::ConnectionId,
    worker::Worker,
};

impl Worker {
    /// Sends an event to all members of a channel. The requester, if any, receives it as the reply to its
    /// command.
    pub(crate) fn send_to_channel(
        &mut self,
        shard: ShardId,
        event: &Event,
        channel: ChannelId,
        requester: Option<ReplyTarget>,
        body: &Body<'_>,
    ) {
        let receivers = self.connections.of_channel(channel).to_vec();
        self.send_to_all(shard, event, &receivers, requester, body);
    }

    /// Sends an event to `receivers`. The requester, if any, receives it as the reply to its command.
    pub(crate) fn send_to_all(
        &mut self,
        shard: ShardId,
        event: &Event,
        receivers: &[ConnectionId],
        requester: Option<ReplyTarget>,
        body: &Body<'_>,
    ) {
        self.broadcast(shard, event, receivers, requester.map(|requester| requester.id), body);
        if let Some(requester) = requester {
            self.send_to_requester(shard, event, requester, body, None);
        }
    }

    /// Sends an event's line once to each of `receivers` except `skip`, and returns the number of recipients.
    ///
    /// The line is encoded only once for each combination of framing and capabilities.
    pub(crate) fn broadcast(
        &mut self,
        shard: ShardId,
        event: &Event,
        receivers: &[ConnectionId],
        skip: Option<ConnectionId>,
        body: &Body<'_>,
    ) -> u64 {
        if receivers.iter().all(|id| Some(*id) == skip) {
            return 0;
        }
        let mark = self.connections.next_broadcast_id();
        let meta = self.replicas.event_meta(shard, event);
        let required_capability = body.required_capability();
        self.shared_lines.make_space(self.connections.outputs());
        let mut encoded: SmallVec<[(LineFormat, Span); 8]> = SmallVec::new();
        let (mut reached, mut too_slow) = (0, Vec::new());
        for id in receivers.iter().filter(|id| Some(**id) != skip) {
            let Some(connection) = self.connections.find_mut(*id) else { continue };
            if connection.identity().is_none() {
                continue;
            }
            let wanted = required_capability.is_none_or(|capability| connection.has(capability));
            if connection.last_broadcast == mark || !wanted {
                continue;
            }
            connection.last_broadcast = mark;
            let variant = connection.line_format;
            let known = encoded.iter().find(|(other, _)| *other == variant).map(|(_, line)| *line);
            let line = known.unwrap_or_else(|| {
                let write = |out: &mut Vec<u8>| body.write(meta, variant, RecipientTags::default(), out);
                let line = self.shared_lines.add(variant, |out| frame_with(variant.framing(), out, write));
                encoded.push((variant, line));
                line
            });
            connection.output.push(line, &mut self.shared_lines);
            if connection.mark_dirty(self.now) {
                self.outbox.dirty.push(*id);
            }
            if connection.exceeds_send_queue(self.config.limits.max_waiting_output) {
                too_slow.push(*id);
            }
            reached += 1;
        }
        for id in too_slow {
            self.close_slow_reader(id);
        }
        reached
    }

    /// Sends an event to the client whose command caused it. The line carries the command's IRCv3 label and
    /// `id_tag`, the message ID that the client chose.
    pub(crate) fn send_to_requester(
        &mut self,
        shard: ShardId,
        event: &Event,
        ReplyTarget { id, label }: ReplyTarget,
        body: &Body<'_>,
        id_tag: Option<u64>,
    ) {
        let Some(connection) = self.connections.find_mut(id) else { return };
        if body.required_capability().is_some_and(|capability| !connection.has(capability)) {
            return;
        }
        let (tag, variant) =
            (label.and_then(|label| connection.labels.tag_for_reply(label)), connection.line_format);
        self.send_with(id, |replicas, framing, out| {
            let meta = replicas.event_meta(shard, event);
            let tags = RecipientTags { tag: tag.as_ref(), id: id_tag, conversation: None };
            frame_with(framing, out, |out| body.write(meta, variant, tags, out));
        });
    }
}

impl Replicas {
    /// Returns the values for the IRCv3 tags of an event's line, such as `time`, `msgid` and `account`.
    ///
    /// The account is the one recorded in the message, or else the sender's current account.
    pub(crate) fn event_meta<'a>(&'a self, shard: ShardId, event: &'a Event) -> EventMetadata<'a> {
        let lineage = self.lineage_at(shard, event.position);
        self.event_meta_with_msgid(event, msgid(shard, lineage, event.position))
    }

    /// Returns the IRCv3 tag values (such as `time` and `account`) for `event`, with the given `msgid`
    /// instead of the event's own.
    pub(crate) fn event_meta_with_msgid<'a>(&'a self, event: &'a Event, msgid: MsgId) -> EventMetadata<'a> {
        if let EventKind::Message { message, .. } = &event.kind
            && let Some(Attribution { author, is_bot, .. }) = &message.attribution
        {
            let account = author.as_ref().map(|author| &*author.name);
            return EventMetadata { time_ms: event.time_ms, msgid, account, is_bot: *is_bot };
        }
        let account = event.actor.and_then(|actor| self.directory().account_of(actor));
        let sender = event.actor.and_then(|actor| self.directory().user(actor));
        EventMetadata {
            time_ms: event.time_ms,
            msgid,
            account: account.map(|account| &*account.name),
            is_bot: sender.is_some_and(|sender| sender.modes.bot),
        }
    }

    /// Returns the resume cursor for the directory shard (users and nicks) to attach to a JOIN line.
    ///
    /// `directory_at` is that shard's position when the line is sent. The client is not notified of nick
    /// changes in a channel before it joins, so its cursor must move past any changes since the JOIN was
    /// proposed. Returns `None` if there were no such changes.
    pub(crate) fn directory_cursor(&self, event: &Event, directory_at: Position) -> Option<MsgId> {
        let is_ahead = directory_at > event.directory_position
            && may_have_user_changes(self.directory(), event.directory_position, directory_at);
        is_ahead.then(|| msgid(ShardId::DIRECTORY, self.directory().lineage_at(directory_at), directory_at))
    }
}
