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
    channels::history::{Anchor, Events, Page, Part, Query},
    ids::{Position, ShardId, UserId},
};

use crate::{
    commands::history_reply::PLAYED_BACK,
    connection::reading::{HistoryReply, Keep},
    limits::MAX_HISTORY,
    replicas::Replicas,
    request::Request,
    worker::Worker,
};

/// Maximum number of recent messages to scan in a direct conversation when looking for those a user missed.
const SEARCHED_FOR_PLAYBACK: usize = 3 * PLAYED_BACK;

/// The history of a channel or direct conversation, limited to what one user may read.
pub(super) struct Buffer<'a> {
    pub(super) name: &'a str,
    pub(super) parts: Vec<Part<'a>>,
    /// The shards that will store the conversation's future messages.
    streams: Vec<ShardId>,
}

impl Request<'_> {
    pub(crate) fn chat_history(&mut self, line: &Line<'_>) {
        let max_limit = u32::try_from(MAX_HISTORY).expect("MAX_HISTORY is small");
        let request = match chathistory::parse(&line.params, max_limit) {
            Ok(request) => request,
            Err(error) => {
                let context: Vec<&str> = error.context().collect();
                self.fail("CHATHISTORY", error.code(), &context, &error.to_string());
                return;
            }
        };
        if let HistoryRequest::Targets { from, to, limit } = request {
            self.history_targets(from.0, to.0, limit as usize);
            return;
        }
        let (subcommand, target) = (request.subcommand(), request.target().unwrap_or("*"));
        let Some(conversation) = self.worker.replicas.buffer(self.identity.user, target) else {
            let text = "There is no such conversation, or you are not in it";
            self.fail("CHATHISTORY", "INVALID_TARGET", &[subcommand, target], text);
            return;
        };
        match self.worker.replicas.page(&conversation, &request) {
            Ok((page, limit, keep)) => {
                let (name, context) = (conversation.name.to_owned(), [subcommand, target].map(str::to_owned));
                let has = |capability| {
                    self.connection().has(Capability::EventPlayback) && self.connection().has(capability)
                };
                let events = Events {
                    reactions: has(Capability::MessageTags),
                    redactions: has(Capability::Redaction),
                };
                let query = self.worker.replicas.query(conversation.parts, page, limit as usize).with(events);
                self.read_history(vec![query], HistoryReply::Page { name, keep, context });
            }
            Err(Selector::Message(msgid)) => {
                let text = "This msgid has no position in this conversation; use a timestamp";
                let context = [subcommand, target, &msgid.to_string()];
                self.fail("CHATHISTORY", "MESSAGE_ERROR", &context, text);
            }
            Err(Selector::Time(_)) => unreachable!("every time has a position in every conversation"),
        }
    }

    /// Handles `CHATHISTORY TARGETS`, which lists the user's conversations with the time of each one's last
    /// message.
    fn history_targets(&mut self, from_ms: u64, to_ms: u64, limit: usize) {
        let (replicas, user) = (&self.worker.replicas, self.identity.user);
        let direct = replicas.direct_histories(user).into_values();
        let mut known: Vec<_> = direct
            .filter_map(|(nick, history)| Some((history.last_message_ms()?, nick.to_owned())))
            .collect();
        let (mut asked, mut queries) = (Vec::new(), Vec::new());
        for (name, part) in replicas.channel_histories(user) {
            if let Some(newest) = part.newest() {
                known.push((newest.time_ms, name.to_owned()));
            } else {
                asked.push(name.to_owned());
                queries.push(replicas.query([part], Page::Latest(None), 1));
            }
        }
        self.read_history(queries, HistoryReply::Targets { known, asked, from_ms, to_ms, limit });
    }
}

impl<Who> Request<'_, Who> {
    /// Replays the messages that `recipient` missed since `since_ms`, for a client that does not use
    /// CHATHISTORY.
    ///
    /// `user` is the user of this connection. `recipient` is the same user, or the placeholder user that
    /// collected the account's offline messages.
    pub(crate) fn play_back(&mut self, user: UserId, recipient: UserId, since_ms: u64) {
        let (replicas, page) = (&self.worker.replicas, Page::Latest(Some(Anchor::Time(since_ms))));
        let channels = replicas.channel_histories(recipient);
        let channels =
            channels.map(|(name, part)| (name.to_owned(), replicas.query([part], page, PLAYED_BACK)));
        let direct = replicas.direct_histories(user).into_values();
        let direct = direct
            .filter(|(_, history)| history.last_message_ms().is_some_and(|last_ms| last_ms > since_ms))
            .map(|(nick, history)| {
                (nick.to_owned(), replicas.query(history.parts(), page, SEARCHED_FOR_PLAYBACK))
            });
        let (names, queries) = channels.chain(direct).unzip();
        self.read_history(queries, HistoryReply::Playback { names, recipient });
    }
}

impl Worker {
    /// Delivers an account's offline messages to all of its clients, after the owner has connected.
    ///
    /// `mailbox` is the placeholder user that collected the messages and has just been closed. Clients that
    /// use CHATHISTORY get the messages too, because they have already made their requests.
    pub(crate) fn empty_mailbox(&mut self, mailbox: UserId, account: &str) {
        for user in self.replicas.directory().users_of_account(account) {
            for id in self.connections.of_user(user).to_vec() {
                self.to(id).play_back(user, mailbox, 0);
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
    pub(super) fn buffer(&self, user: UserId, target: &str) -> Option<Buffer<'_>> {
        if !name::names_channel(target) {
            let (name, history) = self.direct_history(user, target)?;
            let users = [user].into_iter().chain(self.addressee(target).map(|(peer, _)| peer));
            let streams = users.map(|user| self.home_shard(user)).collect();
            return Some(Buffer { name, parts: history.parts().collect(), streams });
        }
        let id = self.channel(target)?.id;
        let shard = self.shard(id.shard);
        let channel = shard.channel(id).filter(|channel| channel.member(user).is_some())?;
        let parts = shard.history_for(id, user).into_iter().collect();
        Some(Buffer { name: &channel.name, parts, streams: vec![id.shard] })
    }

    /// Returns the latest timestamp that a read marker for this conversation may have, in Unix milliseconds.
    ///
    /// This can be later than `now_ms`, because the last message's timestamp may be ahead of the clocks.
    pub(crate) fn readable_until_ms(&self, user: UserId, target: &str, now_ms: u64) -> u64 {
        let parts = self.buffer(user, target).map(|buffer| buffer.parts).unwrap_or_default();
        let last_ms = parts.iter().filter_map(|part| Some(part.newest()?.time_ms)).max();
        now_ms.max(self.directory().time_ms()).max(last_ms.unwrap_or(0))
    }

    /// Builds a history query for text messages only, without reactions and redactions.
    pub(super) fn query<'a>(
        &self,
        parts: impl IntoIterator<Item = Part<'a>>,
        page: Page,
        limit: usize,
    ) -> Query {
        Query::new(parts, page, limit, self.max_messages()).with(Events::NONE)
    }

    pub(super) fn max_messages(&self) -> u32 {
        self.channels().iter().map(|shard| shard.history_limits().max_messages).max().unwrap_or_default()
    }

    /// Returns the shard and log position that a msgid refers to, or `None` if this log did not issue the
    /// msgid.
    pub(super) fn place_of(&self, msgid: MsgId) -> Option<(ShardId, Position)> {
        let shard = self.channels().get(usize::try_from(msgid.stream.shard).ok()?.checked_sub(1)?)?;
        let position = Position(msgid.position);
        let is_known = position <= shard.position() && shard.lineage_at(position).0 == msgid.stream.lineage;
        is_known.then_some((shard.shard(), position))
    }

    /// Translates a CHATHISTORY request into a page of history, a message limit, and the end to keep on
    /// truncation.
    ///
    /// Fails with the offending selector if a msgid does not belong to this conversation.
    fn page(
        &self,
        conversation: &Buffer<'_>,
        request: &HistoryRequest<'_>,
    ) -> Result<(Page, u32, Keep), Selector> {
        let resolve = |selector: Selector| self.anchor(conversation, selector).ok_or(selector);
        Ok(match *request {
            HistoryRequest::Before { at, limit, .. } => (Page::Before(resolve(at)?), limit, Keep::Newest),
            HistoryRequest::After { at, limit, .. } => (Page::After(resolve(at)?), limit, Keep::Oldest),
            HistoryRequest::Latest { after, limit, .. } => {
                (Page::Latest(after.map(resolve).transpose()?), limit, Keep::Newest)
            }
            HistoryRequest::Around { at, limit, .. } => (Page::Around(resolve(at)?), limit, Keep::Middle),
            HistoryRequest::Between { from, to, limit, .. } => {
                let keep = if is_backwards(from, to) { Keep::Newest } else { Keep::Oldest };
                (Page::Between(resolve(from)?, resolve(to)?), limit, keep)
            }
            HistoryRequest::Targets { .. } => (Page::Latest(None), 0, Keep::Oldest),
        })
    }

    fn anchor(&self, conversation: &Buffer<'_>, selector: Selector) -> Option<Anchor> {
        let at = match selector {
            Selector::Time(time) => return Some(Anchor::Time(time.0)),
            Selector::Message(msgid) => msgid,
        };
        let (source, position) = self.place_of(at)?;
        let is_in_conversation = conversation.streams.contains(&source)
            || conversation.parts.iter().any(|part| part.source() == source);
        is_in_conversation.then_some(Anchor::Message { source, position })
    }

    /// Returns the name and readable history of each channel that the user is in.
    pub(super) fn channel_histories(&self, user: UserId) -> impl Iterator<Item = (&str, Part<'_>)> {
        self.channels_of(user).filter_map(move |id| {
            let shard = self.shard(id.shard);
            Some((&*shard.channel(id)?.name, shard.history_for(id, user)?))
        })
    }
}

/// Returns whether a `CHATHISTORY BETWEEN` range runs from newer to older.
///
/// Returns `false` if a timestamp is paired with a msgid, since the two cannot be compared.
fn is_backwards(from: Selector, to: Selector) -> bool {
    match (from, to) {
        (Selector::Time(from), Selector::Time(to)) => from > to,
        (Selector::Message(from), Selector::Message(to)) => from.position > to.position,
        _ => false,
    }
}
