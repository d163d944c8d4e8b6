//! Random steps in channels and in direct messages.

use std::sync::Arc;

use chat_state::{
    command::{
        ChannelCommand, ChannelFlag, Command, FloodLimit, HookMessage, HookRate, IdempotencyKey, ListKind,
        MemberRank, Message, MessageKind, ModeChange, Target,
    },
    ids::{Generation, home_shard},
};

use super::{
    super::room::{ClientSession, Room},
    Scenario, Step,
};

impl Scenario {
    pub(super) fn run_channel_step(&mut self, client: ClientSession, step: &Step) {
        let (Step::Part { channel, .. }
        | Step::Kick { channel, .. }
        | Step::Topic { channel, .. }
        | Step::Mode { channel, .. }
        | Step::Invite { channel, .. }
        | Step::ChannelMessage { channel, .. }
        | Step::Skip { channel, .. }
        | Step::Stale { channel, .. }) = *step
        else {
            if let Step::DirectMessage { target, id, text, .. } = *step
                && let Some(target) = self.known_client(target)
            {
                self.send_direct(client, target.client, id, text);
            }
            return;
        };
        let Some(channel) = self.channel(channel) else { return };
        if !self.room.extend_reach(client, channel.shard) {
            return;
        }
        let other = |target: usize, scenario: &Self| {
            scenario.known_client(target).map(|known_client| known_client.client)
        };
        match *step {
            Step::Part { .. } => drop(self.room.part(client, channel)),
            Step::Kick { target, .. } => {
                if let Some(target) = other(target, self) {
                    self.kick(client, channel, target.user);
                }
            }
            Step::Topic { text, .. } => {
                drop(self.room.topic(client, channel, ["", "one", "two"][usize::from(text)]));
            }
            Step::Mode { what, target, .. } => {
                if let Some(target) = other(target, self) {
                    self.room.mode(client, channel, changes(what, target));
                }
            }
            Step::Invite { target, .. } => {
                if let Some(target) = other(target, self) {
                    self.room.invite(client, channel, target.user);
                }
            }
            Step::ChannelMessage { kind: 4, id, text, .. } => {
                let post = HookMessage {
                    worker: 0,
                    request: 0,
                    hook: "alerts".into(),
                    channel,
                    text: format!("alert {text}"),
                    idempotency_key: id.map(|id| IdempotencyKey(u128::from(id).to_le_bytes())),
                    rate: HookRate { per_minute: 60, burst: 2 },
                };
                let message = Box::new(post);
                let command = if text % 2 == 0 {
                    ChannelCommand::PostHookMessage(message)
                } else {
                    ChannelCommand::PostTaggedHookMessage { message, tags: "chatroom.dev/mentions".into() }
                };
                self.room.propose_as_node(client.node, channel.shard, Command::Channel(command));
            }
            Step::ChannelMessage { kind, id, text, .. } => {
                let (message, at_least) = message(&self.room, client, kind, id, text);
                let target = Target::Channel { channel, min_rank: at_least };
                let command = ChannelCommand::Message { target, message };
                self.last_sent = Some((client.session, channel.shard, command.clone()));
                self.room.request(client, channel.shard, command);
            }
            Step::Skip { .. } => {
                // Skip a sequence number. The next message is rejected because of the gap, which a delayed
                // message then fills.
                let stamp = self.room.next_stamp(client.node, channel.shard);
                self.room.send_to_channel(client, channel, "after a gap", None);
                let late = self.room.message(client, MessageKind::Privmsg, "late", None);
                let target = Target::Channel { channel, min_rank: None };
                let mut proposal = self.room.proposal(
                    client.node,
                    channel.shard,
                    Some(client),
                    Command::Channel(ChannelCommand::Message { target, message: late }),
                );
                proposal.producer = stamp;
                self.room.apply_one(channel.shard, proposal);
                self.room.rewind_stamp(client.node, channel.shard, stamp.sequence);
            }
            Step::Stale { .. } => {
                let stale = ClientSession { generation: Generation(client.generation.0 - 1), ..client };
                self.room.send_to_channel(stale, channel, "stale", None);
            }
            _ => {}
        }
    }

    fn send_direct(&mut self, client: ClientSession, target: ClientSession, id: Option<u64>, text: u8) {
        let shard = home_shard(target.user, self.room.shard_count());
        if !self.room.extend_reach(client, shard) {
            return;
        }
        let (message, _) = message(&self.room, client, text, id, text);
        let target = Target::User { user: target.user };
        let command = ChannelCommand::Message { target, message };
        self.last_sent = Some((client.session, shard, command.clone()));
        self.room.request(client, shard, command);
    }
}

fn message(
    room: &Room,
    client: ClientSession,
    kind: u8,
    id: Option<u64>,
    text: u8,
) -> (Arc<Message>, Option<MemberRank>) {
    let (kind, at_least) = match kind {
        0 => (MessageKind::Tagmsg, None),
        1 => (MessageKind::Notice, None),
        2 => (MessageKind::Privmsg, Some(MemberRank::Operator)),
        3 => (MessageKind::Privmsg, Some(MemberRank::Voice)),
        _ => (MessageKind::Privmsg, None),
    };
    (room.message(client, kind, &format!("text {text}"), id), at_least)
}

fn changes(what: u8, target: ClientSession) -> Vec<ModeChange> {
    let flag = |flag, set| ModeChange::Flag { flag, set };
    let rank = |prefix, set| ModeChange::Member { prefix, user: target.user, nick: "n".into(), set };
    let list = |list, mask: &str, set| ModeChange::List { list, mask: mask.into(), set };
    match what {
        0 => vec![rank(MemberRank::Operator, true)],
        1 => vec![rank(MemberRank::Operator, false), rank(MemberRank::Voice, true)],
        2 => vec![rank(MemberRank::Voice, false)],
        3 => vec![flag(ChannelFlag::NoExternal, false), flag(ChannelFlag::OpTopic, false)],
        4 => vec![flag(ChannelFlag::Moderated, true)],
        5 => vec![flag(ChannelFlag::Moderated, false), flag(ChannelFlag::InviteOnly, false)],
        6 => vec![flag(ChannelFlag::InviteOnly, true)],
        7 => vec![ModeChange::Key { key: Some("key".into()) }],
        8 => vec![
            ModeChange::Key { key: None },
            ModeChange::Limit { limit: None },
            ModeChange::Flood { limit: None },
        ],
        9 => vec![
            ModeChange::Limit { limit: Some(2) },
            ModeChange::Flood { limit: Some(FloodLimit { messages: 2, seconds: 1 }) },
        ],
        10 => vec![list(ListKind::Ban, "ann", true), list(ListKind::Ban, "bob!*@*", true)],
        11 => vec![list(ListKind::Ban, "ANN", false)],
        12 => vec![list(ListKind::Exception, "ann", true), list(ListKind::Invitation, "dee", true)],
        13 => vec![rank(MemberRank::HalfOperator, true), rank(MemberRank::Admin, true)],
        _ => vec![
            rank(MemberRank::Operator, true),
            rank(MemberRank::Operator, false),
            rank(MemberRank::Operator, true),
        ],
    }
}
