//! Sends messages of history: at once if they are in memory, else when a job has read them.

use std::collections::VecDeque;

use chat_protocol::{Capability, LineWriter, Source, UnixMillis};
use chat_state::{
    channels::history::{Query, Record},
    command::Target,
    event::EventKind,
    ids::UserId,
};

use crate::{
    connection::{
        pending::Asker,
        reading::{HistoryReply, Keep, Reading},
    },
    lines::{RecipientTags, historical_body, label::LabelTag, msgid},
    request::Request,
    types::{Flow, Now},
    worker::{
        Worker,
        history_job::{Found, HistoryJob, ReadHistory},
    },
};

/// Reference tag of the batch. A reply is written as a whole, so there is only one batch at a time.
const BATCH: &str = "history";

/// Messages of each conversation that a returning client is sent unasked.
pub(super) const PLAYED_BACK: usize = 100;

impl Worker {
    /// History to read on another thread. The results go to [`Self::history_read`].
    pub fn take_history_jobs(&mut self) -> Vec<HistoryJob> {
        std::mem::take(&mut self.outbox.history_jobs)
    }

    /// Writes the reply at the place in the output where it was due.
    pub fn history_read(&mut self, ReadHistory { connection: id, number, found }: ReadHistory, now: Now) {
        self.now = now;
        let Some(connection) = self.connections.find_mut(id) else { return };
        let Some(nth) = connection.readings.iter().position(|reading| reading.number == number) else {
            return;
        };
        let Reading { at, label, reply, .. } = connection.readings.remove(nth);
        let (later, pending) =
            (connection.output.split_off(at, &mut self.shared_lines), connection.pending.len());
        connection.held_bytes = later.len();
        let label = label.map(|label| connection.labels.begin(&label));
        self.answer(Asker { id, label }).send_history(reply, found);
        if let Some(label) = label {
            self.end_of_labelled(id, label, Flow::Done, pending);
        }
        let connection = self.connections.get_mut(id);
        connection.held_bytes = 0;
        if connection.has_ended {
            return;
        }
        let added = connection.output.len() - at;
        connection.readings.iter_mut().skip(nth).for_each(|reading| reading.at += added);
        connection.output.own(&mut self.shared_lines).extend(later);
        self.mark_dirty(id);
        self.run_input(id);
    }
}

impl<Who> Request<'_, Who> {
    pub(super) fn read_history(&mut self, queries: Vec<Query>, reply: HistoryReply) {
        if let Some(found) = queries.iter().map(|query| query.answer_from_memory().map(Ok)).collect() {
            return self.send_history(reply, found);
        }
        self.worker.outbox.last_history_job += 1;
        let (number, label) = (self.worker.outbox.last_history_job, self.label);
        self.worker.outbox.history_jobs.push(HistoryJob { connection: self.id, number, queries });
        let connection = self.connection_mut();
        let label = label.and_then(|label| connection.labels.postpone(label));
        connection.readings.push(Reading { number, at: connection.output.len(), label, reply });
    }

    fn send_history(&mut self, reply: HistoryReply, found: Vec<Found>) {
        match reply {
            HistoryReply::Page { name, keep, context } => {
                let too_long = || "Too much output is already waiting for you, please try again".to_owned();
                let records = found.into_iter().next().unwrap_or(Ok(Vec::new()));
                match records
                    .and_then(|records| self.history_lines(&name, &records, keep).ok_or_else(too_long))
                {
                    Ok(lines) => self.history_batch("chathistory", Some(&name), &lines),
                    Err(text) => {
                        self.fail("CHATHISTORY", "MESSAGE_ERROR", &[&context[0], &context[1]], &text);
                    }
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
            HistoryReply::Playback { names, recipient } => {
                for (name, found) in names.iter().zip(found) {
                    match found {
                        Ok(records) => self.send_missed(name, records, recipient),
                        Err(text) => {
                            let text = format!("Messages that you may have missed are not shown. {text}");
                            self.standard_reply("WARN", "CHATHISTORY", "MESSAGE_ERROR", &[name], &text);
                        }
                    }
                }
            }
        }
    }

    /// The conversations whose last message was sent between the two times. The limit counts from the first.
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
            let line = if batch { line.tag("batch", BATCH) } else { line };
            line.command(Source::Server(&self.worker.config.server_name), "CHATHISTORY")
                .param("TARGETS")
                .param(&target)
                .param(&UnixMillis(at_ms).to_string())
                .finish();
        }
        self.history_batch("draft/chathistory-targets", None, &lines);
    }

    fn send_missed(&mut self, name: &str, mut records: Vec<Record>, recipient: UserId) {
        // Not what the account's other users have seen.
        records.retain(|record| match record.event.kind {
            EventKind::Message { target: Target::User { user }, .. } => user == recipient,
            _ => true,
        });
        let newest = &records[records.len().saturating_sub(PLAYED_BACK)..];
        if let Some(lines) = self.history_lines(name, newest, Keep::Newest).filter(|lines| !lines.is_empty())
        {
            self.history_batch("chathistory", Some(name), &lines);
        }
    }

    /// The lines that fit into the output, or `None` if not even one does.
    fn history_lines(&self, name: &str, records: &[Record], keep: Keep) -> Option<Vec<u8>> {
        let connection = self.connection();
        let tag = LabelTag { key: "batch", value: BATCH.to_owned() };
        let tag = connection.has(Capability::Batch).then_some(&tag);
        let mut lines: VecDeque<Vec<u8>> = records
            .iter()
            .filter_map(|record| {
                let EventKind::Message { target, message, .. } = &record.event.kind else { return None };
                let shown = match target {
                    Target::User { .. } => &message.to_nick,
                    Target::Channel { .. } => name,
                };
                let body = historical_body(&record.event, shown)?;
                let lineage = self.worker.replicas.shard(record.source).lineage_at(record.event.position);
                let msgid = msgid(record.source, lineage, record.event.position);
                let meta = self.worker.replicas.meta_with(&record.event, msgid);
                Some(body.line(meta, connection.variant, RecipientTags { tag, id: None }))
            })
            .collect();
        let (found, capacity) = (lines.len(), self.reply_capacity());
        let mut bytes: usize = lines.iter().map(Vec::len).sum();
        while bytes > capacity {
            let newest = match keep {
                Keep::Oldest => true,
                Keep::Newest => false,
                Keep::Middle => lines.len().is_multiple_of(2),
            };
            let gone = if newest { lines.pop_back() } else { lines.pop_front() };
            bytes -= gone.map_or(bytes, |line| line.len());
        }
        (found == 0 || !lines.is_empty()).then(|| lines.into_iter().flatten().collect())
    }

    /// Sends lines that carry the batch tag, enclosed in their batch. For a client without batches
    /// the lines have no tag.
    fn history_batch(&mut self, kind: &str, target: Option<&str>, lines: &[u8]) {
        let batch = self.connection().has(Capability::Batch);
        if let Some(label) = self.label.filter(|_| batch) {
            self.connection_mut().labels.set_own_batch(label);
        }
        self.reply(|server, out| {
            if batch {
                LineWriter::begin(out)
                    .command(Source::Server(server), "BATCH")
                    .params([&*format!("+{BATCH}"), kind].into_iter().chain(target))
                    .finish();
            }
            out.extend_from_slice(lines);
            if batch {
                LineWriter::begin(out)
                    .command(Source::Server(server), "BATCH")
                    .param(&format!("-{BATCH}"))
                    .finish();
            }
        });
    }
}
