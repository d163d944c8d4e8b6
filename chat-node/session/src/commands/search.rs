//! The SEARCH command (`soju.im/search`), which searches the history that the user may read.
//!
//! A search runs on another thread. Unlike a CHATHISTORY request, it does not block messages to or from the
//! client. Access can therefore change in the meantime, so the results are checked again before they are
//! sent.

use std::collections::BTreeMap;

use chat_protocol::{Capability, Line, UnixMillis, search};
use chat_state::{
    channels::history::{ConversationPart, Direction, Matches, Search},
    ids::UserId,
};

use crate::{
    commands::history_reply::{MORE_TAG, OUTPUT_FULL_MESSAGE},
    connection::{history_read::Keep, pending_commands::ReplyTarget},
    replicas::Replicas,
    request::Request,
    types::{LineOutcome, Now},
    worker::{
        Worker,
        history_job::{SearchJob, SearchJobResult},
    },
};

/// Cost of a search for rate limiting, as an equivalent number of commands. The cost is charged once at the
/// start, and again for each full second that the search takes.
const SEARCH_COST_IN_COMMANDS: usize = 5;

/// A search in progress on a connection. Until it completes, the client can still send messages, but its
/// other commands are delayed.
#[derive(Debug)]
pub(crate) struct RunningSearch {
    job_id: u64,
    started_ms: u64,
    label: Option<String>,
    target: Option<String>,
    direction: Direction,
}

impl Request<'_> {
    pub(crate) fn search(&mut self, line: &Line<'_>) {
        // Join the parameters, because users who type the command by hand do not escape spaces.
        let request = match search::parse(&line.params.join(" ")) {
            Ok(request) => request,
            Err(error) => {
                return self.fail("SEARCH", "INVALID_PARAMS", &[&error.attribute], &error.to_string());
            }
        };
        let (replicas, target) = (&self.worker.replicas, request.target.clone());
        let Some(conversations) = replicas.searchable_conversations(self.identity.user, target.as_deref())
        else {
            return self.fail(
                "SEARCH",
                "INVALID_PARAMS",
                &["in"],
                "There is no such conversation, or you are not in it",
            );
        };
        // Clients look up references for every page of old history, so such a search costs as much as a page.
        let cost = if request.refers_to.is_empty() { SEARCH_COST_IN_COMMANDS } else { 1 };
        let search =
            Search::new(request, conversations.into_iter().map(|(_, parts)| parts), replicas.max_messages());
        self.worker.outbox.last_history_job += 1;
        let job_id = self.worker.outbox.last_history_job;
        let label = self.label;
        let direction = search.direction();
        let owner = self.connection().job_owner();
        self.worker.outbox.search_jobs.push(SearchJob { owner, connection: self.id, number: job_id, search });
        let (started_ms, connection) = (self.worker.now.monotonic_ms, self.connection_mut());
        let label = label.and_then(|label| connection.labels.postpone(label));
        connection.search = Some(Box::new(RunningSearch { job_id, started_ms, label, target, direction }));
        connection.bucket.charge(cost - 1);
    }

    fn send_matches(
        &mut self,
        search: &RunningSearch,
        Matches { records, next_ms }: &Matches,
    ) -> Result<(), String> {
        let conversations =
            self.worker.replicas.searchable_conversations(self.identity.user, search.target.as_deref());
        let parts = conversations
            .iter()
            .flatten()
            .flat_map(|(name, parts)| parts.iter().map(move |part| (*name, part)));
        let parts: BTreeMap<_, _> = parts.map(|(name, part)| (part.id(), (name, part))).collect();
        let named = records.iter().filter_map(|(id, record)| {
            parts.get(id).filter(|(_, part)| part.retains(&record.stamp())).map(|(name, _)| (*name, record))
        });
        let filter = self.history_filter();
        let named: Vec<_> =
            named.filter(|(_, record)| record.kind().is_some_and(|kind| filter.includes(kind))).collect();
        let is_forward = search.direction == Direction::Forward;
        let keep = if is_forward { Keep::Oldest } else { Keep::Newest };
        let lines = self.encode_history(&named, keep, true).ok_or(OUTPUT_FULL_MESSAGE)?;
        let left_out =
            if is_forward { named.get(lines.included.end) } else { named[..lines.included.start].last() };
        let next_ms = left_out.map(|(_, record)| record.event.time_ms).or(*next_ms);
        let more = next_ms.map(|next_ms| UnixMillis(next_ms).to_string());
        let tag = more.as_deref().map(|time| (MORE_TAG, time));
        self.send_history_batch(Capability::Search.name(), None, tag.as_slice(), &lines.bytes);
        Ok(())
    }
}

impl Worker {
    /// Takes the queued searches, which the caller runs on another thread.
    ///
    /// Pass each result to [`Self::complete_search`].
    pub fn take_search_jobs(&mut self) -> Vec<SearchJob> {
        std::mem::take(&mut self.outbox.search_jobs)
    }

    /// Handles the result of a background search, and sends the matches to the client.
    pub fn complete_search(
        &mut self,
        SearchJobResult { connection: id, number, matches }: SearchJobResult,
        now: Now,
    ) {
        self.now = now;
        let Some(connection) = self.connections.find_mut(id) else { return };
        let search = connection.search.take_if(|search| search.job_id == number);
        let Some((search, identity)) = search.zip(connection.identity()) else { return };
        let seconds = now.monotonic_ms.saturating_sub(search.started_ms) / 1_000;
        connection.bucket.charge(SEARCH_COST_IN_COMMANDS * usize::try_from(seconds).unwrap_or(0));
        let label = search.label.as_ref().map(|label| connection.labels.begin(label));
        let pending = connection.pending.len();
        let mut request = self.reply_to(ReplyTarget { id, label });
        if let Err(text) =
            matches.and_then(|matches| request.with_identity(identity).send_matches(&search, &matches))
        {
            request.fail("SEARCH", "INTERNAL_ERROR", &[], &text);
        }
        if let Some(label) = label {
            self.finish_labeled_command(id, label, LineOutcome::Done, pending);
        }
        self.run_queued_input(id);
    }
}

impl Replicas {
    /// Returns the name and history of each of the user's conversations. If `target` is given, returns only
    /// the conversation with that name.
    ///
    /// Returns `None` if the user has no conversation named `target`.
    fn searchable_conversations(
        &self,
        user: UserId,
        target: Option<&str>,
    ) -> Option<Vec<(&str, Vec<ConversationPart<'_>>)>> {
        if let Some(target) = target {
            return self.readable_conversation(user, target).map(|buffer| vec![(buffer.name, buffer.parts)]);
        }
        let channels = self.channel_histories(user).map(|(name, part)| (name, vec![part]));
        let direct = self
            .direct_histories(user)
            .into_values()
            .map(|(nick, history)| (nick, history.parts().collect()));
        Some(channels.chain(direct).collect())
    }
}
