//! The BATCH command, with which clients send multiline messages (IRCv3 `draft/multiline`).
//!
//! The lines of a batch are collected as they arrive. When the batch is closed, it runs as a single PRIVMSG
//! or NOTICE with the tags of the opening line. Only the closing line gets a reply.

use std::borrow::Cow;

use chat_protocol::{
    Capability, Line, Tags, casemap,
    multiline::{CONCAT_TAG, MAX_LINES, MultilineBuilder, MultilineError, Piece},
};
use chat_state::command::MessageKind;

use crate::{connection::Connection, request::Request, service::Service, types::LineOutcome};

/// A multiline batch that a client has opened and not yet closed.
#[derive(Debug)]
pub(crate) struct OpenBatch {
    reference: String,
    target: String,
    /// The raw message tags of the opening BATCH line.
    tags: String,
    label: Option<String>,
    /// Whether the batch consists of PRIVMSG or NOTICE lines. `None` until the first line arrives.
    kind: Option<MessageKind>,
    line_count: usize,
    /// The message assembled so far, or the first error. Lines after an error are discarded.
    builder: Result<MultilineBuilder, MultilineError>,
}

impl OpenBatch {
    fn fail(&mut self, error: MultilineError) {
        if self.builder.is_ok() {
            self.builder = Err(error);
        }
    }

    fn add(&mut self, line: &Line<'_>) -> Result<(), MultilineError> {
        let kind = if line.is_command("NOTICE") { MessageKind::Notice } else { MessageKind::Privmsg };
        if !(line.is_command("PRIVMSG") || line.is_command("NOTICE"))
            || *self.kind.get_or_insert(kind) != kind
        {
            return Err(MultilineError::Invalid("a batch has only PRIVMSG, or only NOTICE"));
        }
        if !casemap::eq_ignore_case(line.params.get_or_empty(0), &self.target) {
            let (of_batch, given) = (self.target.clone(), line.params.get_or_empty(0).to_owned());
            return Err(MultilineError::OtherTarget { of_batch, given });
        }
        let piece =
            Piece { text: line.params.get_or_empty(1), continues_line: line.tags.get(CONCAT_TAG).is_some() };
        self.builder.as_mut().map_or(Ok(()), |composition| composition.push(piece))
    }

    fn is_closed_by(&self, line: &Line<'_>) -> bool {
        line.is_command("BATCH") && line.params.get_or_empty(0).strip_prefix('-') == Some(&self.reference)
    }
}

impl Connection {
    /// Adds `line` to the open multiline batch. Returns `false` if the line does not belong to that batch.
    ///
    /// If `is_truncated` is set, the line has lost its last character, which invalidates the batch.
    pub(super) fn add_to_batch(&mut self, line: &Line<'_>, is_truncated: bool) -> bool {
        let matches_reference =
            |batch: &&mut OpenBatch| line.tags.get("batch").is_some_and(|tag| tag == batch.reference);
        let Some(batch) = self.batch.as_deref_mut().filter(matches_reference) else { return false };
        batch.line_count += 1;
        if let Err(error) = batch.add(line) {
            batch.fail(error);
        }
        if is_truncated {
            self.invalidate_open_batch();
        }
        true
    }

    /// Returns whether the lines of the open batch are exempt from the rate limit. They are exempt until the
    /// batch has more than twice the maximum number of lines.
    pub(super) fn is_batch_exempt_from_rate_limit(&self) -> bool {
        self.batch.as_ref().is_some_and(|batch| batch.line_count <= 2 * MAX_LINES)
    }

    /// Marks the open multiline batch, if any, as failed after an input line was rejected.
    ///
    /// Delivering the batch without that line would alter the message.
    pub(super) fn invalidate_open_batch(&mut self) {
        if let Some(batch) = &mut self.batch {
            batch.fail(MultilineError::Invalid("one of its lines was too long, or not valid UTF-8"));
        }
    }

    /// Returns the IRCv3 `label` to use in the response to `line`. If `line` closes a batch, this is the
    /// label of the line that opened the batch.
    pub(super) fn response_label<'a>(&self, line: &Line<'a>) -> Option<Cow<'a, str>> {
        let closed = self.batch.as_ref().filter(|batch| batch.is_closed_by(line));
        closed.and_then(|batch| batch.label.clone()).map(Cow::Owned).or_else(|| line.label())
    }
}

impl Request<'_> {
    pub(crate) fn batch(&mut self, line: &Line<'_>) -> LineOutcome {
        if let Some(batch) = self.connection_mut().batch.take_if(|batch| batch.is_closed_by(line)) {
            let flow = self.send_batch(&batch);
            if flow == LineOutcome::Wait {
                self.connection_mut().batch = Some(batch);
            }
            return flow;
        }
        let (reference, target) =
            (line.params.get_or_empty(0).strip_prefix('+'), line.params.get_or_empty(2));
        let problem = match reference.filter(|reference| !reference.is_empty()) {
            _ if !self.connection().has(Capability::Multiline) => {
                "request the capabilities batch and draft/multiline"
            }
            None => "no such batch is open",
            Some(_) if self.connection().batch.is_some() => "close the open batch before the next one",
            Some(reference) => {
                self.open_batch(reference, target, line);
                return LineOutcome::Done;
            }
        };
        self.reject_batch(&MultilineError::Invalid(problem))
    }

    fn open_batch(&mut self, reference: &str, target: &str, line: &Line<'_>) {
        let builder = if line.params.get_or_empty(1) != Capability::Multiline.name() {
            Err(MultilineError::Invalid("the only type of batch is draft/multiline"))
        } else if target.is_empty() || target.contains(',') || Service::from_target(target).is_some() {
            Err(MultilineError::Invalid("a batch goes to one channel or person"))
        } else {
            Ok(MultilineBuilder::default())
        };
        let (label, connection) = (self.label, self.connection_mut());
        connection.batch = Some(Box::new(OpenBatch {
            reference: reference.to_owned(),
            target: target.to_owned(),
            tags: line.tags.raw().to_owned(),
            label: label.and_then(|label| connection.labels.postpone(label)),
            kind: None,
            line_count: 0,
            builder,
        }));
    }

    fn send_batch(&mut self, batch: &OpenBatch) -> LineOutcome {
        let text = match batch.builder.as_ref().map_err(Clone::clone).and_then(MultilineBuilder::text) {
            Ok(text) => text,
            Err(error) => return self.reject_batch(&error),
        };
        let kind = batch.kind.unwrap_or(MessageKind::Privmsg);
        self.send_message(kind, &batch.target, &text, batch.line_count, Tags::from_raw(&batch.tags))
    }

    pub(super) fn reject_batch(&mut self, error: &MultilineError) -> LineOutcome {
        // An error must not overtake the replies to earlier messages.
        if !self.connection().pending.is_empty() {
            return LineOutcome::Wait;
        }
        let context = error.context();
        self.fail(
            "BATCH",
            error.code(),
            &Vec::from_iter(context.iter().map(String::as_str)),
            &error.to_string(),
        );
        LineOutcome::Done
    }
}
