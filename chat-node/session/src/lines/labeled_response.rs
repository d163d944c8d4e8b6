//! IRCv3 `labeled-response`: associates reply lines with the command that caused them.
//!
//! Reply lines are buffered while the command runs. Afterwards, an empty reply is sent as ACK, a single line
//! is tagged with the label, and several lines are wrapped in a batch. If the command is waiting for the log,
//! the choice between a single line and a batch is made up front, before the results arrive.

use chat_protocol::tags;

/// Tracks a connection's labeled commands whose responses are not yet complete.
#[derive(Debug, Default)]
pub(crate) struct LabeledResponses {
    last_id: u32,
    open: Vec<PendingResponse>,
}

#[derive(Debug)]
struct PendingResponse {
    id: u32,
    label: String,
    style: ResponseMode,
    /// Number of log writes that the command has submitted and whose results have not arrived yet.
    outstanding_results: usize,
    replied: bool,
    /// Whether the reply is already a batch, such as `chathistory`, and needs no `labeled-response` batch
    /// around it.
    has_own_batch: bool,
}

#[derive(Debug)]
enum ResponseMode {
    Collecting(Vec<u8>),
    Single,
    Batch,
}

/// The `label` or `batch` message tag that links a reply line to its command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LabelTag {
    pub(crate) key: &'static str,
    pub(crate) value: String,
}

impl LabeledResponses {
    /// Starts the response to a labeled command, and returns an ID that identifies the response.
    pub(crate) fn begin(&mut self, label: &str) -> u32 {
        self.last_id = self.last_id.wrapping_add(1);
        let style = ResponseMode::Collecting(Vec::new());
        self.open.push(PendingResponse {
            id: self.last_id,
            label: label.to_owned(),
            style,
            outstanding_results: 0,
            replied: false,
            has_own_batch: false,
        });
        self.last_id
    }

    /// Discards the response to a command that did not run.
    pub(crate) fn abort(&mut self, id: u32) {
        self.open.retain(|label| label.id != id);
    }

    /// Stops tracking response `id` because the reply will be sent later, and returns the client's label.
    ///
    /// Must be called before any part of the reply is written. Pass the label to [`Self::begin`] when the
    /// reply is ready.
    pub(crate) fn postpone(&mut self, id: u32) -> Option<String> {
        let at = self.open.iter().position(|label| label.id == id)?;
        Some(self.open.swap_remove(at).label)
    }

    /// Marks response `id` as already being a complete batch.
    ///
    /// The label is then added to that batch's opening line, and no `labeled-response` batch is wrapped
    /// around it.
    pub(crate) fn set_own_batch(&mut self, id: u32) {
        if let Some(label) = self.find(id) {
            label.has_own_batch = true;
        }
    }

    /// Returns the buffer that collects reply lines while the command runs, or `None` once its handler has
    /// returned.
    pub(crate) fn reply_buffer(&mut self, id: u32) -> Option<&mut Vec<u8>> {
        match &mut self.find(id)?.style {
            ResponseMode::Collecting(lines) => Some(lines),
            ResponseMode::Single | ResponseMode::Batch => None,
        }
    }

    /// Writes the buffered reply lines to `out` after a command's handler has returned.
    ///
    /// `outstanding_results` is the number of log writes that the command is still waiting for.
    /// `is_single_line` is `true` if their results will add only one reply line in total.
    pub(crate) fn finish_command(
        &mut self,
        id: u32,
        outstanding_results: usize,
        is_single_line: bool,
        server: &str,
        out: &mut Vec<u8>,
    ) {
        let Some(label) = self.find(id) else { return };
        let ResponseMode::Collecting(lines) = std::mem::replace(&mut label.style, ResponseMode::Single)
        else {
            return;
        };
        let count = lines.iter().filter(|byte| **byte == b'\n').count();
        label.outstanding_results = outstanding_results;
        label.replied = count > 0;
        if label.has_own_batch && outstanding_results == 0 {
            let tag = LabelTag { key: "label", value: label.label.clone() };
            let opening = lines.iter().position(|byte| *byte == b'\n').map_or(lines.len(), |at| at + 1);
            write_tagged(&tag, &lines[..opening], out);
            out.extend_from_slice(&lines[opening..]);
            return self.close_if_complete(id, server, out);
        }
        let tag = if count > 1 || (outstanding_results > 0 && (count > 0 || !is_single_line)) {
            label.style = ResponseMode::Batch;
            open_batch(label, server, out);
            batch_tag(id)
        } else {
            LabelTag { key: "label", value: label.label.clone() }
        };
        write_tagged(&tag, &lines, out);
        self.close_if_complete(id, server, out);
    }

    /// Returns the `label` or `batch` tag for the next line of response `id`.
    ///
    /// The command then counts as answered, so the caller must send that line.
    pub(crate) fn tag_for_reply(&mut self, id: u32) -> Option<LabelTag> {
        let label = self.find(id)?;
        label.replied = true;
        Some(match label.style {
            ResponseMode::Batch => batch_tag(id),
            ResponseMode::Single | ResponseMode::Collecting(_) => {
                LabelTag { key: "label", value: label.label.clone() }
            }
        })
    }

    /// Records that one of the command's log writes has completed. After the last one, ends the labeled
    /// response.
    pub(crate) fn complete_request(&mut self, id: u32, server: &str, out: &mut Vec<u8>) {
        if let Some(label) = self.find(id) {
            label.outstanding_results = label.outstanding_results.saturating_sub(1);
            self.close_if_complete(id, server, out);
        }
    }

    fn close_if_complete(&mut self, id: u32, server: &str, out: &mut Vec<u8>) {
        let Some(at) = self.open.iter().position(|label| label.id == id && label.outstanding_results == 0)
        else {
            return;
        };
        let label = self.open.swap_remove(at);
        match label.style {
            ResponseMode::Batch => out.extend_from_slice(format!(":{server} BATCH -L{id}\r\n").as_bytes()),
            _ if label.replied => {}
            _ => write_tagged(
                &LabelTag { key: "label", value: label.label },
                format!(":{server} ACK\r\n").as_bytes(),
                out,
            ),
        }
    }

    fn find(&mut self, id: u32) -> Option<&mut PendingResponse> {
        self.open.iter_mut().find(|label| label.id == id)
    }
}

fn batch_tag(id: u32) -> LabelTag {
    LabelTag { key: "batch", value: format!("L{id}") }
}

fn open_batch(label: &PendingResponse, server: &str, out: &mut Vec<u8>) {
    let line = format!(":{server} BATCH +L{} labeled-response\r\n", label.id);
    write_tagged(&LabelTag { key: "label", value: label.label.clone() }, line.as_bytes(), out);
}

/// Appends `lines` to `out`, adding `tag` as the first message tag of each line.
pub(crate) fn write_tagged(tag: &LabelTag, lines: &[u8], out: &mut Vec<u8>) {
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        out.push(b'@');
        out.extend_from_slice(tag.key.as_bytes());
        out.push(b'=');
        tags::escape_into(&tag.value, out);
        // Existing tags of the line follow the new one.
        match line.strip_prefix(b"@") {
            Some(rest) => {
                out.push(b';');
                out.extend_from_slice(rest);
            }
            None => {
                out.push(b' ');
                out.extend_from_slice(line);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8]) -> String {
        String::from_utf8_lossy(bytes).replace("\r\n", "|")
    }

    #[test]
    fn empty_response_is_sent_as_ack() {
        let (mut labels, mut out) = (LabeledResponses::default(), Vec::new());
        let id = labels.begin("x");
        labels.finish_command(id, 0, true, "s", &mut out);
        assert_eq!(text(&out), "@label=x :s ACK|");
    }

    #[test]
    fn one_line_carries_the_label() {
        let (mut labels, mut out) = (LabeledResponses::default(), Vec::new());
        let id = labels.begin("a;b");
        labels.reply_buffer(id).unwrap().extend_from_slice(b":s PONG s\r\n");
        labels.finish_command(id, 0, true, "s", &mut out);
        assert_eq!(text(&out), "@label=a\\:b :s PONG s|");
    }

    #[test]
    fn batch_closes_after_the_last_result() {
        let (mut labels, mut out) = (LabeledResponses::default(), Vec::new());
        let id = labels.begin("x");
        labels.reply_buffer(id).unwrap().extend_from_slice(b":s 1 a\r\n");
        labels.finish_command(id, 1, true, "s", &mut out);
        let tag = labels.tag_for_reply(id).unwrap();
        write_tagged(&tag, b"@time=t :n JOIN #c\r\n", &mut out);
        labels.complete_request(id, "s", &mut out);
        assert_eq!(
            text(&out),
            "@label=x :s BATCH +L1 labeled-response|@batch=L1 :s 1 a|@batch=L1;time=t :n JOIN #c|:s BATCH -L1|"
        );
    }

    #[test]
    fn existing_batch_is_labeled_on_its_opening_line() {
        let (mut labels, mut out) = (LabeledResponses::default(), Vec::new());
        let id = labels.begin("x");
        labels.set_own_batch(id);
        let lines = b":s BATCH +h chathistory #c\r\n@batch=h :n PRIVMSG #c :hi\r\n:s BATCH -h\r\n";
        labels.reply_buffer(id).unwrap().extend_from_slice(lines);
        labels.finish_command(id, 0, true, "s", &mut out);
        let expected = "@label=x :s BATCH +h chathistory #c|@batch=h :n PRIVMSG #c :hi|:s BATCH -h|";
        assert_eq!(text(&out), expected);
    }

    #[test]
    fn single_deferred_line_is_labeled_without_a_batch() {
        let (mut labels, mut out) = (LabeledResponses::default(), Vec::new());
        let id = labels.begin("x");
        labels.finish_command(id, 1, true, "s", &mut out);
        assert_eq!(labels.tag_for_reply(id), Some(LabelTag { key: "label", value: "x".into() }));
        labels.complete_request(id, "s", &mut out);
        assert_eq!(text(&out), "");
    }
}
