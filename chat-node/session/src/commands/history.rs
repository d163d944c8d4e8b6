//! The CHATHISTORY command (IRCv3 `draft/chathistory`).
//!
//! A msgid selects a position in a shard's log, not a message. Any msgid from the conversation's shards is
//! valid, even that of a JOIN or of a message that is no longer retained.
//!
//! A msgid from another shard, or from a part of the log that was lost, has no position in the conversation.
//! The reply is then `MESSAGE_ERROR`, so that the client can retry with a timestamp instead of mistaking an
//! empty reply for the end of the history.

use chat_protocol::{
    Capability, Line, MsgId,
    chathistory::{self, HistoryRequest, Selector},
    name,
};
use chat_state::{
    channels::history::{Anchor, ConversationPart, PageRange, Query, RecordFilter},
    ids::{Position, ShardId, UserId},
};

use crate::{
    commands::history_reply::MAX_PLAYBACK_MESSAGES, connection::history_read::HistoryReply,
    limits::MAX_HISTORY_MESSAGES, replicas::Replicas, request::Request, worker::Worker,
};

/// Maximum number of messages read from a direct conversation to find the messages that a user missed while
/// offline.
const MAX_PLAYBACK_SCAN_MESSAGES: usize = 3 * MAX_PLAYBACK_MESSAGES;

/// The history of a channel or direct conversation, limited to what one user may read.
pub(super) struct ReadableConversation<'a> {
    pub(super) name: &'a str,
    pub(super) parts: Vec<ConversationPart<'a>>,
    /// The shards to which new messages of this conversation are written.
    shards: Vec<ShardId>,
}

impl Request<'_> {
    pub(crate) fn chat_history(&mut self, line: &Line<'_>) {
        let max_limit = u32::try_from(MAX_HISTORY_MESSAGES).expect("MAX_HISTORY is small");
        let request = match chathistory::parse(&line.params, max_limit) {
            Ok(request) => request,
            Err(error) => {
                let context: Vec<&str> = error.context().collect();
                self.fail("CHATHISTORY", error.code(), &context, &error.to_string());
                return;
            }
        };
        if let HistoryRequest::Targets { from, to, limit } = request {
            self.list_history_targets(from.0, to.0, limit as usize);
            return;
        }
        let (subcommand, target) = (request.subcommand(), request.target().unwrap_or("*"));
        let Some(conversation) = self.worker.replicas.readable_conversation(self.identity.user, target)
        else {
            let text = "There is no such conversation, or you are not in it";
            self.fail("CHATHISTORY", "INVALID_TARGET", &[subcommand, target], text);
            return;
        };
        match self.worker.replicas.resolve_page(&conversation, &request) {
            Ok((range, limit)) => {
                let (name, context) = (conversation.name.to_owned(), [subcommand, target].map(str::to_owned));
                let query = self
                    .worker
                    .replicas
                    .history_query(conversation.parts, range, limit as usize)
                    .with_uncounted_events(self.history_filter());
                self.read_history(vec![query], HistoryReply::Page { name, range, context });
            }
            Err(Selector::Message(msgid)) => {
                let text = "This msgid has no position in this conversation; use a timestamp";
                let context = [subcommand, target, &msgid.to_string()];
                self.fail("CHATHISTORY", "MESSAGE_ERROR", &context, text);
            }
            Err(Selector::Time(_)) => unreachable!("every time has a position in every conversation"),
        }
    }

    /// Returns the kinds of stored records that the client's capabilities allow.
    pub(super) fn history_filter(&self) -> RecordFilter {
        let connection = self.connection();
        RecordFilter {
            reactions: connection.has(Capability::EventPlayback) && connection.has(Capability::MessageTags),
            redactions: connection.has(Capability::Redaction),
        }
    }

    /// Handles `CHATHISTORY TARGETS`, which lists the user's conversations with the time of each one's last
    /// message.
    fn list_history_targets(&mut self, from_ms: u64, to_ms: u64, limit: usize) {
        let (replicas, user) = (&self.worker.replicas, self.identity.user);
        let direct = replicas.direct_histories(user).into_values();
        let mut known: Vec<_> = direct
            .filter_map(|(nick, history)| Some((history.last_message_ms()?, nick.to_owned())))
            .collect();
        let (mut asked, mut queries) = (Vec::new(), Vec::new());
        for (name, part) in replicas.channel_histories(user) {
            if let Some(newest) = part.latest_message() {
                known.push((newest.time_ms, name.to_owned()));
            } else {
                asked.push(name.to_owned());
                queries.push(replicas.history_query([part], PageRange::Latest(None), 1));
            }
        }
        self.read_history(queries, HistoryReply::Targets { known, asked, from_ms, to_ms, limit });
    }
}

impl<Who> Request<'_, Who> {
    /// Replays the messages that `recipient` missed since `since_ms`. Used for clients that do not fetch
    /// history with CHATHISTORY.
    ///
    /// `user` is this connection's user. `recipient` is usually the same. For offline messages, it is the
    /// placeholder user that received them on behalf of the account.
    pub(crate) fn replay_missed_messages(&mut self, user: UserId, recipient: UserId, since_ms: u64) {
        let (replicas, page) = (&self.worker.replicas, PageRange::Latest(Some(Anchor::Time(since_ms))));
        let channels = replicas.channel_histories(recipient);
        let channels = channels.map(|(name, part)| {
            (name.to_owned(), replicas.history_query([part], page, MAX_PLAYBACK_MESSAGES))
        });
        let direct = replicas.direct_histories(user).into_values();
        let direct = direct
            .filter(|(_, history)| history.last_message_ms().is_some_and(|last_ms| last_ms > since_ms))
            .map(|(nick, history)| {
                (nick.to_owned(), replicas.history_query(history.parts(), page, MAX_PLAYBACK_SCAN_MESSAGES))
            });
        let (names, queries) = channels.chain(direct).unzip();
        self.read_history(queries, HistoryReply::Playback { names, recipient });
    }
}

impl Worker {
    /// Delivers the messages that an account received while offline to all of its clients, once its owner has
    /// connected.
    ///
    /// `mailbox` is the placeholder user that received the messages on behalf of the account, and has just
    /// been closed. Clients that use CHATHISTORY also get the messages, because they have already fetched
    /// their history.
    pub(crate) fn deliver_offline_messages(&mut self, mailbox: UserId, account: &str) {
        for user in self.replicas.directory().users_of_account(account) {
            for id in self.connections.of_user(user).to_vec() {
                self.for_connection(id).replay_missed_messages(user, mailbox, 0);
            }
        }
    }
}

impl Replicas {
    /// Returns the history that `user` may read of the conversation with `target`, or `None` if there is
    /// none.
    ///
    /// `target` can be a channel that the user is in, an online user, or an offline user with whom there was
    /// an earlier conversation.
    pub(super) fn readable_conversation(
        &self,
        user: UserId,
        target: &str,
    ) -> Option<ReadableConversation<'_>> {
        if !name::is_channel_target(target) {
            let (name, history) = self.direct_history(user, target)?;
            let users = [user].into_iter().chain(self.recipient_by_nick(target).map(|(peer, _)| peer));
            let shards = users.map(|user| self.home_shard(user)).collect();
            return Some(ReadableConversation { name, parts: history.parts().collect(), shards });
        }
        let id = self.channel(target)?.id;
        let shard = self.shard(id.shard);
        let channel = shard.channel(id).filter(|channel| channel.member(user).is_some())?;
        let parts = shard.history_for(id, user).into_iter().collect();
        Some(ReadableConversation { name: &channel.name, parts, shards: vec![id.shard] })
    }

    /// Returns the upper bound for a read marker in the conversation between `user` and `target`, in Unix
    /// milliseconds.
    ///
    /// The bound is the latest of `now_ms`, the log's time and the last message's timestamp, which may be
    /// ahead of both.
    pub(crate) fn max_read_marker_ms(&self, user: UserId, target: &str, now_ms: u64) -> u64 {
        let parts = self.readable_conversation(user, target).map(|buffer| buffer.parts).unwrap_or_default();
        let last_ms = parts.iter().filter_map(|part| Some(part.latest_message()?.time_ms)).max();
        now_ms.max(self.directory().time_ms()).max(last_ms.unwrap_or(0))
    }

    /// Builds a history query for text messages only, without reactions and redactions.
    pub(crate) fn history_query<'a>(
        &self,
        parts: impl IntoIterator<Item = ConversationPart<'a>>,
        page: PageRange,
        limit: usize,
    ) -> Query {
        Query::new(parts, page, limit, self.max_messages()).with_filter(RecordFilter::NONE)
    }

    pub(super) fn max_messages(&self) -> u32 {
        self.channels().iter().map(|shard| shard.history_limits().max_messages).max().unwrap_or_default()
    }

    /// Returns the shard and log position that a msgid refers to, or `None` if this log did not issue the
    /// msgid.
    pub(crate) fn resolve_msgid(&self, msgid: MsgId) -> Option<(ShardId, Position)> {
        let shard = self.channels().get(usize::try_from(msgid.stream.shard).ok()?.checked_sub(1)?)?;
        let position = Position(msgid.position);
        let is_known = position <= shard.position() && shard.lineage_at(position).0 == msgid.stream.lineage;
        is_known.then_some((shard.shard(), position))
    }

    /// Translates a CHATHISTORY request into the range to read and the message limit.
    ///
    /// If a msgid does not belong to this conversation, returns its selector as the error.
    fn resolve_page(
        &self,
        conversation: &ReadableConversation<'_>,
        request: &HistoryRequest<'_>,
    ) -> Result<(PageRange, u32), Selector> {
        let resolve = |selector: Selector| self.resolve_anchor(conversation, selector).ok_or(selector);
        Ok(match *request {
            HistoryRequest::Before { at, limit, .. } => (PageRange::Before(resolve(at)?), limit),
            HistoryRequest::After { at, limit, .. } => (PageRange::After(resolve(at)?), limit),
            HistoryRequest::Latest { after, limit, .. } => {
                (PageRange::Latest(after.map(resolve).transpose()?), limit)
            }
            HistoryRequest::Around { at, limit, .. } => (PageRange::Around(resolve(at)?), limit),
            HistoryRequest::Between { from, to, limit, .. } => {
                (PageRange::Between(resolve(from)?, resolve(to)?), limit)
            }
            HistoryRequest::Targets { .. } => (PageRange::Latest(None), 0),
        })
    }

    fn resolve_anchor(&self, conversation: &ReadableConversation<'_>, selector: Selector) -> Option<Anchor> {
        let at = match selector {
            Selector::Time(time) => return Some(Anchor::Time(time.0)),
            Selector::Message(msgid) => msgid,
        };
        let (source, position) = self.resolve_msgid(at)?;
        let is_in_conversation = conversation.shards.contains(&source)
            || conversation.parts.iter().any(|part| part.source() == source);
        is_in_conversation.then_some(Anchor::Message { source, position })
    }

    /// Returns the name and readable history of each channel that the user is in.
    pub(super) fn channel_histories(
        &self,
        user: UserId,
    ) -> impl Iterator<Item = (&str, ConversationPart<'_>)> {
        self.channels_of(user).filter_map(move |id| {
            let shard = self.shard(id.shard);
            Some((&*shard.channel(id)?.name, shard.history_for(id, user)?))
        })
    }
}
