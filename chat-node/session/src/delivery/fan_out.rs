//! Broadcasts an event to many connections: encodes its line once per variant, and appends it to
//! each output once.

use chat_protocol::MsgId;
use chat_state::{
    command::Attribution,
    event::{Event, EventKind},
    ids::{ChannelId, Position, ShardId},
    replay::names_changed,
};
use smallvec::SmallVec;

use crate::{
    connection::{output::Span, pending::Asker},
    lines::{
        Body, Meta, RecipientTags,
        encode::{Variant, frame_with},
        msgid,
    },
    replicas::Replicas,
    types::ConnectionId,
    worker::Worker,
};

impl Worker {
    /// Sends the event to all connections of the channel's members. The requester gets it as its
    /// reply.
    pub(crate) fn send_to_channel(
        &mut self,
        shard: ShardId,
        event: &Event,
        channel: ChannelId,
        own: Option<Asker>,
        body: &Body<'_>,
    ) {
        let receivers = self.connections.of_channel(channel).to_vec();
        self.send_to_all(shard, event, &receivers, own, body);
    }

    /// Sends the event to these connections, and to the requester as its reply.
    pub(crate) fn send_to_all(
        &mut self,
        shard: ShardId,
        event: &Event,
        receivers: &[ConnectionId],
        own: Option<Asker>,
        body: &Body<'_>,
    ) {
        self.broadcast(shard, event, receivers, own.map(|own| own.id), body);
        if let Some(own) = own {
            self.send_to_requester(shard, event, own, body, None);
        }
    }

    /// Encodes the line once per variant and appends it to each recipient's output once. Returns
    /// the number of recipients.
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
        let (mark, meta, required_capability) =
            (self.connections.next_broadcast(), self.replicas.meta(shard, event), body.required_capability());
        self.shared_lines.make_space(self.connections.outputs());
        let mut encoded: SmallVec<[(Variant, Span); 8]> = SmallVec::new();
        let (mut reached, mut too_slow) = (0, Vec::new());
        for id in receivers.iter().filter(|id| Some(**id) != skip) {
            let Some(connection) = self.connections.find_mut(*id) else { continue };
            if connection.identity().is_none() {
                continue;
            }
            let wanted = required_capability.is_none_or(|capability| connection.has(capability));
            if connection.mark == mark || !wanted {
                continue;
            }
            connection.mark = mark;
            let variant = connection.variant;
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
            if connection.is_too_slow(self.config.limits.max_waiting_output) {
                too_slow.push(*id);
            }
            reached += 1;
        }
        for id in too_slow {
            self.close_slow_reader(id);
        }
        reached
    }

    /// Sends the requester's own copy: with its label, and with the id it gave.
    pub(crate) fn send_to_requester(
        &mut self,
        shard: ShardId,
        event: &Event,
        Asker { id, label }: Asker,
        body: &Body<'_>,
        id_tag: Option<u64>,
    ) {
        let meta = self.replicas.meta(shard, event);
        let Some(connection) = self.connections.find_mut(id) else { return };
        if body.required_capability().is_some_and(|capability| !connection.has(capability)) {
            return;
        }
        let (tag, variant) = (label.and_then(|label| connection.labels.tag(label)), connection.variant);
        if connection.has_ended {
            return;
        }
        frame_with(connection.framing(), connection.output.own(&mut self.shared_lines), |out| {
            body.write(
                meta,
                variant,
                RecipientTags { tag: tag.as_ref(), id: id_tag, conversation: None },
                out,
            );
        });
        self.mark_dirty(id);
    }
}

impl Replicas {
    /// The data for the tags of an event's line. Unless it has an attribution, its sender's account is the present one.
    pub(crate) fn meta<'a>(&'a self, shard: ShardId, event: &'a Event) -> Meta<'a> {
        let lineage = self.lineage_at(shard, event.position);
        self.meta_with(event, msgid(shard, lineage, event.position))
    }

    /// The same for a msgid that another shard gave the event.
    pub(crate) fn meta_with<'a>(&'a self, event: &'a Event, msgid: MsgId) -> Meta<'a> {
        if let EventKind::Message { message, .. } = &event.kind
            && let Some(Attribution { author, is_bot, .. }) = &message.attribution
        {
            let account = author.as_ref().map(|author| &*author.name);
            return Meta { time_ms: event.time_ms, msgid, account, is_bot: *is_bot };
        }
        let account = event.actor.and_then(|actor| self.directory().account_of(actor));
        let sender = event.actor.and_then(|actor| self.directory().user(actor));
        Meta {
            time_ms: event.time_ms,
            msgid,
            account: account.map(|account| &*account.name),
            is_bot: sender.is_some_and(|sender| sender.modes.bot),
        }
    }

    /// The directory position that a JOIN has to name for resumes if it is sent at `directory_at`.
    /// Nicks may have changed between the position that its proposer had seen and `directory_at`,
    /// and clients that shared no channel with those users were not told. `None` if the position of
    /// the JOIN itself is sufficient.
    pub(crate) fn directory_cursor(&self, event: &Event, directory_at: Position) -> Option<MsgId> {
        let is_ahead = directory_at > event.directory_position
            && names_changed(self.directory(), event.directory_position, directory_at);
        is_ahead.then(|| msgid(ShardId::DIRECTORY, self.directory().lineage_at(directory_at), directory_at))
    }
}
