//! Input from clients: runs lines one at a time, in order, within the rate limit.

use chat_protocol::{Capability, Line, LineError, numeric};

use crate::{
    close::CloseReason,
    commands::table,
    connection::{Phase, pending::Asker},
    service::Service,
    types::{ConnectionId, Flow, Now},
    worker::Worker,
};

/// Programs cut no line that has fewer bytes.
const SHORTEST_CUT: usize = 250;

const TOO_LONG: &str = "Input line was too long, and nothing of it was sent: \
    write lines of up to 510 bytes, and 4094 more for tags";

/// Stands in the queue for a line that was too long. No other line begins with CR.
const DROPPED: &[u8] = b"\r";

impl Worker {
    /// Handles one line, without its line ending.
    pub fn receive(&mut self, id: ConnectionId, line: &[u8], now: Now) {
        self.now = now;
        let line = without_padding(line);
        let connection = self.connections.get_mut(id);
        if connection.is_closed() {
            return;
        }
        connection.last_heard_ms = now.monotonic_ms;
        let was_asked = connection.ping_sent_ms.take().is_some();
        connection.is_new = false;
        // The answer to a PING neither waits behind other lines nor counts towards the rate limit: while a command
        // waits, the client has to send many.
        if let Some(identity) = connection.identity().filter(|_| was_asked)
            && Line::parse(line).is_ok_and(|line| line.is("PONG") && line.label().is_none())
        {
            self.to(id).of(identity).handle_pong();
            return;
        }
        if connection.input.is_empty() && self.run(id, line) == Flow::Done {
            return;
        }
        let limit = self.config.limits.max_waiting_input;
        let connection = self.connections.get_mut(id);
        connection.input.push_back(line.into());
        connection.input_bytes += line.len();
        if connection.input_bytes <= limit {
            return;
        }
        // One message of such a client may be larger than the limit.
        if connection.throttled && !connection.has(Capability::Multiline) {
            self.counters.closed_flood += 1;
            self.close(id, CloseReason::ExcessFlood);
        } else {
            connection.paused = true;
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
        if !connection.bucket.take(&limits, now) && !connection.paused {
            connection.paused = true;
            self.throttled.push(id);
        }
        if connection.input.is_empty() {
            connection.lose_line();
        } else if connection.has(Capability::Multiline) {
            connection.input.push_back(DROPPED.into());
            connection.input_bytes += DROPPED.len();
        }
        self.to(id).numeric_text(numeric::ERR_INPUTTOOLONG, &[], TOO_LONG);
    }

    /// Runs the queued lines of connections that can continue.
    pub(crate) fn run_waiting(&mut self) {
        while let Some(id) = self.runnable.pop() {
            self.run_input(id);
        }
    }

    /// Runs the queued lines of one connection until one has to wait.
    pub(crate) fn run_input(&mut self, id: ConnectionId) {
        while let Some(connection) = self.connections.find_mut(id) {
            let Some(line) = connection.input.pop_front() else { break };
            if connection.is_closed() {
                return;
            }
            if self.run(id, &line) == Flow::Wait {
                self.connections.get_mut(id).input.push_front(line);
                return;
            }
            let connection = self.connections.get_mut(id);
            connection.input_bytes -= line.len();
            if connection.left_because.is_some() {
                // The client cannot answer a PING, so its connection times out only without progress.
                connection.ping_sent_ms = None;
            }
        }
        let Some(connection) = self.connections.find_mut(id) else { return };
        let is_done = !connection.has_commands();
        match connection.left_because.take_if(|_| is_done) {
            Some(reason) => self.close(id, CloseReason::Ended(reason)),
            None => self.resume_reading(id),
        }
    }

    fn run(&mut self, id: ConnectionId, bytes: &[u8]) -> Flow {
        let (limits, now, ticks) = (self.config.limits, self.now, self.ticks);
        let connection = self.connections.get_mut(id);
        if matches!(
            connection.phase,
            Phase::Opening { .. } | Phase::Attaching { .. } | Phase::CatchingUp { .. }
        ) {
            return Flow::Wait;
        }
        if connection.credential_check.is_some() || !connection.readings.is_empty() {
            return Flow::Wait;
        }
        if bytes == DROPPED {
            connection.lose_line();
            return Flow::Done;
        }
        let (line, is_cut) = match Line::parse(bytes) {
            Err(LineError::InvalidUtf8) => (without_half_letter(bytes).ok_or(LineError::InvalidUtf8), true),
            line => (line, false),
        };
        let is_collected = line.as_ref().is_ok_and(|line| connection.collect(line, is_cut));
        if is_collected && connection.is_line_free() {
            return Flow::Done;
        }
        let command = line.as_ref().ok().and_then(table::find);
        let is_extra =
            command.is_some_and(|command| command.is_for_each_channel) && connection.arrival.take(ticks);
        connection.throttled = !is_extra && !connection.bucket.take(&limits, now);
        if connection.throttled {
            self.throttled.push(id);
            return Flow::Wait;
        }
        let flow = match line {
            Ok(_) if is_collected => Flow::Done,
            Ok(line) => {
                let flow = self.run_command(id, command, &line);
                // In Latin-1, the last letter may have been a whole one.
                if is_cut && flow == Flow::Done {
                    let text = "The last letter of your line is not complete in UTF-8, and was left out";
                    self.to(id).standard_reply("WARN", command_of(bytes), "INVALID_UTF8", &[], text);
                }
                flow
            }
            Err(error) => self.answer_rejected(id, bytes, error),
        };
        if flow == Flow::Wait {
            let connection = self.connections.get_mut(id);
            if is_extra { connection.arrival.refund() } else { connection.bucket.refund() }
        }
        flow
    }

    /// Rejects a line in its turn, and with its label: the client waits for the answer to that.
    fn answer_rejected(&mut self, id: ConnectionId, bytes: &[u8], error: LineError) -> Flow {
        let connection = self.connections.get_mut(id);
        if !connection.pending.is_empty() {
            return Flow::Wait;
        }
        if !matches!(error, LineError::Empty | LineError::NoCommand) {
            connection.lose_line();
        }
        let label = label_of(bytes).filter(|_| connection.has(Capability::LabeledResponse));
        let label = label.map(|label| connection.labels.begin(&label));
        self.reject_line(Asker { id, label }, bytes, error);
        if let Some(label) = label {
            self.end_of_labelled(id, label, Flow::Done, 0);
        }
        Flow::Done
    }

    fn reject_line(&mut self, asker: Asker, bytes: &[u8], error: LineError) {
        let mut request = self.answer(asker);
        match error {
            LineError::TooLong => request.numeric_text(numeric::ERR_INPUTTOOLONG, &[], TOO_LONG),
            LineError::InvalidUtf8 => {
                request.fail(command_of(bytes), "INVALID_UTF8", &[], "Message rejected: it is not UTF-8");
            }
            LineError::ForbiddenByte => {
                let text = "Message rejected: it contains NUL, CR or LF";
                if request.connection().has(Capability::StandardReplies) {
                    request.fail("*", "INVALID_LINE", &[], text);
                } else {
                    request.numeric_text(numeric::ERR_UNKNOWNERROR, &["*"], text);
                }
            }
            // The client did not ask for anything that needs a reply.
            LineError::Empty | LineError::NoCommand => {}
        }
    }
}

/// The command of a line that is not UTF-8, or `*` if it has no known one.
fn command_of(bytes: &[u8]) -> &'static str {
    let text = String::from_utf8_lossy(bytes);
    // Without the parameters: with its replacement characters, the line may be too long.
    let verb = text.split(' ').find(|word| !word.is_empty() && !word.starts_with(['@', ':']));
    let line = verb.and_then(|verb| Line::parse(verb.as_bytes()).ok());
    line.as_ref().and_then(table::find).map_or("*", |command| command.name)
}

/// The label of a line of which only the tags may be valid.
fn label_of(bytes: &[u8]) -> Option<String> {
    let tags = bytes.split(|byte| *byte == b' ').next().filter(|tags| tags.starts_with(b"@"))?;
    let line = [tags, b" PING"].concat();
    Line::parse(&line).ok()?.label().map(|label| label.to_string())
}

/// Removes what programs write around their lines: a byte order mark, the NUL that ends a string in C, and the CR
/// of line ends that were converted twice (CR CR LF) or are the other way round (LF CR).
fn without_padding(line: &[u8]) -> &[u8] {
    let mut line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    while let [b'\r' | 0, rest @ ..] | [rest @ .., b'\r' | 0] = line {
        line = rest;
    }
    line
}

/// The line without the beginning of a letter at the end of its text: many programs cut long lines by counting
/// bytes. A name or a password is never shortened.
fn without_half_letter(bytes: &[u8]) -> Option<Line<'_>> {
    let error = std::str::from_utf8(bytes).err().filter(|error| error.error_len().is_none())?;
    let (whole, half) = bytes.split_at(error.valid_up_to());
    // More likely a small letter of Latin-1, as in `café`.
    if matches!(half, [0xDF..=0xFF]) && whole.is_ascii() && whole.len() < SHORTEST_CUT {
        return None;
    }
    let line = Line::parse(whole).ok()?;
    let text_at = match &*line.verb_upper() {
        "AWAY" | "QUIT" => 0,
        "PRIVMSG" | "NOTICE" if line.params.at(0).and_then(Service::named).is_some() => return None,
        "PRIVMSG" | "NOTICE" | "TOPIC" | "PART" => 1,
        "KICK" => 2,
        _ => return None,
    };
    line.params.filled(text_at).is_some().then_some(line)
}
