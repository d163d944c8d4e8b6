//! Size and work limits for replies that can be long (WHO, LIST, NAMES, MEMBERS, CHANNELINFO).
//!
//! A reply is limited by the free space in the connection's output buffer, and by how long one command may
//! block its worker thread.

use std::cell::Cell;

use crate::clients::context::CommandContext;

/// A size-limited buffer for the lines of one reply.
pub(crate) struct LongReply {
    lines: Vec<u8>,
    capacity: usize,
    truncated: bool,
    /// The work units that it took to find the lines.
    work: usize,
}

/// Maximum number of work units that one command may use. A unit is about the cost of processing one
/// character.
///
/// This much work takes a few milliseconds, during which the worker thread serves no other client.
const MAX_WORK_PER_COMMAND: usize = 1 << 20;

/// The number of work units that a command has left. It starts at [`MAX_WORK_PER_COMMAND`], and keeps a
/// search from blocking the worker thread.
pub(super) struct WorkBudget(Cell<usize>);

impl WorkBudget {
    /// Work units charged for examining one user or channel.
    pub(super) const SCAN_COST: usize = 32;
    /// Work units charged for writing one reply line.
    pub(super) const LINE_COST: usize = 192;

    pub(super) fn new() -> Self {
        Self(Cell::new(MAX_WORK_PER_COMMAND))
    }

    /// Deducts `cost` from the budget. If the budget is insufficient, sets it to zero and returns `false`.
    pub(super) fn try_spend(&self, cost: usize) -> bool {
        let left = self.0.get().checked_sub(cost);
        self.0.set(left.unwrap_or(0));
        left.is_some()
    }
}

impl LongReply {
    /// Adds a line and charges its cost to `budget`. Returns `false` if the budget or the buffer is
    /// exhausted.
    pub(super) fn add_with_budget(&mut self, budget: &WorkBudget, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.truncated |= !budget.try_spend(WorkBudget::LINE_COST);
        !self.truncated && self.add(write)
    }

    /// Records the work that the search took. Marks the reply as truncated if the search used up its `budget`
    /// and may have missed matches.
    pub(super) fn finish_search(mut self, budget: &WorkBudget) -> Self {
        self.truncated |= budget.0.get() == 0;
        self.record_work(MAX_WORK_PER_COMMAND - budget.0.get());
        self
    }

    /// Records work units that are charged to the client's address when the reply is sent.
    pub(super) fn record_work(&mut self, work: usize) {
        self.work += work;
    }

    /// Adds a line even if it exceeds the size limit.
    pub(super) fn force_add(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.lines);
    }

    /// Adds a line if it fits, and otherwise marks the reply as truncated. Returns `false` once it is
    /// truncated.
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

pub(super) fn new_long_reply<Who>(cx: &CommandContext<'_, Who>) -> LongReply {
    LongReply { lines: Vec::new(), capacity: cx.reply_capacity(), truncated: false, work: 0 }
}

pub(super) fn new_names_reply<Who>(cx: &CommandContext<'_, Who>) -> LongReply {
    LongReply { capacity: names_reply_capacity(cx), ..new_long_reply(cx) }
}

/// Returns the maximum size of a NAMES reply. It is 50 % larger than for other replies, because NAMES has no pagination.
pub(super) fn names_reply_capacity<Who>(cx: &CommandContext<'_, Who>) -> usize {
    let capacity = cx.reply_capacity();
    capacity + capacity / 2
}

/// Sends a buffered reply, followed by `NOTE TOO_MANY_MATCHES` if it was truncated.
pub(super) fn send_long_reply<Who>(cx: &mut CommandContext<'_, Who>, verb: &str, reply: LongReply) {
    cx.charge_address(reply.work + reply.lines.len());
    cx.reply(|_, out| *out = reply.lines);
    if reply.truncated {
        let text = "There may be more matches than fit into one reply; narrow your request";
        cx.send_standard_reply("NOTE", verb, "TOO_MANY_MATCHES", &[], text);
    }
}
