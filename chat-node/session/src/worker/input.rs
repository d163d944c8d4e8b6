//! Processes client input one line at a time, in order and subject to the rate limit.

use chat_protocol::{Capability, Line, LineError, numeric};

use crate::{
    close::CloseReason,
    commands::session::handle_pong,
    connection::Phase,
    types::{ConnectionId, LineOutcome, Now},
    worker::{
        Worker,
        command_table::find_command,
        malformed_lines::{
            LINE_TOO_LONG_MESSAGE, command_name_lossy, extract_label, parse_truncated_line, send_line_error,
            trim_stray_bytes,
        },
    },
};

/// Placeholder in the input queue for a line that was dropped for being too long.
///
/// It cannot be mistaken for real input, because leading CRs are stripped from every line.
const DROPPED_LINE_MARKER: &[u8] = b"\r";

impl Worker {
    /// Handles a line received from a client. `line` excludes the line ending.
    pub fn receive(&mut self, id: ConnectionId, line: &[u8], now: Now) {
        self.room.now = now;
        let line = trim_stray_bytes(line);
        let connection = self.clients.connections.get_mut(id);
        if connection.is_closed() {
            return;
        }
        let awaits_pong = connection.keepalive.ping_sent_ms().is_some();
        connection.keepalive.record_input(now);
        connection.resume.record_input();
        // An expected PONG bypasses the queue and the rate limit, because the server sends frequent PINGs
        // while a command is blocked.
        if let Some(identity) = connection.identity().filter(|_| awaits_pong)
            && Line::parse(line).is_ok_and(|line| line.is_command("PONG") && line.label().is_none())
        {
            return handle_pong(&mut self.clients.for_connection(&self.room, id).with_identity(identity));
        }
        if connection.input.is_empty() && self.run_line(id, line) == LineOutcome::Done {
            return;
        }
        let connection = self.clients.connections.get_mut(id);
        connection.input.push_back(line.into());
        if connection.input.queued_bytes() <= self.room.config.limits.max_waiting_input {
            return;
        }
        // A single multiline message may exceed the limit, so multiline clients are paused, not disconnected.
        if connection.rate_limit.is_exceeded() && !connection.has(Capability::Multiline) {
            self.clients.counters.closed_flood += 1;
            self.clients.close(&self.room, id, CloseReason::ExcessFlood);
        } else {
            connection.input.pause();
        }
    }

    /// Handles a line that was dropped because it was too long.
    pub fn receive_too_long(&mut self, id: ConnectionId, now: Now) {
        self.room.now = now;
        let connection = self.clients.connections.get_mut(id);
        if connection.is_closed() {
            return;
        }
        if connection.input.is_empty() {
            connection.commands.invalidate_open_batch();
        } else if connection.has(Capability::Multiline) {
            connection.input.push_back(DROPPED_LINE_MARKER.into());
        }
        // The dropped line counts as a command. It cannot be queued, so beyond the rate limit
        // reading pauses.
        if !connection.rate_limit.take(&self.room.config.limits, now) && !connection.input.is_paused() {
            connection.input.pause();
            self.clients.retry_next_tick(id);
        }
        self.clients.for_connection(&self.room, id).send_numeric_with_text(
            numeric::ERR_INPUTTOOLONG,
            &[],
            LINE_TOO_LONG_MESSAGE,
        );
    }

    /// Runs the queued input of every connection that has become runnable.
    pub(super) fn run_ready_connections(&mut self) {
        while let Some(id) = self.clients.next_scheduled() {
            self.run_queued_input(id);
        }
    }

    /// Runs a connection's queued lines until the queue is empty or a command has to wait.
    pub(super) fn run_queued_input(&mut self, id: ConnectionId) {
        while let Some(connection) = self.clients.connections.find_mut(id) {
            let Some(line) = connection.input.pop_front() else { break };
            if connection.is_closed() {
                return;
            }
            if self.run_line(id, &line) == LineOutcome::Wait {
                self.clients.connections.get_mut(id).input.push_front(line);
                return;
            }
            let connection = self.clients.connections.get_mut(id);
            if connection.input.has_ended() {
                // The client has left and cannot reply to a PING, so only time out if no progress is made.
                connection.keepalive.cancel_ping();
            }
        }
        let Some(connection) = self.clients.connections.find_mut(id) else { return };
        if !connection.has_unfinished_commands()
            && let Some(quit_message) = connection.input.take_quit_message()
        {
            self.clients.close(&self.room, id, CloseReason::Ended(quit_message));
        } else {
            self.clients.resume_reading(id, self.room.now);
        }
    }

    fn run_line(&mut self, id: ConnectionId, bytes: &[u8]) -> LineOutcome {
        let connection = self.clients.connections.get_mut(id);
        if matches!(
            connection.phase(),
            Phase::Opening { .. } | Phase::Attaching { .. } | Phase::CatchingUp(_)
        ) {
            return LineOutcome::Wait;
        }
        if connection.sign_in.credential_check.is_some() || connection.output.is_waiting_for_history() {
            return LineOutcome::Wait;
        }
        if bytes == DROPPED_LINE_MARKER {
            connection.commands.invalidate_open_batch();
            return LineOutcome::Done;
        }
        let (line, is_truncated) = match Line::parse(bytes) {
            Err(LineError::InvalidUtf8) => (parse_truncated_line(bytes).ok_or(LineError::InvalidUtf8), true),
            line => (line, false),
        };
        let is_collected =
            line.as_ref().is_ok_and(|line| connection.commands.add_to_batch(line, is_truncated));
        if is_collected && connection.commands.is_batch_exempt_from_rate_limit() {
            return LineOutcome::Done;
        }
        if self.delay_for_address(id) {
            return LineOutcome::Wait;
        }
        let connection = self.clients.connections.get_mut(id);
        let command = line.as_ref().ok().and_then(find_command);
        let join_burst_tick =
            command.is_some_and(|command| command.is_sent_per_channel).then_some(self.ticks);
        let Some(budget) =
            connection.rate_limit.admit(join_burst_tick, &self.room.config.limits, self.room.now)
        else {
            self.clients.retry_next_tick(id);
            return LineOutcome::Wait;
        };
        let flow = match line {
            Ok(_) if is_collected => LineOutcome::Done,
            Ok(line) => {
                let flow = self.run_command(id, command, &line);
                // Warn the client: if it sends Latin-1, the dropped byte was a complete character.
                if is_truncated && flow == LineOutcome::Done {
                    let text = "The last letter of your line is not complete in UTF-8, and was left out";
                    self.clients.for_connection(&self.room, id).send_standard_reply(
                        "WARN",
                        command_name_lossy(bytes),
                        "INVALID_UTF8",
                        &[],
                        text,
                    );
                }
                flow
            }
            Err(error) => self.handle_invalid_line(id, bytes, error),
        };
        if flow == LineOutcome::Wait {
            self.clients.connections.get_mut(id).rate_limit.refund(budget);
        }
        flow
    }

    /// Sends the error for a line that could not be parsed, once all earlier commands have completed.
    ///
    /// The error carries the line's `label` tag, because the client is waiting for a response with that
    /// label.
    fn handle_invalid_line(&mut self, id: ConnectionId, bytes: &[u8], error: LineError) -> LineOutcome {
        let connection = self.clients.connections.get_mut(id);
        if !connection.commands.pending.is_empty() {
            return LineOutcome::Wait;
        }
        if !matches!(error, LineError::Empty | LineError::NoCommand) {
            connection.commands.invalidate_open_batch();
        }
        let label = extract_label(bytes).filter(|_| connection.has(Capability::LabeledResponse));
        self.clients
            .send_postponed_reply(&self.room, id, label.as_deref(), |cx| send_line_error(cx, bytes, error));
        LineOutcome::Done
    }

    /// Returns whether the connection's next command must wait for the rate limit of its address. If so, the
    /// connection is queued for its turn.
    ///
    /// The accounts of server operators, and clients that are still registering, never wait. An operator can
    /// therefore send `OPER` and stop a flood that comes from their own address.
    fn delay_for_address(&mut self, id: ConnectionId) -> bool {
        let (connection, budgets) = (self.clients.connections.get_mut(id), &mut self.clients.address_budgets);
        let (Some(address), Some(identity)) = (connection.limited_address, connection.identity()) else {
            return false;
        };
        let must_wait = budgets.is_over_limit(address, &self.room.config.limits)
            && !self.room.is_or_may_become_server_operator(identity.user);
        if must_wait {
            budgets.enqueue(address, id, &mut connection.rate_limit);
        }
        must_wait
    }
}
