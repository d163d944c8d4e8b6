//! Runs the count for an UNREAD command on another thread, and sends its response.
//!
//! The client's other commands and its output do not wait for the count.

use chat_protocol::LineWriter;

use crate::{
    clients::{Clients, context::CommandContext},
    connection::{job_owner::JobOwner, pending_commands::RunningUnreadCount},
    history::{
        HistoryReads,
        reply::OUTPUT_FULL_MESSAGE,
        unread_count::{Reader, Tally, UnreadSource, count_unread},
    },
    lines::msgid,
    room::RoomView,
    types::ConnectionId,
};

/// Units of counting cost that are charged to the connection's rate limit as one extra command. The largest count costs
/// five extra commands, like a search.
const COST_PER_COMMAND: usize = 10_000;

/// A count of the unread messages in some of a user's conversations.
#[derive(Debug)]
pub struct UnreadJob {
    pub owner: JobOwner,
    connection: ConnectionId,
    number: u64,
    reader: Reader,
    tallies: Vec<Tally>,
}

/// The result of an [`UnreadJob`]. Pass it to [`Worker::complete_unread_count`](crate::Worker::complete_unread_count).
#[derive(Debug)]
pub struct UnreadJobResult {
    connection: ConnectionId,
    number: u64,
    cost: usize,
    tallies: Result<Vec<Tally>, String>,
}

impl UnreadJob {
    /// Returns whether the job counts only one conversation, so that the client cannot ask for less.
    pub fn is_indivisible(&self) -> bool {
        self.tallies.len() == 1
    }

    pub fn run(mut self, source: &impl UnreadSource) -> UnreadJobResult {
        let cost = count_unread(&self.reader, &mut self.tallies, source);
        UnreadJobResult { connection: self.connection, number: self.number, cost, tallies: Ok(self.tallies) }
    }

    /// Rejects the job without running it. `text` is shown to the client.
    pub fn reject(self, text: &str) -> UnreadJobResult {
        UnreadJobResult {
            connection: self.connection,
            number: self.number,
            cost: 0,
            tallies: Err(text.to_owned()),
        }
    }
}

impl HistoryReads {
    /// Completes `tallies` and sends them. The response is immediate if no conversation has to be read.
    pub(crate) fn count_unread(&mut self, cx: &mut CommandContext<'_>, reader: Reader, tallies: Vec<Tally>) {
        if tallies.iter().all(Tally::is_complete) {
            return send_tallies(cx, Ok(tallies));
        }
        let (number, label) = (self.next_job_id(), cx.label);
        let owner = cx.connection().job_owner();
        self.unread_jobs.push(UnreadJob { owner, connection: cx.id, number, reader, tallies });
        let commands = &mut cx.connection_mut().commands;
        let label = label.and_then(|label| commands.labels.postpone(label));
        commands.unread_count = Some(Box::new(RunningUnreadCount { job_id: number, label }));
    }
}

/// Sends the response for a finished count. Returns the connection if it can now run its queued lines.
pub(crate) fn complete_unread_count(
    room: &RoomView,
    clients: &mut Clients,
    result: UnreadJobResult,
) -> Option<ConnectionId> {
    let UnreadJobResult { connection: id, number, cost, tallies } = result;
    let connection = clients.connections.find_mut(id)?;
    let count = connection.commands.unread_count.take_if(|count| count.job_id == number)?;
    connection.identity()?;
    connection.rate_limit.charge(cost / COST_PER_COMMAND);
    clients.send_postponed_reply(room, id, count.label.as_deref(), |cx| send_tallies(cx, tallies));
    Some(id)
}

fn send_tallies<Who>(cx: &mut CommandContext<'_, Who>, tallies: Result<Vec<Tally>, String>) {
    let lines = tallies.map(|tallies| encode_tallies(cx.room, &tallies)).and_then(|lines| {
        if lines.len() <= cx.reply_capacity() { Ok(lines) } else { Err(OUTPUT_FULL_MESSAGE.to_owned()) }
    });
    match lines {
        Ok(lines) => {
            cx.charge_address(lines.len());
            cx.reply(|_, out| *out = lines);
        }
        Err(text) => cx.fail("UNREAD", "TEMPORARILY_UNAVAILABLE", &[], &text),
    }
}

fn encode_tallies(room: &RoomView, tallies: &[Tally]) -> Vec<u8> {
    let server = &room.config.server_name;
    let mut lines = Vec::new();
    for tally in tallies {
        let mut params = vec![
            tally.name.clone(),
            tally.since_ms.map_or_else(|| "*".to_owned(), |since_ms| since_ms.to_string()),
            tally.until_ms.to_string(),
            tally.unread.to_string(),
            tally.addressing.to_string(),
            tally.automatic.to_string(),
            if tally.is_complete() { "complete" } else { "partial" }.to_owned(),
        ];
        let msgids: Vec<String> = tally
            .listed
            .values()
            .map(|&(shard, position)| {
                msgid(shard, room.replicas.lineage_at(shard, position), position).to_string()
            })
            .collect();
        if !msgids.is_empty() {
            params.push(msgids.join(","));
        }
        LineWriter::begin(&mut lines)
            .command(server, "UNREAD")
            .params(params.iter().map(String::as_str))
            .finish();
    }
    LineWriter::begin(&mut lines).command(server, "UNREADEND").finish();
    lines
}
