//! Sends history to clients: immediately if it is in memory, otherwise after a background job has read it.

use std::ops::Range;

use chat_protocol::{Capability, LineWriter, UnixMillis, wire_sizes::MAX_BODY_BYTES};
use chat_state::{
    channels::history::{Query, Record},
    command::{MessageKind, Target},
    event::EventKind,
    ids::UserId,
};

use crate::{
    connection::{
        history_read::{HistoryReply, Keep, PendingHistoryRead},
        pending_commands::ReplyTarget,
    },
    lines::{Body, RecipientTags, labeled_response::LabelTag, msgid},
    request::Request,
    types::{LineOutcome, Now},
    worker::{
        Worker,
        history_job::{HistoryJob, HistoryJobResult, QueryResult},
    },
};

/// The IRCv3 batch reference tag used for history replies. It can be constant because these batches never
/// overlap: each is written to the output all at once.
const BATCH_REFERENCE: &str = "history";

/// Message tag that marks a history batch as incomplete, meaning that more messages are available.
pub(super) const MORE_TAG: &str = "chatroom.dev/more";

pub(super) const OUTPUT_FULL_MESSAGE: &str = "Too much output is already waiting for you, please try again";

/// History messages encoded as IRC lines, truncated to fit into the connection's output buffer.
pub(super) struct EncodedHistory {
    pub(super) bytes: Vec<u8>,
    /// Indexes of the history records that fit and are included in `bytes`.
    pub(super) included: Range<usize>,
}

/// Maximum number of missed messages per conversation that are replayed to a reconnecting client.
pub(super) const MAX_PLAYBACK_MESSAGES: usize = 100;

impl Worker {
    /// Takes the queued history reads, which the caller runs on another thread.
    ///
    /// Pass each result to [`Self::complete_history_read`].
    pub fn take_history_jobs(&mut self) -> Vec<HistoryJob> {
        std::mem::take(&mut self.outbox.history_jobs)
    }

    /// Handles the result of a background history read.
    ///
    /// The reply is inserted into the connection's output at the offset where it was requested, ahead of any
    /// later lines.
    pub fn complete_history_read(
        &mut self,
        HistoryJobResult { connection: id, number, results }: HistoryJobResult,
        now: Now,
    ) {
        self.now = now;
        let Some(connection) = self.connections.find_mut(id) else { return };
        let Some(nth) = connection.history_reads.iter().position(|reading| reading.number == number) else {
            return;
        };
        let PendingHistoryRead { output_offset, label, reply, .. } = connection.history_reads.remove(nth);
        let later = connection.output.split_off(output_offset, &mut self.shared_lines);
        let pending = connection.pending.len();
        connection.held_bytes = later.len();
        let label = label.map(|label| connection.labels.begin(&label));
        self.reply_to(ReplyTarget { id, label }).send_history(reply, results);
        if let Some(label) = label {
            self.finish_labeled_command(id, label, LineOutcome::Done, pending);
        }
        let connection = self.connections.get_mut(id);
        connection.held_bytes = 0;
        if connection.is_output_closed {
            return;
        }
        let added = connection.output.len() - output_offset;
        for reading in connection.history_reads.iter_mut().skip(nth) {
            reading.output_offset += added;
        }
        connection.output.make_owned(&mut self.shared_lines).extend(later);
        self.mark_dirty(id);
        self.run_queued_input(id);
    }
}

impl<Who> Request<'_, Who> {
    pub(super) fn read_history(&mut self, queries: Vec<Query>, reply: HistoryReply) {
        if let Some(found) = queries.iter().map(|query| query.execute_in_memory().map(Ok)).collect() {
            return self.send_history(reply, found);
        }
        self.worker.outbox.last_history_job += 1;
        let (number, label) = (self.worker.outbox.last_history_job, self.label);
        let owner = self.connection().job_owner();
        self.worker.outbox.history_jobs.push(HistoryJob { owner, connection: self.id, number, queries });
        let connection = self.connection_mut();
        let label = label.and_then(|label| connection.labels.postpone(label));
        connection.history_reads.push(PendingHistoryRead {
            number,
            output_offset: connection.output.len(),
            label,
            reply,
        });
    }

    fn send_history(&mut self, reply: HistoryReply, found: Vec<QueryResult>) {
        match reply {
            HistoryReply::Page { name, range, context } => {
                let records = found.into_iter().next().unwrap_or(Ok(Vec::new()));
                if let Err(text) = records.and_then(|records| self.send_history_page(&name, range, &records))
                {
                    self.fail("CHATHISTORY", "MESSAGE_ERROR", &[&context[0], &context[1]], &text);
                }
            }
            HistoryReply::Targets { mut known, asked, from_ms, to_ms, limit } => {
                for (name, found) in asked.into_iter().zip(found) {
                    match found {
                        Ok(records) => known.extend(records.last().map(|last| (last.event.time_ms, name))),
                        Err(text) => {
                            return self.fail("CHATHISTORY", "MESSAGE_ERROR", &["TARGETS", "*"], &text);
                        }
                    }
                }
                self.send_targets(known, (from_ms, to_ms), limit);
            }
            HistoryReply::RedactLookup => {
                self.connection_mut().redact_lookup = found.into_iter().next().map(Box::new);
            }
            HistoryReply::Playback { names, recipient } => {
                for (name, found) in names.iter().zip(found) {
                    match found {
                        Ok(records) => self.send_missed_messages(name, records, recipient),
                        Err(text) => {
                            let text = format!("Messages that you may have missed are not shown. {text}");
                            self.send_standard_reply("WARN", "CHATHISTORY", "MESSAGE_ERROR", &[name], &text);
                        }
                    }
                }
            }
        }
    }

    /// Sends the `CHATHISTORY TARGETS` reply: the conversations whose last message is between the two times.
    ///
    /// If more than `limit` conversations match, those closest to `from_ms` are sent.
    fn send_targets(&mut self, mut targets: Vec<(u64, String)>, (from_ms, to_ms): (u64, u64), limit: usize) {
        targets.retain(|(at_ms, _)| from_ms.min(to_ms) < *at_ms && *at_ms < from_ms.max(to_ms));
        targets.sort_unstable();
        if from_ms <= to_ms {
            targets.truncate(limit);
        } else {
            targets.drain(..targets.len().saturating_sub(limit));
        }
        let batch = self.connection().has(Capability::Batch);
        let mut lines = Vec::new();
        for (at_ms, target) in targets {
            let line = LineWriter::begin(&mut lines);
            let line = if batch { line.tag("batch", BATCH_REFERENCE) } else { line };
            line.command(&self.worker.config.server_name, "CHATHISTORY")
                .param("TARGETS")
                .param(&target)
                .param(&UnixMillis(at_ms).to_string())
                .finish();
        }
        self.send_history_batch("draft/chathistory-targets", None, &[], &lines);
    }

    fn send_missed_messages(&mut self, name: &str, mut records: Vec<Record>, recipient: UserId) {
        // Skip direct messages that the account's other users have already received.
        records.retain(|record| match record.event.kind {
            EventKind::Message { target: Target::User { user }, .. } => user == recipient,
            _ => true,
        });
        let newest = &records[records.len().saturating_sub(MAX_PLAYBACK_MESSAGES)..];
        let named: Vec<_> = newest.iter().map(|record| (name, record)).collect();
        if let Some(lines) =
            self.encode_history(&named, Keep::Newest, false).filter(|lines| !lines.bytes.is_empty())
        {
            self.send_history_batch("chathistory", Some(name), &[], &lines.bytes);
        }
    }

    /// Encodes as many history records as fit into the connection's output buffer. Returns `None` if not even
    /// one fits.
    ///
    /// `records` pairs each record with the name of its conversation. `keep` selects which records to prefer
    /// if not all of them fit. If `tag_conversation` is set, direct messages carry the conversation name in a
    /// message tag.
    pub(super) fn encode_history(
        &self,
        records: &[(&str, &Record)],
        keep: Keep,
        tag_conversation: bool,
    ) -> Option<EncodedHistory> {
        let mut lines = Vec::new();
        let mut capacity = self.reply_capacity();
        for count in 0..records.len() {
            let (name, record) = match keep {
                Keep::Oldest => records[count],
                Keep::Newest => records[records.len() - 1 - count],
            };
            let line = self.encode_history_record(name, record, tag_conversation);
            let Some(left) = capacity.checked_sub(line.len()) else { break };
            capacity = left;
            lines.push(line);
        }
        let included = match keep {
            Keep::Oldest => 0..lines.len(),
            Keep::Newest => {
                lines.reverse();
                records.len() - lines.len()..records.len()
            }
        };
        (records.is_empty() || !included.is_empty())
            .then(|| EncodedHistory { bytes: lines.concat(), included })
    }

    pub(super) fn encode_history_record(
        &self,
        name: &str,
        record: &Record,
        tag_conversation: bool,
    ) -> Vec<u8> {
        let Some((target, message)) = record.message() else { return Vec::new() };
        let (connection, replicas, position) =
            (self.connection(), &self.worker.replicas, record.event.position);
        let (target, conversation) = match target {
            Target::User { .. } => (&*message.to_nick, tag_conversation.then_some(name)),
            Target::Channel { .. } => (name, None),
        };
        let (text, tags) = match message.kind {
            // Omit the redaction's reason from history, because it could never be deleted.
            MessageKind::Redact => ("", message.tags.clone()),
            _ => (&*message.text, strip_typing_tags(&message.tags)),
        };
        let body = Body::Message { prefix: &message.prefix, kind: message.kind, target, text, tags: &tags };
        let msgid = msgid(record.source, replicas.shard(record.source).lineage_at(position), position);
        let tag = connection
            .has(Capability::Batch)
            .then(|| LabelTag { key: "batch", value: BATCH_REFERENCE.to_owned() });
        let recipient = RecipientTags { tag: tag.as_ref(), id: None, conversation };
        let mut line = Vec::with_capacity(MAX_BODY_BYTES);
        body.write(
            replicas.event_meta_with_msgid(&record.event, msgid),
            connection.line_format,
            recipient,
            &mut line,
        );
        line
    }

    /// Sends history lines in a BATCH of type `kind`, or without a batch if the client does not support
    /// batches.
    ///
    /// The caller must already have added the `batch` tag to `lines` where needed. `tags` are the keys and
    /// values of the tags on the opening line.
    pub(super) fn send_history_batch(
        &mut self,
        kind: &str,
        target: Option<&str>,
        tags: &[(&str, &str)],
        lines: &[u8],
    ) {
        self.worker.charge_address(self.id, lines.len());
        let tags = if self.connection().has(Capability::MessageTags) { tags } else { &[] };
        let batch = self.connection().has(Capability::Batch);
        if let Some(label) = self.label.filter(|_| batch) {
            self.connection_mut().labels.set_own_batch(label);
        }
        self.reply(|server, out| {
            if batch {
                tags.iter()
                    .fold(LineWriter::begin(out), |line, (key, value)| line.tag(key, value))
                    .command(server, "BATCH")
                    .params([&*format!("+{BATCH_REFERENCE}"), kind].into_iter().chain(target))
                    .finish();
            }
            out.extend_from_slice(lines);
            if batch {
                LineWriter::begin(out)
                    .command(server, "BATCH")
                    .param(&format!("-{BATCH_REFERENCE}"))
                    .finish();
            }
        });
    }
}

/// Removes typing notification tags, which some clients attach to a message to signal that typing has
/// stopped.
fn strip_typing_tags(tags: &str) -> String {
    let is_typing = |tag: &&str| matches!(tag.split('=').next(), Some("+typing" | "+draft/typing"));
    tags.split(';').filter(|tag| !is_typing(tag)).collect::<Vec<_>>().join(";")
}
