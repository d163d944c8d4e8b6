//! Processes client input one line at a time, in order and subject to the rate limit.

use chat_protocol::{Capability, Line, LineError, numeric};

use crate::{
    close::CloseReason,
    commands::table,
    connection::{Phase, pending_commands::ReplyTarget},
    service::Service,
    types::{ConnectionId, LineOutcome, Now},
    worker::Worker,
};

/// Minimum length in bytes at which a line is assumed to have been truncated by the client.
const MIN_TRUNCATED_LINE_BYTES: usize = 250;

const LINE_TOO_LONG_MESSAGE: &str = "Input line was too long, and nothing of it was sent: \
    write lines of up to 510 bytes, and 4094 more for tags";

/// Placeholder in the input queue for a line that was dropped for being too long.
///
/// It cannot be mistaken for real input, because leading CRs are stripped from every line.
const DROPPED_LINE_MARKER: &[u8] = b"\r";

impl Worker {
    /// Handles a line received from a client. `line` excludes the line ending.
    pub fn receive(&mut self, id: ConnectionId, line: &[u8], now: Now) {
        self.now = now;
        let line = trim_stray_bytes(line);
        let connection = self.connections.get_mut(id);
        if connection.is_closed() {
            return;
        }
        connection.last_heard_ms = now.monotonic_ms;
        let awaits_pong = connection.ping_sent_ms.take().is_some();
        connection.is_new_session = false;
        // An expected PONG bypasses the queue and the rate limit, because the server sends frequent PINGs
        // while a command is blocked.
        if let Some(identity) = connection.identity().filter(|_| awaits_pong)
            && Line::parse(line).is_ok_and(|line| line.is_command("PONG") && line.label().is_none())
        {
            self.for_connection(id).with_identity(identity).handle_pong();
            return;
        }
        if connection.input.is_empty() && self.run_line(id, line) == LineOutcome::Done {
            return;
        }
        let limit = self.config.limits.max_waiting_input;
        let connection = self.connections.get_mut(id);
        connection.input.push_back(line.into());
        connection.input_bytes += line.len();
        if connection.input_bytes <= limit {
            return;
        }
        // A single multiline message may exceed the limit, so multiline clients are paused, not disconnected.
        if connection.is_throttled && !connection.has(Capability::Multiline) {
            self.counters.closed_flood += 1;
            self.close(id, CloseReason::ExcessFlood);
        } else {
            connection.is_reading_paused = true;
        }
    }

    /// Handles a line that was dropped because it was too long.
    pub fn receive_too_long(&mut self, id: ConnectionId, now: Now) {
        self.now = now;
        let limits = self.config.limits;
        let connection = self.connections.get_mut(id);
        if connection.is_closed() {
            return;
        }
        // The dropped line counts as a command. It cannot be queued, so beyond the rate limit
        // reading pauses.
        if !connection.bucket.take(&limits, now) && !connection.is_reading_paused {
            connection.is_reading_paused = true;
            self.throttled.push(id);
        }
        if connection.input.is_empty() {
            connection.invalidate_open_batch();
        } else if connection.has(Capability::Multiline) {
            connection.input.push_back(DROPPED_LINE_MARKER.into());
            connection.input_bytes += DROPPED_LINE_MARKER.len();
        }
        self.for_connection(id).send_numeric_with_text(numeric::ERR_INPUTTOOLONG, &[], LINE_TOO_LONG_MESSAGE);
    }

    /// Runs the queued input of every connection that has become runnable.
    pub(crate) fn run_ready_connections(&mut self) {
        while let Some(id) = self.runnable.pop() {
            self.run_queued_input(id);
        }
    }

    /// Runs a connection's queued lines until the queue is empty or a command has to wait.
    pub(crate) fn run_queued_input(&mut self, id: ConnectionId) {
        while let Some(connection) = self.connections.find_mut(id) {
            let Some(line) = connection.input.pop_front() else { break };
            if connection.is_closed() {
                return;
            }
            if self.run_line(id, &line) == LineOutcome::Wait {
                self.connections.get_mut(id).input.push_front(line);
                return;
            }
            let connection = self.connections.get_mut(id);
            connection.input_bytes -= line.len();
            if connection.disconnect_reason.is_some() {
                // The client has left and cannot reply to a PING, so only time out if no progress is made.
                connection.ping_sent_ms = None;
            }
        }
        let Some(connection) = self.connections.find_mut(id) else { return };
        let is_done = !connection.has_unfinished_commands();
        match connection.disconnect_reason.take_if(|_| is_done) {
            Some(reason) => self.close(id, CloseReason::Ended(reason)),
            None => self.resume_reading(id),
        }
    }

    fn run_line(&mut self, id: ConnectionId, bytes: &[u8]) -> LineOutcome {
        let (limits, now, ticks) = (self.config.limits, self.now, self.ticks);
        let connection = self.connections.get_mut(id);
        if matches!(
            connection.phase,
            Phase::Opening { .. } | Phase::Attaching { .. } | Phase::CatchingUp { .. }
        ) {
            return LineOutcome::Wait;
        }
        if connection.credential_check.is_some() || !connection.history_reads.is_empty() {
            return LineOutcome::Wait;
        }
        if bytes == DROPPED_LINE_MARKER {
            connection.invalidate_open_batch();
            return LineOutcome::Done;
        }
        let (line, is_truncated) = match Line::parse(bytes) {
            Err(LineError::InvalidUtf8) => (parse_truncated_line(bytes).ok_or(LineError::InvalidUtf8), true),
            line => (line, false),
        };
        let is_collected = line.as_ref().is_ok_and(|line| connection.add_to_batch(line, is_truncated));
        if is_collected && connection.is_batch_exempt_from_rate_limit() {
            return LineOutcome::Done;
        }
        if self.delay_for_address(id) {
            return LineOutcome::Wait;
        }
        let connection = self.connections.get_mut(id);
        let command = line.as_ref().ok().and_then(table::find);
        let uses_initial_allowance =
            command.is_some_and(|command| command.is_sent_per_channel) && connection.join_burst.take(ticks);
        connection.is_throttled = !uses_initial_allowance && !connection.bucket.take(&limits, now);
        if connection.is_throttled {
            self.throttled.push(id);
            return LineOutcome::Wait;
        }
        let flow = match line {
            Ok(_) if is_collected => LineOutcome::Done,
            Ok(line) => {
                let flow = self.run_command(id, command, &line);
                // Warn the client: if it sends Latin-1, the dropped byte was a complete character.
                if is_truncated && flow == LineOutcome::Done {
                    let text = "The last letter of your line is not complete in UTF-8, and was left out";
                    self.for_connection(id).send_standard_reply(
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
            let connection = self.connections.get_mut(id);
            if uses_initial_allowance { connection.join_burst.refund() } else { connection.bucket.refund() }
        }
        flow
    }

    /// Sends the error for a line that could not be parsed, once all earlier commands have completed.
    ///
    /// The error carries the line's `label` tag, because the client is waiting for a response with that
    /// label.
    fn handle_invalid_line(&mut self, id: ConnectionId, bytes: &[u8], error: LineError) -> LineOutcome {
        let connection = self.connections.get_mut(id);
        if !connection.pending.is_empty() {
            return LineOutcome::Wait;
        }
        if !matches!(error, LineError::Empty | LineError::NoCommand) {
            connection.invalidate_open_batch();
        }
        let label = extract_label(bytes).filter(|_| connection.has(Capability::LabeledResponse));
        let label = label.map(|label| connection.labels.begin(&label));
        self.send_line_error(ReplyTarget { id, label }, bytes, error);
        if let Some(label) = label {
            self.finish_labeled_command(id, label, LineOutcome::Done, 0);
        }
        LineOutcome::Done
    }

    fn send_line_error(&mut self, asker: ReplyTarget, bytes: &[u8], error: LineError) {
        let mut request = self.reply_to(asker);
        match error {
            LineError::TooLong => {
                request.send_numeric_with_text(numeric::ERR_INPUTTOOLONG, &[], LINE_TOO_LONG_MESSAGE);
            }
            LineError::InvalidUtf8 => {
                request.fail(
                    command_name_lossy(bytes),
                    "INVALID_UTF8",
                    &[],
                    "Message rejected: it is not UTF-8",
                );
            }
            LineError::ForbiddenByte => {
                let text = "Message rejected: it contains NUL, CR or LF";
                if request.connection().has(Capability::StandardReplies) {
                    request.fail("*", "INVALID_LINE", &[], text);
                } else {
                    request.send_numeric_with_text(numeric::ERR_UNKNOWNERROR, &["*"], text);
                }
            }
            // The client did not ask for anything that needs a reply.
            LineError::Empty | LineError::NoCommand => {}
        }
    }
}

/// Returns the command name of a line that is not valid UTF-8, or `*` if the command is unknown.
fn command_name_lossy(bytes: &[u8]) -> &'static str {
    let text = String::from_utf8_lossy(bytes);
    // Parse only the verb, since the replacement characters may have made the whole line too long.
    let verb = text.split(' ').find(|word| !word.is_empty() && !word.starts_with(['@', ':']));
    let line = verb.and_then(|verb| Line::parse(verb.as_bytes()).ok());
    line.as_ref().and_then(table::find).map_or("*", |command| command.name)
}

/// Extracts the `label` tag from a line whose remainder may be malformed.
fn extract_label(bytes: &[u8]) -> Option<String> {
    let tags = bytes.split(|byte| *byte == b' ').next().filter(|tags| tags.starts_with(b"@"))?;
    let line = [tags, b" PING"].concat();
    Line::parse(&line).ok()?.label().map(|label| label.to_string())
}

/// Strips a leading byte order mark, and any NUL and CR bytes at either end of a line.
///
/// NULs come from C string terminators. CRs come from line endings that were converted twice (CR CR LF) or
/// reversed (LF CR).
fn trim_stray_bytes(line: &[u8]) -> &[u8] {
    let mut line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    while let [b'\r' | 0, rest @ ..] | [rest @ .., b'\r' | 0] = line {
        line = rest;
    }
    line
}

/// Parses a line that ends in an incomplete UTF-8 character, by dropping that character.
///
/// Many clients truncate long lines at a byte offset. Returns `None` unless the line ends in free text, so
/// that a name or password is never shortened.
fn parse_truncated_line(bytes: &[u8]) -> Option<Line<'_>> {
    let error = std::str::from_utf8(bytes).err().filter(|error| error.error_len().is_none())?;
    let (whole, half) = bytes.split_at(error.valid_up_to());
    // The last byte is more likely a lowercase Latin-1 letter, as in `café`.
    if matches!(half, [0xDF..=0xFF]) && whole.is_ascii() && whole.len() < MIN_TRUNCATED_LINE_BYTES {
        return None;
    }
    let line = Line::parse(whole).ok()?;
    let text_at = match &*line.verb_upper() {
        "AWAY" | "QUIT" => 0,
        "PRIVMSG" | "NOTICE" if line.params.at(0).and_then(Service::from_target).is_some() => return None,
        "PRIVMSG" | "NOTICE" | "TOPIC" | "PART" => 1,
        "KICK" => 2,
        _ => return None,
    };
    line.params.non_empty(text_at).is_some().then_some(line)
}
