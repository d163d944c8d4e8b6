//! Redactions by a simulated client. The client does not request `draft/message-redaction`, so the server
//! reports each redaction with a `NOTICE`.

use super::{Client, line::Line};
use crate::env::Env;

/// A message that the client has received, and may try to redact later.
pub(super) struct RedactionCandidate {
    target: String,
    msgid: String,
}

pub(super) fn is_redaction_notice(line: &Line) -> bool {
    line.last_param().starts_with("(deleted ")
}

impl Client {
    pub(super) fn add_redaction_candidate(&mut self, line: &Line) {
        if let Some(msgid) = line.tag("msgid").filter(|_| self.redacts) {
            let candidate = RedactionCandidate { target: line.param(0).to_owned(), msgid: msgid.to_owned() };
            self.redaction_candidates.push(candidate);
        }
    }

    /// Tries to redact a random message. The server rejects the command unless the message still exists, and
    /// the client is its author or a moderator of its channel.
    pub(super) fn redact_random_message(&mut self, env: &mut Env) {
        let nth = env.rng.index(self.redaction_candidates.len());
        let RedactionCandidate { target, msgid } = self.redaction_candidates.swap_remove(nth);
        self.send_line(&format!("REDACT {target} {msgid}"));
    }
}
