//! Checks whether a command may write to the log.

use chat_state::command::MemoryShortage;
use contract::status::STORAGE_FULL_REASON;

use crate::{clients::context::CommandContext, types::Identity};

impl<Who> CommandContext<'_, Who> {
    /// Returns whether the chat node accepts writes from this client. If it does not, sends `FAIL READ_ONLY`
    /// with the reason.
    ///
    /// A full room still accepts writes from server operators, so that they can clean up.
    pub(crate) fn check_writable(&mut self, verb: &str) -> bool {
        self.check_shortage_below(MemoryShortage::Full, verb)
    }

    /// Like [`Self::check_writable`], but also succeeds in a full room, until the shortage is critical. For the
    /// commands with which users read what the room already has.
    pub(crate) fn check_writable_unless_critical(&mut self, verb: &str) -> bool {
        self.check_shortage_below(MemoryShortage::Critical, verb)
    }

    /// Like [`Self::check_writable`], but also fails if the storage is full. For commands that add to the history.
    pub(crate) fn check_history_writable(&mut self, verb: &str) -> bool {
        self.check_writable(verb)
            && self.check_reason(verb, self.room.is_storage_full().then_some(STORAGE_FULL_REASON))
    }

    /// Checks a command that adds a setting if `is_adding` is set, and otherwise removes one, which a full room allows.
    pub(crate) fn check_setting_writable(&mut self, verb: &str, is_adding: bool) -> bool {
        if is_adding { self.check_writable(verb) } else { self.check_log_writable(verb) }
    }

    fn check_shortage_below(&mut self, severity: MemoryShortage, verb: &str) -> bool {
        self.check_log_writable(verb) && self.check_reason(verb, self.room.shortage_reason(severity))
    }

    /// Fails with `reason`, if there is one, unless the client is a server operator.
    fn check_reason(&mut self, verb: &str, reason: Option<&str>) -> bool {
        let is_operator = |identity: Identity| self.room.is_server_operator(identity.user);
        if let Some(reason) = reason
            && !self.connection().identity().is_some_and(is_operator)
        {
            self.fail(verb, "READ_ONLY", &[], reason);
            return false;
        }
        true
    }

    /// Like [`Self::check_writable`], but ignores a lack of memory. For commands that delete data, for
    /// OPER, and for messages, which are delayed before they are rejected.
    pub(crate) fn check_log_writable(&mut self, verb: &str) -> bool {
        let Some(reason) = &self.room.read_only else { return true };
        self.fail(verb, "READ_ONLY", &[], reason);
        false
    }
}
