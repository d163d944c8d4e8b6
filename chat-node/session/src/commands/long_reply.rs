//! Replies that can be long (WHO, LIST, CHATHISTORY), limited by the free space in the connection's
//! output and by the time that one command may take on its worker.

use std::cell::Cell;

use crate::request::Request;

/// The lines of one reply.
pub(crate) struct LongReply {
    lines: Vec<u8>,
    capacity: usize,
    truncated: bool,
}

/// Maximum cost of one command, in characters read or written or equivalent work. It takes a few
/// milliseconds, during which the worker serves nobody else.
const MAX_WORK: usize = 1 << 20;

/// The part of [`MAX_WORK`] that a command has left.
pub(super) struct WorkBudget(Cell<usize>);

impl WorkBudget {
    /// Cost of visiting a user or a channel.
    pub(super) const SCAN: usize = 32;
    /// Cost of writing a line about one.
    pub(super) const LINE: usize = 192;

    pub(super) fn new() -> Self {
        Self(Cell::new(MAX_WORK))
    }

    /// Subtracts the cost. If it exceeds the budget, returns false and leaves nothing.
    pub(super) fn spend(&self, cost: usize) -> bool {
        let left = self.0.get().checked_sub(cost);
        self.0.set(left.unwrap_or(0));
        left.is_some()
    }
}

impl LongReply {
    /// Adds a line if the budget allows it; otherwise the same as [`Self::add`].
    pub(super) fn add_within(&mut self, budget: &WorkBudget, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.truncated |= !budget.spend(WorkBudget::LINE);
        !self.truncated && self.add(write)
    }

    /// Marks the reply as truncated if the search exhausted its budget: there may be more matches.
    pub(super) fn cut_if_exhausted(mut self, budget: &WorkBudget) -> Self {
        self.truncated |= budget.0.get() == 0;
        self
    }

    /// Adds a line that the client needs, whatever the limit is.
    pub(super) fn add_always(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.lines);
    }

    /// Adds a line, or records that it did not fit. Returns false if no more lines fit.
    pub(crate) fn add(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let before = self.lines.len();
        write(&mut self.lines);
        if self.lines.len() > self.capacity {
            self.lines.truncate(before);
            self.truncated = true;
        }
        !self.truncated
    }
}

impl<Who> Request<'_, Who> {
    pub(crate) fn long_reply(&self) -> LongReply {
        LongReply { lines: Vec::new(), capacity: self.reply_capacity(), truncated: false }
    }

    /// A list of members may use more of the space: nobody can ask for a part of it.
    pub(super) fn names_reply(&self) -> LongReply {
        let capacity = self.reply_capacity();
        LongReply { capacity: capacity + capacity / 2, ..self.long_reply() }
    }

    /// Maximum size of a long reply in bytes: half of the free space in the connection's output.
    /// The rest is left for messages that arrive meanwhile, and for the tags that a label adds.
    pub(crate) fn reply_capacity(&self) -> usize {
        self.worker.config.limits.max_waiting_output.saturating_sub(self.connection().waiting_output()) / 2
    }

    /// Sends the lines, with a NOTE if the reply was truncated.
    pub(crate) fn reply_long(&mut self, verb: &str, answer: LongReply) {
        self.reply(|_, out| *out = answer.lines);
        if answer.truncated {
            let text = "There may be more matches than fit into one reply; narrow your request";
            self.standard_reply("NOTE", verb, "TOO_MANY_MATCHES", &[], text);
        }
    }
}
